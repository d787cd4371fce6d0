"""Trains the base models of a sweep, while Ray starts and the trials' processes load."""

import multiprocessing
import signal
import time
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from multiprocessing import resource_tracker
from multiprocessing.connection import Connection
from multiprocessing.process import BaseProcess
from pathlib import Path
from types import TracebackType
from typing import NamedTuple, Self

from minrl.config import TrialConfig, is_pretrained
from minrl.core.errors import ConfigError
from minrl.core.garbage import freeze_imports
from minrl.core.gpus import show_only_gpus
from minrl.core.host import available_cores
from minrl.core.nonfatal import protect_output
from minrl.core.signals import STOP_SIGNALS, block_signals
from minrl.core.values import pluralize
from minrl.sweeps.planning.trials import PlannedTrial, collect_base_model_configs
from minrl.trainer.custom_code.loading import set_code_search_folder
from minrl.trainer.custom_code.stop_signals import StopSignalInterrupt, record_stop_signal
from minrl.trainer.recording.code_copies import run_from_copy

POLL_S = 0.2
DRIVER_STOP_WAIT_S = 10.0  # after a signal to all processes, the driver ends the training within this time


class BaseModelJob(NamedTuple):
    """The first trial that needs a base model, with the folder of its modules and its GPUs."""

    trial: PlannedTrial
    code_folder: Path | None
    devices: Sequence[str]


class BaseModelError(ConfigError):
    """The training of a base model has failed. trial: the folder of the trial whose GPUs it had."""

    def __init__(self, message: str, trial: str = "") -> None:
        super().__init__(message)
        self.trial = trial


class BaseModelTraining:
    """Trains missing base models while the block runs, each in its own process. Leaving the block ends them.

    They start in the order of the trials, as many at once as there are cores (or reserved GPUs), so that the
    first trials can run while other base models are trained. Trials do not train them: if two trials waited for one
    base model and the first was stopped, the second would have to start from the beginning.

    Attributes:
        max_running: A further limit on the number of processes.
    """

    def __init__(self, bases_dir: Path) -> None:
        self.max_running: int | None = None
        self._waiting: deque[BaseModelJob] = deque()
        self._bases_dir = bases_dir
        self._running: dict[str, tuple[BaseProcess, Connection, BaseModelJob]] = {}
        self._spare: tuple[BaseProcess, Connection] | None = None
        self._progress_by_model: dict[str, float] = {}

    @property
    def num_running(self) -> int:
        return len(self._running)

    def preload(self, trials: Sequence[PlannedTrial]) -> None:
        """If these trials lack a base model on a CPU, starts its process, which loads its packages and then waits."""
        on_cpu = collect_base_model_configs(trial for trial in trials if not trial.config.resources.gpus)
        if self._spare is None and find_missing_base_models(on_cpu, self._bases_dir):
            self._spare = _start_process(self._bases_dir, devices=())

    def add(self, trial: PlannedTrial, code_folder: Path | None = None, devices: Sequence[str] = ()) -> None:
        """Trains the trial's base model if it is missing. See `TrialJob` for `code_folder` and `devices`."""
        missing = find_missing_base_models(collect_base_model_configs([trial]), self._bases_dir)
        if missing and trial.base not in self._progress_by_model:
            self._progress_by_model[trial.base] = 0.0
            self._waiting.append(BaseModelJob(trial, code_folder, devices))
            self._start_waiting_models()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        processes = [process for process, _, _ in self._running.values()]
        if self._spare is not None:
            processes.append(self._spare[0])
        for process in processes:
            process.kill()
            process.join()

    def progress(self) -> float | None:
        """The share of completed steps over all base models, or None if all are finished. Also starts the next ones.

        Raises `BaseModelError` if a base model cannot be trained, because its trials could not start.
        """
        for name, (process, receiver, job) in list(self._running.items()):
            while receiver.poll():
                message = _receive_progress(receiver)
                if isinstance(message, float):
                    self._progress_by_model[name] = message
                    continue
                process.join()
                del self._running[name]
                if message is not None:
                    del self._progress_by_model[name]  # `add` may try it again
                    raise BaseModelError(message, job.trial.directory if job.devices else "")
                self._progress_by_model[name] = 1.0
                break
        self._start_waiting_models()
        return sum(self._progress_by_model.values()) / len(self._progress_by_model) if self._running else None

    def _start_waiting_models(self) -> None:
        while self._waiting and len(self._running) < _compute_max_concurrency(self._waiting[0]):
            if self.max_running is not None and self.num_running >= self.max_running:
                return
            job = self._waiting.popleft()
            if self._spare is None or job.devices:
                process, pipe = _start_process(self._bases_dir, job.devices)
            else:
                (process, pipe), self._spare = self._spare, None
            self._running[job.trial.base] = (process, pipe, job)
            with suppress(ConnectionError):  # `progress` reports that the process has died
                pipe.send(job)


