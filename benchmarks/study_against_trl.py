"""Compares the wall time of a study with a plain script around TRL, from the command to the last result.

    python -m benchmarks.study_against_trl whole|fair [--csv FILE] [--runs-dir runs] [--keep FOLDER]

`whole` trains SmolLM2-135M-Instruct on long answers, at one learning rate. `fair` gives each method its best of five
learning rates, on the toy: minrl with a `search`, and TRL with a grid. One side is `minrl sweep`, with Ray Tune, MLflow
and the report. The other is `benchmarks.peer.their_study`. They run one after the other, with one training on each
core. The base model exists before; `--runs-dir` has the toy's. `--keep` names a new folder for the runs and logs.
"""

import argparse
import json
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from statistics import fmean

import yaml

import minrl
from benchmarks.page import MINRL, TRL, format_study_results
from benchmarks.peer.study import METHODS, RunResult, StudyPlan, select_best_runs
from benchmarks.peer.turns import build_subprocess_env
from benchmarks.peer.work import StepWorkload
from benchmarks.results import WALL_TIME, CsvResultWriter, read_measurements
from minrl.config.compose import compose
from minrl.core import keys
from minrl.trainer.models.pretrained import fetch_model
from minrl.trainer.trial.base_models.ensure import ensure_base_model

LR_SCALE = "optim.lr_scale"
FIVE_LR_SCALES = (0.111, 0.333, 1.0, 3.0, 9.0)  # around the default, because a user does not know the peak


def plan_whole_study(runs_dir: Path) -> StudyPlan:
    model = str(fetch_model("smollm2_135m", runs_dir).resolve())
    task = "benchmarks.peer.paragraphs:Paragraphs"
    work = StepWorkload(model, task, prompts=3, n=4, length=112, updates=1, lr=4e-5, kl=0.0)
    return StudyPlan("smollm2_135m", work, 3, [1.0], [0], curve_problems=2, curve_k=2, final_problems=8, final_k=4)


def plan_fair_study(runs_dir: Path) -> StudyPlan:
    """The model, task, learning rate, KL loss and updates are those of the scale."""
    config = compose(["scale=tiny"])
    work = StepWorkload(
        str(ensure_base_model(config, runs_dir / ".bases").resolve()),
        "minrl.trainer.tasks.arithmetic:ArithmeticTask",
        prompts=32,
        n=config.rollout.n,
        length=config.rollout.max_response_length,
        updates=config.trainer.updates_per_step,
        params=dict(config.task.params),
        lr=config.optim.lr,
        kl=config.algorithm.kl_loss_coef,
    )
    return StudyPlan(
        "tiny", work, 6, FIVE_LR_SCALES, list(range(8)), curve_problems=8, curve_k=1, final_problems=256, final_k=4
    )


PLANS = {"whole": plan_whole_study, "fair": plan_fair_study}


def write_sweep_file(plan: StudyPlan, folder: Path) -> Path:
    work = plan.work
    task = {} if plan.scale == "tiny" else {"task": "own", "task.name": work.task}
    settings = {
        "model.path": work.model,
        "algorithm.kl_loss_coef": work.kl,
        "optim.lr": work.lr,
        "optim.warmup_updates": 0,
        "optim.weight_decay": work.weight_decay,
        "rollout.prompts_per_step": work.prompts,
        "rollout.n": work.n,
        "rollout.max_response_length": work.length,
        "trainer.steps": plan.steps,
        "trainer.updates_per_step": work.updates,
        "evaluation.every": plan.steps,
        "evaluation.problems": plan.curve_problems,
        "evaluation.k": plan.curve_k,
        "evaluation.final_problems": plan.final_problems,
        "evaluation.final_k": plan.final_k,
        "evaluation.average_power": "null",
    }
    sweep = {
        "name": "study",
        "scale": plan.scale,
        "overrides": [f"{key}={value}" for key, value in (task | settings).items()],
        "variants": {method: [f"algorithm={method}"] for method in METHODS},
        "seeds": list(plan.seeds),
    }
    if len(plan.lr_scales) > 1:
        sweep["search"] = {LR_SCALE: list(plan.lr_scales)}
    file = folder / "study.yaml"
    file.write_text(yaml.safe_dump(sweep, sort_keys=False))
    return file


