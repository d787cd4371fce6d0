"""Runs a trial that a custom command trains: starts the command, records its metrics, and stops it on request."""

import logging
import os
import signal
import socket
import time
from collections.abc import Callable, Generator
from contextlib import closing, suppress
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.core.errors import ConfigError, RankDiedError
from minrl.core.masking import mask_certain_secrets
from minrl.core.signals import STOP_SIGNALS
from minrl.records.abandoned import REASON_FILE, move_aside
from minrl.records.checksums import write_checksums
from minrl.records.directory import (
    MIRROR_FILE,
    OUTPUT_DIR,
    LifecycleState,
    MetricLine,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
)
from minrl.records.log import LOG_FILE
from minrl.records.owner import lock_trial_dir, run_heartbeat
from minrl.records.planned_results import HEADLINE
from minrl.records.reevaluation import choose_result_folder
from minrl.records.repair import repair_trial_record
from minrl.records.source import write_grader_code
from minrl.records.system_metrics import record_system_metrics
from minrl.records.tracking.background import BackgroundMirror
from minrl.records.tracking.mirror import MlflowMirror
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.trainers.custom.command_files import (
    describe_command_inputs,
    record_input_files,
)
from minrl.sweeps.trainers.custom.command_origin import CommandOrigin
from minrl.sweeps.trainers.custom.commands import NEW_RESULTS_DIR, format_training_command
from minrl.sweeps.trainers.custom.inputs import select_training_values
from minrl.sweeps.trainers.custom.logs import MetricsByStep, TrainerLogReader, merge_resumed_metrics
from minrl.sweeps.trainers.custom.named_files import NamedFiles, StandInError
from minrl.sweeps.trainers.custom.placeholders import RESULTS, split_command_without_outputs
from minrl.sweeps.trainers.custom.process import RunningCommand, start_trial_command, wait_for_previous_attempt
from minrl.sweeps.trainers.custom.results import read_evaluation_results, write_evaluation_results
from minrl.trainer.evaluation.planned import PlannedEvaluation
from minrl.trainer.recording.environment import collect_environment
from minrl.trainer.trial.early_stopping import EarlyStop, find_early_stop

POLL_S = 0.5
READ_EVERY_S = 2.0  # if reading the logs is slow, wait twenty times as long as it takes
DEFAULT_GRACE_S = 30.0  # for a command that must end for good, if the sweep has no `grace`
# The exit codes of a command that a signal from outside has ended, or of its guard.
SIGNAL_EXIT_CODES = {code for number in (signal.SIGKILL, *STOP_SIGNALS) for code in (128 + number, -number)}
MAX_RESUME_ATTEMPTS = 2  # tries, because the first may fail for a passing reason, such as a GPU that is not free yet
_ATTEMPT_FILES = (OUTPUT_DIR, "metrics.jsonl")

log = logging.getLogger(__name__)


class CommandError(RuntimeError):
    """The command has failed. has_trained: whether it has logged anything new before."""

    def __init__(self, text: str, has_trained: bool) -> None:
        super().__init__(text)
        self.has_trained = has_trained


