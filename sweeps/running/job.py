"""Takes the steps of one trial in its own process, with or without Ray. The log is written to the trial's folder."""

from __future__ import annotations

import logging
import os
import time
from collections.abc import Mapping
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from operator import attrgetter
from pathlib import Path
from typing import Any

from minrl.config import TrialConfig, needs_base_training
from minrl.config.trainings import list_trainings
from minrl.config.trunks import NO_FORKS, ForkPlan
from minrl.core.code_copy import CodeCopy
from minrl.core.errors import MachineError, NewProcessError, RankDiedError, ServiceError
from minrl.core.nonfatal import warn_on_error
from minrl.core.private_hash import use_mask_key
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord
from minrl.records.log import LOG_FILE, redirect_output_to_log
from minrl.records.place import TrialPlace, write_trial_place
from minrl.records.reevaluation import list_missing_evaluations
from minrl.records.repair import read_status_despite_loss
from minrl.records.source import TrialSource, write_trial_source
from minrl.records.stop_request import read_stop_request
from minrl.records.submissions import choose_code_modes
from minrl.records.tracking.parent import sync_sweep_to_mlflow
from minrl.records.tracking.store import MlflowTarget
from minrl.sweeps.planning.ledger import can_be_evaluated
from minrl.sweeps.running.evaluating import list_ends_to_evaluate, run_evaluations
from minrl.sweeps.storage.interface import SHARED_DISK, Storage
from minrl.sweeps.trainers.interface import Attempt, LauncherFactory, Progress, Trainer
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.custom_code.frozen_code import freeze_custom_code
from minrl.trainer.custom_code.loading import set_code_search_folder
from minrl.trainer.custom_code.stop_signals import StopSignalInterrupt
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.evaluation.planned import PlannedEvaluation, needs_process_for_evaluations
from minrl.trainer.recording.input_hashes import MODULE_PREFIX
from minrl.trainer.recording.resuming import has_more_steps
from minrl.trainer.sampling.vllm_reuse import keep_vllm_running
from minrl.trainer.trial.gpus import RESERVED_VARIABLE, use_reserved_gpus

log = logging.getLogger(__name__)

ERROR_KEY = "failed"  # key of a trial's last result, with its error in one line
REQUEUE_KEY = "later"  # key of the last result of a trial that must continue in a new process
STOP_REQUEST_WAIT_S = 10.0  # after a signal to all processes, the runner's request to stop arrives within this time


@dataclass(frozen=True)
class TrialJob:
    """What a worker process needs to run a trial.

    The trial stops before its next step once `stop_file` asks for that. The paths are those of the runner, and
    `storage` says where the trial writes.

    code_folder: the folder of the sweep file, if custom modules are in it. cwd: where the sweep was submitted.
    inputs: the hashes of its data at that time. code: the copy of its code.
    evaluations: the trial gets those that it lacks after its training, or in place of it.
    gpus: what each rank reserves; default: `resources.gpus`. devices: the GPUs' ids, unless Ray assigns them.
    submission: the name of the submission. restarts: how often its runner has stopped it in order to start it again.
    place, slots: where it runs, if the runner has chosen that.
    avoided: on a cluster, the slots that it must not use, besides those that are set aside; None if it takes any.
    mask_key: that of a sweep with secrets (`minrl.core.private_hash`).
    """

    config: TrialConfig
    identity: TrialIdentity
    base: str
    path: Path
    bases_dir: Path
    tracking: MlflowTarget | None
    stop_file: Path
    code_folder: Path | None = None
    inputs: Mapping[str, str] = field(default_factory=dict)
    storage: Storage = SHARED_DISK
    gpus: float | None = None
    forks: ForkPlan = NO_FORKS
    code: CodeCopy = field(default_factory=dict)
    cwd: Path | None = None
    devices: tuple[str, ...] = ()
    submission: str = ""
    source: TrialSource | None = None
    restarts: int = 0
    place: TrialPlace | None = None
    slots: tuple[str, ...] = ()
    avoided: frozenset[str] | None = None
    evaluations: tuple[PlannedEvaluation, ...] = ()
    mask_key: str | None = None

    def __repr__(self) -> str:
        return self.key  # Tune names folders after it

    @property
    def trainer(self) -> Trainer:
        return get_trial_trainer(self.config)

    @property
    def key(self) -> str:
        """The line that stops this job, but not the same trial of a later submission."""
        return f"{self.path.name} of {self.submission}" + (f", restart {self.restarts}" if self.restarts else "")

    @property
    def cpus(self) -> float:
        return self.config.resources.cpus * self.config.engine.ranks

    @property
    def needs_new_process(self) -> bool:
        """Whether the next trial needs another process. This one keeps GPU memory, or the traces of custom code."""
        labels = [*self.inputs, *(label for evaluation in self.evaluations for label in evaluation.inputs)]
        configs = list_trainings(self.config)
        imports_code = any(label.startswith(MODULE_PREFIX) for label in labels) or (
            bool(self.code) and any(map(has_custom_code, configs))
        )
        return bool(self.config.resources.gpus) or imports_code or self.forks.keeps_trunk_in_memory(self.config)

    @property
    def trained_base(self) -> str | None:
        """The id of the base model that the driver trains for this trial; None if it starts from a given model."""
        return self.base if needs_base_training(self.config.model) else None

    def is_only_evaluated(self, folder: Path) -> bool:
        """Whether the job has evaluations, and its trial in this folder has finished training."""
        status = read_status_despite_loss(TrialRecord(folder)) if self.evaluations else None
        return status is not None and status.state.final and not has_more_steps(status, self.config.trainer.steps)


