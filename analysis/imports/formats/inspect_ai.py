"""Reads the logs of Inspect, as ``.eval`` or ``.json``. Checked in the source of inspect-ai 0.3.298.

The epochs of a sample are the responses to one problem.
"""

from __future__ import annotations

import re
import struct
import zipfile
import zlib
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pyarrow as pa

from minrl.analysis.imports.formats.evaluations import Evaluation, place_of, sheets_of, time_of
from minrl.analysis.imports.formats.json_rows import Row, Unused, json_of, mapping, numbers, object_in
from minrl.analysis.imports.formats.sheet import Format, Sheet
from minrl.core import limits
from minrl.core.errors import ConfigError

_JSON = re.compile(rb'\W*"version"\s*:\s*\d+\s*,\s*"status"\s*:\s*"\w+"\s*,\s*"eval"\s*:')
_ZSTANDARD = 93  # Python's zipfile reads this method only from 3.14 on
_GRADES = {"C": 1.0, "P": 0.5, "I": 0.0, "N": 0.0}
_WORDS = {"yes": 1.0, "true": 1.0, "no": 0.0, "false": 0.0}
_SPREADS = ("stderr", "bootstrap_stderr", "bootstrap_std", "std", "var")


def _recognises(file: Path, start: bytes) -> bool:
    return start.startswith(b"PK") if file.suffix == ".eval" else file.suffix == ".json" and bool(_JSON.match(start))


def _read(files: Sequence[Path]) -> tuple[list[Sheet], Unused]:
    evaluations, unfinished = [], {}
    for file in files:
        log = _unpacked(file) if file.suffix == ".eval" else object_in(file)
        if log.get("status") == "success":
            evaluations.append(_evaluation(file, log))
        else:
            unfinished[file] = "the evaluation did not finish"
    sheets, unused = sheets_of(evaluations, files)
    return sheets, unused | unfinished


def _unpacked(file: Path) -> Row:
    """The header with the summaries of the samples, which have their scores. An unfinished log has no header."""
    try:
        with zipfile.ZipFile(file) as archive:
            members = {member.filename: member for member in archive.infolist()}
            needed = [members[name] for name in ("header.json", "summaries.json") if name in members]
            if sum(member.file_size for member in needed) > limits.UNPACKED_BYTES:
                raise limits.LimitError(f"{file} unpacks to more than the limit of {limits.UNPACKED_BYTES >> 30} GiB")
            parts = {member.filename: json_of(_member(file, archive, member), file) for member in needed}
    except (zipfile.BadZipFile, zlib.error, struct.error, pa.ArrowException, OSError, EOFError, RuntimeError):
        raise ConfigError(f"{file} is not a valid log of Inspect: copy it again, or remove it") from None
    return mapping(parts.get("header.json")) | {"samples": parts.get("summaries.json")}


def _member(file: Path, archive: zipfile.ZipFile, member: zipfile.ZipInfo) -> bytes:
    """Unpacks no more bytes than the archive declares."""
    if member.compress_type != _ZSTANDARD:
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


def _evaluation(file: Path, log: Row) -> Evaluation:
    metadata, results = mapping(log.get("eval")), mapping(log.get("results"))
    totals: dict[str, float] = {}
    accuracies = []
    for score in _listed(results.get("scores")):
        reducer = score.get("reducer")
        name = str(score.get("name")) + ("" if reducer in (None, "mean") else f".{reducer}")
        metrics = {key: mapping(metric).get("value") for key, metric in mapping(score.get("metrics")).items()}
        values = numbers(metrics, without=_SPREADS)
        mean = next((key for key in ("accuracy", "mean") if key in values), None)
        totals |= {name if key == mean else f"{name}.{key}": value for key, value in values.items()}
        if mean == "accuracy" and reducer in (None, "mean", "pass_at_1"):
            accuracies.append(name)
    accuracies.sort(key=lambda name: name != mapping(results.get("headline")).get("score"))
    rows = [
        values | {"problem": str(sample.get("id"))}
        for sample in _listed(log.get("samples"))
        if (values := _scores(mapping(sample.get("scores"))))
    ]
    model = mapping(metadata.get("model_args")).get("model_path") or str(metadata.get("model", "")).partition("/")[2]
    config = mapping(metadata.get("config"))
    settings = {key: str(config[key]) for key in ("epochs", "limit") if config.get(key) is not None}
    benchmark = str(metadata.get("task")).rpartition("/")[2]
    output_path, time = place_of(file, file.parent), _time(metadata, file)
    return Evaluation(file, output_path, str(model), time, benchmark, totals, accuracies, rows, [file], settings)


def _time(metadata: Row, file: Path) -> str:
    try:
        return datetime.fromisoformat(str(metadata.get("created"))).astimezone(UTC).isoformat()
    except (ValueError, OverflowError):
        return time_of(file)


def _listed(value: object) -> list[Row]:
    return [mapping(item) for item in value] if isinstance(value, list) else []


def _scores(scores: Row) -> Row:
    """The scores of a sample as numbers. A scorer may return several by name."""
    values: Row = {}
    for scorer, score in scores.items():
        value = mapping(score).get("value")
        values |= value if isinstance(value, dict) else {scorer: value}
    return numbers({name: _number(value) for name, value in values.items()})


def _number(value: Any) -> Any:
    """Converts text as Inspect's `value_to_float` does."""
    if not isinstance(value, str):
        return value
    try:
        return float(_GRADES.get(value, _WORDS.get(value.lower(), value)))
    except ValueError:
        return None


FORMAT = Format("inspect", _recognises, _read)
