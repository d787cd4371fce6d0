"""Works out the time and disk space of a sweep from what its rehearsal has measured."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from minrl.sweeps.planning.estimate.needs import variant_of
from minrl.sweeps.planning.estimate.pace import in_turn
from minrl.sweeps.planning.estimate.totals import Totals, mark_base_evaluations, sum_gpu_hours
from minrl.sweeps.planning.trials import Trial
from minrl.sweeps.studies.rehearsal.results import RehearsedTrial
from minrl.trainer.config import TrialConfig
from minrl.trainer.trial.forecast.compute_time import evaluated, evaluations, final_policies
from minrl.trainer.trial.forecast.estimate import Disk, checkpoints_at_once, estimate, kept_policies
from minrl.trainer.trial.machine_needs import peak_disk
from minrl.trainer.trial.preflight import heldout_problems


def measured_totals(trials: Sequence[Trial], rehearsed: Sequence[RehearsedTrial], together: int) -> Totals:
    """The totals on this machine, if so many trials run `together`, and all steps are like the first."""
    measured = {variant: each.measured for each in rehearsed for variant in each.variants}
    kinds = {variant_of(trial): trial.config for trial in trials}
    tasks = {repr(config.task): config for config in kinds.values()}
    heldout = {task: heldout_problems(config) for task, config in tasks.items()}
    seconds = [
        trial_seconds(trial.config, measured[variant_of(trial)], heldout[repr(trial.config.task)], evaluates_base)
        for trial, evaluates_base in zip(trials, mark_base_evaluations(trials), strict=True)
    ]
    hours = sum_gpu_hours(trials, seconds)
    disks = {name: _disk(config, measured[name]) for name, config in kinds.items()}
    names = [variant_of(trial) for trial in trials]
    return Totals(
        seconds=in_turn(seconds, together),
        gpu_hours=hours,
        gpu_hours_range=(hours, hours),
        trial_seconds=tuple(seconds),
        disk_bytes=peak_disk([disks[name] for name in names], together),
        machine=f"this machine, {together} at a time",
    )


def trial_seconds(
    config: TrialConfig, measured: Mapping[str, float], heldout: int | None, evaluates_base: bool = False
) -> float:
    """A response of an evaluation is taken to cost as much as one of the first step."""
    settings = config.evaluation
    responses = config.rollout.prompts_per_step * config.rollout.n
    to_answer = (measured["sample_s"] + measured["verify_s"]) / responses
    to_score = measured["score_s"] / responses
    during, final = evaluated(config, heldout)
    scored = min(during, settings.score_problems or during)
    evaluation = settings.k * (during * to_answer + scored * to_score)
    policies = final_policies(config) + (1 if evaluates_base else 0)
    last = policies * final * (settings.final_k or 0) * to_answer
    once = measured["start_s"] + measured.get("compile_s", 0.0)
    return once + config.trainer.steps * measured["step_s"] + evaluations(config) * evaluation + last


def _disk(config: TrialConfig, measured: Mapping[str, float]) -> Disk:
    """The forecast, with the measured sizes of a checkpoint and a policy."""
    checkpoint = measured["checkpoint_bytes"]
    return replace(
        estimate(config).disk,
        checkpoints=checkpoints_at_once(config) * checkpoint,
        state=checkpoint if config.trainer.keep_state else 0,
        policies=(final_policies(config) + kept_policies(config)) * measured["policy_bytes"],
    )