class TrialRunner:
    """Runs one job step by step, with its trainer.

    launcher: makes what starts the other ranks, from the trial's resources and its log; default: processes on this
    machine.
    gives_way: other trials can run in place of this one while it would wait for a trunk.

    Attributes:
        has_stepped: Whether this attempt has trained a step. If not, a failure may be the fault of its GPU or machine.
    """

    def __init__(
        self,
        job: TrialJob,
        launcher: LauncherFactory | None = None,
        gives_way: bool = False,
    ) -> None:
        self._job = job
        self._is_ready = self._has_started = self.has_stepped = False
        self._storage = job.storage.open_trial(job.path, job.bases_dir, job.stop_file, job.key)
        path = self._storage.path
        redirect_output_to_log(path / LOG_FILE)
        self._has_gpus = not job.devices or use_reserved_gpus(job.path, job.devices, path)
        if job.gpus and not job.devices:  # the trial may run minrl's commands
            os.environ[RESERVED_VARIABLE] = "1"
        if job.cwd is not None and job.cwd.is_dir():
            os.chdir(job.cwd)
        self._code = ExitStack()
        self._masking = ExitStack()
        self._masking.enter_context(use_mask_key(job.mask_key))
        self._code.enter_context(job.trainer.use_code(job.code))
        if job.code_folder is not None:
            set_code_search_folder(job.code_folder)
        forks = job.forks.for_process(job.config, gives_way)
        bases_dir = self._storage.bases_dir
        self._attempt = Attempt(
            job.config, job.identity, path, bases_dir, job.tracking, job.base, forks, launcher, job.evaluations
        )
        self._statuses = self._run_with_one_vllm(job.trainer.train(self._attempt))

    def _run_with_one_vllm(self, training: Progress) -> Progress:
        with keep_vllm_running():
            yield from self._train_and_evaluate(training)

    def _train_and_evaluate(self, training: Progress) -> Progress:
        """Runs the `training` unless the trial has finished it, and then the evaluations that it lacks."""
        job, record = self._job, TrialRecord(self._storage.path)
        needs_training = not self._is_only_evaluated()
        if needs_training:
            yield from training
        missing = list_missing_evaluations(record, {planned.name: planned.key for planned in job.evaluations})
        status = record.status() if missing else None
        if status is None or (needs_training and not can_be_evaluated(record.path, status.state)):
            return
        if needs_training and needs_process_for_evaluations(job.evaluations, job.config):
            raise NewProcessError("the evaluations start in a new process, which has all of the GPU's memory")
        yield from run_evaluations(record, sorted(job.evaluations, key=attrgetter("names_code")), self._evaluate)
        self._send_to_mlflow("the evaluations for MLflow")

    def _evaluate(self, evaluation: PlannedEvaluation) -> Progress:
        if evaluation.names_code:  # it means the user's present files, so those on the submitted copy come first
            self._code.close()
        trainer = self._job.trainer
        for end in list_ends_to_evaluate(self._attempt.path, evaluation):  # first, so that a killed job does it again
            yield from trainer.evaluate(replace(self._attempt, path=end), evaluation)
        yield from trainer.evaluate(self._attempt, evaluation)

    def _send_to_mlflow(self, what: str) -> None:
        if self._job.tracking is not None and (record := TrialRecord(self._storage.path)).exists:
            with warn_on_error(what):
                sync_sweep_to_mlflow(self._job.tracking, self._job.identity.sweep, [record])

    def _is_only_evaluated(self) -> bool:
        return self._job.is_only_evaluated(self._storage.path)

    def step(self) -> dict[str, Any]:
        """Takes the next step. The result has ``done`` after the last one, and perhaps `ERROR_KEY` or `REQUEUE_KEY`.

        Raises an error if another attempt may succeed: a rank died, a service that the reward needs has failed, or the
        storage does not answer. Other errors would occur again.
        """
        self._is_ready = self._is_ready or self._storage.wait_until_ready(self._job.trained_base)
        # A trial that has started checks for the request itself, and records the reason.
        is_cancelled = not self._has_started and read_stop_request(self._storage.path) is not None
        if self._storage.should_stop() or not self._is_ready or (is_cancelled and not self._is_only_evaluated()):
            self.close()
            return {"done": True}
        try:
            if not self._has_gpus:
                raise MachineError("the reservation of its GPU is gone: run the sweep again")
            if not self._has_started:
                self._start()
            if (status := next(self._statuses)) is not None:
                self.has_stepped |= status.step > 0 or status.state is LifecycleState.done
        except StopIteration:
            self.close()
            return {"done": True}
        except StopSignalInterrupt as reason:
            log.warning("%s", reason, exc_info=reason.__context__)
            self._close_after_signal()
            return {"done": True}
        except NewProcessError as reason:
            log.info("%s", reason)
            self.close()
            return {"done": True, REQUEUE_KEY: True}
        except (RankDiedError, ServiceError) as error:
            log.exception("a rank of the trial is gone" if isinstance(error, RankDiedError) else "a service is gone")
            raise
        except Exception as error:
            log.exception("the trial failed")
            self._send_to_mlflow("the traceback for MLflow")
            self.close()
            return {"done": True, ERROR_KEY: f"{type(error).__name__}: {error}".splitlines()[0]}
        # Problems with storage are not the trial's fault, so this may raise, and the trial restarts elsewhere.
        self._storage.save_progress()
        return {}  # the driver reads the trial's own status; Tune would store every metric

    def _close_after_signal(self) -> None:
        """Raises `RankDiedError` unless the runner stops, too. The trial must then resume in a new process."""
        self.close()
        deadline = time.monotonic() + STOP_REQUEST_WAIT_S
        while not self._storage.should_stop():
            if time.monotonic() > deadline:
                raise RankDiedError("its process received a stop signal, but the sweep did not")
            time.sleep(0.1)

    def _start(self) -> None:
        """Checks that the data are still those of the submission, and records the trial's place and source."""
        if self._job.place is not None:
            write_trial_place(self._storage.path, replace(self._job.place, scratch=self._storage.scratch))
        if has_custom_code(self._job.config):
            # Imported here, because it brings torch.
            from minrl.trainer.custom_code.isolation import reset_custom_modules

            reset_custom_modules(self._job.config)  # before the next line imports a custom task
            self._code.enter_context(freeze_custom_code(self._job.config))  # secret files have no submitted copy
        files = self._job.trainer.find_inputs(self._job.config, self._job.identity.variant)
        files.check_unchanged(self._job.inputs)
        if self._job.source is not None and not self._is_only_evaluated():
            job = self._job
            modes = choose_code_modes(job.code, files.folder, job.path.parent)
            code = {file: job.code[file] for file in job.storage.list_copyable_files(modes)}
            write_trial_source(self._storage.path, self._job.source, code, modes)
        self._has_started = True

    def close(self) -> None:
        """Lets the trial write its checkpoint and status if it has not ended yet."""
        with self._masking, self._code:
            self._statuses.close()
        self._storage.close()
