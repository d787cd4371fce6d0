"""Installs releases of TRL in the cache folder, and records them under the probe."""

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

from benchmarks.peer.environment import cache_dir
from minrl.extras.audit.recording import ProbeRecording, build_probe_recording, read_events
from minrl.extras.audit.running import PROBE_ENV_VARS, write_probe_files

_EARLY = ("transformers==4.49.0", "accelerate==1.4.0", "peft==0.14.0", "datasets==3.3.2")
_MIDDLE = ("transformers==4.56.2", "accelerate==1.10.1", "peft==0.17.1", "datasets==4.1.1")
_LATE = ("transformers==5.23.0", "accelerate", "datasets")
PACKAGES = {
    **dict.fromkeys(("0.14.0", "0.15.2", "0.16.1"), _EARLY),
    **dict.fromkeys(("0.21.0", "0.24.0", "1.0.0"), _MIDDLE),
    **dict.fromkeys(("1.8.0", "1.21.0"), _LATE),
}
NEWEST = "1.21.0"
Settings = Mapping[str, object]  # arguments of `GRPOConfig`


def installed(release: str) -> tuple[Path, Path]:
    """A Python with the packages of the release's time, and the folder with TRL. PyTorch is this environment's."""
    packages = PACKAGES[release]
    folder = cache_dir() / f"audit-{packages[0].replace('==', '-')}"
    python, trl = folder / "bin" / "python", folder / f"trl-{release}"
    install = [str(python), "-m", "pip", "install", "--quiet", "--no-compile", "--no-warn-conflicts"]
    if not (folder / "complete").exists():
        venv.create(folder, with_pip=True, clear=True)
        [own] = folder.glob("lib/*/site-packages")
        (own / "minrl.pth").write_text(sysconfig.get_path("purelib"))
        subprocess.run([*install, *packages], check=True, stdout=sys.stderr)
        (folder / "complete").touch()
    if not trl.exists():
        subprocess.run([*install, "--no-deps", "--target", str(trl), f"trl=={release}"], check=True, stdout=sys.stderr)
    return python, trl


def recorded(release: str, cases: Sequence[Settings]) -> list[ProbeRecording]:
    python, trl = installed(release)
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
            raise RuntimeError(f"TRL {release}: {done.stderr[-3000:]}")
        return [build_probe_recording(read_events(folder)) for folder in folders]
