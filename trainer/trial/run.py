"""One trial, on one page: restore, then step, evaluate, record and checkpoint, then finish.

Everything else attaches as a `TrialCallback` (callbacks.py). To add a check, write a subclass with a method such as
``on_step_end(self, trial, step, metrics)``, and list it in `_default_callbacks`. Any error that it raises fails the
trial, which keeps its last checkpoint.

A trunk is the common beginning of several trials. It runs through this loop once, with the same default callbacks.

A trial is a generator, so that its caller can stop it between two steps. Closing it writes a checkpoint. If the process
is killed, the next call repeats the steps since the last checkpoint, bit for bit on a CPU. A stop signal drops
the step or evaluation whose custom code it may have disturbed (`trainer.custom_code.stop_signals`).
"""

from collections.abc import Callable, Generator, Iterator, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.evaluation_steps import is_evaluated_after
from minrl.config.trunks import NO_FORKS, ForkPlan
from minrl.core.errors import DivergedError
from minrl.records.directory import (
    LifecycleState,
    TrialIdentity,
    TrialStatus,
)
from minrl.records.owner import lock_trial_dir
from minrl.records.tracking.store import MlflowTarget
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.custom_code.stop_signals import StopSignalInterrupt
from minrl.trainer.engines.distributed.launch import RankLauncher
from minrl.trainer.loop import train_step
from minrl.trainer.trial import memory
from minrl.trainer.trial.callbacks import TrialCallback
from minrl.trainer.trial.code_checks import CustomCodeChecks
from minrl.trainer.trial.determinism_check import DeterminismCheck
from minrl.trainer.trial.early_stopping import check_stop_rules_not_yet_met, find_early_stop
from minrl.trainer.trial.exits import finish_trial, pause_trial, record_any_exit
from minrl.trainer.trial.policy_evaluation import evaluate_policy
from minrl.trainer.trial.restore import load_components, open_record, restore_checkpoint
from minrl.trainer.trial.state import RunningTrial, TrialSetup
from minrl.trainer.trial.trunks import TrunkPreparation


def run_trial(
    config: TrialConfig,
    identity: TrialIdentity,
    path: Path,
    bases_dir: Path,
    tracking: MlflowTarget | None,
    launcher: RankLauncher | None = None,
    on_phase: Callable[[int, str], None] | None = None,
    base: str | None = None,
    forks: ForkPlan = NO_FORKS,
    later_limit: int = 0,
) -> Generator[TrialStatus]:
    """Locks the folder `path`, and runs its trial. `TrialSetup` and `ForkPlan` explain the arguments.

    Raises `ConfigError` if another process runs the trial.
    """
    setup = TrialSetup(config, identity, path, bases_dir, tracking, launcher, on_phase, base, later_limit=later_limit)
    with lock_trial_dir(path):
        yield from run_locked_trial(setup, forks=forks)


def run_locked_trial(
    setup: TrialSetup, callbacks: Sequence[TrialCallback] = (), forks: ForkPlan = NO_FORKS
) -> Generator[TrialStatus]:
    """Runs a trial from its newest checkpoint to its end, and yields its status after every step.

    A finished trial yields its status once. An error is recorded as `failed`, and raised. A loss that is not finite
    ends the trial as `diverged`. `callbacks` run after the default ones.
    """
    record, status = open_record(setup)
    if status is not None and status.state.final:
        yield status
        return
    trial = RunningTrial(setup, record, status)
    callbacks = [*_default_callbacks(forks), *callbacks]
    with record_any_exit(trial):
        yield from _restore(trial, callbacks)
        if not trial.has_ended:
            yield from _train(trial, callbacks)


def _default_callbacks(forks: ForkPlan) -> list[TrialCallback]:
    code_checks = CustomCodeChecks()
    return [TrunkPreparation(forks, train=run_locked_trial), code_checks, DeterminismCheck(code_checks)]


def _restore(trial: RunningTrial, callbacks: Sequence[TrialCallback]) -> Iterator[TrialStatus]:
    trial.update_status()
    for callback in callbacks:
        yield from callback.before_load(trial)
        if trial.has_ended:
            return
    load_components(trial)
    for callback in callbacks:
        callback.on_load(trial)
    restore_checkpoint(trial)
    for callback in callbacks:
        callback.on_train_begin(trial)
    memory.release_eagerly_if_low(trial.config)


def _train(trial: RunningTrial, callbacks: Sequence[TrialCallback]) -> Iterator[TrialStatus]:
    steps = trial.list_remaining_steps()
    for step in steps:
        try:
            metrics = _step_and_evaluate(trial, step)
        except DivergedError as error:
            yield trial.end(LifecycleState.diverged, f"step {step}: {error}")
            return
        trial.origin.add_loaded_files(max(0, step - 1))
        trial.recorder.record_step(step, metrics)
        for callback in callbacks:
            callback.on_step_end(trial, step, metrics)
        status = trial.update_status()
        if trial.early_stop is not None or step == steps[-1]:
            break
        trial.saver.save_if_due(trial.progress)
        yield status
    for callback in callbacks:
        callback.on_train_end(trial)
    yield pause_trial(trial) if trial.pauses else finish_trial(trial)


def _take_step(trial: RunningTrial, step: int) -> dict[str, float]:
    """Returns the step's metrics. If a stop signal drops the step, the previous one is saved."""
    seed_global_rngs(trial.config, "step", step)
    update_average = partial(trial.average.add, step, trial.components.engine)
    on_phase, save_groups = partial(trial.report_phase, step), partial(trial.recorder.record_groups, step)
    previous = replace(trial.progress)
    try:
        return train_step(step, trial.components, trial.progress, on_phase, update_average, save_groups)
    except StopSignalInterrupt:
        if trial.config.algorithm.step is None and previous.step:  # a step function may have changed weights or state
            trial.saver.save_checkpoint(previous)
        raise


def _step_and_evaluate(trial: RunningTrial, step: int) -> dict[str, float]:
    """Returns the step's metrics, and sets `trial.early_stop`. Step 0 only evaluates the base model."""
    config = trial.config
    if step == 0:
        metrics = evaluate_policy(trial, 0)
        check_stop_rules_not_yet_met(0, metrics, config.trainer)
        return metrics
    metrics = _take_step(trial, step)
    check_stop_rules_not_yet_met(step, metrics, config.trainer)
    is_evaluation_due = is_evaluated_after(step, config)
    if is_evaluation_due:
        metrics |= evaluate_policy(trial, step)
    trial.early_stop = find_early_stop(metrics, config.trainer, trial.record.path)
    if trial.early_stop is not None and not is_evaluation_due:
        metrics |= evaluate_policy(trial, step)
    return metrics