def run_custom_trainer(
    config: TrialConfig, identity: TrialIdentity, path: Path, stdout_file: Path, tracking: MlflowTarget | None
) -> Generator[TrialStatus]:
    """Runs a trial's command until it ends, and yields the trial's status repeatedly.

    All output goes to `stdout_file`. An interrupted trial continues with the command `resume`. It starts again if there
    is none, or if that fails before it has logged anything. Its earlier files are then moved aside. Closing the
    generator sends SIGTERM, and waits until the command has ended.
    """
    with lock_trial_dir(path):
        record = TrialRecord(path)
        repair_trial_record(record, config, identity)
        status = record.status()
        if status is not None and status.state.final:
            yield status
            return
        if not record.exists:
            record.create(config, identity, collect_environment() | describe_command_inputs(config, identity.variant))
        with run_heartbeat(path) as report_phase, record_system_metrics(path, config.resources.gpus > 0):
            wait_for_previous_attempt(path)
            if trained := record.environment().get("trained"):  # up to 0.9, it ended only after `evaluate`
                attempt = _TrainerAttempt(config, record, stdout_file, tracking, resumes=True, reads=False)
                yield from attempt.run(report_phase, EarlyStop(LifecycleState.done, trained["reason"] or ""))
                return
            if config.program.resume is None or not any((path / OUTPUT_DIR).glob("*")):
                cause = "the sweep has no `resume`" if config.program.resume is None else "it has saved nothing"
                _abandon_attempt(path, f"the trial starts again, because {cause}")
                yield from _TrainerAttempt(config, record, stdout_file, tracking, resumes=False).run(report_phase)
                return
            for _ in range(MAX_RESUME_ATTEMPTS):
                try:
                    yield from _TrainerAttempt(config, record, stdout_file, tracking, resumes=True).run(report_phase)
                    return
                except CommandError as error:
                    if error.has_trained:
                        raise
                    log.warning("could not resume: %s", error)
            yield from _restart_from_scratch(config, record, stdout_file, tracking, report_phase)


def run_evaluate_command(config: TrialConfig, record: TrialRecord, evaluation: PlannedEvaluation) -> Generator[None]:
    """Runs `evaluate` for a finished trial, and stores its result. A failure changes no other result."""
    path, scratch = record.path, record.path / NEW_RESULTS_DIR
    with record_system_metrics(path, config.resources.gpus > 0):
        wait_for_previous_attempt(path)
        move_aside(path, [scratch], "the last `evaluate` did not succeed")
        scratch.mkdir(parents=True, exist_ok=True)
        attempt = _TrainerAttempt(config, record, path / LOG_FILE, None, resumes=True, reads=False)
        with closing(attempt.evaluate()) as statuses:
            yield from (None for _ in statuses)
    status = record.status()
    assert status is not None
    metrics, solved = read_evaluation_results(scratch)
    folder = choose_result_folder(record, HEADLINE, evaluation.key)
    move_aside(path, [folder.path / RESULTS], "these results of `evaluate` were incomplete")
    folder.path.mkdir(parents=True, exist_ok=True)
    scratch.replace(folder.path / RESULTS)
    settings = _select_evaluate_settings(config.program)
    if settings != _select_evaluate_settings(record.config().program):
        (path / MIRROR_FILE).unlink(missing_ok=True)  # the parameters of a run in MLflow cannot change
    request = {"name": HEADLINE, "key": evaluation.key, "evaluation": evaluation.measured}
    assert attempt.origin is not None
    request |= attempt.origin.result_files.to_request()
    request["settings"] = mask_certain_secrets(settings)
    write_evaluation_results(folder, status.step, metrics, solved, request)
    write_grader_code(folder.path, attempt.origin.grader_code, Path(config.program.folder))


def _select_evaluate_settings(program: ProgramConfig) -> dict[str, str | None]:
    """Those that can change while a trial stays the same. Readers take them from the result that counts."""
    own_values = program.values.keys() - select_training_values(program).keys()
    return {"program.evaluate": program.evaluate} | {
        f"program.values.{name}": program.values[name] for name in own_values
    }


def _restart_from_scratch(
    config: TrialConfig,
    record: TrialRecord,
    stdout_file: Path,
    tracking: MlflowTarget | None,
    report_phase: Callable[[str], None],
) -> Generator[TrialStatus]:
    """Starts from the beginning. If this fails at once too, the checkpoints were not the cause, and are put back."""
    path = record.path
    backup_dir = _abandon_attempt(path, "the trial starts again, because `resume` has failed")
    try:
        yield from _TrainerAttempt(config, record, stdout_file, tracking, resumes=False).run(report_phase)
    except CommandError as error:
        if backup_dir is not None and not error.has_trained:
            _abandon_attempt(path, "the new start has failed too, so the trial has its checkpoints back")
            for name in _ATTEMPT_FILES:
                if (backup_dir / name).exists():
                    (backup_dir / name).replace(path / name)
            (backup_dir / REASON_FILE).unlink()
            backup_dir.rmdir()
        raise