def _start_process(bases_dir: Path, devices: Sequence[str]) -> tuple[BaseProcess, Connection]:
    """A process that trains the one job that it is sent."""
    pipe, child_pipe = multiprocessing.Pipe()
    process = multiprocessing.get_context("spawn").Process(
        target=_train_base_model, args=(bases_dir, devices, child_pipe)
    )
    resource_tracker.ensure_running()  # its start would unblock signals
    with block_signals(STOP_SIGNALS):  # until the process has its handlers
        process.start()
    child_pipe.close()
    return process, pipe


def _compute_max_concurrency(job: BaseModelJob) -> int:
    config = job.trial.config
    recipe = config.model.sft if is_pretrained(config.model) else config.model.base
    return 1 if config.resources.gpus > 0 and not job.devices else max(1, available_cores() // recipe.threads)


def find_missing_base_models(bases: Mapping[str, TrialConfig], bases_dir: Path) -> dict[str, TrialConfig]:
    """The base models that are not in `bases_dir` yet, by id."""
    return {name: config for name, config in bases.items() if not (bases_dir / name).is_dir()}


def describe_base_models(bases: Mapping[str, TrialConfig], bases_dir: Path) -> str | None:
    """``5 base models, 3 of them to train``; None if there are none, because trials start from given models."""
    if not bases:
        return None
    missing = len(find_missing_base_models(bases, bases_dir))
    return f"{pluralize(len(bases), 'base model')}, {missing or 'none'} of them to train"


def wait_for_base_model(folder: Path, should_stop: Callable[[], bool]) -> bool:
    """Waits in a trial's process until its base model exists. Returns False if `should_stop` returns True first."""
    while not folder.is_dir():
        if should_stop():
            return False
        time.sleep(POLL_S)
    return True


def _receive_progress(receiver: Connection) -> float | str | None:
    try:
        message: float | str | None = receiver.recv()
    except EOFError, ConnectionError:  # the second if it had not read its job
        return "the process that trains the base model died: see what it printed above"
    return message


@protect_output()
def _train_base_model(bases_dir: Path, devices: Sequence[str], pipe: Connection) -> None:
    """Trains the job that it receives. Sends the share of completed steps repeatedly, then None, or an error."""
    for signal_number in STOP_SIGNALS:  # the driver receives them too, and then ends this process
        signal.signal(signal_number, record_stop_signal)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)
    if devices:
        show_only_gpus(devices)
    with freeze_imports():  # only in this process, because the driver needs no torch
        from minrl.trainer.trial.base_models.ensure import ensure_base_model

    try:
        trial, code_folder, _ = pipe.recv()
    except EOFError:  # the driver was killed
        return
    if code_folder is not None:
        set_code_search_folder(code_folder)
    try:
        with run_from_copy(trial.code):
            ensure_base_model(trial.config, bases_dir, lambda step, steps, loss: pipe.send(step / steps), trial.base)
        pipe.send(None)
    except ConfigError as error:
        pipe.send(str(error))
    except StopSignalInterrupt as reason:
        time.sleep(DRIVER_STOP_WAIT_S)  # if the driver stops, too, this is no failure
        pipe.send(f"{reason}: run the same command again")
    except BrokenPipeError:  # the driver was killed, so nothing waits for this base model
        return
