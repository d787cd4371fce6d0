"""Installs TRL in the cache folder, and records it under the probe."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import sysconfig
import tempfile
import venv
from collections.abc import Mapping, Sequence
from pathlib import Path

from minrl.core.files import cache_folder
from minrl.extras.audit.recording import ProbeRecording, build_probe_recording, read_events
from minrl.extras.audit.running import PROBE_ENV_VARS, write_probe_files

RELEASE = "1.21.0"
PACKAGES = ("transformers==5.23.0", "accelerate", "datasets")
Settings = Mapping[str, object]  # arguments of `GRPOConfig`


def install_trl() -> tuple[Path, Path]:
    """A Python with the packages that TRL needs, and the folder with TRL. PyTorch is this environment's."""
    folder = (cache_folder() or Path(".cache").resolve()) / f"audit-{PACKAGES[0].replace('==', '-')}"
    python, trl = folder / "bin" / "python", folder / f"trl-{RELEASE}"
    install = [str(python), "-m", "pip", "install", "--quiet", "--no-compile", "--no-warn-conflicts"]
    if not (folder / "complete").exists():
        venv.create(folder, with_pip=True, clear=True)
        [own] = folder.glob("lib/*/site-packages")
        (own / "minrl.pth").write_text(sysconfig.get_path("purelib"))
        subprocess.run([*install, *PACKAGES], check=True, stdout=sys.stderr)
        (folder / "complete").touch()
    if not trl.exists():
        subprocess.run([*install, "--no-deps", "--target", str(trl), f"trl=={RELEASE}"], check=True, stdout=sys.stderr)
    return python, trl


def record_trl(cases: Sequence[Settings]) -> list[ProbeRecording]:
    python, trl = install_trl()
    with tempfile.TemporaryDirectory() as parent:
        folders = [Path(parent, str(number)) for number in range(len(cases))]
        command = [str(python), str(Path(__file__).with_name("forking.py"))]
        for folder, settings in zip(folders, cases, strict=True):
            folder.mkdir()
            write_probe_files(folder)
            command += [str(folder), json.dumps(settings)]
        variables = {**os.environ, **PROBE_ENV_VARS, "PYTHONPATH": str(trl), "OMP_NUM_THREADS": "1"}
        done = subprocess.run(command, env=variables, cwd=parent, capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"TRL {RELEASE}: {done.stderr[-3000:]}")
        return [build_probe_recording(read_events(folder)) for folder in folders]
