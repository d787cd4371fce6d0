"""What minrl works around in safetensors."""

import os
import stat
from pathlib import Path

import pytest

pytestmark = pytest.mark.upstream
safetensors = pytest.importorskip("safetensors.numpy")


def test_file_permissions(tmp_path: Path) -> None:
    """`save_file` ignores the umask and makes files that only their owner can read. Workaround: minrl/core/files.py."""
    import numpy as np

    file, before = tmp_path / "model.safetensors", os.umask(0o022)
    try:
        safetensors.save_file({"weight": np.zeros(3, dtype=np.float32)}, file)
    finally:
        os.umask(before)
    assert stat.filemode(file.stat().st_mode) == "-rw-------"
