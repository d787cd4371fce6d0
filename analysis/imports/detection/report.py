"""Reports in a few lines how the files were read, with the command for each other possible reading."""

import os
import shlex
from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path
from string import ascii_letters, digits
from typing import Any

from minrl.analysis.imports.detection.families import FamilySelection
from minrl.analysis.imports.detection.parts import FileFamily
from minrl.analysis.imports.detection.sources import SourceContents
from minrl.analysis.imports.formats.sheet import NoNumbersError, SkipReason, format_relative_path
from minrl.analysis.imports.groups import common_prefix_length, group_into_lists
from minrl.analysis.imports.pieces import ImportNote
from minrl.analysis.imports.study import ImportedStudy
from minrl.analysis.imports.summary import format_import_summary
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.addresses import redact_credentials
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated, pluralize

MAX_STORED_SKIPS, MAX_LISTED_FILES = 12, 3


def format_detection_report(
    study: ImportedStudy,
    headline: str,
    contents: SourceContents,
    selection: FamilySelection,
    notes: Sequence[ImportNote],
    command: Sequence[str],
    options: ReadOptions,
) -> list[str]:
    """Formats the lines that report how the files were read.

    Args:
        notes: from `collect_import_notes`.
        command: the name of the command, then the sources as the user gave them.
    """
    skipped = _describe_skipped_files(contents, selection, is_complete=command[0] == "import")
    decisions = [_format_note_with_command(note, command, options) for note in (*notes, *skipped)]
    return format_import_summary(study, [*filter(None, (headline, _describe_source_files(selection.used))), *decisions])


def collect_import_notes(selection: FamilySelection, study_notes: Sequence[ImportNote]) -> list[ImportNote]:
    """Every decision about the files that are used, each once."""
    notes = [ImportNote(text) for family in selection.used for part in family.parts for text in part.notes]
    notes += [note for family in selection.used for note in family.notes]
    return list(dict.fromkeys([*notes, *study_notes]))


def serialize_import_choices(notes: Sequence[ImportNote], selection: FamilySelection) -> list[dict[str, Any]]:
    """The decisions as data that a study keeps. `arguments` select the other reading, if there is one."""
    skipped = [
        ImportNote(f"skipped {_summarize_files(family)}: {reason}")
        for family, reason in selection.left_out[:MAX_STORED_SKIPS]
    ]
    return [
        {
            "choice": escape_unprintable(note.text),
            "alternative": note.other,
            "arguments": list(map(escape_unprintable, note.options)),
        }
        for note in (*notes, *skipped)
    ]


def _describe_source_files(families: Sequence[FileFamily]) -> str:
    if len(families) == 1 and len(families[0].parts) == 1 and not families[0].parts[0].title:
        return ""
    return f"from {join_truncated(list(dict.fromkeys(map(_summarize_files, families))), 5)}"


def _format_table_suffix(family: FileFamily) -> str:
    """``#2`` for the second table of a file."""
    titles = {part.title for part in family.parts}
    return f"#{min(titles)}" if len(titles) == 1 and min(titles) else ""


def _list_files(family: FileFamily) -> list[Path]:
    return list(dict.fromkeys(part.file for part in family.parts if part.file is not None))


def _summarize_files(family: FileFamily) -> str:
    """Names the files of a family: ``logs/*/metrics.csv (6 files)``."""
    files, title = _list_files(family), _format_table_suffix(family)
    if not files:
        return redact_credentials(family.pieces[0].run.source)
    return _infer_path_glob(files) + title + (f" ({len(files)} files)" if len(files) > 1 else "")


def _infer_path_glob(files: Sequence[Path]) -> str:
    """A pattern with ``*`` that matches these files."""
    paths = [Path(format_relative_path(file)).parts for file in files]
    if len(set(map(len, paths))) > 1:
        shared = os.path.commonpath([Path(*path[:-1]).absolute() for path in paths])
        return str(Path(format_relative_path(Path(shared)), "**", infer_name_glob([path[-1] for path in paths])))
    return str(Path(*map(infer_name_glob, zip(*paths, strict=True))))


def infer_name_glob(names: Sequence[str]) -> str:
    """``seed_*.csv`` for ``seed_10.csv`` and ``seed_11.csv``. The star replaces whole words."""
    if len(set(names)) == 1:
        return names[0]
    start = names[0][: common_prefix_length(names)]
    suffix_length = common_prefix_length(name.removeprefix(start)[::-1] for name in names)
    end = names[0][len(names[0]) - suffix_length :]
    start, end = start.rstrip(ascii_letters + digits), end.lstrip(ascii_letters + digits)
    return f"{start}*{end}"


def _describe_skipped_files(
    contents: SourceContents, selection: FamilySelection, is_complete: bool
) -> Iterator[ImportNote]:
    """All files that are not in the study. is_complete: lists every file. Otherwise long lists are cut."""
    by_reason = group_into_lists((reason, _summarize_files(family)) for family, reason in selection.left_out)
    for kind, count in Counter(contents.other_kinds.values()).items():
        text = f"skipped {pluralize(count, 'file')} of the kind {kind}, as another tool has the runs"
        yield ImportNote(text, "For these", ("--kind", kind))
    for file, error in contents.errors.items():
        if isinstance(error, NoNumbersError):
            by_reason[SkipReason.NO_NUMBERS].append(format_relative_path(file))
        else:
            by_reason["cannot be read"].append(str(error).replace(f"{Path.cwd()}{os.sep}", "").partition(". ")[0])
    for file, reason in contents.skipped.items():
        by_reason[reason].append(
            f"*{file.suffix}" if reason == SkipReason.OTHER_FILES and file.suffix else format_relative_path(file)
        )
    for reason, names in by_reason.items():
        names = list(dict.fromkeys(names))
        lists_all = (is_complete and reason != SkipReason.SETTINGS_READ) or reason == SkipReason.OTHER_FILES
        listed = join_truncated(names, len(names) if lists_all else MAX_LISTED_FILES)
        yield ImportNote(
            f"{reason}: {listed}" if reason == SkipReason.SETTINGS_READ else f"skipped ({reason}): {listed}"
        )


def _format_note_with_command(note: ImportNote, command: Sequence[str], options: ReadOptions) -> str:
    """The note's text, followed by the command that chooses the other reading, if there is one."""
    if not note.other:
        return note.text
    user_options = options.arguments()
    if note.options and note.options[0] in user_options and len(note.options) > 1:
        index = user_options.index(note.options[0])
        del user_options[index : index + 2]
    sources = [redact_credentials(source) if "://" in source else source for source in command[1:]]
    arguments = [*sources, *user_options, *note.options]
    return f"{note.text}. {note.other}: `minrl {command[0]} {shlex.join(arguments)}`"
