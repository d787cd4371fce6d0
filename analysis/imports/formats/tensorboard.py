"""Reads TensorBoard's event files."""

import re
import struct
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt

from minrl.analysis.imports import LoggedRun, MetricChunk, MetricCollector
from minrl.analysis.imports.formats.settings import flatten_settings
from minrl.analysis.runs.stores.history import Ints
from minrl.core.errors import ConfigError
from minrl.core.limits import parse_json

FILE_GLOB = "*tfevents*"
# Subfolders within a run: TRL's ``runs/Dec22_10-36-30_host``, and the timestamp folder for hyperparameters.
_TRAINER_SUBFOLDER = re.compile(r"((^|/)(runs|logs?|tensorboard|tb)(/[^/]*)?)?(/\d{9,}\.\d+)?$")
_ARGUMENTS_TAG = b"args/text_summary"  # Hugging Face's trainers write their arguments here, as JSON
_DTYPES = {1: np.float32, 2: np.float64}


def read_events(files: Sequence[Path], name: str, root: Path) -> LoggedRun:
    """The run in one folder. If two files contain the same step, as after a resume, the later file counts."""
    from google.protobuf.message import DecodeError  # only here, because other formats do not need protobuf

    from minrl.analysis.imports.formats.protobuf_messages import get_event_class

    log, settings, started = MetricCollector(), dict[str, str](), 0.0
    for file in sorted(files, key=lambda file: file.name):
        content = file.read_bytes()
        try:
            starts, sizes = _locate_records(content)
            columns = list(decode_scalars_in_bulk(content, starts, sizes))
            is_undecoded = np.ones(len(starts), np.bool_)
            for _, indices, _, _ in columns:
                is_undecoded[indices] = False
            events = {
                index: get_event_class().FromString(content[starts[index] : starts[index] + sizes[index]])
                for index in np.flatnonzero(is_undecoded).tolist()
            }
        except (ConfigError, DecodeError) as error:
            raise ConfigError(f"{file} cannot be read as an event file of TensorBoard: {error}") from error
        log.add_columns([*columns, *_extract_event_scalars(events)])
        settings |= _extract_trainer_arguments(events)
        started = started or next((record.wall_time for record in events.values()), 0.0)
    metrics, repeated = log.build_metrics()
    return LoggedRun(name, str(root), settings, metrics, round(1000 * started), repeated)


def _locate_records(content: bytes) -> tuple[Ints, Ints]:
    """The positions and sizes of the records in a file. Each has length, checksum, content and checksum.

    A file that was cut off ends with its last complete record. Raises `ConfigError` for an invalid length.
    """
    offset, starts = 0, []
    unpack_length, end = struct.Struct("<Q").unpack_from, len(content)
    while offset + 12 <= end:
        (size,) = unpack_length(content, offset)
        if offset + 16 + size > end:
            if _masked_crc32c(content[offset : offset + 8]) == struct.unpack_from("<I", content, offset + 8)[0]:
                break  # the run was killed while writing this record
            raise ConfigError(f"it is damaged at byte {offset}")
        starts.append(offset + 12)
        offset += 16 + size
    return np.array(starts, np.int64), np.diff(starts, append=offset + 12) - 16


def _masked_crc32c(content: bytes) -> int:
    """The checksum of TensorFlow's records. It is needed once per file, so a simple implementation is fast enough."""
    crc = 0xFFFFFFFF
    for byte in content:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    crc ^= 0xFFFFFFFF
    return ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF


def _extract_event_scalars(events: Mapping[int, Any]) -> Iterator[MetricChunk]:
    """The values of these events by tag, in the format of `decode_scalars_in_bulk`."""
    by_tag: dict[bytes, list[tuple[int, int, float]]] = defaultdict(list)
    for index, event in events.items():
        for value in event.summary.value:
            if (number := _decode_scalar(value)) is not None:
                by_tag[value.tag].append((index, event.step, number))
    for tag, rows in by_tag.items():
        indices, steps, values = (np.array(column) for column in zip(*rows, strict=True))
        yield tag.decode(errors="replace"), indices, steps, values


def infer_run_name(folder: Path, root: Path) -> str:
    """The folder within `root`, without subfolders added by trainers: ``grpo-s0`` for ``grpo-s0/runs/Dec22_host``."""
    name = "" if folder == root else folder.relative_to(root).as_posix()
    return _TRAINER_SUBFOLDER.sub("", name) or (folder if not name else root).name


