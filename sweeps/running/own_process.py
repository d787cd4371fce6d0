"""The runner of `minrl train`: the command's own process, without Ray. PyTorch is imported after the checks."""

import shlex
import sys
from collections.abc import Iterable, Sequence
from contextlib import AbstractContextManager, nullcontext
from functools import partial
from pathlib import Path

from minrl.core.commands import format_cli_command
from minrl.core.errors import SyncError
from minrl.core.garbage import freeze_imports
from minrl.core.keys import EVALUATIONS
from minrl.core.nonfatal import warn_on_error
from minrl.core.signals import StopSignalHandler
from minrl.core.terminal import escape_unprintable, open_console
from minrl.records.directory import MetricLine, TrialRecord, TrialStatus
from minrl.records.owner import lock_trial_dir
from minrl.records.reevaluation import read_all_metric_lines, read_final_metric_lines
from minrl.records.repair import repair_trial_record
from minrl.records.source import TrialSource, write_trial_source
from minrl.records.submissions import SubmissionRecord
from minrl.records.tracking.contents import read_trial_score
from minrl.records.tracking.parent import sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget, prepare_mlflow_store
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.running.evaluating import run_evaluations
from minrl.sweeps.running.plan_report import PlanReport
from minrl.sweeps.running.planned_sweep import PlannedSweep
from minrl.sweeps.running.runner import Runner
from minrl.sweeps.running.submitting import Turn
from minrl.sweeps.storage.trial_reuse import copy_from_origin
from minrl.sweeps.trainers.interface import Attempt
from minrl.trainer.custom_code.stop_signals import forget_stop_signal, record_stop_signal
from minrl.trainer.recording.resuming import has_more_steps, why_results_outdated
from minrl.trainer.trial.display.no_signal import read_custom_code_warnings, read_no_signal_warnings
from minrl.trainer.trial.display.progress import format_trial_summary, open_base_training_display, open_trial_display
from minrl.trainer.trial.machine_needs import Workload, find_disk_and_memory_problems, find_local_misfits
from minrl.trainer.trial.preflight import describe_planned_run


class OwnProcessRunner(Runner):
    """Runs the one trial of a submission. The console gets the warnings, and standard output gets the progress.

    Attributes:
        path: The trial's folder, from `run` on.
    """

    path: Path

    def check_machines(self, sweep: PlannedSweep) -> None:
        """Only warns. `expand_single_trial` has rejected a machine on which the trial cannot start."""
        configs = [trial.config for trial in sweep.to_train]
        with warn_on_error("the search for warnings"):
            if configs:
                workload = Workload(configs, sweep.runs_dir, folders=[row.path for row in sweep.rows])
                space = [*find_local_misfits(configs), *find_disk_and_memory_problems(workload)]
                _print_new_warnings((finding.text for finding in space), set())

    def print_plan(self, sweep: PlannedSweep, report: PlanReport) -> None:
        for note in sweep.spec.edit_notes:
            print(escape_unprintable(note))

    def take_turn(self, sweep: PlannedSweep) -> AbstractContextManager[Turn]:
        """The trial's own lock keeps a second command away, so that other trials can run at the same time."""
        return nullcontext(Turn(has_runners=False, prepares_folders=False))

    def run(self, sweep: PlannedSweep, record: SubmissionRecord) -> int:
        [trial] = sweep.trials
        self.path = sweep.sweep_dir / trial.directory
        copy_from_origin(trial, self.shared)
        stored = TrialRecord(self.path)
        with lock_trial_dir(self.path):
            repair_trial_record(stored, trial.config, trial.identity)
            status = stored.status()
            if status is None or not status.state.final or has_more_steps(status, trial.config.trainer.steps):
                tracking = _prepare_tracking(self.options.uri)
                overrides = sweep.spec.variants[trial.identity.variant]
                return _train_with_progress(trial, stored, sweep.runs_dir, tracking, overrides, record.source)
        if reason := why_results_outdated(stored):
            print(f"this trial may differ from a new one, because {reason}. To train it again, add --name")
        with warn_on_error("the search for warnings"):
            _print_new_warnings([*read_custom_code_warnings(stored), *read_no_signal_warnings(stored, status)], set())
        if sweep.to_run:
            self._evaluate(sweep, trial, stored)
        print("already ", end="")
        _print_summary(status, stored, sweep.runs_dir, evaluation=next(iter(sweep.spec.evaluations), None))
        return 0

    def _evaluate(self, sweep: PlannedSweep, trial: PlannedTrial, stored: TrialRecord) -> None:
        """Adds the evaluations that the finished trial lacks."""
        tracking = _prepare_tracking(self.options.uri)
        attempt = Attempt(trial.config, trial.identity, stored.path, sweep.bases_dir, tracking, trial.base, trial.forks)
        for _ in run_evaluations(stored, trial.evaluations, partial(trial.trainer.evaluate, attempt)):
            pass
        if tracking is not None:
            with warn_on_error("the evaluation for MLflow"):
                sync_sweep_to_mlflow(tracking, trial.identity.sweep, [stored])


