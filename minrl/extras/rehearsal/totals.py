"""Works out the time and disk space of a sweep from what its rehearsal has measured."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from minrl.config import TrialConfig
from minrl.config.evaluation import count_final_responses, count_greedy_responses
from minrl.extras.rehearsal.results import RehearsedTrial
from minrl.sweeps.planning.estimate.duration import compute_makespan
from minrl.sweeps.planning.estimate.needs import get_grid_cell_name
from minrl.sweeps.planning.estimate.totals import SweepTotals, mark_base_evaluations, sum_gpu_hours
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.trial.forecast.compute_time import (
    count_eval_problems,
    count_final_policies,
    count_planned_evaluations,
)
from minrl.trainer.trial.forecast.estimate import (
    DiskEstimate,
    count_intermediate_policies,
    estimate_trial_resources,
    max_checkpoints_on_disk,
)
from minrl.trainer.trial.machine_needs import peak_disk_bytes
from minrl.trainer.trial.preflight import count_task_heldout_problems


def extrapolate_sweep_totals(
    trials: Sequence[PlannedTrial], rehearsed: Sequence[RehearsedTrial], concurrency: int
) -> SweepTotals:
    """The totals on this machine, if `concurrency` trials run at a time, and all steps are like the first."""
    measured = {variant: result.measured for result in rehearsed for variant in result.variants}
    configs = {get_grid_cell_name(trial): trial.config for trial in trials}
    tasks = {repr(config.task): config for config in configs.values()}
    heldout = {task: count_task_heldout_problems(config) for task, config in tasks.items()}
    seconds = [
        extrapolate_trial_seconds(
            trial.config, measured[get_grid_cell_name(trial)], heldout[repr(trial.config.task)], evaluates_base
        )
        for trial, evaluates_base in zip(trials, mark_base_evaluations(trials), strict=True)
    ]
    hours = sum_gpu_hours(trials, seconds)
    disks = {name: _estimate_disk_usage(config, measured[name]) for name, config in configs.items()}
    names = [get_grid_cell_name(trial) for trial in trials]
    return SweepTotals(
        seconds=compute_makespan(seconds, concurrency),
        gpu_hours=hours,
        gpu_hours_range=(hours, hours),
        trial_seconds=tuple(seconds),
        disk_bytes=peak_disk_bytes([disks[name] for name in names], concurrency),
        machine=f"this machine, {concurrency} at a time",
    )


def extrapolate_trial_seconds(
    config: TrialConfig, measured: Mapping[str, float], heldout: int | None, evaluates_base: bool = False
) -> float:
    """Estimates a trial's time. It assumes that a response in an evaluation costs as much as one in the first step."""
    settings = config.evaluation
    responses = config.rollout.prompts_per_step * config.rollout.n
    answer_s = (measured["sample_s"] + measured["verify_s"]) / responses
    score_s = measured["score_s"] / responses
    periodic_problems, final_problems = count_eval_problems(config, heldout)
    scored = min(periodic_problems, settings.score_problems or periodic_problems)
    evaluation_s = settings.k * (periodic_problems * answer_s + scored * score_s)
    base_k = (settings.final_k or 0) + count_greedy_responses(settings) if evaluates_base else 0
    final_s = final_problems * (count_final_responses(settings) + base_k) * answer_s
    startup_s = measured["start_s"] + measured.get("compile_s", 0.0)
    return (
        startup_s
        + config.trainer.steps * measured["step_s"]
        + count_planned_evaluations(config) * evaluation_s
        + final_s
    )


def _estimate_disk_usage(config: TrialConfig, measured: Mapping[str, float]) -> DiskEstimate:
    """The forecast, with the measured sizes of a checkpoint and a policy."""
    checkpoint = measured["checkpoint_bytes"]
    return replace(
        estimate_trial_resources(config).disk,
        checkpoints=max_checkpoints_on_disk(config) * checkpoint,
        state=checkpoint if config.trainer.keep_state else 0,
        policies=(count_final_policies(config) + count_intermediate_policies(config)) * measured["policy_bytes"],
    )
