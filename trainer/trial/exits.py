"""The ways in which a trial ends: it finishes, is interrupted, or fails."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace

from minrl.core.errors import ConfigError, MachineError, NewProcessError
from minrl.records.checksums import write_checksums
from minrl.records.directory import (
    LifecycleState,
    TrialStatus,
)
from minrl.records.owner import run_heartbeat
from minrl.records.system_metrics import record_system_metrics
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.custom_code.loading import wrap_custom_code_errors
from minrl.trainer.engines.distributed.error_reports import find_error_report
from minrl.trainer.engines.distributed.forced_exit import call_before_forced_exit
from minrl.trainer.evaluation.size import saves_last_checkpoint
from minrl.trainer.recording.checkpoint import prune_checkpoints
from minrl.trainer.trial import memory
from minrl.trainer.trial.finish import save_and_evaluate_policies
from minrl.trainer.trial.state import RunningTrial

log = logging.getLogger(__name__)


def finish_trial(trial: RunningTrial) -> TrialStatus:
    """Writes what remains of the trial: its policies, and the state from which it can take more steps."""
    if saves_last_checkpoint(trial.config):
        trial.saver.save_checkpoint(trial.progress, is_last=True)
    trial.report_phase(trial.progress.step, "saving and evaluating the final policy")
    seed_global_rngs(trial.config, "final")
    save_and_evaluate_policies(trial)
    trial.origin.add_loaded_files(trial.progress.step)
    trial.saver.wait()
    write_checksums(trial.record.path, trial.record.permanent_files())
    if trial.early_stop is not None:
        return trial.end(trial.early_stop.state, trial.early_stop.reason)
    return trial.end(LifecycleState.done)


def pause_trial(trial: RunningTrial) -> TrialStatus:
    """Saves the state and the policy from which other trials continue."""
    trial.saver.save_checkpoint(trial.progress, is_last=True)
    trial.saver.wait()
    prune_checkpoints(trial.record.path / "checkpoints", keep=1)
    trial.saver.save_policy(trial.record.path / "policy")
    return trial.end(LifecycleState.interrupted)


@contextmanager
def record_any_exit(trial: RunningTrial) -> Iterator[None]:
    """Keeps the trial's heartbeat going, records an interruption or an error in its status, and frees its models."""
    try:
        with (
            run_heartbeat(trial.record.path) as set_phase,
            record_system_metrics(trial.record.path, trial.config.resources.gpus > 0),
            wrap_custom_code_errors(SystemExit),  # an exit of custom code is no interruption
            call_before_forced_exit(lambda error: log.error("%s", _record_failure(trial, error))),
        ):
            trial.set_heartbeat_phase = set_phase
            yield
    except GeneratorExit:
        _interrupt_between_steps(trial)
        raise
    except KeyboardInterrupt, SystemExit:  # within a step, whose partial result must not be saved
        trial.end(LifecycleState.interrupted)
        raise
    except NewProcessError as error:
        trial.end(LifecycleState.interrupted, str(error))
        raise
    except Exception as error:
        cause = _record_failure(trial, error)
        if cause is not error:
            raise cause from error
        raise
    finally:
        if trial.recorder.mirror is not None:
            trial.recorder.mirror.close()
        trial.close()


def _record_failure(trial: RunningTrial, error: Exception) -> Exception:
    """Ends the trial as failed. Returns the error to show, which may have advice."""
    in_effect = trial.components.config.rollout if hasattr(trial, "components") else trial.config.rollout
    cause = memory.explain_out_of_memory(error, replace(trial.config, rollout=in_effect)) or error
    message = str(cause) if isinstance(cause, ConfigError | MachineError) else f"{type(error).__name__}: {error}"
    report = find_error_report(error)
    rank = "" if report is None else f" (rank {report.rank} of {report.ranks})"
    trial.end(LifecycleState.failed, message.splitlines()[0] + rank)
    return cause


def _interrupt_between_steps(trial: RunningTrial) -> None:
    if trial.has_ended:
        return
    if trial.progress.step > 0:
        trial.saver.save_checkpoint(trial.progress, is_last=True)
        trial.saver.wait()
    trial.end(LifecycleState.interrupted)
