"""Estimates how long a sweep takes, from finished trials on this machine and the number that run at the same time.

Without a finished trial of the same scale, there is no estimate.
"""

import math
import statistics
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.errors import DamagedError
from minrl.core.host import available_cores
from minrl.records.directory import TrialRecord
from minrl.records.plan import EMPTY_PLAN, Plan, read_plan
from minrl.records.planned_results import HEADLINE, read_planned_results
from minrl.records.reevaluation import read_all_metric_lines, select_results
from minrl.sweeps.planning.estimate.evaluations import list_evaluation_work
from minrl.sweeps.planning.ledger import FINISHED_OR_FAILED, TrialRow, TrialState, list_sweep_names, read_trial_rows
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.trainers.registry import estimate_config_needs
from minrl.trainer.trial.forecast.compute_time import estimate_trial_flops
from minrl.trainer.trial.forecast.placement import max_ranks_per_node
from minrl.trainer.trial.forecast.scenarios import with_expected_length
from minrl.trainer.trial.forecast.shapes import list_unknown_sizes, read_decoder_shape
from minrl.trainer.trial.preflight import count_task_heldout_problems

# Read at most this many trials of an earlier sweep, because reading configurations takes time; the first ones are one
# of each variant.
MAX_TRIALS_READ = 12
TIMED_PHASES = (("step",), ("evaluate", "final"))  # the measured times of training, and of evaluations
_heldout_counts: dict[str, int | None] = {}  # by task, because reading problems takes time


def compute_local_concurrency(config: TrialConfig, concurrency: int | None, gpus: float | None = None) -> int:
    """How many trials like this one run at the same time on this machine.

    gpus: what each rank reserves; default: `resources.gpus`.
    """
    ranks, resources = config.engine.ranks, config.resources
    capacity = available_cores() / max(resources.cpus * ranks, 1e-9)
    if resources.gpus:
        import torch  # only here, because importing it takes seconds that sweeps without a GPU need not wait

        capacity = min(capacity, max_ranks_per_node(torch.cuda.device_count(), gpus or resources.gpus) / ranks)
    return max(1, min(int(capacity), concurrency or int(capacity)))


def estimate_seconds_left(rows: Sequence[TrialRow], concurrency: int, since: float = 0.0) -> float | None:
    """Seconds until the sweep ends, at the speed of its trials so far; None before the first step.

    since: when this submission started. Resumed trials were interrupted before for an unknown time.
    """
    step_s = _estimate_seconds_per_step(rows, since)
    remaining = sorted((row for row in rows if row.state not in FINISHED_OR_FAILED), key=lambda row: -row.step)
    # A custom trainer may not tell its number of steps in advance.
    default_steps = max((row.step for row in rows if row.state is TrialState.done), default=0)
    if step_s is None or not all(row.steps or default_steps for row in remaining):
        return None
    training = (step_s * max(0, (row.steps or default_steps) - row.step) for row in remaining)
    evaluating = _estimate_evaluation_seconds(rows, remaining)
    return compute_makespan(map(sum, zip(training, evaluating, strict=True)), concurrency)


def _estimate_evaluation_seconds(rows: Sequence[TrialRow], remaining: Sequence[TrialRow]) -> list[float]:
    """The time of the added evaluations that each remaining trial lacks, from the trials that have them.

    One that no trial has yet is assumed to take as long as the planned evaluation.
    """
    lacking = [row.pending_evaluations or read_planned_results(row.path).keys.keys() - {HEADLINE} for row in remaining]
    if not any(lacking):
        return [0.0] * len(remaining)
    measured: dict[str, list[float]] = {}
    most_evaluated = sorted((row for row in rows if row.is_trained), key=lambda row: len(row.pending_evaluations))
    for row in most_evaluated[:MAX_TRIALS_READ]:
        with suppress(DamagedError):  # its row reports that
            for name, result in select_results(TrialRecord(row.path)).items():
                measured.setdefault(name, []).append(result.line.metrics.get(keys.timing_key("final"), 0.0))
    unknown = measured.get(HEADLINE, [0.0])
    return [sum(statistics.median(measured.get(name, unknown)) for name in names) for names in lacking]


def compute_makespan(seconds: Iterable[float], concurrency: int) -> float:
    """Seconds until all trials have ended, if `concurrency` run at a time and each takes the first free slot."""
    finish_times = [0.0] * max(1, concurrency)
    for trial_seconds in seconds:
        finish_times[finish_times.index(min(finish_times))] += trial_seconds
    return max(finish_times)


def _estimate_seconds_per_step(rows: Iterable[TrialRow], since: float) -> float | None:
    """Seconds per step, including evaluations, of trials that have ended. Before that, of training steps only."""
    started = [row for row in rows if row.step]
    ended = [seconds / row.step for row in started if (seconds := _get_uninterrupted_seconds(row, since)) is not None]
    steps = [row.metrics[keys.PERF_WALL_TIME] / row.step for row in started if keys.PERF_WALL_TIME in row.metrics]
    return statistics.median(ended or steps) if ended or steps else None