def time_module(arguments: Sequence[object], log: Path) -> float:
    """The wall time of ``python -m ARGUMENTS``. Raises `RuntimeError` with the end of its output if it fails."""
    command = [sys.executable, "-m", *map(str, arguments)]
    start = time.monotonic()
    with log.open("w") as output:
        code = subprocess.call(command, env=build_subprocess_env(), stdout=output, stderr=subprocess.STDOUT)
    if code:
        raise RuntimeError(f"{arguments[0]} ended with code {code}:\n{log.read_text()[-2000:]}")
    return time.monotonic() - start


def run_with_minrl(plan: StudyPlan, folder: Path) -> tuple[float, list[RunResult]]:
    sweep = ["minrl", "sweep", write_sweep_file(plan, folder), "--runs-dir", folder / "runs"]
    return time_module(sweep, folder / "minrl.log"), read_minrl_runs(plan, folder / "runs")


def read_minrl_runs(plan: StudyPlan, runs_dir: Path) -> list[RunResult]:
    metrics = minrl.open_study("study", runs_dir=runs_dir).metrics
    if LR_SCALE not in metrics:
        metrics = metrics.assign(**{LR_SCALE: 1.0})
    accuracy = keys.final_key(keys.VAL_ALL, keys.average_at(plan.final_k))
    runs = []
    for _, logged in metrics.sort_values("step").groupby(["variant", LR_SCALE, "seed"], observed=True):
        values, run = logged.groupby("key", observed=True)["value"], logged.iloc[0]
        mean, last = values.mean(), values.last()
        runs.append(
            RunResult(
                run["variant"],
                float(run[LR_SCALE]),
                int(run["seed"]),
                before=last[keys.to_base_final_key(accuracy)],
                after=last[accuracy],
                mixed=mean[keys.GROUP_MIXED],
                length=mean[keys.RESPONSE_LENGTH_MEAN],
                last_length=last[keys.RESPONSE_LENGTH_MEAN],
            )
        )
    return runs


def run_with_trl(plan: StudyPlan, folder: Path) -> tuple[float, list[RunResult]]:
    plan.write(folder / "plan.json")
    seconds = time_module(["benchmarks.peer.their_study", folder], folder / "trl.log")
    return seconds, [RunResult(**run) for run in json.loads((folder / "runs.json").read_text())]


def summarize_runs(plan: StudyPlan, seconds: float, runs: Sequence[RunResult]) -> Mapping[str, tuple[str, float]]:
    """The unit and value of each quantity. Accuracies, groups and lengths are those at the best learning rates."""
    best = {method: select_best_runs(runs, method, plan.seeds) for method in METHODS}
    chosen = [run for group in best.values() for run in group]
    summary = {WALL_TIME: ("s", seconds), "trials": ("", len(runs))}
    for name in ("before", "mixed", "length", "last_length"):
        summary[name] = ("", fmean(getattr(run, name) for run in chosen))
    for method, group in best.items():
        summary[f"lr {method}"] = ("", plan.work.lr * group[0].lr_scale)
        summary[f"after {method}"] = ("", fmean(run.after for run in group))
    return summary


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("case", choices=list(PLANS))
    parser.add_argument("--csv", type=Path, default=Path("study_against_trl.csv"))
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    parser.add_argument("--keep", type=Path)
    args = parser.parse_args()
    plan = PLANS[args.case](args.runs_dir)
    args.csv.unlink(missing_ok=True)
    writer = CsvResultWriter(args.csv, "study")
    with tempfile.TemporaryDirectory() as scratch:
        for side, run_study in ((MINRL, run_with_minrl), (TRL, run_with_trl)):
            folder = (args.keep or Path(scratch)).resolve() / side
            folder.mkdir(parents=True)  # runs of an earlier try would not be trained again
            writer.add_all(args.case, side, summarize_runs(plan, *run_study(plan, folder)))
    print(format_study_results(read_measurements(args.csv)))


if __name__ == "__main__":
    main()
