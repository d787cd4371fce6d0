"""Reads the logs of Inspect, as ``.eval`` or ``.json``. Checked in the source of inspect-ai 0.3.298.

The epochs of a sample are the responses to one problem.
"""

import re
import struct
import zipfile
import zlib
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyarrow as pa

from minrl.analysis.imports.formats.evaluations import (
    BenchmarkEvaluation,
    describe_sampling,
    evaluations_to_sheets,
    hash_setting,
    infer_output_path,
    merge_copies,
    parse_file_timestamp,
    read_revision,
)
from minrl.analysis.imports.formats.json_rows import (
    JsonRow,
    UnusedFiles,
    dict_or_empty,
    parse_json_bytes,
    read_json_object,
    select_numeric_fields,
)
from minrl.analysis.imports.formats.sheet import Sheet, ToolFormat
from minrl.core import limits
from minrl.core.errors import ConfigError

_JSON_HEADER = re.compile(rb'\W*"version"\s*:\s*\d+\s*,\s*"status"\s*:\s*"\w+"\s*,\s*"eval"\s*:')
_GRADES = {"C": 1.0, "P": 0.5, "I": 0.0, "N": 0.0}
_BOOLEAN_WORDS = {"yes": 1.0, "true": 1.0, "no": 0.0, "false": 0.0}
_SPREAD_METRICS = ("stderr", "bootstrap_stderr", "bootstrap_std", "std", "var")


def _is_inspect_log(file: Path, start: bytes) -> bool:
    return (
        start.startswith(b"PK")
        if file.suffix == ".eval"
        else file.suffix == ".json" and bool(_JSON_HEADER.match(start))
    )


