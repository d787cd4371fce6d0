"""Compares a whole study with a plain loop over TRL: two variants and two seeds of SmolLM2 on ASDiv.

    python -m benchmarks.study_against_trl short|long asdiv.jsonl [--folder study_against_trl]

One side is `minrl sweep`, with Ray Tune, MLflow and the report. The other starts a script for each run. Both run one
training on each core, of the same model in float32, on the same problems, with one update in a step and no KL loss.
Both evaluate the same problems, and save their weights. The wall time includes the start-up, but not the base model:
for short answers, it has learned their format before. TRL comes from `benchmarks.peer.environment`.
"""

import argparse
import json
import os
import subprocess
import sys
import time
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import fmean

import yaml

import minrl
from benchmarks.machine import detect_machine_with_trl
from benchmarks.page import format_markdown_table
from benchmarks.peer.environment import cache_dir, ensure_trl_python
from benchmarks.peer.turns import build_subprocess_env
from benchmarks.peer.work import CURVE_K, FINAL_K, StepWorkload
from minrl.config.compose import compose
from minrl.core import keys
from minrl.trainer.trial.base_models.ensure import ensure_base_model

SEEDS = (0, 1)
# The setting of each variant in minrl, and `scale_rewards` in TRL.
VARIANTS = {"grpo": ("algorithm.normalize=group_std", "group"), "no_std": ("algorithm.normalize=none", "none")}
FORMAT_LESSON = ("task=asdiv", "model.sft.steps=6", "model.sft.warmup_steps=2", "model.sft.lr=1e-4")


@dataclass(frozen=True)
class StudyCase:
    """The sizes of a study. lesson: the settings with which its base model is fine-tuned."""

    task: str
    prompts: int
    length: int
    steps: int
    curve_problems: int
    final_problems: int
    lesson: tuple[str, ...] = ()


CASES = {
    "short": StudyCase("minrl.trainer.tasks.asdiv:AsdivTask", 8, 16, 8, 16, 64, FORMAT_LESSON),
    "long": StudyCase("benchmarks.peer.worked_asdiv:WorkedAsdiv", 2, 128, 4, 4, 8),
}


@dataclass(frozen=True)
class RunScores:
    """The accuracies of one run: the mean over its training steps, and the final evaluation."""

    training: float
    final: float


def build_workload(case: StudyCase, data: Path) -> StepWorkload:
    lesson = (*case.lesson, f"task.params.file={data}") if case.lesson else ()
    base = ensure_base_model(compose(["scale=smollm2_135m", *lesson]), cache_dir() / "bases")
    return StepWorkload(str(base), case.task, case.prompts, 4, case.length, 1, {"file": str(data)}, lr=2e-5, kl=0.0)


def write_sweep_file(case: StudyCase, work: StepWorkload, folder: Path) -> Path:
    settings = {
        "task": "asdiv",
        "task.name": work.task,
        "task.params.file": work.params["file"],
        "model.path": work.model,
        "algorithm.kl_loss_coef": work.kl,
        "optim.lr": work.lr,
        "optim.warmup_updates": 0,
        "optim.weight_decay": work.weight_decay,
        "rollout.prompts_per_step": work.prompts,
        "rollout.n": work.n,
        "rollout.max_response_length": work.length,
        "trainer.steps": case.steps,
        "trainer.updates_per_step": work.updates,
        "evaluation.every": case.steps,
        "evaluation.problems": case.curve_problems,
        "evaluation.k": CURVE_K,
        "evaluation.final_problems": case.final_problems,
        "evaluation.final_k": FINAL_K,
        "evaluation.average_power": "null",
        "evaluation.greedy": "false",
    }
    sweep = {
        "name": "study",
        "scale": "smollm2_135m",
        "overrides": [f"{key}={value}" for key, value in settings.items()],
        "variants": {name: ["algorithm=grpo", setting] for name, (setting, _) in VARIANTS.items()},
        "seeds": list(SEEDS),
    }
    file = folder / "study.yaml"
    file.write_text(yaml.safe_dump(sweep, sort_keys=False))
    return file


def run_logged(command: list[str], log: Path) -> None:
    with log.open("w") as output:
        subprocess.run(command, env=build_subprocess_env(), stdout=output, stderr=subprocess.STDOUT, check=True)


def time_minrl(case: StudyCase, work: StepWorkload, folder: Path) -> tuple[float, Mapping[str, list[RunScores]]]:
    command = [sys.executable, "-m", "minrl", "sweep", str(write_sweep_file(case, work, folder))]
    start = time.monotonic()
    run_logged([*command, "--runs-dir", str(folder / "runs")], folder / "minrl.log")
    seconds = time.monotonic() - start
    final_key = keys.final_key(keys.VAL_ALL, keys.average_at(FINAL_K))
    metrics = minrl.open_study("study", runs_dir=folder / "runs").metrics
    means = metrics.groupby(["variant", "seed", "key"], observed=True)["value"].mean()
    return seconds, {
        name: [RunScores(means[name, seed, keys.REWARD_ACCURACY], means[name, seed, final_key]) for seed in SEEDS]
        for name in VARIANTS
    }


def time_trl(case: StudyCase, work: StepWorkload, folder: Path) -> tuple[float, Mapping[str, list[RunScores]]]:
    script = [str(ensure_trl_python()), "-m", "benchmarks.peer.their_run"]

    def train(variant: str, seed: int) -> RunScores:
        output = folder / f"trl-{variant}-{seed}"
        output.mkdir()
        replace(work, seed=seed).write(output / "work.json")
        arguments = (output, VARIANTS[variant][1], case.steps, case.curve_problems, case.final_problems)
        run_logged([*script, *map(str, arguments)], output / "trl.log")
        return RunScores(**json.loads((output / "scores.json").read_text()))

    start = time.monotonic()
    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        runs = {name: [pool.submit(train, name, seed) for seed in SEEDS] for name in VARIANTS}
    return time.monotonic() - start, {name: [run.result() for run in seeds] for name, seeds in runs.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=list(CASES))
    parser.add_argument("data", type=Path, help="a copy of ASDiv")
    parser.add_argument("--folder", type=Path, default=Path("study_against_trl"), help="for the runs and logs")
    args = parser.parse_args()
    case, folder = CASES[args.case], args.folder.resolve() / args.case
    folder.mkdir(parents=True)  # runs of an earlier try would not be trained again
    work = build_workload(case, args.data.resolve())
    ensure_trl_python()
    results = {"minrl": time_minrl(case, work, folder), "TRL": time_trl(case, work, folder)}
    rows = []
    for side, (seconds, scores) in results.items():
        runs = [run for variant in scores.values() for run in variant]
        finals = ", ".join(f"{run.final:.1%}" for run in runs)
        rows.append([side, f"{seconds:.0f}", f"{fmean(run.training for run in runs):.1%}", finals])
    print(format_markdown_table(["Program", "Seconds", "Training accuracy", "Final accuracy of each run"], rows))
    print(f"\nTRL / minrl: {results['TRL'][0] / results['minrl'][0]:.2f}, on {detect_machine_with_trl().told()}")


if __name__ == "__main__":
    main()
