"""Finds edits that concern a trial although it has never opened the file: a new shard, or the source of its cache."""

import os
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator
from pathlib import Path

from minrl.records.origin import ABSENT, Origin
from minrl.records.origin_differences import StaleCache
from minrl.trainer.recording.project_files import is_script, locate_project_file


def list_new_shards(origin: Origin, root: Path) -> Iterator[str]:
    """The new files of each kind of which the trial has listed a folder, and read all. A suffix gives the kind.

    Python lists the project's root and all folders with code, so these do not count.
    """
    suffixes = defaultdict(set)
    for path in map(Path, origin.files):
        suffixes[str(path.parent)].add(path.suffix)
    for folder in origin.listed & suffixes.keys():
        location = locate_project_file(folder, root)
        if folder == "." or ".py" in suffixes[folder] or not os.access(location, os.R_OK):
            continue
        entries = [Path(folder, entry) for entry in os.listdir(location) if not entry.startswith(".")]
        for suffix in suffixes[folder]:
            names = {str(entry) for entry in entries if entry.suffix == suffix}
            unread = names.difference(origin.files, origin.written)
            if all(map(origin.lacks_file, unread)):
                yield from unread


def list_stale_caches(origins: Collection[Origin], read_version: Callable[[str], str]) -> list[StaleCache]:
    """The outputs that trials have read, and whose source has changed since a trial wrote them.

    A source is a data file that the writer has read, and that no reader of its output has opened.
    """
    outputs = {name for origin in origins for name in origin.written}
    opened_by_readers = defaultdict[str, set[str]](set)
    for origin in origins:
        for name in outputs.intersection(origin.files).difference(origin.written):
            opened_by_readers[name].update(origin.files.keys() - origin.unopened)
    stale = set()
    for writer in origins:
        for name in opened_by_readers.keys() & writer.written.keys():
            for source in writer.files.keys() - writer.unopened - opened_by_readers[name] - outputs:
                used, present = writer.files[source][-1][1], read_version(source)
                if present not in (ABSENT, used) and not is_script(Path(source)):
                    stale.add(StaleCache(name, writer.written[name], source, used, present))
    return sorted(stale)
