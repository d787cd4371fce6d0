"""Writes sweeps of any size without training. Every trial is a copy of a recorded run with its own identity and noise.

The numbers come from the built-in results (`recipe.zip`). A trial has the files of scale `tiny`: six evaluations with
samples, and a final one.
"""

import random
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from functools import cache
from pathlib import Path

import yaml

from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.core import keys
from minrl.core.rollout import Group, Problem, Verdict
from minrl.records.checksums import write_checksums
from minrl.records.directory import LifecycleState, MetricLine, TrialRecord, TrialStatus
from minrl.records.environment import TrialEnvironment
from minrl.records.plan import write_plan
from minrl.records.reevaluation import write_final_evaluation
from minrl.records.result_versions import RESULTS_VERSION
from minrl.records.samples import SampleRow, write_samples
from minrl.records.solve_counts import write_solve_counts
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.plan_settings import build_plan_settings
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, describe_setup, expand_to_trials

SEEDS = 10
EVALUATIONS = 5  # in addition to that at step 0
PROBLEMS, K, FINAL_K = 96, 4, 32
NUM_SOLVE_FILES = 20  # different evaluations during training, from which each trial draws its own
RECORDED_PROBLEMS = 8  # problems whose responses are recorded
TOKENS = 12  # the length of each response
NOISE = 0.05  # relative standard deviation of each value, so that runs differ
CUMULATIVE_KEYS = (keys.PERF_WALL_TIME, keys.PERF_GENERATED_TOKENS, keys.PERF_TRAINED_TOKENS)
ENVIRONMENT: TrialEnvironment = {
    "git_commit": "f" * 40,
    "git_dirty": False,
    "hardware": "2 cores",
    "python": "3.11",
    "versions": {},
}


