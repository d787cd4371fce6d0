"""Measures the disk space of files and folders."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path


def measure_size(paths: Iterable[Path]) -> int:
    """The bytes of these files and folders. A file with several hard links counts once."""
    sizes = {}
    for file in (file for path in paths for file in iter_file_names(path)):
        try:
            stat = os.lstat(file)
        except FileNotFoundError:  # a running trial has just removed it
            continue
        sizes[stat.st_dev, stat.st_ino] = stat.st_size
    return sum(sizes.values())


def iter_file_names(path: Path) -> Iterator[str]:
    """As text, because a large sweep has so many files that building their `Path`s takes longer than finding them."""
    if path.is_file():
        yield str(path)
    for parent, _, names in os.walk(path):
        yield from (f"{parent}/{name}" for name in names)
