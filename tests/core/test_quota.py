"""A quota that is used up, on a disk that has free space."""

import errno
import os

import pytest

from minrl.core.machine_check import describe_free_space, read_free_bytes


@pytest.mark.parametrize("code", [errno.EDQUOT, errno.EROFS, None])
def test_only_a_quota_error_leaves_no_free_space(tmp_path, monkeypatch, code):
    def sync(_):
        if code:
            raise OSError(code, os.strerror(code))

    monkeypatch.setattr(os, "fsync", sync)
    free = read_free_bytes(tmp_path / "runs")
    assert (free == 0) == ("your quota" in describe_free_space(tmp_path / "runs", free)) == (code == errno.EDQUOT)
    assert not list(tmp_path.iterdir())