def write_copied_sweep(folder: Path, runs: int, steps: int) -> Path:
    """Writes a finished sweep to ``folder/runs``, and returns its sweep file.

    Its variants are GRPO with different clip ratios, with `SEEDS` seeds each.
    """
    variants = {"grpo": ["algorithm=grpo"]}
    for number in range(1, max(runs // SEEDS, 2)):
        variants[f"clip_{number}"] = ["algorithm=grpo", f"algorithm.clip_ratio_high={0.2 + number / 1000:g}"]
    seeds = list(range(runs // len(variants)))
    file = folder / f"copies_{runs}_{steps}.yaml"
    overrides = [f"trainer.steps={steps}", f"evaluation.every={max(steps // EVALUATIONS, 1)}"]
    content = {"name": file.stem, "variants": variants, "seeds": seeds, "overrides": overrides}
    file.write_text(yaml.safe_dump(content, sort_keys=False))
    spec = load_spec(file)
    trials = expand_to_trials(spec)
    sweep_dir = folder / "runs" / spec.name
    sweep_dir.mkdir(parents=True)
    plan = build_plan(spec, trials, RESULTS_VERSION)
    write_plan(sweep_dir, {**plan, "settings": build_plan_settings(trials), "of": describe_setup(trials), "looks": []})
    for trial in trials:
        _write_trial(TrialRecord(sweep_dir / trial.directory), trial, steps)
    return file


def _write_trial(record: TrialRecord, trial: PlannedTrial, steps: int) -> None:
    rng = random.Random(trial.identity.trial_id)
    record.create(
        trial.config,
        trial.identity,
        {**ENVIRONMENT, "code_hash": RESULTS_VERSION, "heldout_problems": PROBLEMS},
    )
    lines = list(_make_metric_lines(steps, rng))
    record.replace_metrics(lines)
    for step in range(0, steps + 1, max(steps // EVALUATIONS, 1)):
        (record.path / "eval" / f"step_{step}.parquet").write_bytes(
            _make_solve_counts_parquet(rng.randrange(NUM_SOLVE_FILES))
        )
        (record.path / "samples" / f"step_{step}.parquet").write_bytes(_make_samples_parquet(step))
    last = {key: value for key, value in lines[-1].metrics.items() if not key.startswith("val/")}
    accuracy = rng.gauss(0.35, 0.02)
    final = {keys.final_key(keys.VAL_ALL, keys.average_at(FINAL_K)): accuracy}
    final[keys.final_key(keys.VAL_ALL, keys.PROBLEMS)] = PROBLEMS
    write_final_evaluation(
        record,
        MetricLine(steps, lines[-1].timestamp_ms + 1000, final),
        {"k": FINAL_K},
        _make_random_groups(rng, FINAL_K),
    )
    now = time.time()
    record.write_status(
        TrialStatus(LifecycleState.done, steps, steps, now - 60, now, 2**22 + 1, "elsewhere", metrics=last)
    )
    write_checksums(record.path, record.permanent_files())


def _make_metric_lines(steps: int, rng: random.Random) -> Iterator[MetricLine]:
    """Repeats the recorded steps as often as needed. Cumulative metrics keep growing."""
    first, *others = _read_recorded_metrics()
    start_ms = 1_700_000_000_000
    for step in range(steps + 1):
        repeat, index = divmod(step - 1, len(others))
        metrics = {key: value * rng.gauss(1, NOISE) for key, value in (others[index] if step else first).items()}
        for key in CUMULATIVE_KEYS:
            metrics[key] = (others[index][key] + repeat * others[-1][key]) if step else 0.0
        yield MetricLine(step, start_ms + 500 * step, metrics)


@cache
def _read_recorded_metrics() -> Sequence[Mapping[str, float]]:
    """The metrics of one run at each step, without those of its final evaluation."""
    [runs] = read_archive(BUILT_IN_ARCHIVES_DIR / "recipe.zip", "paper_ablation")
    run_id = runs.runs.loc[runs.runs["variant"] == "grpo", "run_id"].iloc[0]
    metrics = runs.metrics[runs.metrics["run_id"] == run_id]
    metrics = metrics[~metrics["key"].astype(str).str.startswith(keys.AFTER_TRAINING)]
    return [dict(zip(part["key"].astype(str), part["value"], strict=True)) for _, part in metrics.groupby("step")]


def _make_random_groups(rng: random.Random, k: int) -> list[Group]:
    verdicts = (Verdict.correct, Verdict.wrong)
    return [Group(_make_problem(number), (), tuple(rng.choices(verdicts, k=k))) for number in range(PROBLEMS)]


def _make_problem(number: int) -> Problem:
    return Problem(f"sum-{number}", f"{number} + 17 =", str(number + 17), "within_reach", "sum2")


@cache
def _make_solve_counts_parquet(number: int) -> bytes:
    """The file with the outcomes of an evaluation during training."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "solved.parquet"
        write_solve_counts(file, _make_random_groups(random.Random(number), K))
        return file.read_bytes()


@cache
def _make_samples_parquet(step: int) -> bytes:
    """The file with the responses of an evaluation, which is the same for every trial."""
    entropies = tuple(0.1 * index for index in range(TOKENS))
    rows = [
        SampleRow(
            step=step,
            problem_id=problem.id,
            sample_index=index,
            prompt=problem.prompt,
            response=f"{problem.answer}.",
            answer=problem.answer,
            verdict="wrong" if index else "correct",
            reward=0.0 if index else 1.0,
            advantage=-0.5 if index else 1.5,
            kept=True,
            token_ids=tuple(range(TOKENS)),
            logprobs=tuple(-entropy for entropy in entropies),
            entropies=entropies,
            finish_reason="stop",
            pieces=("1",) * TOKENS,
            ref_logprobs=tuple(-entropy for entropy in entropies),
        )
        for problem in map(_make_problem, range(RECORDED_PROBLEMS))
        for index in range(K)
    ]
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder) / "samples.parquet"
        write_samples(file, rows)
        return file.read_bytes()
