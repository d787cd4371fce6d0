"""Checks whether results can be written, before PyTorch is loaded, so that mistakes are reported at once."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

from minrl.core.errors import ConfigError


def check_output_folder(out: Path) -> None:
    """Raises `ConfigError` if `results.write_results` could not write to `out`, before hours of sampling."""
    if out.exists() and not out.is_dir():
        raise ConfigError(f"--out {out} is a file: give a folder")
    if out.is_dir() and any(out.iterdir()):
        raise ConfigError(f"--out {out} is not empty: give a folder that is new or empty")
    existing_parent = next(folder for folder in out.absolute().parents if folder.exists())
    try:
        os.rmdir(tempfile.mkdtemp(dir=existing_parent, prefix=f".{out.name}.", suffix=".tmp"))
    except OSError as error:
        raise ConfigError(f"--out {out} cannot be made in {existing_parent}: {error.strerror}") from error