class _TrainerAttempt:
    """One start of one of the trainer's commands."""

    def __init__(
        self,
        config: TrialConfig,
        record: TrialRecord,
        stdout_file: Path,
        tracking: MlflowTarget | None,
        resumes: bool,
        reads: bool = True,
    ) -> None:
        """Prepares the attempt. Set `reads` to False if the trainer's logs cannot have anything new."""
        self._reads_logs = reads
        self._config = config
        self._program = config.program
        self._record = record
        self._stdout_file = stdout_file
        self._tracking = tracking
        self._resumes = resumes
        self._variant = record.identity().variant
        (record.path / OUTPUT_DIR).mkdir(exist_ok=True)
        arguments = split_command_without_outputs(format_training_command(config, self._variant, record.path))
        self._logs = TrainerLogReader(config.program.metrics, record.path / OUTPUT_DIR, stdout_file, resumes, arguments)
        self._metrics_writer = LoggedMetricsWriter(record)
        self._mirror: BackgroundMirror | None = None
        self._started_at = time.time()
        self._has_trained = False
        self.origin: CommandOrigin | None = None  # of the last command, once it has ended
        self._early_stop: EarlyStop | None = None  # what a rule of `stop` asks for
        if resumes:
            self._record_new_logs(include_last=True)  # what an attempt has logged after minrl was killed
            self._has_trained = False
        self._last_output = 0, time.monotonic()  # the size of the output, and when it last grew

    def run(self, report_phase: Callable[[str], None], end: EarlyStop | None = None) -> Generator[TrialStatus]:
        """Yields until the training has ended. Raises an error if it failed. end: of the training, if it is over."""
        yield self._update_status(LifecycleState.running)
        self._mirror = BackgroundMirror(self._tracking, self._record) if self._tracking else None
        try:
            if end is None:
                report_phase("running its command")
                end = yield from self._train()
        except GeneratorExit:
            self._record_new_logs(include_last=True)
            self._finish(EarlyStop(LifecycleState.interrupted, ""))
            raise
        except Exception as error:
            self._finish(EarlyStop(LifecycleState.failed, str(error).splitlines()[0]))
            raise
        else:
            yield self._finish(end)
        finally:
            if self._mirror is not None:
                self._mirror.close()

    def _train(self) -> Generator[TrialStatus, None, EarlyStop]:
        text = self._program.resume if self._resumes else self._program.command
        result = yield from self._run_command(text, starts_anew=not self._resumes)
        if isinstance(result, EarlyStop):
            return result
        self._record_new_logs(include_last=True, required=not result)
        if self._logs.not_finite is not None:
            return EarlyStop(LifecycleState.diverged, self._logs.not_finite)
        self._check_exit_code("the command", result)
        rules = {*self._config.trainer.stop_at, *self._config.trainer.stop_below}
        if unknown := rules - set(self._logs.add_original_names(self._metrics_writer.newest)):
            log.warning("stop: the trainer has not logged %s, so this rule had no effect", ", ".join(sorted(unknown)))
        return EarlyStop(LifecycleState.done, "")

    def evaluate(self) -> Generator[TrialStatus]:
        """Runs the command `evaluate`. The trial's status stays as it is."""
        self._has_trained = True
        result = yield from self._run_command(self._program.evaluate, evaluates=True)
        if isinstance(result, EarlyStop):
            raise CommandError(f"evaluate was stopped: {result.reason}", has_trained=True)
        self._check_exit_code("evaluate", result)

    def _run_command(
        self, text: str | None, starts_anew: bool = False, evaluates: bool = False
    ) -> Generator[TrialStatus, None, EarlyStop | int]:
        """The command's exit code, or the end that a rule or the user has asked for."""
        path = self._record.path
        files = NamedFiles(self._config, self._record, text or "")
        try:
            with files.keep_edits_out():
                if starts_anew:
                    record_input_files(self._record, self._config)
                files.check_changes()
                step = 0 if starts_anew else max(1, self._metrics_writer.step)
                with (
                    CommandOrigin(self._config, self._record, step, evaluates) as origin,
                    start_trial_command(self._config, self._variant, path, text, files.stand_ins) as command,
                ):
                    log.info("runs in %s: %s", self._program.folder, command.text)
                    try:
                        result = yield from self._monitor_command(command, files)
                    except GeneratorExit:
                        command.stop(self._program.grace)
                        raise
                self.origin = origin
                return result
        except StandInError:
            if starts_anew:  # no attempt may resume from these
                _abandon_attempt(path, "the trial has run with an edited file")
            raise

    def _monitor_command(
        self, command: RunningCommand, files: NamedFiles
    ) -> Generator[TrialStatus, None, EarlyStop | int]:
        next_read_at = 0.0
        started_at = time.monotonic()
        self._last_output = 0, started_at
        while (code := command.wait(POLL_S)) is None:
            is_new = False
            if (read_start := time.monotonic()) >= next_read_at:
                had_trained = self._has_trained and self._reads_logs
                is_new = self._record_new_logs(include_last=False)
                files.check_changes(had_trained)
                next_read_at = time.monotonic() + max(READ_EVERY_S, 20 * (time.monotonic() - read_start))
            end = self._early_stop or find_early_stop({}, self._config.trainer, self._record.path)
            if (error := self._find_timeout_error(started_at, is_new)) or end:
                command.stop(self._program.grace or DEFAULT_GRACE_S)
                self._record_new_logs(include_last=True)
                if end is not None:
                    return end
                assert error is not None
                raise error
            yield self._update_status(LifecycleState.running, save=is_new)
        files.check_changes(self._has_trained and self._reads_logs)
        if code in SIGNAL_EXIT_CODES:  # if minrl has got the signal too, the trial is interrupted here
            time.sleep(POLL_S)
            yield self._update_status(LifecycleState.running, save=False)
        return code

    def _find_timeout_error(self, started_at: float, has_logged: bool) -> Exception | None:
        """The error of a command that takes too long. One that hangs may succeed in another attempt."""
        limit = self._program.time_limit
        silence = self._program.silence
        now = time.monotonic()
        size = self._last_output[0]
        with suppress(FileNotFoundError):  # a log that was removed is no reason to fail
            size = self._stdout_file.stat().st_size
        if size != self._last_output[0] or has_logged:
            self._last_output = size, now
        if limit is not None and now - started_at > limit:
            return TimeoutError(f"the command was stopped after its time_limit of {limit:g} s")
        if silence is not None and now - self._last_output[1] > silence:
            return RankDiedError(f"the command was stopped, because it printed and logged nothing for {silence:g} s")
        return None

    def _check_exit_code(self, command_name: str, code: int) -> None:
        if code in SIGNAL_EXIT_CODES:  # for example because of too little memory; another attempt may have more
            raise RankDiedError(f"{command_name} was killed")
        if code:
            raise CommandError(
                f"{command_name} ended with exit code {code}: {self._read_last_output_line()}", self._has_trained
            )

    def _read_last_output_line(self) -> str:
        with open(self._stdout_file, "rb") as file:
            file.seek(max(0, self._stdout_file.stat().st_size - 4096))
            lines = [line for line in file.read().decode(errors="replace").splitlines() if line.strip()]
        return lines[-1].strip() if lines and f" {log.name}: " not in lines[-1] else "it printed nothing"

    def _record_new_logs(self, include_last: bool, required: bool = False) -> bool:
        """Records the logs, and returns whether anything has changed. required: it is an error if there are none.

        include_last: also the last step. While the command runs, more of its metrics may follow.
        """
        if not self._reads_logs:
            return False
        try:
            logged = self._logs.read()
        except ConfigError as error:
            if required:
                raise ConfigError(f"the command ended, and minrl found no metrics of it: {error}") from error
            return False
        if not include_last and (last := max(logged, default=0)) > self._metrics_writer.step:
            del logged[last]
        new_lines = self._metrics_writer.merge(logged)
        for line in new_lines:
            metrics = self._logs.add_original_names(line.metrics)
            self._early_stop = self._early_stop or find_early_stop(metrics, self._config.trainer, self._record.path)
        self._has_trained = self._has_trained or bool(new_lines)
        return bool(new_lines)

    def _finish(self, end: EarlyStop) -> TrialStatus:
        state, reason = end.state, end.reason or None
        if state is LifecycleState.done:
            write_checksums(self._record.path, self._record.permanent_files())
        if self._mirror is not None:
            self._mirror.finish(state, reason)
        if self._resumes and state.final:  # MLflow cannot remove the points of abandoned steps: a new run has none
            (self._record.path / MIRROR_FILE).unlink(missing_ok=True)
            if self._tracking is not None:
                MlflowMirror(self._tracking, self._record).finish(state, reason)
        return self._update_status(state, reason)

    def _update_status(self, state: LifecycleState, reason: str | None = None, save: bool = True) -> TrialStatus:
        step = self._metrics_writer.step
        now = time.time()
        host = socket.gethostname()
        steps = step if state is LifecycleState.done and reason is None else self._logs.steps
        status = TrialStatus(
            state, step, steps, self._started_at, now, os.getpid(), host, reason, self._metrics_writer.newest
        )
        if save:
            self._record.write_status(status)
        return status


