"""Reads ``metrics.jsonl`` in prime-rl's output folder. Checked in the source of August 2026 (559b447).

The trainer and the orchestrator write to the same file, several lines a step. The orchestrator runs ahead.
"""

from __future__ import annotations

import re
from functools import partial
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import Row, logs_of, numbers
from minrl.analysis.imports.formats.sheet import Format

_START = re.compile(rb'\W*"step": ?[\d.]+, ?"time": ?[\d.]+, ')
_MARKS = (b'"train/agg/', b'"mismatch_kl/', b'/policy_version"', b'"time/forward_backward"')


def _recognises(file: Path, start: bytes) -> bool:
    return file.name == "metrics.jsonl" and bool(_START.match(start)) and any(mark in start for mark in _MARKS)


def _metrics(row: Row) -> dict[str, float]:
    """The numbers of a line. The trainer's timings get a prefix, because the orchestrator uses the same names."""
    values = numbers(row, without=("step", "time"))
    return {f"trainer/{key}": value for key, value in values.items()} if "time/forward_backward" in row else values


# No settings are read, because its configuration has no seed of training.
FORMAT = Format("prime_rl", _recognises, partial(logs_of, step="step", metrics=_metrics))
