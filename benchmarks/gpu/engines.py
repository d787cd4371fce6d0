"""Measures a step of scale tiny on the GPU with DeepSpeed and vLLM, if they are installed."""

from __future__ import annotations

import importlib.util
import subprocess
import tempfile
from pathlib import Path

from benchmarks.gpu.card import Kept, arguments
from benchmarks.gpu.sharing import NEEDS, run_sweep, sweep
from benchmarks.parts import LEFT_OUT

ENGINES = {"vllm": "rollout=vllm", "deepspeed": "engine=deepspeed"}


def main() -> None:
    args = arguments(__doc__)
    results = Kept(args.json)
    missing = [name for name in NEEDS if importlib.util.find_spec(name) is None]
    installed = [name for name in ENGINES if importlib.util.find_spec(name) is not None]
    if missing or not installed:
        print(f"{LEFT_OUT}not installed: {', '.join(missing or ENGINES)}")
        return
    for name in installed:
        spec = sweep(name, ("grpo",), 1, args.device, 2, args.tiny).replace("rollout=native", ENGINES[name])
        with tempfile.TemporaryDirectory() as scratch:
            try:
                seconds, steps = run_sweep(name, spec, Path(scratch))
            except subprocess.CalledProcessError as error:
                results.add(name, f"failed with status {error.returncode}")
                continue
        results.add(f"{name}: the second step", steps[-1], "s")
        results.add(f"{name}: the trial of two steps", seconds, "s")
    for name in ENGINES:
        if name not in installed:
            results.add(name, "not installed")


if __name__ == "__main__":
    main()
