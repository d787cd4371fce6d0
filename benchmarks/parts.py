"""Runs the parts of a benchmark one by one, each in a process with a time limit, so that a failure affects only one."""

import contextlib
import os
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from enum import StrEnum

from benchmarks.peer.turns import ROOT, build_subprocess_env

SKIPPED_PREFIX = "left out: "  # begins the last line of a part that cannot run here, followed by the reason
GRACE_S = 10.0
TAIL_LINES, TAIL_CHARACTERS = 3, 300  # of a part's last output


class PartState(StrEnum):
    ended = "ended"
    left_out = "left out"
    stopped = "stopped at its limit"  # results up to then are used
    failed = "failed"


@dataclass(frozen=True)
class PartOutcome:
    """How a part ended, after how many seconds, and its last output if it failed."""

    part: str
    state: PartState
    seconds: float
    said: str = ""


def run_benchmark_part(
    part: str, command: Sequence[str], limit_s: float, env: Mapping[str, str] | None = None
) -> PartOutcome:
    """Runs `command` in this checkout, with further environment variables `env`. Then ends its process group."""
    start = time.monotonic()
    with tempfile.TemporaryFile("w+", errors="replace") as log:
        process = subprocess.Popen(
            command,
            cwd=ROOT,
            env=build_subprocess_env() | dict(env or {}),
            stdin=subprocess.DEVNULL,
            stdout=log,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        code: int | None = None
        try:
            code = process.wait(limit_s)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGTERM)  # a sweep then ends its trials and Ray
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(GRACE_S)
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        log.seek(0)
        text = log.read().strip()
    outcome = classify_part_outcome(part, code, text, time.monotonic() - start)
    print(f"{text}\n{part}: {outcome.state} after {outcome.seconds:.0f} s\n", file=sys.stderr, flush=True)
    return outcome


def classify_part_outcome(part: str, code: int | None, text: str, seconds: float) -> PartOutcome:
    """The outcome of a part that printed `text`. `code` is None if it reached its time limit."""
    lines = text.splitlines() or [""]
    output_tail = " | ".join(line.strip() for line in lines[-TAIL_LINES:])[-TAIL_CHARACTERS:]
    if code is None:
        return PartOutcome(part, PartState.stopped, seconds, output_tail)
    if code:
        return PartOutcome(part, PartState.failed, seconds, output_tail)
    if lines[-1].startswith(SKIPPED_PREFIX):
        return PartOutcome(part, PartState.left_out, seconds, lines[-1].removeprefix(SKIPPED_PREFIX))
    return PartOutcome(part, PartState.ended, seconds)
