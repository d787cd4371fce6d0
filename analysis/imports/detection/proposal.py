"""Writes down what detection has found as the content of a study file.

Each label of a piece, such as its seed, comes from a column if one has it. The others come from a pattern of the paths
or names, or else from the key ``assign``, which can express any labels.
"""

import json
import os
import re
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from minrl.analysis.imports.detection.names import TIMESTAMP
from minrl.analysis.imports.detection.parts import FileFamily, FilePart, FoundPiece, ToolFiles
from minrl.analysis.imports.detection.report import infer_name_glob
from minrl.analysis.imports.formats.opener import FileOpener
from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.labels import to_unreserved_axis_name
from minrl.analysis.imports.numbers import parse_seed
from minrl.analysis.imports.study_file.counts import ImportCounts
from minrl.analysis.imports.study_file.description import AUTO, DEFAULT_ROLE_COLUMNS, StudyFileSource
from minrl.analysis.imports.study_file.rows import (
    RUN_PATH,
    find_matching_files,
    infer_file_format,
    list_sheet_settings,
    name_sheet,
    select_tool_files,
)
from minrl.analysis.imports.study_file.templates import (
    MAX_WILDCARDS,
    NAME_WILDCARDS,
    PATH_WILDCARDS,
    compile_template,
    list_placeholders,
)
from minrl.analysis.measures.name_words import SEED_COLUMNS, VARIANT_COLUMNS, WORD_END, WORD_START
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name

StudyFileDict = dict[str, Any]
Labels = dict[str, str | None]  # by role or axis; None if a piece has none
_NUMBERED_ROLES = ("seed", "repeat", "step")
_SEED_NUMBER = re.compile(r"(?:(?<=seed)|(?<=seed[-_=])|(?<=[-_/]s))\d+")  # in a name, if a column has the seed
_MAX_IGNORED = 3  # files that a pattern may match by mistake
_MAX_DRAFT_LINES, _MAX_DRAFT_WIDTH = 8, 116  # of the description in a draft


@dataclass(frozen=True)
class _Entry:
    """A piece. columns: those that the reader has with one value for it. labels: what the reader must make of it."""

    piece: FoundPiece
    file: str
    table: str
    columns: Mapping[str, str | None]
    labels: Labels


def propose_study_file(
    families: Sequence[FileFamily], sources: Sequence[str], options: ReadOptions, folder: Path, opener: FileOpener
) -> StudyFileDict:
    """The content of a study file in `folder` that reads these families. sources: as the user has named them."""
    described = [
        _SourceWriter(members, folder, options, opener).write(sources[members[0][0].source])
        for family in families
        for members in _group_into_sources(family)
    ]
    content: StudyFileDict = described[0] if len(described) == 1 else {"sources": described}
    content["metrics"] = AUTO
    return content | ({} if options.until is None else {"until": str(options.until)})


def _group_into_sources(family: FileFamily) -> list[list[tuple[FilePart, list[FoundPiece]]]]:
    """The parts that the same keys describe, each with its labelled pieces. An empty log goes with the first."""
    pieces = iter(family.pieces)
    members = [(part, [next(pieces) for _ in part.pieces]) for part in family.parts]

    def get_keys(part: FilePart) -> tuple[object, ...]:
        if not part.columns:
            part = family.parts[0]
        roles = {role: name for role, name in part.roles.items() if role == "step" or role != name}
        unused = [name for name in part.columns if name in DEFAULT_ROLE_COLUMNS and name not in part.roles.values()]
        keys = [part.study_keys.get(key) for key in ("columns", "settings", "pivot")]
        origin = part.tool_files or (part.source if part.file is None else None)
        return part.format, id(origin), part.names_runs, repr([roles, unused, keys])

    return list(group_into_lists((get_keys(part), (part, own)) for part, own in members).values())