def _read_inspect_logs(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    evaluations, unfinished = [], {}
    for file in files:
        log = _read_eval_archive(file) if file.suffix == ".eval" else read_json_object(file)
        if log.get("status") == "success":
            evaluations.append(_parse_evaluation(file, log))
        else:
            unfinished[file] = "the evaluation did not finish"
    sheets, unused = evaluations_to_sheets(evaluations, files)
    return sheets, unused | unfinished


def _read_eval_archive(file: Path) -> JsonRow:
    """The header with the summaries of the samples, which have their scores. An unfinished log has no header."""
    try:
        with zipfile.ZipFile(file) as archive:
            members = {member.filename: member for member in archive.infolist()}
            needed = [members[name] for name in ("header.json", "summaries.json") if name in members]
            if sum(member.file_size for member in needed) > limits.MAX_UNPACKED_BYTES:
                raise limits.LimitError(
                    f"{file} unpacks to more than the limit of {limits.MAX_UNPACKED_BYTES >> 30} GiB"
                )
            parts = {
                member.filename: parse_json_bytes(_read_zip_member(file, archive, member), file) for member in needed
            }
    except zipfile.BadZipFile, zlib.error, struct.error, pa.ArrowException, OSError, EOFError, RuntimeError:
        raise ConfigError(f"{file} is not a valid log of Inspect: copy it again, or remove it") from None
    return dict_or_empty(parts.get("header.json")) | {"samples": parts.get("summaries.json")}


def _read_zip_member(file: Path, archive: zipfile.ZipFile, member: zipfile.ZipInfo) -> bytes:
    """Unpacks no more bytes than the archive declares.

    Inspect splits a member into several frames of Zstandard, and `zipfile` reads only the first.
    """
    if member.compress_type != zipfile.ZIP_ZSTANDARD:
        with archive.open(member) as opened:
            return opened.read(member.file_size)
    with file.open("rb") as raw:
        raw.seek(member.header_offset + 26)  # the lengths of the name and of the extra field end the local header
        raw.seek(sum(struct.unpack("<HH", raw.read(4))), 1)
        packed = raw.read(min(member.compress_size, file.stat().st_size))
    content: bytes = pa.CompressedInputStream(pa.BufferReader(packed), "zstd").read(member.file_size)
    if zlib.crc32(content) != member.CRC:
        raise zipfile.BadZipFile(member.filename)
    return content


def _parse_evaluation(file: Path, log: JsonRow) -> BenchmarkEvaluation:
    metadata, results = dict_or_empty(log.get("eval")), dict_or_empty(log.get("results"))
    totals: dict[str, float] = {}
    accuracies = []
    for score in _as_dict_list(results.get("scores")):
        reducer = score.get("reducer")
        name = str(score.get("name")) + ("" if reducer in (None, "mean") else f".{reducer}")
        metrics = {
            key: dict_or_empty(metric).get("value") for key, metric in dict_or_empty(score.get("metrics")).items()
        }
        values = select_numeric_fields(metrics, without=_SPREAD_METRICS)
        mean = next((key for key in ("accuracy", "mean") if key in values), None)
        totals |= {name if key == mean else f"{name}.{key}": value for key, value in values.items()}
        if mean == "accuracy" and reducer in (None, "mean", "pass_at_1"):
            accuracies.append(name)
    accuracies.sort(key=lambda name: name != dict_or_empty(results.get("headline")).get("score"))
    scored = [
        (sample, values)
        for sample in _as_dict_list(log.get("samples"))
        if (values := _parse_sample_scores(dict_or_empty(sample.get("scores"))))
    ]
    rows = merge_copies(
        [values | {"problem": str(sample.get("id"))} for sample, values in scored],
        [sample.get("input") and [sample.get(key) for key in ("input", "choices", "target")] for sample, _ in scored],
    )
    arguments = dict_or_empty(metadata.get("model_args"))
    model = arguments.get("model_path") or str(metadata.get("model", "")).partition("/")[2]
    settings, revision = _extract_settings(metadata, dict_or_empty(log.get("plan"))), read_revision(arguments)
    benchmark = str(metadata.get("task")).rpartition("/")[2]
    output_path, time = infer_output_path(file, file.parent), _get_creation_time(metadata, file)
    return BenchmarkEvaluation(
        file, output_path, str(model), time, benchmark, totals, accuracies, rows, [file], settings, revision
    )


def _extract_settings(metadata: JsonRow, plan: JsonRow) -> dict[str, str]:
    """What decides the meaning of the result. The parameters of the plan override those of the model."""
    config = dict_or_empty(metadata.get("config"))
    settings = {key: str(config[key]) for key in ("epochs", "limit") if config.get(key) is not None}
    arguments = select_numeric_fields(dict_or_empty(metadata.get("task_args")))  # such as the number of shots
    settings |= {f"eval_{name}": f"{value:g}" for name, value in arguments.items()}
    if plan:
        generation = dict_or_empty(metadata.get("model_generate_config")) | dict_or_empty(plan.get("config"))
        settings["eval_sampling"] = describe_sampling(generation)
        settings["eval_system_prompt"] = hash_setting(generation.get("system_message"))
    return settings


def _get_creation_time(metadata: JsonRow, file: Path) -> str:
    try:
        return datetime.fromisoformat(str(metadata.get("created"))).astimezone(UTC).isoformat()
    except ValueError, OverflowError:
        return parse_file_timestamp(file)


def _as_dict_list(value: object) -> list[JsonRow]:
    return [dict_or_empty(item) for item in value] if isinstance(value, list) else []


def _parse_sample_scores(scores: JsonRow) -> JsonRow:
    """The scores of a sample as numbers. A scorer may return several by name."""
    values: JsonRow = {}
    for scorer, score in scores.items():
        value = dict_or_empty(score).get("value")
        values |= value if isinstance(value, dict) else {scorer: value}
    return select_numeric_fields({name: _grade_to_float(value) for name, value in values.items()})


def _grade_to_float(value: Any) -> Any:
    """Converts text as Inspect's `value_to_float` does."""
    if not isinstance(value, str):
        return value
    try:
        return float(_GRADES.get(value, _BOOLEAN_WORDS.get(value.lower(), value)))
    except ValueError:
        return None


FORMAT = ToolFormat("inspect", _is_inspect_log, _read_inspect_logs)
