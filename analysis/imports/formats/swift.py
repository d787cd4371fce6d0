"""Reads ``logging.jsonl`` and ``args.json`` of ms-swift. Checked in the sources of 3.4.0 and 4.6.0.

ms-swift makes a folder such as ``v0-20250101-120000`` at each start: for another run, another attempt or a resume.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import Row, Unused, by_step, numbers, object_in, objects_in, whole
from minrl.analysis.imports.formats.printed_dicts import BOOKKEEPING
from minrl.analysis.imports.formats.settings import flat
from minrl.analysis.imports.formats.sheet import Format, Sheet, Skip

LOG, ARGUMENTS = "logging.jsonl", "args.json"
_STEPS = ("global_step/max_steps", "iteration")  # the second with Megatron
_START = re.compile(rb'"(?:global_step/max_steps|iteration)": ?"\d+/')
_VERSION = re.compile(r"(v(\d+))-\d{8}-\d{6}")
_CHANGES_AT_EACH_START = re.compile(r".*(?:_dir|run_name|resume_from_checkpoint|_port|training_args)|save")


def _recognises(file: Path, start: bytes) -> bool:
    return file.name == LOG and (bool(_START.search(start)) or _VERSION.fullmatch(file.parent.name) is not None)


def _read(files: Sequence[Path]) -> tuple[list[Sheet], Unused]:
    sheets: list[Sheet] = []
    unused: Unused = {}
    starts: dict[Path, list[tuple[int, Path, list[Row]]]] = defaultdict(list)
    for file in files:
        version = _VERSION.fullmatch(file.parent.name)
        if not (rows := _rows(file)):
            unused[file] = Skip.NO_METRICS
        elif version is None:
            sheets.append(Sheet(rows, file, file.parent, _settings(file), is_log=True))
        else:
            starts[file.parent.parent].append((int(version[2]), file, rows))
    for folder, folder_starts in starts.items():
        runs = _runs([(file, rows) for _, file, rows in sorted(folder_starts, key=lambda start: start[:2])], unused)
        settings_differ = len({_settings_key(run.file, run.settings, ("seed", "data_seed")) for run in runs}) > 1
        for run in runs:
            version = _VERSION.fullmatch(run.file.parent.name)
            sheets.append(replace(run, named_by=folder / version[1] if settings_differ and version else folder))
    return sheets, unused


def _runs(starts: Sequence[tuple[Path, list[Row]]], unused: Unused) -> list[Sheet]:
    """Joins a resumed run. Of attempts with equal arguments, the longest counts, and of those the newest."""
    attempts: dict[object, list[tuple[list[Path], list[Row]]]] = defaultdict(list)
    for file, rows in starts:
        same_settings = attempts[_settings_key(file, _settings(file))]
        if same_settings and _arguments(file).get("resume_from_checkpoint"):
            same_settings[-1] = [*same_settings[-1][0], file], same_settings[-1][1] + rows
        else:
            same_settings.append(([file], rows))
    runs = []
    for same_settings in attempts.values():
        files, rows = max(reversed(same_settings), key=lambda attempt: attempt[1][-1]["step"])
        runs.append(Sheet(rows, files[0], None, _settings(files[0]), is_log=True))
        reason = f"another attempt with the same arguments counts: {files[0].parent.name}"
        unused |= {file: reason for others, _ in same_settings if others is not files for file in others}
    return runs


def _rows(file: Path) -> list[Row]:
    """Skips the summary in the last line, which has no step and repeats the log."""
    steps = ((next((whole(row[key]) for key in _STEPS if key in row), None), row) for row in objects_in(file))
    return by_step((step, numbers(row, without=BOOKKEEPING)) for step, row in steps if step is not None)


def _arguments(file: Path) -> Row:
    args_file = file.with_name(ARGUMENTS)
    return object_in(args_file) if args_file.is_file() else {}


def _settings(file: Path) -> dict[str, str]:
    return {key: text for key, text in flat(_arguments(file)).items() if not _CHANGES_AT_EACH_START.fullmatch(key)}


def _settings_key(file: Path, settings: Mapping[str, str], without: Sequence[str] = ()) -> object:
    """Equal for starts with equal settings. Starts without known settings all differ."""
    return frozenset(item for item in settings.items() if item[0] not in without) or file


FORMAT = Format("swift", _recognises, _read)
