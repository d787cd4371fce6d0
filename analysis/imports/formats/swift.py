"""Reads ``logging.jsonl`` and ``args.json`` of ms-swift. Checked in the sources of 3.4.0 and 4.6.0.

ms-swift makes a folder such as ``v0-20250101-120000`` at each start: for another run, another attempt or a resume.
"""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import (
    JsonRow,
    UnusedFiles,
    merge_rows_by_step,
    parse_step_number,
    read_json_object,
    read_jsonl_objects,
    select_numeric_fields,
)
from minrl.analysis.imports.formats.printed_dicts import BOOKKEEPING_KEYS
from minrl.analysis.imports.formats.settings import flatten_settings
from minrl.analysis.imports.formats.sheet import Sheet, SkipReason, ToolFormat

LOG_FILE, ARGUMENTS_FILE = "logging.jsonl", "args.json"
_STEPS = ("global_step/max_steps", "iteration")  # the second with Megatron
_START = re.compile(rb'"(?:global_step/max_steps|iteration)": ?"\d+/')
_VERSION = re.compile(r"(v(\d+))-\d{8}-\d{6}")
_CHANGES_AT_EACH_START = re.compile(r".*(?:_dir|run_name|resume_from_checkpoint|_port|training_args)|save")


def _is_swift_log(file: Path, start: bytes) -> bool:
    return file.name == LOG_FILE and (bool(_START.search(start)) or _VERSION.fullmatch(file.parent.name) is not None)


def _read_swift_logs(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    sheets: list[Sheet] = []
    unused: UnusedFiles = {}
    starts: dict[Path, list[tuple[int, Path, list[JsonRow]]]] = defaultdict(list)
    for file in files:
        version = _VERSION.fullmatch(file.parent.name)
        if not (rows := _read_log_rows(file)):
            unused[file] = SkipReason.NO_METRICS
        elif version is None:
            sheets.append(Sheet(rows, file, file.parent, _read_settings(file), is_log=True))
        else:
            starts[file.parent.parent].append((int(version[2]), file, rows))
    for folder, folder_starts in starts.items():
        runs = _merge_restarts(
            [(file, rows) for _, file, rows in sorted(folder_starts, key=lambda start: start[:2])], unused
        )
        settings_differ = len({_settings_key(run.file, run.settings, ("seed", "data_seed")) for run in runs}) > 1
        for run in runs:
            version = _VERSION.fullmatch(run.file.parent.name)
            sheets.append(replace(run, named_by=folder / version[1] if settings_differ and version else folder))
    return sheets, unused


def _merge_restarts(starts: Sequence[tuple[Path, list[JsonRow]]], unused: UnusedFiles) -> list[Sheet]:
    """Joins a resumed run. Of attempts with equal arguments, the longest counts, and of those the newest."""
    attempts: dict[object, list[tuple[list[Path], list[JsonRow]]]] = defaultdict(list)
    for file, rows in starts:
        same_settings = attempts[_settings_key(file, _read_settings(file))]
        if same_settings and _read_arguments(file).get("resume_from_checkpoint"):
            same_settings[-1] = [*same_settings[-1][0], file], same_settings[-1][1] + rows
        else:
            same_settings.append(([file], rows))
    runs = []
    for same_settings in attempts.values():
        files, rows = max(reversed(same_settings), key=lambda attempt: attempt[1][-1]["step"])
        runs.append(Sheet(rows, files[0], None, _read_settings(files[0]), is_log=True))
        reason = f"another attempt with the same arguments counts: {files[0].parent.name}"
        unused |= {file: reason for others, _ in same_settings if others is not files for file in others}
    return runs


def _read_log_rows(file: Path) -> list[JsonRow]:
    """Skips the summary in the last line, which has no step and repeats the log."""
    steps = (
        (next((parse_step_number(row[key]) for key in _STEPS if key in row), None), row)
        for row in read_jsonl_objects(file)
    )
    return merge_rows_by_step(
        (step, select_numeric_fields(row, without=BOOKKEEPING_KEYS)) for step, row in steps if step is not None
    )


def _read_arguments(file: Path) -> JsonRow:
    args_file = file.with_name(ARGUMENTS_FILE)
    return read_json_object(args_file) if args_file.is_file() else {}


def _read_settings(file: Path) -> dict[str, str]:
    return {
        key: text
        for key, text in flatten_settings(_read_arguments(file)).items()
        if not _CHANGES_AT_EACH_START.fullmatch(key)
    }


def _settings_key(file: Path, settings: Mapping[str, str], without: Sequence[str] = ()) -> object:
    """Equal for starts with equal settings. Starts without known settings all differ."""
    return frozenset(item for item in settings.items() if item[0] not in without) or file


FORMAT = ToolFormat("swift", _is_swift_log, _read_swift_logs)
