"""Splits event files and W&B's run files into records. A file that was cut off ends with its last complete record."""

from __future__ import annotations

import struct
from collections.abc import Iterator

import numpy as np

from minrl.analysis.runs.stores.points import Ints
from minrl.core.errors import ConfigError

_BLOCK, _HEADER = 32_768, 7  # of LevelDB's log format, which W&B uses
_START = b":W&B"
_WHOLE, _FIRST, _MIDDLE, _LAST = 1, 2, 3, 4


def event_records(content: bytes) -> tuple[Ints, Ints]:
    """The positions and sizes of the records in a TensorBoard file. Each has length, checksum, content and checksum.

    Raises `ConfigError` for an invalid length.
    """
    at, starts = 0, []
    length, end = struct.Struct("<Q").unpack_from, len(content)
    while at + 12 <= end:
        (size,) = length(content, at)
        if at + 16 + size > end:
            if _masked_crc32c(content[at : at + 8]) == struct.unpack_from("<I", content, at + 8)[0]:
                break  # the run was killed while writing this record
            raise ConfigError(f"it is damaged at byte {at}")
        starts.append(at + 12)
        at += 16 + size
    return np.array(starts, np.int64), np.diff(starts, append=at + 12) - 16


def _masked_crc32c(content: bytes) -> int:
    """The checksum of TensorFlow's records. It is needed once per file, so a simple implementation is fast enough."""
    crc = 0xFFFFFFFF
    for byte in content:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    crc ^= 0xFFFFFFFF
    return ((crc >> 15 | crc << 17) + 0xA282EAD8) & 0xFFFFFFFF


def wandb_records(content: bytes) -> Iterator[bytes]:
    """The records of a W&B file. Raises `ConfigError` for other files."""
    if not content.startswith(_START):
        raise ConfigError("it is not a W&B run file")
    at, parts = len(_START) + 3, bytearray()
    while at + _HEADER <= len(content):
        left = _BLOCK - at % _BLOCK
        if left < _HEADER:
            at += left
            continue
        _, size, kind = struct.unpack_from("<IHB", content, at)
        start = at + _HEADER
        if start + size > len(content):
            return
        at = start + size
        if kind in (_WHOLE, _FIRST):
            parts.clear()
        if kind in (_WHOLE, _FIRST, _MIDDLE, _LAST):
            parts += content[start:at]
        if kind in (_WHOLE, _LAST):
            yield bytes(parts)
