"""Defines the table in which imported runs store their result on each problem.

The table has a row for each run, metric, step and problem. Its columns are key, problem_id, value, step and run_id. A
copy of the untrained model has one step, which applies to all. An id shows what it was made from
(`classify_problem_ids`).
"""

import hashlib
import math
import re
from collections.abc import Iterable
from typing import Literal

import pyarrow as pa

PROBLEMS_TABLE = "problems"  # the table's name in an archive
PROBLEMS_SCHEMA = pa.schema(
    [
        ("key", pa.string()),
        ("problem_id", pa.string()),
        ("value", pa.float64()),
        ("step", pa.int64()),
        ("run_id", pa.string()),
    ]
)
ProblemIdKind = Literal["id", "text", "position"]

_POSITION_ID = re.compile(r"(.*/)?row \d+ of \d+")  # perhaps after the name of a benchmark
_TEXT_ID = re.compile(r"(.*/)?text:[0-9a-f]{16}")


def hash_prompt_to_id(prompt: object) -> str:
    """A short name for a problem that has no id. It is the same in all runs."""
    return "text:" + hashlib.sha256(str(prompt).encode(errors="replace")).hexdigest()[:16]


def make_positional_ids(num_rows: int) -> list[str]:
    """Names for problems without id and text. They match only those of a file with equally many rows."""
    return [f"row {row} of {num_rows}" for row in range(1, num_rows + 1)]


def classify_problem_ids(ids: Iterable[str]) -> ProblemIdKind:
    """The least reliable source of these ids: an id in the file, the problem's text, or the position of its row."""
    ids = list(ids)
    if any(map(_POSITION_ID.fullmatch, ids)):
        return "position"
    if any(map(_TEXT_ID.fullmatch, ids)):
        return "text"
    return "id"


def matches_logged_value(mean: float, logged: float) -> bool:
    """Whether a logged value is this mean. It may be rounded to three decimals, or to one if it is above 1."""
    decimals = range(3 if abs(logged) <= 1 else 1, 7)
    return math.isclose(mean, logged, rel_tol=1e-6, abs_tol=1e-9) or any(
        abs(round(logged, digits) - logged) < 1e-12 and abs(mean - logged) <= 0.5001 * 10**-digits
        for digits in decimals
    )