def _get_uninterrupted_seconds(row: TrialRow, since: float = 0.0) -> float | None:
    """Seconds from start to end of a trial that ended without an interruption; otherwise None."""
    if row.state not in FINISHED_OR_FAILED or row.started_at is None or row.updated_at is None:
        return None
    return None if row.started_at < since < row.updated_at else row.updated_at - row.started_at


# --- before a sweep runs ----------------------------------------------------------------------------------------------


@dataclass(frozen=True)
class MeasuredSpeed:
    """How long trials of a scale took on this machine.

    - training, evaluating: seconds per floating-point operation (`estimate_trial_flops`)
    - rest: seconds of everything else: loading the model, waiting for checkpoints, saving the policy
    """

    training: float
    evaluating: float
    rest: float
    sweep: str

    def estimate_seconds(self, config: TrialConfig) -> float:
        """The time of a complete trial."""
        training, evaluating = _estimate_train_eval_flops(config)
        return self.training * training + self.evaluating * evaluating + self.rest

    def list_job_seconds(self, to_train: Sequence[PlannedTrial], trained: Sequence[PlannedTrial] = ()) -> list[float]:
        """The time of each of these trials with its `evaluations`. The `trained` ones need only those."""
        training = [*(self.estimate_seconds(trial.config) for trial in to_train), *(self.rest for _ in trained)]
        trials = [replace(trial, config=with_expected_length(trial.config, None)) for trial in (*to_train, *trained)]
        flops = (sum(work.estimate_flops() for work in part) for part in list_evaluation_work(trials))
        return [seconds + self.evaluating * added for seconds, added in zip(training, flops, strict=True)]


def find_measured_speed(scale: str, runs_dir: Path) -> MeasuredSpeed | None:
    """The speed of finished trials from the newest sweep of this scale that ran on equally many cores."""
    for name, rows in iter_finished_trials(runs_dir, scale):
        speeds = [speed for row in rows if (speed := _measure_trial_speed(row)) is not None]
        if speeds:
            training, evaluating, rest = map(statistics.median, zip(*speeds, strict=True))
            return MeasuredSpeed(training, evaluating, rest, name)
    return None


def iter_finished_trials(runs_dir: Path, scale: str | None = None) -> Iterator[tuple[str, list[TrialRow]]]:
    """The name of each sweep, the newest first, with its first finished trials."""
    plans = {name: _read_plan_or_empty(runs_dir / name) for name in list_sweep_names(runs_dir)}
    for name, plan in sorted(plans.items(), key=lambda name_and_plan: -name_and_plan[1].get("submitted_at", 0.0)):
        if scale in (None, plan.get("scale")):
            rows = read_trial_rows(runs_dir / name, plan["trials"], glance=True)
            yield name, [row for row in rows if row.state is TrialState.done][:MAX_TRIALS_READ]


def _read_plan_or_empty(sweep_dir: Path) -> Plan:
    try:
        return read_plan(sweep_dir) or EMPTY_PLAN
    except DamagedError:  # `minrl doctor` reports this
        return EMPTY_PLAN


def _measure_trial_speed(row: TrialRow) -> tuple[float, float, float] | None:
    """The first three fields of `MeasuredSpeed` for one trial; None if its records do not give them."""
    record = TrialRecord(row.path)
    seconds = _get_uninterrupted_seconds(row)
    try:
        if seconds is None or record.environment().get("cores") != available_cores():
            return None
        config = record.config()
        if estimate_config_needs([config]).why_unknown or list_unknown_sizes([config.model]):
            return None
        training_flops, evaluation_flops = _estimate_train_eval_flops(config)
        if not training_flops:
            return None
        training_flops *= max(row.step, 1) / row.steps  # it may have ended early
        phase_seconds = [_sum_timings(record, name) for name in TIMED_PHASES]
    except DamagedError, FileNotFoundError:
        return None
    if not all(phase_seconds):  # from before there were these metrics
        seconds_per_flop = seconds / (training_flops + evaluation_flops)
        return seconds_per_flop, seconds_per_flop, 0.0
    return (
        phase_seconds[0] / training_flops,
        phase_seconds[1] / evaluation_flops,
        max(0.0, seconds - sum(phase_seconds)),
    )


def _sum_timings(record: TrialRecord, names: Sequence[str]) -> float:
    return math.fsum(
        line.metrics.get(keys.timing_key(name), 0.0) for line in read_all_metric_lines(record) for name in names
    )


def _estimate_train_eval_flops(config: TrialConfig) -> tuple[float, float]:
    """`estimate_trial_flops`, with the number of held-out problems, because a final evaluation may use all of them.

    It ignores the expected length of responses, because a measured speed includes their real length.
    """
    config, task = with_expected_length(config, None), repr(config.task)
    if task not in _heldout_counts:
        _heldout_counts[task] = count_task_heldout_problems(config)
    return estimate_trial_flops(config, read_decoder_shape(config.model), heldout=_heldout_counts[task])
