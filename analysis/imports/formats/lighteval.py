"""Reads the results and details of lighteval. Checked in the sources of 0.8.1 and 0.13.0."""

from __future__ import annotations

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pyarrow as pa
from pyarrow import parquet

from minrl.analysis.imports.formats.evaluations import TIME, Evaluation, accuracies_in, place_of, sheets_of, time_of
from minrl.analysis.imports.formats.json_rows import Row, Unused, mapping, numbers, object_in
from minrl.analysis.imports.formats.sheet import Format, Sheet
from minrl.analysis.runs.problems import text_id
from minrl.core import limits
from minrl.core.errors import ConfigError

_RESULTS = re.compile(rb'\W*"config_general"\s*:')
_DETAILS = re.compile(rf"details_(?P<task>.+)_{TIME}\.parquet")
_AVERAGE = ":_average"  # of the subtasks of a task


def _recognises(file: Path, start: bytes) -> bool:
    return bool(_DETAILS.fullmatch(file.name) or (file.suffix == ".json" and _RESULTS.match(start)))


def _read(files: Sequence[Path]) -> tuple[list[Sheet], Unused]:
    details: dict[tuple[Path, str], dict[str, Path]] = defaultdict(dict)
    for file in files:
        if match := _DETAILS.fullmatch(file.name):
            details[_origin(file)[0], time_of(file)][match["task"]] = file
    result_files = [file for file in files if not _DETAILS.fullmatch(file.name)]
    evaluations = [result for file in result_files for result in _evaluations(file, details)]
    used_files = {file for result in evaluations for file in result.response_files}
    for (_, time), tasks in details.items():
        for key, file in tasks.items():
            if file not in used_files:
                rows = _responses(file, "")
                names = accuracies_in(dict.fromkeys(name for row in rows for name in row))
                evaluations.append(Evaluation(file, *_origin(file), time, _task(key)[0], {}, names, rows, [file]))
    return sheets_of(evaluations, files)


def _origin(file: Path) -> tuple[Path, str]:
    """The output folder and the model of ``OUTPUT/details/MODEL/TIME/details_*.parquet``."""
    folder = file.parent.parent if re.fullmatch(TIME, file.parent.name) else file.parent
    top = next((parent for parent in (folder, *folder.parents) if parent.name == "details"), None)
    return (folder, "") if top is None else (top.parent, folder.relative_to(top).as_posix())


def _task(key: str) -> tuple[str, str]:
    """The task and the number of shots in ``suite|task|shots`` or ``task|shots``."""
    parts = key.split("|")
    return (parts[-2], parts[-1]) if len(parts) > 1 else (key, "")


def _evaluations(file: Path, details: Mapping[tuple[Path, str], Mapping[str, Path]]) -> Iterator[Evaluation]:
    """One for each task. The average over a task's subtasks replaces them, and the average over all is left out."""
    content = object_in(file)
    model = str(mapping(content.get("config_general")).get("model_name") or "")
    folder = file.parent
    tool_folders = ("results", *Path(model.strip("/")).parts)
    if folder.parts[-len(tool_folders) :] == tool_folders:
        folder = folder.parents[len(tool_folders) - 1]
    results = {key: mapping(row) for key, row in mapping(content.get("results")).items() if key != "all"}
    members: dict[str, list[str]] = defaultdict(list)
    for key in results:
        average = re.sub(r":[^|]*", _AVERAGE, key, count=1)
        subtasks = members[average if average in results else key]  # creates the entry, even if it stays empty
        if _AVERAGE not in key:
            subtasks.append(key)
    names = {key: _task(key)[0].removesuffix(_AVERAGE) for key in members}
    counts = Counter(names.values())
    output_path = place_of(file, folder)
    time = time_of(file)
    detail_files = details.get((folder, time), {})
    for key, tasks in members.items():
        shots = _task(key)[1]
        name = names[key] if counts[names[key]] == 1 else key.replace(_AVERAGE, "").replace("|", "_")
        totals = {metric: value for metric, value in numbers(results[key]).items() if not metric.endswith("_stderr")}
        used = {task: detail_files[task] for task in tasks if task in detail_files}
        rows: list[Row] = []
        for task, path in used.items():
            prefix = "" if task == key else f"{_task(task)[0]}/"
            rows.extend(_responses(path, prefix))
        settings = {"shots": shots}
        if _AVERAGE in key:
            settings["subtasks"] = str(len(tasks))
        accuracies = accuracies_in(totals)
        yield Evaluation(file, output_path, model, time, name, totals, accuracies, rows, list(used.values()), settings)


def _responses(file: Path, prefix: str) -> list[Row]:
    """One row for each problem. 0.8 has no ids, so the problem's text identifies it."""
    try:
        opened = parquet.ParquetFile(file)
        columns = ["doc.id", "metric"] if "metric" in opened.schema_arrow.names else ["example", "metrics"]
        metadata = opened.metadata
        size = sum(metadata.row_group(group).total_byte_size for group in range(metadata.num_row_groups))
        if size > limits.UNPACKED_BYTES or metadata.num_rows > limits.VALUES:
            raise limits.LimitError(f"{file} unpacks to more than the limit of {limits.UNPACKED_BYTES >> 30} GiB")
        lines = opened.read(columns).to_pylist()
    except (pa.ArrowException, OSError):
        raise ConfigError(f"{file} is not a valid Parquet file: copy it again, or remove it") from None
    rows = []
    for index, line in enumerate(lines):
        problem = text_id(line["example"]) if "example" in line else mapping(line.get("doc")).get("id") or index
        if values := numbers(mapping(line.get(columns[1]))):
            rows.append(values | {"problem": f"{prefix}{problem}"})
    return rows


FORMAT = Format("lighteval", _recognises, _read)
