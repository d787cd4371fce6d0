"""Finds what is new in a trial's folder, for the trackers that follow it."""

import zlib
from collections.abc import Iterable
from pathlib import Path

from minrl.core.file_versions import FileStamp, read_file_stamp
from minrl.core.files import read_bytes
from minrl.records.directory import MetricLine, TrialRecord
from minrl.records.reevaluation import read_final_metric_lines


class FolderChanges:
    """Returns each metric line, and each version of a file, once."""

    def __init__(self, record: TrialRecord) -> None:
        self._record = record
        self._num_bytes, self._checksum = 0, zlib.crc32(b"")  # of the part of metrics.jsonl that was read
        self._seen_lines: set[int] = set()
        self._file_versions: dict[Path, FileStamp] = {}

    def read_new_lines(self) -> list[MetricLine]:
        """The new lines of training and of the final evaluation. Raises `DamagedError`."""
        final_lines = read_final_metric_lines(self._record)  # first, so that it never arrives before its steps
        return self._drop_seen_lines([*self._read_end_of_metrics(), *final_lines])

    def read_training_lines(self) -> list[MetricLine]:
        """The new lines, without the final evaluation."""
        return self._drop_seen_lines(self._read_end_of_metrics())

    def _drop_seen_lines(self, lines: Iterable[MetricLine]) -> list[MetricLine]:
        lines_by_hash = {hash(repr(line)): line for line in lines}
        new_lines = [line for key, line in lines_by_hash.items() if key not in self._seen_lines]
        self._seen_lines.update(lines_by_hash)
        return new_lines

    def _read_end_of_metrics(self) -> list[MetricLine]:
        """The lines after those of the last call. All lines if the file was rewritten, as for a custom trainer."""
        try:
            raw = read_bytes(self._record.path / "metrics.jsonl")
        except FileNotFoundError:
            return []
        start = self._num_bytes if zlib.crc32(raw[: self._num_bytes]) == self._checksum else 0
        end = raw.rfind(b"\n") + 1
        lines = self._record.metrics_since(start)[0] if end > start else []
        self._num_bytes, self._checksum = end, zlib.crc32(raw[:end])
        return lines

    def select_changed_files(self, files: Iterable[Path]) -> set[Path]:
        """Those of `files` that are new or were written again."""
        versions = {file: stamp for file in files if (stamp := read_file_stamp(file)) is not None}
        changed = {file for file, version in versions.items() if self._file_versions.get(file) != version}
        self._file_versions |= versions
        return changed