def _decode_scalar(value: Any) -> float | None:
    """The number of a scalar in the old or the new format; None for images, text and histograms."""
    if value.HasField("metadata") and value.metadata.plugin_data.plugin_name not in (b"", b"scalars"):
        return None
    if value.HasField("simple_value"):
        return float(value.simple_value)
    if not value.HasField("tensor"):
        return None
    tensor = value.tensor
    if tensor.tensor_content and tensor.dtype in _DTYPES:
        numbers: npt.NDArray[Any] = np.frombuffer(tensor.tensor_content, _DTYPES[tensor.dtype])
    else:
        numbers = np.array([*tensor.float_val, *tensor.double_val])
    return float(numbers[0]) if len(numbers) == 1 else None


def _extract_trainer_arguments(events: Mapping[int, Any]) -> dict[str, str]:
    """The arguments that Hugging Face's trainers log; empty for others."""
    for event in events.values():
        for value in event.summary.value:
            if value.tag == _ARGUMENTS_TAG:
                try:
                    return flatten_settings(parse_json(value.tensor.string_val[0]))
                except IndexError, ValueError:
                    return {}
    return {}


# --- scalars ----------------------------------------------------------------------------------------------------------
# Reads the scalars of TensorBoard's event files in bulk, because a thousand runs have twenty million.
#
# An event with one number has this layout. Events of the same metric differ only in time, step and value::
#
#     09 time[8]  10 step[1-5]  2a size  0a size  0a size tag  15 value[4]


_TIME_BYTES, _VALUE_BYTES = 9, 4  # bytes before the step, and at the end
_BEFORE_VALUE = re.compile(rb"\x2a([\x00-\x7f])\x0a([\x00-\x7f])\x0a([\x00-\x7f])(.*)\x15", re.DOTALL)

Bytes = npt.NDArray[np.uint8]


def decode_scalars_in_bulk(content: bytes, starts: Ints, sizes: Ints) -> Iterator[MetricChunk]:
    """The values of all records with one scalar, as columns. A tag may have several columns."""
    data = np.frombuffer(content, np.uint8)
    for size in np.unique(sizes[sizes > _TIME_BYTES + _VALUE_BYTES]).tolist():
        indices = np.flatnonzero(sizes == size)
        rows = data[starts[indices, None] + np.arange(size)]
        for step_bytes in range(min(6, size - _TIME_BYTES - _VALUE_BYTES)):
            has_width = _has_step_of_width(rows, step_bytes)
            begin = _TIME_BYTES + (step_bytes + 1 if step_bytes else 0)
            for text, same in _group_identical_rows(rows[has_width, begin:-_VALUE_BYTES]):
                if (tag := _parse_tag(text)) is not None:
                    selected = np.flatnonzero(has_width)[same]
                    values = rows[selected, -_VALUE_BYTES:].copy().view("<f4")[:, 0].astype(np.float64)
                    yield (
                        tag.decode(errors="replace"),
                        indices[selected],
                        _decode_varints(rows[selected, begin - step_bytes : begin]),
                        values,
                    )


def _has_step_of_width(rows: Bytes, step_bytes: int) -> npt.NDArray[np.bool_]:
    """Which records have a step of this many bytes. Step 0 has none. All bytes but the last are 128 or more."""
    if not step_bytes:
        return np.asarray(rows[:, _TIME_BYTES] == 0x2A)
    step = rows[:, _TIME_BYTES + 1 : _TIME_BYTES + 1 + step_bytes]
    return np.asarray((rows[:, _TIME_BYTES] == 0x10) & (step[:, :-1] >= 128).all(axis=1) & (step[:, -1] < 128))


def _decode_varints(digits: Bytes) -> Ints:
    """Decodes varints, [n, num_bytes] to [n]. They have seven bits per byte, lowest first."""
    numbers: Ints = (digits.astype(np.int64) & 127) @ (1 << 7 * np.arange(digits.shape[1], dtype=np.int64))
    return numbers


def _group_identical_rows(rows: Bytes) -> Iterator[tuple[bytes, Any]]:
    """Each distinct row, with a mask of its positions."""
    if rows.size:
        texts, inverse = np.unique(np.ascontiguousarray(rows).view(f"V{rows.shape[1]}")[:, 0], return_inverse=True)
        for index, text in enumerate(texts):
            yield text.tobytes(), inverse == index


def _parse_tag(text: bytes) -> bytes | None:
    """The tag in the bytes between step and value; None if the event contains anything else."""
    match = _BEFORE_VALUE.fullmatch(text)
    if match is None:
        return None
    outer, inner, length = (match[index][0] for index in (1, 2, 3))
    tag = match[4]
    return tag if (outer, inner, length) == (len(tag) + 9, len(tag) + 7, len(tag)) else None
