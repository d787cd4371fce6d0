"""Compares a sweep with plain Ray Tune, and measures the daily commands on finished sweeps.

python -m benchmarks.sweep_overhead [tune] [scaling]
"""

import os
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from benchmarks.copies import write_copied_sweep
from minrl.core.host import available_cores
from minrl.core.text_table import TextTable

NUM_TRIALS, TRIAL_S = 50, 5
MINRL = ("-m", "minrl")
SCRIPT = f"""sleep {TRIAL_S}; echo '{{"step": 1, "accuracy": 0.5}}' > "$1/log.jsonl" """
SWEEP = f"""
name: short
command: bash train.sh {{dir}} {{seed}}
metrics: jsonl
variants: {{only: {{}}}}
seeds: {list(range(NUM_TRIALS))}
"""
SWEEP_SIZES = ((30, 300), (30, 3000), (1000, 5))  # trials, steps
STUDY = (
    "import sys, minrl; study = minrl.open_study(sys.argv[1]); study.status(); print(study.compare('clip_1', 'grpo'))"
)
PLAIN_TUNE = f"""
import os, subprocess, sys
import ray
from ray import tune

script = os.path.abspath("train.sh")

def train(config):
    subprocess.run(["bash", script, "."], check=True)
    return {{"accuracy": 0.5}}

ray.init(address="local", num_cpus={available_cores()}, include_dashboard=False)
results = tune.Tuner(
    train,
    param_space={{"seed": tune.grid_search(list(range({NUM_TRIALS})))}},
    tune_config=tune.TuneConfig(reuse_actors=sys.argv[1] == "reuse"),
    run_config=tune.RunConfig(storage_path=os.path.abspath("tune"), verbose=0),
).fit()
assert results.num_terminated == {NUM_TRIALS}
"""


def time_python(folder: Path, *arguments: str) -> float:
    started = time.perf_counter()
    environment = {**os.environ, "RAY_USAGE_STATS_ENABLED": "0"}
    subprocess.run([sys.executable, *arguments], cwd=folder, env=environment, check=True, stdout=subprocess.DEVNULL)
    return time.perf_counter() - started


def compare_with_tune(folder: Path) -> TextTable:
    (folder / "train.sh").write_text(SCRIPT)
    (folder / "short.yaml").write_text(SWEEP)
    sweep = (*MINRL, "sweep", "short.yaml", "--allow-command")
    seconds = {
        "Ray Tune": time_python(folder, "-c", PLAIN_TUNE, "default"),
        "Ray Tune with reuse_actors": time_python(folder, "-c", PLAIN_TUNE, "reuse"),
        "minrl": time_python(folder, *sweep),
        "minrl with --offline": time_python(folder, *sweep, "--offline", "--runs-dir", "offline"),
    }
    default, reusing, *_ = seconds.values()
    rows = [[name, f"{took:.0f}", f"{took / default:.2f}", f"{took / reusing:.2f}"] for name, took in seconds.items()]
    return TextTable(["", "Seconds", "Ratio to Tune", "Ratio to Tune with reuse_actors"], rows, "lr")


def measure_cpu_seconds(folder: Path, *arguments: str) -> float:
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    time_python(folder, *arguments)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def list_daily_commands(file: Path) -> Iterator[tuple[str, tuple[str, ...]]]:
    """The name and Python's arguments of each, in the order in which they run."""
    sweep = (*MINRL, "sweep", file.name, "--offline")
    yield "resubmission", sweep
    yield "dry run", (*sweep, "--dry-run")
    yield "status", (*MINRL, "status", file.stem)
    yield "compare", (*MINRL, "compare", file.stem)
    yield "open_study and a comparison", ("-c", STUDY, file.stem)
    yield "figures --no-png", (*MINRL, "figures", file.stem, "--no-png")
    yield "report", (*MINRL, "report", file.stem)
    yield "export", (*MINRL, "export", file.stem, "archive.zip")
    yield "doctor", (*MINRL, "doctor")


def measure_scaling(folder: Path) -> TextTable:
    seconds: dict[str, list[str]] = {}
    for num_trials, steps in SWEEP_SIZES:
        study = folder / f"{num_trials}_{steps}"
        study.mkdir()
        file = write_copied_sweep(study, num_trials, steps)
        time_python(study, *MINRL, "sweep", file.name, "--offline")  # caches the metrics, as the end of any sweep does
        for name, arguments in list_daily_commands(file):
            seconds.setdefault(name, []).append(f"{measure_cpu_seconds(study, *arguments):.1f}")
        if "first sync" not in seconds:  # the larger sweeps would take minutes
            took = measure_cpu_seconds(study, *MINRL, "sync", file.stem)
            seconds["first sync"] = [f"{took:.1f}", *[""] * (len(SWEEP_SIZES) - 1)]
    headings = [f"{num_trials:,} trials of {steps:,} steps" for num_trials, steps in SWEEP_SIZES]
    return TextTable(["Processor seconds", *headings], [[name, *row] for name, row in seconds.items()], "lr")


if __name__ == "__main__":
    parts = {"tune": compare_with_tune, "scaling": measure_scaling}
    for part in sys.argv[1:] or parts:
        with tempfile.TemporaryDirectory() as scratch:
            print(parts[part](Path(scratch)).markdown(), flush=True)
