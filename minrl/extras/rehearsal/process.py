"""Runs the stages of a trial's rehearsal in processes of their own, and follows their events and their memory."""

import json
import math
import os
import pickle
import signal
import subprocess
import sys
import textwrap
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, TextIO

from rich.console import Console

from minrl.core.durations import format_duration
from minrl.core.host import read_host_memory
from minrl.core.nonfatal import warn_on_error
from minrl.core.processes import child_process
from minrl.extras.rehearsal.display import print_first_step
from minrl.extras.rehearsal.results import Failure, RehearsedTrial
from minrl.trainer.trial.rehearsal.job import (
    ExhaustedMemory,
    RehearsalJob,
    classify_out_of_memory,
    process_tree_resident_bytes,
)

STAGES = ("start", "resume", "reload")
POLL_S, REMINDER_S = 0.25, 60.0
# Available memory includes the code of running programs. Once the system drops that, the machine stalls, and this
# process with it. So a stage is stopped well before memory is used up.
MIN_FREE_BYTES, MIN_FREE_SHARE = 2**30, 0.05


def rehearse_trial(job: RehearsalJob, log: Path, console: Console) -> RehearsedTrial:
    """Prints each check when it has passed. The output of the processes is added to `log`."""
    result = RehearsedTrial(list(job.variants), job.is_shrunk)
    job.folder.mkdir()
    for stage in STAGES:
        _StageProcess(stage, result, console).run(job, log)
        if result.failure is None:
            if stage == "start":
                with warn_on_error("the display of the measurements"):
                    print_first_step(result, console)
            continue
        if stage == "reload" and result.failure.out_of_memory:  # no trial loads the plain model
            result.not_checked.append(f"for lack of memory, the checks from this one on: {result.failure.check}")
            result.failure = None
        break
    return result


class _StageProcess:
    """One process, whose events fill in `result`."""

    def __init__(self, name: str, result: RehearsedTrial, console: Console) -> None:
        self._name = name
        self._result = result
        self._console = console
        self._current_check, self._activity = name, ""
        self._started_at = self._printed_at = time.monotonic()
        self._has_ended = False
        self._limit_s, self._deadline = 0.0, math.inf

    def run(self, job: RehearsalJob, log: Path) -> None:
        events_file = job.folder / f"{self._name}.jsonl"
        events_file.touch()
        arguments = [self._name, str(events_file), str(os.getpid())]
        with open(log, "ab") as output, open(events_file) as events:
            log_offset = output.tell()
            with child_process(
                [sys.executable, "-P", "-m", "minrl.trainer.trial.rehearsal.stages", *arguments],
                stdin=subprocess.PIPE,  # for the job: the address of MLflow may hold a password
                stdout=output,
                stderr=output,
                env={"VLLM_LOGGING_LEVEL": "INFO", **os.environ, "WANDB_MODE": "offline", "PYTHONUNBUFFERED": "1"},
                start_new_session=True,
            ) as process:
                assert process.stdin is not None
                with suppress(BrokenPipeError), process.stdin:  # its exit code then tells what happened
                    process.stdin.write(pickle.dumps(job))
                self._monitor_process(process, events)
        if not self._has_ended:
            self._result.failure = self._make_exit_failure(process.returncode)
        failure = self._result.failure
        # Another rank's error is only in the log. A wrong result is never blamed on memory.
        if failure is not None and not failure.out_of_memory and (failure.error_type or not self._has_ended):
            output_text = log.read_bytes()[log_offset:].decode(errors="replace")
            self._result.failure = replace(failure, full_memory=classify_out_of_memory(output_text))

    def _monitor_process(self, process: subprocess.Popen[bytes], events: TextIO) -> None:
        unfinished = ""
        while not self._has_ended:
            has_exited = process.poll() is not None
            *lines, unfinished = (unfinished + events.read()).split("\n")
            for line in lines:
                self._handle_event(**json.loads(line))
            if has_exited or _is_host_memory_low():
                return
            if not self._has_ended and time.monotonic() > self._deadline:
                message = (
                    f"no result within {self._limit_s:g} s, twice task.timeout_s. The grading code needs a time limit"
                )
                self._result.failure = Failure(self._current_check, self._activity, message)
                self._has_ended = True
            if self._name != "reload":  # no trial loads the plain model
                self._handle_event("measured", {"host_memory_bytes": process_tree_resident_bytes(process.pid)})
            if time.monotonic() - self._printed_at > REMINDER_S:
                self._print(f"  ...     {self._activity or self._current_check}")
            time.sleep(POLL_S)

    def _handle_event(self, kind: str, value: Any) -> None:
        result = self._result
        match kind:
            case "begin":
                self._current_check, self._activity = value, ""
            case "doing":
                self._activity = value
            case "passed":
                result.checks[value] = time.monotonic() - self._started_at
                self._started_at = time.monotonic()
                self._print(f"  ok      {value} ({format_duration(result.checks[value])})")
            case "measured":
                for name, number in value.items():
                    is_peak = name.endswith("_bytes")
                    result.measured[name] = max(number, result.measured.get(name, 0)) if is_peak else number
            case "time_limit":
                self._limit_s = math.inf if value is None else value
                self._deadline = time.monotonic() + self._limit_s
            case "attention":
                result.attention = value
            case "rewards":
                self._console.out(textwrap.indent(value, "  "), highlight=False)
            case "warning":
                result.warnings.append(value)
            case "not_checked":
                result.not_checked.append(value)
            case "error":
                message, locations = value["message"], tuple(value["places"])
                full_memory = value["full_memory"] and ExhaustedMemory(value["full_memory"])
                result.failure = Failure(
                    self._current_check, self._activity, message, locations, full_memory, value["type"]
                )
            case "end":
                self._has_ended = True

    def _make_exit_failure(self, code: int) -> Failure:
        if code == -signal.SIGKILL:
            message = "the process was killed, most likely because the machine ran out of memory"
            return Failure(self._current_check, self._activity, message, full_memory=ExhaustedMemory.host)
        cause = f"by signal {-code}" if code < 0 else f"with exit code {code}"
        return Failure(self._current_check, self._activity, f"the process ended {cause}")

    def _print(self, line: str) -> None:
        self._printed_at = time.monotonic()
        self._console.print(line, soft_wrap=True)


def _is_host_memory_low() -> bool:
    memory = read_host_memory()
    return memory.available < min(MIN_FREE_BYTES, MIN_FREE_SHARE * memory.limit)
