"""Checks the clone of Minimal-RL for `minimal_rl.yaml`. Its trainer loads models before some imports."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

PACKAGES = {
    "vllm": "vllm==0.6.3",
    "flash_attn": "flash-attn",
    "tensorboard": "tensorboard",
    "math_verify": "math-verify",
}
DATA = {"data/numina_math/train.parquet": "numina_math.py", "data/math500/test.parquet": "math_dataset.py"}
_MISSING = "import importlib.util, sys; print(*(name for name in sys.argv[1:] if not importlib.util.find_spec(name)))"


def problem(folder: str) -> str | None:
    """What the clone in this folder lacks, and how to get it."""
    clone, python = Path(folder), Path(folder, ".venv/bin/python")
    if not folder or not (clone / "verl/trainer/main_ppo.py").is_file():
        return f"MINIMAL_RL={folder!r} must be the folder of a clone of github.com/RLHFlow/Minimal-RL"
    if not python.is_file():
        return f"{python} not found: create this environment with the packages of the clone's README"
    missing = subprocess.check_output([python, "-c", _MISSING, *PACKAGES], text=True).split()
    if missing:
        wanted = " ".join(PACKAGES[name] for name in missing)
        return f"{', '.join(missing)} not found: run `{python} -m pip install {wanted}`"
    for file, script in DATA.items():
        if not (clone / file).is_file():
            return f"{clone / file} not found: run `.venv/bin/python scripts/data_preprocess/{script}` in the clone"
    return None


if __name__ == "__main__":
    sys.exit(problem(os.environ.get("MINIMAL_RL", "")))