class _SourceWriter:
    """Writes one entry of ``sources``."""

    def __init__(
        self,
        members: Sequence[tuple[FilePart, list[FoundPiece]]],
        folder: Path,
        options: ReadOptions,
        opener: FileOpener,
    ) -> None:
        self._parts, self._folder, self._options, self._opener = [part for part, _ in members], folder, options, opener
        self._roles = {role: name for part in self._parts for role, name in part.roles.items()}
        self._config = list(dict.fromkeys(name for part in self._parts for name in part.config))
        self._entries = [self._build_entry(part, piece) for part, pieces in members for piece in pieces]
        self._columns = {name for part in self._parts for name in part.columns}

    def _build_entry(self, part: FilePart, piece: FoundPiece) -> _Entry:
        settings = self._opener.read_config(piece.sheet.file.parent, self._config)
        settings = settings | list_sheet_settings(piece.sheet, self._folder, part.format)
        columns = {name: text.strip() or None for name, text in settings.items() if name not in part.columns}
        seed = None if piece.seed is None else str(piece.seed)
        labels: Labels = {
            "variant": piece.variant,
            "seed": None if piece.is_numbered else seed,
            "repeat": seed if piece.is_numbered else None,
            "step": None if piece.step is None else str(piece.step),
            "benchmark": piece.benchmark or None,
            "split": piece.split or None,
            "condition": piece.condition or None,
            **{axis: value or None for axis, value in piece.axes.items()},
        }
        cells = {name: text for name, text in piece.cells.items() if name != ROW_NUMBER or name in part.columns}
        return _Entry(piece, *name_sheet(piece.sheet, self._folder), columns | cells, labels)

    def write(self, source: str) -> StudyFileDict:
        """source: the user's name for it, which a server needs."""
        first = self._parts[0]
        roles, unplaced = self._find_label_columns()
        content: StudyFileDict = {"files": source}
        if first.tool_files is not None:
            content = self._describe_tool_files(first.tool_files)
        elif first.file is not None:
            content = self._describe_files(unplaced)
            unplaced = [role for role in unplaced if f"{{{role}}}" not in content["files"]]
        is_by_suffix = first.file and all(
            infer_file_format(Path(entry.file)) == first.format for entry in self._entries
        )
        content |= {
            "format": None if is_by_suffix else first.format,
            "experiment": self._options.experiment if first.format == "mlflow" else None,
            "tables": self._list_tables(),
            "config": self._config,
            "columns": first.study_keys.get("columns"),
            **self._describe_labels(unplaced),
            "exclude": self._list_excluded_cells(),
        }
        content = {key: value for key, value in content.items() if value} | self._describe_roles(roles)
        rules = content.get("assign", ())
        used = {*roles.values(), *content.get("parse", ()), *(name for rule in rules for name in rule.get("where", ()))}
        further = {
            "settings": [name for name in first.study_keys.get("settings", ()) if name not in used],
            "pivot": first.study_keys.get("pivot"),
            "log": self._find_log_column(),
            "repeats": "last" if self._options.newest else None,
        }
        return content | {key: value for key, value in further.items() if value}

    def _find_label_columns(self) -> tuple[dict[str, str], list[str]]:
        """The column of each role and axis, and those of them that the files lack, so that other keys must add them."""
        is_own = {role: name == ROW_NUMBER or role in ("step", "problem") for role, name in self._roles.items()}
        roles = {role: name for role, name in self._roles.items() if is_own[role]}
        names = list(dict.fromkeys(name for entry in self._entries for name in entry.columns))
        unplaced = []
        for role in self._entries[0].labels:
            if role in roles or not any(entry.labels[role] for entry in self._entries):
                continue
            candidates = [self._roles.get(role), *(name for name in names if self._may_hold(name, role))]
            fitting = (
                name
                for name in filter(None, candidates)
                if all(_is_same_label(role, entry.columns.get(name), entry.labels[role]) for entry in self._entries)
            )
            if (column := next(fitting, None)) is None:
                unplaced.append(role)
            roles[role] = column or role
        return roles, unplaced

    def _may_hold(self, column: str, role: str) -> bool:
        """Whether the name of a column fits a role or an axis. Equal values alone may be chance."""
        names: list[str | None]
        settings: Sequence[str]
        if role == "variant":
            names, settings = [self._options.variant, self._parts[0].name_column, "run", RUN_PATH], VARIANT_COLUMNS
        elif role == "seed":
            names, settings = [self._options.seed], SEED_COLUMNS
        else:
            return to_unreserved_axis_name(column) == role
        if not all(str(entry.labels[role]) in entry.piece.label for entry in self._entries):  # names come first
            names += settings
        return column in names or re.split("[./]", column)[-1] in names

    def _describe_roles(self, columns: Mapping[str, str]) -> StudyFileDict:
        """Leaves out the roles that have the column of their name. Switches off those that only have its name."""
        axes = self._entries[0].piece.axes
        present = {
            *map(normalize_column_name, self._columns),
            *(name for entry in self._entries for name in entry.columns),
        }
        keys: StudyFileDict = {role: None for role in DEFAULT_ROLE_COLUMNS if role in present and role != "response"}
        keys |= {role: name for role, name in columns.items() if role not in axes}
        keys = {role: name for role, name in keys.items() if role != name or role not in DEFAULT_ROLE_COLUMNS}
        return keys | ({"axis": [columns[axis] for axis in axes]} if axes else {})

    def _describe_files(self, roles: Sequence[str]) -> StudyFileDict:
        """A pattern for the paths, if possible with these roles as its placeholders. Otherwise their list."""
        paths = list(dict.fromkeys(entry.file for entry in self._entries))
        if len(paths) == 1:
            return {"files": paths[0]}
        labelled = self._find_template([entry.file for entry in self._entries], roles, PATH_WILDCARDS)
        parts = [Path(path).parts for path in paths]
        plain = "/".join(map(infer_name_glob, zip(*parts, strict=True))) if len(set(map(len, parts))) == 1 else None
        for template in (labelled, None if plain is None or list_placeholders(plain) else plain):
            others = template and self._list_other_files(
                template, None, [entry.piece.sheet.file for entry in self._entries]
            )
            if template and others is not None and len(others) <= _MAX_IGNORED:
                return {"files": template, "ignore": others}
        return {"files": paths}

    def _describe_tool_files(self, tool: ToolFiles) -> StudyFileDict:
        """A pattern that begins with the user's folder, because TensorBoard's runs are named from there."""
        paths, kind = [os.path.relpath(file, self._folder) for file in tool.files], self._parts[0].format
        if len(paths) == 1 and (kind != "tensorboard" or tool.files[0].parent == tool.root):
            return {"files": paths[0]}
        name = infer_name_glob([file.name for file in tool.files])
        template = os.path.normpath(os.path.join(os.path.relpath(tool.root, self._folder), "**", name))
        others = None if list_placeholders(template) else self._list_other_files(template, kind, tool.files)
        return {"files": paths} if others is None else {"files": template, "ignore": others}

    def _list_other_files(self, template: str, tool: str | None, files: Collection[Path]) -> list[str] | None:
        """The further files that the reader would take for this template. None if it would miss one of `files`."""
        try:
            found = list(
                find_matching_files(StudyFileSource(self._folder, (template,), (), format=tool), ImportCounts())
            )
        except ConfigError:  # it matches nothing
            return None
        taken = set(select_tool_files(tool, found) if tool else found)
        return (
            sorted(os.path.relpath(file, self._folder) for file in taken - set(files)) if taken >= set(files) else None
        )

    def _list_tables(self) -> list[str]:
        """The tables to read, unless these are all that the files have."""
        others = self._opener.list_other_sheets([entry.piece.sheet for entry in self._entries])
        titles = list(dict.fromkeys(entry.piece.sheet.part for entry in self._entries))
        if {sheet.part for sheet in others}.isdisjoint(titles):
            return titles if others else []
        return list(dict.fromkeys(entry.table for entry in self._entries))

    def _list_excluded_cells(self) -> dict[str, list[str | None]]:
        by_part = (part.study_keys.get("exclude", {}) for part in self._parts)
        by_column = group_into_lists((name, cell) for cells in by_part for name in cells for cell in cells[name])
        return {name: list(dict.fromkeys(cells)) for name, cells in by_column.items()}

    def _find_log_column(self) -> str | None:
        """The column with the names of runs, if a table has several names for one run."""
        slots = {(entry.table, entry.piece.slot) for entry in self._entries}
        column = self._parts[0].name_column or self._roles.get("variant")
        return column if len(slots) < len(self._entries) else None

    def _describe_labels(self, roles: Sequence[str]) -> StudyFileDict:
        """The key that adds a column for each of these roles."""
        if not roles:
            return {}
        entries = self._entries
        labels = [{role: entry.labels[role] for role in roles} for entry in entries]
        if all(own == labels[0] for own in labels):
            return {"set": labels[0]}
        for column in filter(None, (self._parts[0].name_column, self._roles.get("variant"), "run", RUN_PATH)):
            names = [entry.columns.get(column) or "" for entry in entries]
            if all(names) and (template := self._find_template(names, roles, NAME_WILDCARDS)):
                return {"parse": {column: template}}
        present = {*self._columns, *(name for entry in entries for name in entry.columns)}
        labels = [{role: text for role, text in own.items() if text or role in present} for own in labels]
        cells = [
            {name: entry.columns[name] for name in entry.piece.cells if name in entry.columns} for entry in entries
        ]
        choices: tuple[list[StudyFileDict], ...] = (
            [{"file": entry.file} for entry in entries],
            [{"where": own} for own in cells],
            [
                {"file": entry.table} | ({"where": own} if own else {})
                for entry, own in zip(entries, cells, strict=True)
            ],
        )
        for selectors in choices:
            rules = {repr((rule, own)): rule | {"set": own} for rule, own in zip(selectors, labels, strict=True)}
            if len(rules) == len(set(map(repr, selectors))) and all(all(rule.values()) for rule in selectors):
                break
        return {"assign": list(rules.values())}

    def _find_template(self, texts: Sequence[str], roles: Sequence[str], wildcards: tuple[str, str]) -> str | None:
        """A template such as ``{variant}-s{seed}`` that gives the text of each entry its labels, if there is one."""
        labels = [{role: entry.labels[role] or "" for role in roles} for entry in self._entries]
        if (
            not roles
            or not all(all(own.values()) for own in labels)
            or any(re.search(r"[{}*]", text) for text in texts)
        ):
            return None
        for text, own in list(zip(texts, labels, strict=True))[:10]:
            template = text
            for role, value in own.items():
                before = r"(?<!\d)0*" if role in _NUMBERED_ROLES else WORD_START
                template = re.sub(
                    f"{before}{re.escape(value)}{WORD_END}(?![^{{]*}})", f"{{{role}}}".replace("\\", "\\\\"), template
                )
            template = TIMESTAMP.sub("*", _SEED_NUMBER.sub("*", template))
            if template.count("{") + template.count("*") > MAX_WILDCARDS:
                continue
            matches = map(compile_template(template, wildcards).match, texts)
            if all(
                match is not None
                and all(_is_same_label(role, match.get(role), value) for role, value in expected.items())
                for match, expected in zip(matches, labels, strict=True)
            ):
                return template
        return None


