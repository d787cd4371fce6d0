"""What all formats need: JSON with clear errors, numbers, and one row for each step."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from minrl.analysis.imports.formats.sheet import Sheet, SkipReason
from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError, iter_file_lines, parse_json

JsonRow = dict[str, Any]
UnusedFiles = dict[Path, str]  # for each file that a format does not use, or uses only in part, the reason


def parse_json_bytes(content: bytes, location: object) -> Any:
    """Parses JSON. Raises `ConfigError`, which names `location`."""
    try:
        return parse_json(content)
    except LimitError as error:
        raise LimitError(f"{location}: {error}") from None
    except ValueError:
        raise ConfigError(f"{location} is not valid JSON: copy the file again, or remove it") from None


def read_json_object(file: Path) -> JsonRow:
    """The JSON object in a file. Raises `ConfigError` for other content."""
    return _require_json_object(parse_json_bytes(file.read_bytes(), file), file)


def read_jsonl_objects(file: Path) -> Iterator[JsonRow]:
    """The objects of JSON lines. Skips an incomplete last line, which a killed run leaves."""
    for number, line in enumerate(iter_file_lines(file), 1):
        if not line.strip():
            continue
        location = f"{file}: line {number}"
        try:
            content = parse_json_bytes(line, location)
        except ConfigError as error:
            if number == 1 or line.endswith(b"\n") or isinstance(error, LimitError):
                raise
            return
        yield _require_json_object(content, location)


def _require_json_object(content: object, location: object) -> JsonRow:
    if not isinstance(content, dict):
        raise ConfigError(f"{location} is not a JSON object: copy the file again, or remove it")
    return content


def dict_or_empty(value: object) -> JsonRow:
    """The value if it is a mapping, else an empty one."""
    return value if isinstance(value, dict) else {}


def select_numeric_fields(row: Mapping[str, Any], without: Collection[str] = ()) -> dict[str, float]:
    """The numbers and truth values of a row."""
    return {key: float(value) for key, value in row.items() if _is_number(value) and key not in without}


def _is_number(value: object) -> bool:
    return isinstance(value, float) or (isinstance(value, int) and value.bit_length() < 1024)


def parse_step_number(value: object) -> int | None:
    """The step in ``5``, ``5.0``, ``"5"`` or ``"5/100"``; None for other values."""
    try:
        number = float(str(value).partition("/")[0])
    except ValueError:
        return None
    return int(number) if number.is_integer() and abs(number) < 2**63 else None


def merge_rows_by_step(logged: Iterable[tuple[int, Mapping[str, float]]]) -> list[JsonRow]:
    """Joins the parts in which a trainer logs one step. Another value for a metric starts a new row."""
    rows: list[JsonRow] = []
    latest: dict[int, JsonRow] = {}
    for step, values in logged:
        if not values:
            continue
        row = latest.get(step)
        if row is None or any(key in row and row[key] != value for key, value in values.items()):
            row = latest[step] = {"step": step}
            rows.append(row)
        row.update(values)
    return rows


def read_jsonl_logs(
    files: Iterable[Path],
    step: str,
    metrics: Callable[[JsonRow], Mapping[str, float]],
    settings: Callable[[Path], Mapping[str, str]] = lambda _: {},
) -> tuple[list[Sheet], UnusedFiles]:
    """Reads JSON lines of a trainer that has one folder for each run. settings: gets that folder."""
    sheets, unused = [], UnusedFiles()
    for file in files:
        logged = [(parse_step_number(row.get(step)), metrics(row)) for row in read_jsonl_objects(file)]
        if rows := merge_rows_by_step((row_step, values) for row_step, values in logged if row_step is not None):
            sheets.append(Sheet(rows, file, file.parent, settings(file.parent), is_log=True))
        if num_stepless := sum(row_step is None for row_step, _ in logged):
            unused[file] = f"lines without a step are left out: {num_stepless}"
        elif not rows:
            unused[file] = SkipReason.NO_METRICS
    return sheets, unused
