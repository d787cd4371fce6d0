"""Compares a sweep with plain Ray Tune, and measures how its plan and `minrl status` grow with the trials.

python -m benchmarks.sweep_overhead [tune] [scaling]
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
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


def measure_scaling(folder: Path) -> TextTable:
    seconds: dict[str, list[float]] = {"status": [], "dry run": [], "dry run after an edit": []}
    for num_trials in (100, 1000):
        study = folder / str(num_trials)
        study.mkdir()
        file = write_copied_sweep(study, num_trials, steps=5)
        sweep = (*MINRL, "sweep", file.name, "--offline")
        time_python(study, *sweep)  # records a submission
        seconds["status"].append(time_python(study, *MINRL, "status", file.stem))
        seconds["dry run"].append(time_python(study, *sweep, "--dry-run", "--details"))
        seconds["dry run after an edit"].append(time_python(study, *sweep, "--dry-run", "--details", "optim.lr=0.01"))
    rows = [[name, f"{small:.1f}", f"{large:.1f}", f"{large / small:.1f}"] for name, (small, large) in seconds.items()]
    return TextTable(["Seconds", "100 trials", "1,000 trials", "Ratio"], rows, "lr")


if __name__ == "__main__":
    parts = {"tune": compare_with_tune, "scaling": measure_scaling}
    for part in sys.argv[1:] or parts:
        with tempfile.TemporaryDirectory() as scratch:
            print(parts[part](Path(scratch)).markdown(), flush=True)
