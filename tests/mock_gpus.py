"""An nvidia-smi that lists GPUs which do not exist."""

import os
import tempfile
from collections.abc import Iterable
from pathlib import Path

import pytest

from minrl.trainer.trial import gpus

# It prints the asked columns of the file `rows`.
PROGRAM = """#!/bin/sh
folder=$(dirname "$0")
awk -F '|' -v asked="${1#*=}" 'BEGIN {split("index uuid memory.total memory.used name", names, " ")
  for (i in names) column[names[i]] = i; n = split(asked, fields, ",")}
  NF < 5 {print; next}
  {for (i = 1; i <= n; i++) printf "%s%s", $column[fields[i]], i < n ? ", " : "\\n"}' "$folder/rows"
! grep -q "^Unable" "$folder/rows" || exit 15
"""
LOST = "Unable to determine the device handle for GPU0000:17:00.0: Unknown Error"


class MockGpus:
    """The GPUs of this process and its children, with reservations that no other test sees."""

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch) -> None:
        self._folder = folder / "mock_gpus"
        self._folder.mkdir()
        (self._folder / "nvidia-smi").write_text(PROGRAM)
        (self._folder / "nvidia-smi").chmod(0o755)
        patch.setenv("PATH", f"{self._folder}{os.pathsep}{os.environ['PATH']}")
        patch.setattr(tempfile, "tempdir", str(self._folder))
        patch.setattr(gpus, "READING_LIFETIME_S", 0.0)
        for name in (gpus.VISIBLE_DEVICES_VARIABLE, gpus.DEVICE_ORDER_VARIABLE, gpus.RESERVED_VARIABLE):
            patch.setenv(name, "")  # so that it is restored
            patch.delenv(name)
        self.show(0, 0)

    def show(self, *used: int | str, name: str = "NVIDIA GeForce RTX 4090", total: int | str = 24000) -> None:
        """used: MiB of each GPU, what the driver prints instead, or `LOST`."""
        rows = (LOST if mib == LOST else f"{i}|GPU-{i}abc|{total}|{mib}|{name}" for i, mib in enumerate(used))
        self._write(rows)

    def show_unequal(self, *totals: int) -> None:
        """totals: MiB of each GPU, in the order of the bus. They are unused."""
        self._write(f"{i}|GPU-{i}abc|{total}|0|Mock {total}" for i, total in enumerate(totals))

    def _write(self, rows: Iterable[str]) -> None:
        (self._folder / "new").write_text("".join(f"{row}\n" for row in rows))
        (self._folder / "new").replace(self._folder / "rows")