def _train_with_progress(
    trial: PlannedTrial,
    record: TrialRecord,
    runs_dir: Path,
    tracking: MlflowTarget | None,
    overrides: Sequence[str],
    source: TrialSource,
) -> int:
    """Trains until the trial is done or a signal stops it.

    The base model comes first, where Ctrl-C may stop at once.
    """
    with freeze_imports():
        from minrl.trainer.trial.base_models.ensure import ensure_base_model
        from minrl.trainer.trial.run import run_locked_trial
        from minrl.trainer.trial.state import TrialSetup

    config, identity, base = trial.config, trial.identity, trial.base
    with warn_on_error("the description of the trial"):
        print(f"{identity.run_name}: {record.path}\n{describe_planned_run(config)}", flush=True)
        resume_note = _describe_resume(record)
        if resume_note:
            print(resume_note, flush=True)
    with open_base_training_display(open_console()) as on_step:
        ensure_base_model(config, runs_dir / ".bases", on_step, base)
    write_trial_source(record.path, source, {})
    stop = StopSignalHandler(record_stop_signal)
    stop.install()
    warned: set[str] = set()
    with open_trial_display(open_console()) as show:
        setup = TrialSetup(
            config,
            identity,
            record.path,
            runs_dir / ".bases",
            tracking,
            on_phase=show.show_phase,
            base_id=base,
            overrides=list(overrides),
        )
        run = run_locked_trial(setup)
        try:
            for status in run:
                if status.step == 0 and status.metrics:
                    with warn_on_error("the report on the rewards"):
                        if report := record.read_reward_report():
                            print(report, flush=True)
                with warn_on_error("the search for warnings"):
                    _print_new_warnings(read_custom_code_warnings(record), warned)
                if status.metrics or status.state.final:  # otherwise a trunk is being trained
                    show(status)
                with warn_on_error("the search for warnings"):
                    _print_new_warnings(read_no_signal_warnings(record, status), warned)
                if stop.number and not status.state.final:
                    run.close()
                    break
        except SyncError as error:
            print(f"error: {error}", file=sys.stderr)
            return 1
        except KeyboardInterrupt:
            print("stopped within a step; run the same command again to resume from the last checkpoint")
            return stop.exit_code or 0
        finally:
            stop.restore()
            forget_stop_signal()
    if status.state.final:
        _print_summary(status, record, runs_dir)
        return 0
    print(f"stopped after step {status.step} of {status.steps}; run the same command again to resume")
    return stop.exit_code or 0


def _print_new_warnings(lines: Iterable[str], warned: set[str]) -> None:
    """Prints the warnings that are not in `warned`, and adds them."""
    for line in lines:
        if line not in warned:
            warned.add(line)
            print(f"warning: {line}", file=sys.stderr, flush=True)


def _print_summary(status: TrialStatus, record: TrialRecord, runs_dir: Path, evaluation: str | None = None) -> None:
    """Prints how the trial ended, where it is, its results, and what to do next.

    evaluation: the named one to show in place of the final one.
    """
    done = status.state in ("done", "stopped")  # both leave a model
    path = record.path / "policy" if done else record.path
    print(f"{status.state}{f' ({status.reason})' if status.reason else ''}: {path}")
    with warn_on_error("the summary"):
        lines = read_all_metric_lines(record) if evaluation is None else _read_lines_as_final(record, evaluation)
        for line in format_trial_summary(lines, status.steps if status.state.final else None):
            print(line)
        score = read_trial_score(record) if done else None
        if score is not None and score.weights not in (None, path):
            print(f"the weights behind the {score.measure.name}: {score.weights}")
    if done:
        print("next:", format_cli_command(f"evaluate {shlex.quote(str(record.path))} --show 4", runs_dir))


def _read_lines_as_final(record: TrialRecord, evaluation: str) -> list[MetricLine]:
    """The metrics of training, and those of a named evaluation under the keys of the final one."""
    prefix, lines = f"{EVALUATIONS}/{evaluation}/", list(record.metric_lines())
    for line in read_final_metric_lines(record):
        if metrics := {
            key.removeprefix(prefix): value for key, value in line.metrics.items() if key.startswith(prefix)
        }:
            lines.append(MetricLine(line.step, line.timestamp_ms, metrics))
    return lines


def _describe_resume(record: TrialRecord) -> str | None:
    """From where a trial resumes; None if it has not started before."""
    status, step = record.status(), record.checkpoint_step()
    if status is None:
        return None
    ended = f"it failed ({status.reason})" if status.state == "failed" else "it was stopped"
    if step is None:
        return f"starting again: {ended} before its first checkpoint"
    return f"resuming from its checkpoint of step {step} of {status.steps}: {ended} after step {status.step}"


def _prepare_tracking(uri: str | None) -> MlflowTarget | None:
    if uri is None:
        return None
    prepare_mlflow_store(uri)
    return MlflowTarget(uri, parent_run_id=None)
