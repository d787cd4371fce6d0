"""Counts the files and rows that a study file has read, and those that it has left out."""

import os
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from minrl.analysis.imports.formats.sheet import format_relative_path
from minrl.analysis.imports.groups import group_into_lists
from minrl.core.values import pluralize


@dataclass
class ImportCounts:
    """Counts the files and rows that were read, and by key of the study file those that were excluded.

    unmatched: the files that the key ``files`` does not match, each as a folder and a path from there.
    """

    read: set[Path] = field(default_factory=set)
    skipped: dict[Path, str] = field(default_factory=dict)
    unmatched: list[tuple[Path, str]] = field(default_factory=list)
    rows: int = 0
    used: int = 0
    excluded: Counter[str] = field(default_factory=Counter)

    def exclude(self, key: str, rows: int, is_new: bool = False) -> None:
        """Counts rows that `key` has excluded. With `is_new`, it also counts them as read."""
        if is_new:
            self.rows += rows
        self.excluded += Counter({key: rows})

    def describe(self, study_file: str) -> Iterator[str]:
        """Lists skipped files with the suffix of the used ones first, because `files` may have missed them."""
        excluded = "".join(f"; {count:,} excluded by {key}" for key, count in self.excluded.items())
        files = pluralize(len(self.read), "file")
        yield f"as {study_file} describes: {files} with {self.rows:,} rows, {self.used:,} used{excluded}"
        suffixes = {file.suffix for file in self.read}
        reasons = {Path(os.path.abspath(folder / name)): "not matched by files" for folder, name in self.unmatched}
        reasons |= {file: f"excluded by {key}" for file, key in self.skipped.items()}
        unread = ((reason, file) for file, reason in reasons.items() if file not in self.read and file.stem != "study")
        for reason, skipped in group_into_lists(unread).items():
            names = list(map(format_relative_path, sorted(skipped, key=lambda file: file.suffix not in suffixes)[:3]))
            if len(skipped) > len(names):
                names.append("...")
            yield f"{pluralize(len(skipped), 'other file')} {reason}: {', '.join(names)}"
