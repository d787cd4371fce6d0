"""Measures a step of scale tiny on the GPU with DeepSpeed and vLLM, if they are installed."""

import importlib.util
import subprocess
import tempfile
from pathlib import Path

from benchmarks.gpu.card import JsonResultWriter, parse_part_arguments
from benchmarks.gpu.sharing import REQUIRED_PACKAGES, format_sweep_file, run_sweep
from benchmarks.parts import SKIPPED_PREFIX

ENGINES = {"vllm": "rollout=vllm", "deepspeed": "engine=deepspeed"}


def main() -> None:
    args = parse_part_arguments(__doc__)
    results = JsonResultWriter(args.json)
    missing = [name for name in REQUIRED_PACKAGES if importlib.util.find_spec(name) is None]
    installed = [name for name in ENGINES if importlib.util.find_spec(name) is not None]
    if missing or not installed:
        print(f"{SKIPPED_PREFIX}not installed: {', '.join(missing or ENGINES)}")
        return
    for name in installed:
        spec = format_sweep_file(name, ("grpo",), 1, args.device, 2, args.tiny).replace("rollout=native", ENGINES[name])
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