def _is_same_label(role: str, cell: str | None, label: str | None) -> bool:
    if cell is None or label is None or role not in _NUMBERED_ROLES:
        return cell == label
    return parse_seed(cell) == int(label)


def format_study_yaml(content: Mapping[str, Any]) -> str:
    """Formats a study file as YAML, with one line for each key and each rule of ``assign``."""
    lines = []
    for key, value in content.items():
        if key == "sources":
            lines.append("sources:")
            for source in value:
                first, *others = format_study_yaml(source).splitlines()
                lines += [f"  - {first}", *(f"    {line}" for line in others)]
        elif key == "assign":
            lines += ["assign:", *(f"  - {_format_inline_yaml(rule)}" for rule in value)]
        else:
            lines.append(f"{key}: {_format_inline_yaml(value)}")
    return "".join(f"{line}\n" for line in lines)


def format_draft_yaml(content: Mapping[str, Any]) -> str:
    """The beginning of a study file, as a draft shows it."""
    lines = format_study_yaml(content).splitlines()
    if len(lines) > _MAX_DRAFT_LINES:
        lines[_MAX_DRAFT_LINES // 2 : -_MAX_DRAFT_LINES // 2 + 1] = ["# ..."]
    return "".join(
        f"{line if len(line) <= _MAX_DRAFT_WIDTH else line[: _MAX_DRAFT_WIDTH - 3] + '...'}\n" for line in lines
    )


def _format_inline_yaml(value: Any) -> str:
    if isinstance(value, dict):
        items = (f"{_format_inline_yaml(key)}: {_format_inline_yaml(item)}" for key, item in value.items())
        return f"{{{', '.join(items)}}}"
    if isinstance(value, list):
        return f"[{', '.join(map(_format_inline_yaml, value))}]"
    is_plain = isinstance(value, str) and re.fullmatch(r"\w[\w./@-]*", value) and value.lower() not in ("null", "none")
    return str(value) if is_plain else json.dumps(value, ensure_ascii=False)