def _abandon_attempt(trial: Path, reason: str) -> Path | None:
    """Moves aside what the trainer has written and logged. Returns the new folder; None if there was nothing."""
    (trial / MIRROR_FILE).unlink(missing_ok=True)
    paths = [path for name in _ATTEMPT_FILES if (path := trial / name).exists()]
    return move_aside(trial, [path for path in paths if path.is_dir() or path.stat().st_size], reason)


# --- recording --------------------------------------------------------------------------------------------------------
# Keeps the metrics of a trial equal to those in its trainer's logs, over all attempts.


_MAX_APPENDED_LINES = 20  # more new lines are written at once, because each append waits for the disk


class LoggedMetricsWriter:
    """The trial's metrics.jsonl, with a line for each logged step. step, newest: its last step, and the last values."""

    def __init__(self, record: TrialRecord) -> None:
        self._record = record
        self._lines = {line.step: line for line in record.repair_metrics()}
        self._earlier: MetricsByStep = {step: dict(line.metrics) for step, line in self._lines.items() if line.metrics}
        self._update_newest()

    def _update_newest(self) -> None:
        self.step = max(self._lines, default=0)
        self.newest = {key: value for step in sorted(self._lines) for key, value in self._lines[step].metrics.items()}

    def merge(self, logged: MetricsByStep) -> list[MetricLine]:
        """Records what the logs have now, after the earlier steps that they no longer have. Returns changed lines."""
        merged = merge_resumed_metrics(self._earlier, logged)
        now = time.time_ns() // 1_000_000
        new_lines = [
            MetricLine(step, now, metrics)
            for step, metrics in sorted(merged.items())
            if step not in self._lines or self._lines[step].metrics != metrics
        ]
        are_later = not new_lines or new_lines[0].step > max(self._lines, default=-1)
        is_append_only = self._lines.keys() <= merged.keys() and are_later
        if is_append_only and len(new_lines) <= _MAX_APPENDED_LINES:
            new_lines = [self._record.append_metrics(line.step, line.metrics) for line in new_lines]
        retained = {step: line for step, line in self._lines.items() if step in merged}
        self._lines = retained | {line.step: line for line in new_lines}
        if not is_append_only or len(new_lines) > _MAX_APPENDED_LINES:
            self._record.replace_metrics(self._lines[step] for step in sorted(self._lines))
        self._update_newest()
        return new_lines
