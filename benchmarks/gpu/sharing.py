"""Measures a sweep of 4 variants x 3 seeds on one GPU: its total time, and a step compared with a single trial's."""

import importlib.util
import json
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median

from benchmarks.gpu.card import JsonResultWriter, parse_part_arguments
from benchmarks.parts import SKIPPED_PREFIX
from benchmarks.peer.turns import build_subprocess_env
from minrl.core import keys

REQUIRED_PACKAGES = ("ray", "mlflow", "hydra", "omegaconf")
VARIANTS = ("grpo", "reinforce", "raftpp", "reinforce_rej")
TRIALS_PER_GPU = 6
STEP_TIME_KEY = keys.timing_key("step")
SMALL_TASK = [  # one head of size 32, because vLLM supports no smaller ones
    "model.hidden_size=32",
    "model.num_layers=1",
    "model.num_heads=1",
    "model.intermediate_size=64",
    "model.base.skill_steps=5",
    "model.base.habit_steps=1",
    "rollout.prompts_per_step=4",
    "rollout.max_response_length=4",
    "evaluation.problems=4",
    "evaluation.record_problems=1",
    "trainer.updates_per_step=1",
    "optim.warmup_updates=0",
]


def build_overrides(steps: int, tiny: bool) -> list[str]:
    settings = ["rollout=native", f"trainer.steps={steps}"]
    if tiny:
        settings += SMALL_TASK
    return settings


def trial_gpu_resources(device: str) -> dict[str, float]:
    """The share of the GPU for each trial, rounded down so that all fit."""
    return {"gpus": 1000 // TRIALS_PER_GPU / 1000} if device == "cuda" else {}


def format_sweep_file(name: str, variants: tuple[str, ...], seeds: int, device: str, steps: int, tiny: bool) -> str:
    """The text of a sweep file. It is JSON, which is valid YAML."""
    return json.dumps(
        {
            "name": name,
            "scale": "tiny",
            "overrides": build_overrides(steps, tiny),
            "variants": {variant: [f"algorithm={variant}"] for variant in variants},
            "seeds": list(range(seeds)),
            "resources": {"cpus": 1, **trial_gpu_resources(device)},
        }
    )


def run_sweep(name: str, text: str, folder: Path) -> tuple[float, list[float]]:
    """Writes a sweep file with this name and text, and runs it."""
    (folder / f"{name}.yaml").write_text(text)
    return time_minrl_command(name, folder, "sweep", f"{name}.yaml")


def time_minrl_command(name: str, folder: Path, *arguments: str) -> tuple[float, list[float]]:
    """Runs ``minrl ARGUMENTS``. Returns its time and that of each step of the trials in `folder / name`, in seconds.

    Raises `CalledProcessError` if the command fails.
    """
    command = [sys.executable, "-P", "-m", "minrl", *arguments, "--runs-dir", str(folder)]
    start = time.monotonic()
    subprocess.run(command, check=True, cwd=folder, env=build_subprocess_env())
    seconds = time.monotonic() - start
    # Imported here, because it needs Hydra.
    from minrl.records.directory import TrialRecord

    records = [TrialRecord(file.parent) for file in (folder / name).rglob("metrics.jsonl")]
    lines = [line.metrics for record in records for line in record.metric_lines()]
    return seconds, [line[STEP_TIME_KEY] for line in lines if STEP_TIME_KEY in line]


def main() -> None:
    args = parse_part_arguments(__doc__)
    results = JsonResultWriter(args.json)
    if missing := [name for name in REQUIRED_PACKAGES if importlib.util.find_spec(name) is None]:
        print(f"{SKIPPED_PREFIX}not installed: {', '.join(missing)}")
        return
    steps, seeds, variants = (1, 1, VARIANTS[:2]) if args.tiny else (10, 3, VARIANTS)
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        reserved = [f"resources.{key}={value}" for key, value in trial_gpu_resources(args.device).items()]
        settings = ["scale=tiny", f"algorithm={VARIANTS[0]}", *build_overrides(steps, args.tiny), *reserved]
        _, single_step_times = time_minrl_command("single", folder, "train", *settings)
        results.add("a step of one trial alone", median(single_step_times), "s")
        text = format_sweep_file("shared", variants, seeds, args.device, steps, args.tiny)
        sweep_s, shared_step_times = run_sweep("shared", text, folder)
    trials = len(variants) * seeds
    results.add(f"the sweep of {trials} trials of {steps} steps", sweep_s, "s")
    results.add("a step of a trial there", median(shared_step_times), "s")
    results.add(
        "trials at a time", min(trials, TRIALS_PER_GPU) if args.device == "cuda" else "as many as there are cores"
    )
    results.add("steps a second, all trials together", len(shared_step_times) / sweep_s, "1/s")


if __name__ == "__main__":
    main()
