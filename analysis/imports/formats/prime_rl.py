"""Reads ``metrics.jsonl`` in prime-rl's output folder. Checked in the source of August 2026 (559b447).

The trainer and the orchestrator write to the same file, several lines a step. The orchestrator runs ahead.
"""

import re
from functools import partial
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import JsonRow, read_jsonl_logs, select_numeric_fields
from minrl.analysis.imports.formats.sheet import ToolFormat

_START = re.compile(rb'\W*"step": ?[\d.]+, ?"time": ?[\d.]+, ')
_MARKS = (b'"train/agg/', b'"mismatch_kl/', b'/policy_version"', b'"time/forward_backward"')


def _is_prime_rl_log(file: Path, start: bytes) -> bool:
    return file.name == "metrics.jsonl" and bool(_START.match(start)) and any(mark in start for mark in _MARKS)


def _extract_metrics(row: JsonRow) -> dict[str, float]:
    """The numbers of a line. The trainer's timings get a prefix, because the orchestrator uses the same names."""
    values = select_numeric_fields(row, without=("step", "time"))
    return {f"trainer/{key}": value for key, value in values.items()} if "time/forward_backward" in row else values


# No settings are read, because its configuration has no seed of training.
FORMAT = ToolFormat("prime_rl", _is_prime_rl_log, partial(read_jsonl_logs, step="step", metrics=_extract_metrics))
