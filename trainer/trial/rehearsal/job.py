"""What the process of a rehearsal gets, and how it reports. Imports no torch."""

import json
import re
from collections.abc import Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from enum import StrEnum
from pathlib import Path
from typing import Any, TextIO

import psutil

from minrl.config import TrialConfig
from minrl.records.directory import TrialIdentity
from minrl.records.tracking.store import MlflowTarget


@dataclass(frozen=True)
class RehearsalJob:
    """One short trial.

    - config: its settings. It stops after the step `pause`, and resumes in a new process.
    - real_steps: the steps of the real trial
    - variants: the real settings of each variant that it stands for, by label
    - is_shrunk: the machine lacks the GPUs, so the model is a stand-in and every batch is small
    - folder: for all that it writes, except a toy base model, which goes to `runs_dir` for the sweep to use
    """

    config: TrialConfig
    identity: TrialIdentity
    pause: int
    real_steps: int
    variants: Mapping[str, TrialConfig]
    is_shrunk: bool
    folder: Path
    runs_dir: Path
    tracking: MlflowTarget | None

    @property
    def trial_path(self) -> Path:
        return self.folder / "trial"


class RehearsalEventWriter:
    """Writes a line of JSON for each event, at once: the process may be killed at any moment."""

    def __init__(self, file: TextIO) -> None:
        self._file = file

    def send(self, kind: str, value: Any) -> None:
        """Writes one event.

        `kind` is begin, passed, doing, time_limit, measured, attention, warning, not_checked, error or end.
        """
        print(json.dumps({"kind": kind, "value": value}), file=self._file, flush=True)

    def send_measurements(self, **values: float) -> None:
        self.send("measured", values)

    @contextmanager
    def check(self, name: str) -> Iterator[None]:
        """The check has passed if the block ends without an error."""
        self.send("begin", name)
        yield
        self.send("passed", name)

    @contextmanager
    def time_limit(self, seconds: float) -> Iterator[None]:
        """The parent ends this process if the block takes longer. That also stops code which ignores signals."""
        self.send("time_limit", seconds)
        yield
        self.send("time_limit", None)


class ExhaustedMemory(StrEnum):
    """Which memory has run out."""

    host = "host"
    gpu = "gpu"
    vllm = "vllm"  # the GPU's, when vLLM wanted its share


def classify_out_of_memory(text: str) -> ExhaustedMemory | None:
    """Reads an error with its type, or a process's output. None if it reports no lack of memory."""
    if ("out of memory" in text and "cumem_allocator" in text) or "less than desired GPU memory utilization" in text:
        return ExhaustedMemory.vllm
    if re.search(r"OutOfMemoryError|(?i:cuda.*out of memory)|CUBLAS_STATUS_ALLOC_FAILED", text):
        return ExhaustedMemory.gpu
    if re.search(r"MemoryError|(can't|Cannot) allocate memory|std::bad_alloc", text):
        return ExhaustedMemory.host
    return None


def process_tree_resident_bytes(pid: int) -> int:
    """The memory of a process and all its descendants, without mapped files, which the system can drop."""
    total = 0
    with suppress(psutil.Error):  # one has just ended; the next reading is complete again
        process = psutil.Process(pid)
        for member in (process, *process.children(recursive=True)):
            memory = member.memory_info()
            total += memory.rss - memory.shared
    return total


class RehearsalError(RuntimeError):
    """A check has found a wrong result, which would raise no error in a trial.

    Its text goes into the report that users send, so it must not quote their settings, data or errors.
    """
