"""A quota that is used up, on a disk that has free space."""

import errno
import os

import pytest

from minrl.core.machine_check import is_quota_used_up


@pytest.mark.parametrize("code", [errno.EDQUOT, errno.EROFS, None])
def test_only_a_quota_error_counts(tmp_path, monkeypatch, code):
    def sync(_):
        if code:
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "fsync", sync)
    assert is_quota_used_up(tmp_path / "runs") == (code == errno.EDQUOT)
    assert not list(tmp_path.iterdir())
