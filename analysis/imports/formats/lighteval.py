"""Reads the results and details of lighteval. Checked in the sources of 0.8.1, 0.9.2 and 0.13.0."""

import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

import pyarrow as pa
from pyarrow import parquet

from minrl.analysis.imports.formats.evaluations import (
    TIMESTAMP_REGEX,
    BenchmarkEvaluation,
    describe_sampling,
    evaluations_to_sheets,
    hash_setting,
    infer_output_path,
    merge_copies,
    parse_file_timestamp,
    read_revision,
    select_accuracy_metrics,
)
from minrl.analysis.imports.formats.json_rows import (
    JsonRow,
    UnusedFiles,
    dict_or_empty,
    read_json_object,
    select_numeric_fields,
)
from minrl.analysis.imports.formats.sheet import Sheet, ToolFormat
from minrl.analysis.runs.problems import hash_prompt_to_id
from minrl.core import limits
from minrl.core.errors import ConfigError

_RESULTS = re.compile(rb'\W*"config_general"\s*:')
_DETAILS = re.compile(rf"details_(?P<task>.+)_{TIMESTAMP_REGEX}\.parquet")
_AVERAGE = ":_average"  # of the subtasks of a task


def _is_lighteval_file(file: Path, start: bytes) -> bool:
    return bool(_DETAILS.fullmatch(file.name) or (file.suffix == ".json" and _RESULTS.match(start)))


def _read_lighteval_files(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    details: dict[tuple[Path, str], dict[str, Path]] = defaultdict(dict)
    for file in files:
        if match := _DETAILS.fullmatch(file.name):
            details[_parse_details_path(file)[0], parse_file_timestamp(file)][match["task"]] = file
    result_files = [file for file in files if not _DETAILS.fullmatch(file.name)]
    evaluations = [result for file in result_files for result in _read_evaluations(file, details)]
    used_files = {file for result in evaluations for file in result.response_files}
    for (_, time), tasks in details.items():
        for key, file in tasks.items():
            if file not in used_files:
                rows = _read_problem_rows(file, "")
                names = select_accuracy_metrics(dict.fromkeys(name for row in rows for name in row))
                evaluations.append(
                    BenchmarkEvaluation(
                        file, *_parse_details_path(file), time, _split_task_and_shots(key)[0], {}, names, rows, [file]
                    )
                )
    return evaluations_to_sheets(evaluations, files)


def _parse_details_path(file: Path) -> tuple[Path, str]:
    """The output folder and the model of ``OUTPUT/details/MODEL/TIME/details_*.parquet``."""
    folder = file.parent.parent if re.fullmatch(TIMESTAMP_REGEX, file.parent.name) else file.parent
    top = next((parent for parent in (folder, *folder.parents) if parent.name == "details"), None)
    return (folder, "") if top is None else (top.parent, folder.relative_to(top).as_posix())


def _split_task_and_shots(key: str) -> tuple[str, str]:
    """The task and the number of shots in ``suite|task|shots`` or ``task|shots``."""
    parts = key.split("|")
    return (parts[-2], parts[-1]) if len(parts) > 1 else (key, "")


def _read_evaluations(
    file: Path, details: Mapping[tuple[Path, str], Mapping[str, Path]]
) -> Iterator[BenchmarkEvaluation]:
    """One for each task. The average over a task's subtasks replaces them, and the average over all is left out."""
    content = read_json_object(file)
    general = dict_or_empty(content.get("config_general"))
    config = general | dict_or_empty(general.get("model_config"))  # older versions have no model_config
    model, revision = str(general.get("model_name") or ""), read_revision(config)
    folder = file.parent
    tool_folders = ("results", *Path(model.strip("/")).parts)
    if folder.parts[-len(tool_folders) :] == tool_folders:
        folder = folder.parents[len(tool_folders) - 1]
    results = {key: dict_or_empty(row) for key, row in dict_or_empty(content.get("results")).items() if key != "all"}
    members: dict[str, list[str]] = defaultdict(list)
    for key in results:
        average = re.sub(r":[^|]*", _AVERAGE, key, count=1)
        subtasks = members[average if average in results else key]  # creates the entry, even if it stays empty
        if _AVERAGE not in key:
            subtasks.append(key)
    names = {key: _split_task_and_shots(key)[0].removesuffix(_AVERAGE) for key in members}
    counts = Counter(names.values())
    output_path = infer_output_path(file, folder)
    time = parse_file_timestamp(file)
    detail_files = details.get((folder, time), {})
    for key, tasks in members.items():
        shots = _split_task_and_shots(key)[1]
        name = names[key] if counts[names[key]] == 1 else key.replace(_AVERAGE, "").replace("|", "_")
        totals = {
            metric: value
            for metric, value in select_numeric_fields(results[key]).items()
            if not metric.endswith("_stderr")
        }
        used = {task: detail_files[task] for task in tasks if task in detail_files}
        rows: list[JsonRow] = []
        for task, path in used.items():
            prefix = "" if task == key else f"{_split_task_and_shots(task)[0]}/"
            rows.extend(_read_problem_rows(path, prefix))
        settings = {"shots": shots, **_extract_run_settings(config)}
        if _AVERAGE in key:
            settings["subtasks"] = str(len(tasks))
        accuracies = select_accuracy_metrics(totals)
        yield BenchmarkEvaluation(
            file, output_path, model, time, name, totals, accuracies, rows, list(used.values()), settings, revision
        )


def _extract_run_settings(config: JsonRow) -> dict[str, str]:
    """What decides the meaning of all results in a file, as far as this version of lighteval records it."""
    settings = {}
    if config.get("max_samples") is not None:
        settings["limit"] = str(config["max_samples"])
    if "generation_parameters" in config:
        settings["eval_sampling"] = describe_sampling(dict_or_empty(config["generation_parameters"]))
    if "system_prompt" in config:
        settings["eval_system_prompt"] = hash_setting(config["system_prompt"])
    return settings


def _read_problem_rows(file: Path, prefix: str) -> list[JsonRow]:
    """One row for each problem. 0.8 has no ids, so the problem's text identifies it."""
    try:
        opened = parquet.ParquetFile(file)
        columns = (
            ["doc.id", "metric", "doc.query", "doc.choices"]
            if "metric" in opened.schema_arrow.names
            else ["example", "metrics"]
        )
        metadata = opened.metadata
        size = sum(metadata.row_group(group).total_byte_size for group in range(metadata.num_row_groups))
        if size > limits.MAX_UNPACKED_BYTES or metadata.num_rows > limits.MAX_VALUES:
            raise limits.LimitError(f"{file} unpacks to more than the limit of {limits.MAX_UNPACKED_BYTES >> 30} GiB")
        lines = opened.read(columns).to_pylist()
    except pa.ArrowException, OSError:
        raise ConfigError(f"{file} is not a valid Parquet file: copy it again, or remove it") from None
    rows, texts = [], []
    for index, line in enumerate(lines):
        problem = (
            hash_prompt_to_id(line["example"])
            if "example" in line
            else dict_or_empty(line.get("doc")).get("id") or index
        )
        if values := select_numeric_fields(dict_or_empty(line.get(columns[1]))):
            rows.append(values | {"problem": f"{prefix}{problem}"})
            doc = dict_or_empty(line.get("doc"))
            texts.append(doc.get("query") and (doc["query"], doc.get("choices")))
    return merge_copies(rows, texts)


FORMAT = ToolFormat("lighteval", _is_lighteval_file, _read_lighteval_files)
