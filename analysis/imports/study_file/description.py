"""The content of a study file: which files hold what. It is data only.

The table of keys in docs/reference/study_file.md and the JSON schema are generated from `KEYS`.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from minrl.analysis.imports.study_file.templates import list_formula_columns, list_template_columns
from minrl.analysis.runs.read_options import ROW_NUMBER, ReadOptions
from minrl.core.encodings import decode_text
from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_IMPORTED_YAML_BYTES
from minrl.core.schemas import DIALECT, Schema, check_schema, mapping_with_keys, one_of
from minrl.core.tables.text_files import name_file_in_errors
from minrl.core.terminal import escape_unprintable
from minrl.core.values import UnquotedScalar, parse_scalar, read_yaml

STUDY_FILE_NAME = "study.yaml"
AUTO = "auto"  # for the key ``metrics``
UNIT_SHARE, UNIT_PERCENT = "share", "percent"
ROLES = ("variant", "seed", "repeat", "step", "benchmark", "split", "problem", "response")
# By default, each of these roles has the column of its name.
DEFAULT_ROLE_COLUMNS = ("variant", "seed", "step", "benchmark", "problem", "response")
_STUDY_FILE_GLOB = "[sS][tT][uU][dD][yY].*"
_KEY = re.compile(r"^([^\S\n]*)[{'\"]{0,2}(\w+)['\"]?\s*:", re.MULTILINE)  # its indentation, and its name
_MAX_FILE_BYTES = 8 << 20  # bytes

RowFilter = Mapping[str, tuple[str | None, ...]]  # values by column; None is an empty cell
_SCALAR_TYPES = ["string", "number", "boolean"]
_CELL: Schema = {"type": [*_SCALAR_TYPES, "null"]}
_TEXT = _CELL | {"minLength": 1}
_TEXTS: dict[str, Any] = _TEXT | {"type": [*_CELL["type"], "array"], "items": _TEXT | {"type": _SCALAR_TYPES}}
_TEXT_MAPPING: Schema = {"type": "object", "additionalProperties": {"type": _SCALAR_TYPES}}
_CELLS: Schema = {"type": "object", "additionalProperties": _CELL}
_NAMES: Schema = {"type": "object", "additionalProperties": {"type": "string", "minLength": 1, "maxLength": 80}}
_FILTER: Schema = {"type": "object", "additionalProperties": {"type": _TEXTS["type"], "items": _CELL}}
_OF_METRIC = {"from": _CELL, "where": _FILTER, "unit": _CELL, "better": one_of(["higher", "lower", None])}
_METRIC: Schema = {
    "type": [*_CELL["type"], "object"],
    "properties": _OF_METRIC,
    "additionalProperties": False,
}


class StudyFileKey(NamedTuple):
    example: str
    text: str
    schema: Schema


SOURCE_KEYS = {
    "files": StudyFileKey(
        '"logs/{variant}-s{seed}.csv"',
        "The files to read, as one path or a list of paths. Paths are relative to the folder of the study file, and "
        "can contain placeholders and `*`.",
        _TEXTS,
    ),
    "ignore": StudyFileKey('["logs/old*"]', "minrl skips these paths, even if they match `files`.", _TEXTS),
    "format": StudyFileKey(
        "lm_eval",
        "The format of the files: `table`, `json`, `records`, `text`, `printed`, or the name of a tool as for "
        "`--kind`. By default, the suffix gives the format. A `table` with an unknown suffix is read as CSV.",
        _TEXT,
    ),
    "experiment": StudyFileKey(
        "gsm8k", "If an MLflow store has several experiments, minrl reads the one of this name.", _TEXT
    ),
    "tables": StudyFileKey(
        '[scores, "old.xlsx#final"]',
        "Reads only these tables of files that have several. Give a sheet's name, a list's key or a Markdown table's "
        "number, alone or after its file and `#`.",
        {"type": _TEXTS["type"], "items": {"type": _SCALAR_TYPES}},
    ),
    "config": StudyFileKey(
        "config.json", "Files with the settings of a run, in the folder of its log. Each setting is a column.", _TEXTS
    ),
    "rows": StudyFileKey(
        '"{variant}.results"',
        "The keys that lead to the rows in a JSON file, joined with dots. If a key itself contains a dot, write the "
        "keys as a list.",
        _TEXTS,
    ),
    "lines": StudyFileKey(
        '"step {step} acc={acc}"',
        "The pattern of the lines with results in a text file. Each matching line becomes a row, and each placeholder "
        "becomes a column.",
        _TEXT,
    ),
    "columns": StudyFileKey(
        '"{variant}_acc"',
        "A pattern of column names, for tables that have one column per variant, seed or benchmark. Each cell of a "
        "matching column becomes its own row, with the cell's content in the column `value`. In place of a "
        "pattern, `runs` takes columns such as `seed 0` or `grpo-s0 - reward`, and `all` takes all columns of numbers. "
        "These two give the column `seed` or `name`.",
        _TEXT,
    ),
    "set": StudyFileKey(
        "{variant: base}",
        "Adds columns that have the same value in all rows. Use it for facts that the files do not contain.",
        _TEXT_MAPPING,
    ),
    "parse": StudyFileKey(
        '{run: "{variant}-{seed}"}',
        "Splits the text of a column with a pattern. Each placeholder becomes a new column.",
        _TEXT_MAPPING,
    ),
    "assign": StudyFileKey(
        "[{file: a.csv, where: {run: x1}, set: {variant: x, seed: 1}}]",
        "Sets columns only in the rows of one `file`, or only `where` cells have exactly these values. Use it for "
        "names that fit no pattern.",
        {"type": "array", "items": mapping_with_keys({"file": _TEXT, "where": _CELLS, "set": _CELLS})},
    ),
    "where": StudyFileKey(
        "{language: en, k: [1, 4]}",
        "Keeps only the rows that have one of the given values in each of these columns. `null` matches an empty cell.",
        _FILTER,
    ),
    "exclude": StudyFileKey(
        '{run: "debug*"}', "Leaves out the rows that have one of the given values in any of these columns.", _FILTER
    ),
    "variant": StudyFileKey(
        '"{loss}_lr{lr}"',
        "The column that names the variant, that is, the method or configuration to compare. To combine several "
        "columns, write a text with their names in braces.",
        _TEXT,
    ),
    "seed": StudyFileKey(
        "train_seed",
        "The column with the training seed. minrl pairs the runs of different variants that have the same seed.",
        _TEXT,
    ),
    "repeat": StudyFileKey(
        "run_id", "The column that identifies the repeated runs of a variant, if they have no seeds.", _TEXT
    ),
    "axis": StudyFileKey(
        "lr",
        "The column with a setting that you varied, such as the learning rate, or a list of such columns. Each variant "
        "has separate runs for each value.",
        _TEXTS,
    ),
    "step": StudyFileKey(
        "iteration",
        "The column with the training step. Without such a column, each value counts as the final result of its run.",
        _TEXT,
    ),
    "benchmark": StudyFileKey(
        "task",
        "The column that names the benchmark. If there are several benchmarks, the main result is their mean.",
        _TEXT,
    ),
    "condition": StudyFileKey(
        "shots",
        "The column with an evaluation setting, such as the number of shots, or a list of such columns. Use it if one "
        "model was evaluated in several ways: minrl shows each of them like a separate benchmark.",
        _TEXTS,
    ),
    "split": StudyFileKey(
        "phase",
        "The column that names the data split, such as `train` or `val`. It requires `held_out`. Metrics of all other "
        "splits get the split as a prefix, as in `train/loss`.",
        _TEXT,
    ),
    "held_out": StudyFileKey(
        "val", "The value in the `split` column that marks the held-out results. It requires `split`.", _TEXT
    ),
    "problem": StudyFileKey(
        "question_id",
        "The column with the id or the text of a problem, if the files have results per problem. The result of a run "
        "is then the mean over its problems.",
        _TEXT,
    ),
    "response": StudyFileKey(
        "sample",
        "The column that identifies a response, if there are several responses to one problem. The result of a "
        "problem is then the mean over its responses.",
        _TEXT,
    ),
    "rename": StudyFileKey(
        "{step: {final: 500}}",
        "Replaces values in a column. Give the name of the column, or a key such as `variant` or `step`, and map each "
        "old value to its new value.",
        {"type": "object", "additionalProperties": _TEXT_MAPPING},
    ),
    "repeats": StudyFileKey(
        "last",
        "If several values have the same run, metric, step and problem, minrl uses the `first`, the `last` or their "
        "`mean`. Without this key, such duplicates are an error.",
        one_of(["first", "last", "mean", None]),
    ),
    "metrics": StudyFileKey(
        "{accuracy: correct / n}",
        "The metrics to read, each from a column or from a formula of columns. The first metric is the main result. A "
        "name with `*` selects all numeric columns that match it. `auto` reads [all columns of numbers](#all-metrics).",
        _TEXTS | {"type": [*_TEXTS["type"], "object"], "additionalProperties": _METRIC, "propertyNames": _TEXT},
    ),
    "settings": StudyFileKey(
        "[epoch, lr]", "With `metrics: auto`, the columns of numbers that are no metrics.", _TEXTS
    ),
    "pivot": StudyFileKey(
        "{metric: value}",
        "With `metrics: auto`, for a table with a row for each value: the column with the name of the metric, and "
        "that with its value.",
        _TEXT_MAPPING | {"maxProperties": 1},
    ),
    "log": StudyFileKey(
        "run_name", "With `metrics: auto`, the column that tells apart several logs of one run in one table.", _TEXT
    ),
}
STUDY_LEVEL_KEYS = {
    "baseline": StudyFileKey(
        "grpo", "minrl compares the other variants with this one, unless you choose another with `--against`.", _TEXT
    ),
    "untrained": StudyFileKey(
        "base",
        "The variant that is the model before training. If it has only one run, minrl treats its result as exact.",
        _TEXT,
    ),
    "until": StudyFileKey(
        "500",
        "minrl leaves out all values after this step.",
        {"type": ["integer", "string", "null"], "minimum": 0, "pattern": r"^\d+$"},
    ),
    "display_names": StudyFileKey(
        "{variants: {grpo: GRPO}, benchmarks: {gsm8k: GSM8K}}",
        "[Names for readers](publishing.md#display-names), in all tables and figures.",
        mapping_with_keys({"variants": _NAMES, "benchmarks": _NAMES}),
    ),
    "sources": StudyFileKey(
        "[{files: a.csv}, {files: b.json}]",
        "A list with one entry for each kind of file. An entry can have the keys above `baseline`. "
        "Keys outside the list are defaults for all entries.",
        {"type": "array", "minItems": 1},
    ),
}
KEYS = SOURCE_KEYS | STUDY_LEVEL_KEYS


@dataclass(frozen=True)
class StudyFileMetric:
    """A metric of a study file.

    formula: a column, or arithmetic on columns. better: 1 for higher, -1 for lower, 0 if it is not stated.
    """

    name: str
    formula: str
    where: RowFilter = field(default_factory=dict)
    unit: str = ""
    better: int = 0

    @property
    def is_pattern(self) -> bool:
        return "*" in self.name


class Assignment(NamedTuple):
    """An entry of the key ``assign``. None is an empty cell."""

    file: str | None
    where: Mapping[str, str | None]
    cells: Mapping[str, str | None]


@dataclass(frozen=True)
class StudyFileSource:
    """Files of one form. The fields are those of `SOURCE_KEYS`.

    metrics: none for `AUTO`. roles: of `ROLES`; None switches a default off.
    """

    folder: Path
    files: tuple[str, ...]
    metrics: tuple[StudyFileMetric, ...]
    roles: Mapping[str, str | None] = field(default_factory=dict)
    ignore: tuple[str, ...] = ()
    format: str | None = None
    experiment: str | None = None
    rows: tuple[str, ...] = ()
    lines: str | None = None
    columns: str | None = None
    constants: Mapping[str, str] = field(default_factory=dict)
    parse: Mapping[str, str] = field(default_factory=dict)
    where: RowFilter = field(default_factory=dict)
    exclude: RowFilter = field(default_factory=dict)
    axes: tuple[str, ...] = ()
    conditions: tuple[str, ...] = ()
    held_out: str | None = None
    rename: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    repeats: str | None = None
    tables: tuple[str, ...] = ()
    config: tuple[str, ...] = ()
    assign: tuple[Assignment, ...] = ()
    settings: tuple[str, ...] = ()
    pivot: tuple[str, str] | None = None
    log: str | None = None

    @property
    def is_auto(self) -> bool:
        return not self.metrics

    @cached_property
    def referenced_columns(self) -> list[str]:
        """The columns that the source refers to, including the defaults of `DEFAULT_ROLE_COLUMNS`."""
        roles = list(filter(None, ({name: name for name in DEFAULT_ROLE_COLUMNS} | dict(self.roles)).values()))
        columns = [name for text in (*roles, *self.axes, *self.conditions) for name in list_template_columns(text)]
        metrics = [metric for metric in self.metrics if not metric.is_pattern]
        columns += [name for metric in metrics for name in (*list_formula_columns(metric.formula), *metric.where)]
        columns += [name for rule in self.assign for name in rule.where]
        columns += [*(self.pivot or ()), *filter(None, [self.log])]
        return list(dict.fromkeys([*columns, *self.parse, *self.where, *self.exclude]))


@dataclass(frozen=True)
class StudyDescription:
    """The parsed study files of one study.

    file: for messages. contents: each study file as plain data, with the options that the user has added.
    """

    file: str
    sources: tuple[StudyFileSource, ...]
    contents: tuple[Mapping[str, Any], ...]
    baseline: str | None = None
    untrained: str | None = None
    until: int | None = None

    def __post_init__(self) -> None:
        if len({source.is_auto for source in self.sources}) > 1:
            raise ConfigError(f"{self.file}: metrics must be {AUTO} in all sources, or in none")

    @property
    def is_auto(self) -> bool:
        return self.sources[0].is_auto

    def get_display_names(self, section: str) -> dict[str, str]:
        """Those of the ``variants`` or the ``benchmarks``. The first study file that names an id decides."""
        sections = (content.get("display_names", {}).get(section, {}) for content in reversed(self.contents))
        return {label: escape_unprintable(name) for names in sections for label, name in names.items()}


def find_study_file(path: Path) -> Path | None:
    """The path itself if it is a study file, or the file `STUDY_FILE_NAME` in this folder.

    Raises `ConfigError` if a file cannot be read, and if the folder has two.
    """
    if not path.is_dir():
        return path if _is_study_file(path) else None
    files = [file for file in sorted(path.glob(_STUDY_FILE_GLOB)) if has_study_file_name(file) and _is_study_file(file)]
    if len(files) > 1:
        raise ConfigError(f"{path} has both {files[0].name} and {files[1].name}: name one, or remove the other")
    return files[0] if files else None


def list_nested_study_files(folder: Path) -> list[Path]:
    """The files called `STUDY_FILE_NAME` in its subfolders, except in hidden ones."""
    files = [file for file in sorted(folder.rglob(_STUDY_FILE_GLOB)) if has_study_file_name(file)]
    visible = [file for file in files if not any(part.startswith(".") for part in file.relative_to(folder).parts)]
    return list(filter(_is_study_file, visible))


def has_study_file_name(file: Path) -> bool:
    return file.name.lower() in (STUDY_FILE_NAME, "study.yml")


def _is_study_file(file: Path) -> bool:
    """Whether a file has the key ``files`` or ``sources``, or is a ``study.yaml`` that is not a sweep file."""
    if file.suffix.lower() not in (".yaml", ".yml") or not (file.is_file() or file.is_symlink()):
        return False
    with name_file_in_errors(file), file.open("rb") as opened:
        text = decode_text(opened.read(_MAX_FILE_BYTES))
    lines = _KEY.findall(text)
    min_indent = min((len(indent) for indent, _ in lines), default=0)
    names = {name for indent, name in lines if len(indent) == min_indent}
    if names & {"files", "sources"}:
        return True
    return has_study_file_name(file) and not {"name", "variants"} <= names


def load_study_files(files: Sequence[Path], options: ReadOptions) -> StudyDescription:
    """One study from these study files. Options replace their keys. Raises `ConfigError` with file and key."""
    for file in files:
        if file.stat().st_size > _MAX_FILE_BYTES:
            raise ConfigError(
                f"{file} is larger than {_MAX_FILE_BYTES >> 20} MiB: replace long lists by patterns with *"
            )
    by_file = {file: read_yaml(file, as_text=True, max_bytes=MAX_IMPORTED_YAML_BYTES) for file in files}
    parsed = [parse_study_file(_stringify_scalars(by_file[file]), file, options) for file in files]
    shared: dict[str, Any] = {}
    for key in ("baseline", "untrained", "until"):
        if len(values := {getattr(study, key) for study in parsed} - {None}) > 1:
            raise ConfigError(f"{' and '.join(map(str, files))} differ in {key}: use the same value")
        shared[key] = next(iter(values), None)
    sources = tuple(source for study in parsed for source in study.sources)
    contents = tuple(content for study in parsed for content in study.contents)
    return StudyDescription(" and ".join(map(str, files)), sources, contents, **shared)


def parse_study_file(content: Any, file: Path, options: ReadOptions | None = None) -> StudyDescription:
    """One study from the plain data of a study file. Paths are relative to the folder of `file`."""
    try:
        if isinstance(content, dict):
            content = _apply_option_overrides(content, options or ReadOptions())
        check_schema(content, _build_key_schema())
        shared = {key: value for key, value in content.items() if key in SOURCE_KEYS}
        entries = content.get("sources", [{}])
        sources = tuple(_parse_source(shared | entry, file.parent) for entry in entries)
        baseline, untrained, until = map(content.get, ("baseline", "untrained", "until"))
    except ConfigError as error:
        raise ConfigError(f"{file}: {error}") from error
    return StudyDescription(str(file), sources, (content,), baseline, untrained, None if until is None else int(until))


def build_study_file_schema() -> Schema:
    """The JSON schema of study files, for editors."""
    has_source = [{"required": ["files", "metrics"]}, {"required": ["sources"]}]
    return {"$schema": DIALECT, **_build_key_schema(), "title": "A study file of minrl", "anyOf": has_source}


def _build_key_schema() -> Schema:
    """It requires no key, because a source can take each from outside the list of sources."""
    keys = {
        name: {"title": f"written like `{name}: {key.example}`", "description": key.text, **key.schema}
        for name, key in KEYS.items()
    }
    keys["sources"]["items"] = mapping_with_keys({name: keys[name] for name in SOURCE_KEYS})
    return mapping_with_keys(keys)


def _stringify_scalars(value: Any) -> Any:
    """Every single value as text, so that ``1.10`` and ``no`` stay as they are written."""
    if isinstance(value, dict):
        return {str(key): _stringify_scalars(item) for key, item in value.items()}
    if isinstance(value, list):
        return list(map(_stringify_scalars, value))
    return None if value is None or (isinstance(value, UnquotedScalar) and parse_scalar(value) is None) else str(value)


def _apply_option_overrides(content: dict[str, Any], options: ReadOptions) -> dict[str, Any]:
    if options.pattern is not None:
        raise ConfigError("--pattern does not apply to a study file: write its placeholders into files or parse")
    overrides: dict[str, Any] = {name: getattr(options, name) for name in ("variant", "seed", "step", "experiment")}
    repeats = "last" if options.newest else None
    overrides |= {"format": options.kind, "axis": list(options.axes) or None, "repeats": repeats}
    overrides = {key: value for key, value in overrides.items() if value is not None}
    if options.seed == ROW_NUMBER:
        overrides |= {"seed": None, "repeat": ROW_NUMBER}
    merged = content | overrides | ({} if options.until is None else {"until": str(options.until)})
    if isinstance(entries := content.get("sources"), list):
        merged["sources"] = [entry | overrides if isinstance(entry, dict) else entry for entry in entries]
    return merged


def _as_tuple(texts: str | list[str] | None) -> tuple[str, ...]:
    if texts is None:
        return ()
    return tuple(texts) if isinstance(texts, list) else (texts,)


def _parse_row_filter(cells_by_column: Mapping[str, Any]) -> RowFilter:
    return {name: tuple(cells) if isinstance(cells, list) else (cells,) for name, cells in cells_by_column.items()}


def _parse_source(content: Mapping[str, Any], folder: Path) -> StudyFileSource:
    for key in ("files", "metrics"):
        if not content.get(key):
            raise ConfigError(f"{key} is missing: add a line such as `{key}: {KEYS[key].example}`")
    rows = _as_tuple(content.get("rows"))
    if not isinstance(content.get("rows"), list):
        rows = tuple(part for path in rows for part in path.split("."))
    is_auto = content["metrics"] == AUTO
    if not is_auto and (unused := next(filter(content.get, ("settings", "pivot", "log")), None)):
        raise ConfigError(f"{unused} needs `metrics: {AUTO}`: remove it")
    if bool(content.get("split")) != bool(content.get("held_out")) and not (is_auto and content.get("split")):
        raise ConfigError("split and held_out belong together: name the column, and its value with the results")
    return StudyFileSource(
        folder,
        _as_tuple(content.get("files")),
        () if is_auto else _parse_metrics(content["metrics"]),
        {role: content.get(role) for role in ROLES if role in content},
        _as_tuple(content.get("ignore")),
        format=content.get("format"),
        experiment=content.get("experiment"),
        rows=rows,
        lines=content.get("lines"),
        columns=content.get("columns"),
        constants=content.get("set", {}),
        parse=content.get("parse", {}),
        where=_parse_row_filter(content.get("where", {})),
        exclude=_parse_row_filter(content.get("exclude", {})),
        axes=_as_tuple(content.get("axis")),
        conditions=_as_tuple(content.get("condition")),
        held_out=content.get("held_out"),
        rename=content.get("rename", {}),
        repeats=content.get("repeats"),
        tables=_as_tuple(content.get("tables")),
        config=_as_tuple(content.get("config")),
        assign=tuple(
            Assignment(rule.get("file"), rule.get("where", {}), rule.get("set", {}))
            for rule in content.get("assign", ())
        ),
        settings=_as_tuple(content.get("settings")),
        pivot=next(iter(content.get("pivot", {}).items()), None),
        log=content.get("log"),
    )


def _parse_metrics(content: Any) -> tuple[StudyFileMetric, ...]:
    by_name = content if isinstance(content, dict) else dict.fromkeys(_as_tuple(content))
    return tuple(_parse_metric(name, value) for name, value in by_name.items())


def _parse_metric(name: str, content: Any) -> StudyFileMetric:
    parts = content if isinstance(content, dict) else {"from": content}
    formula = parts.get("from") or f"{{{name}}}"
    unit = parts.get("unit") or ""
    better = parts.get("better")
    if not formula.strip() or not list_formula_columns(formula):
        raise ConfigError(f"the metric {name} must come from a column, not from {formula!r}")
    metric = StudyFileMetric(
        name,
        formula,
        _parse_row_filter(parts.get("where", {})),
        unit,
        {"higher": 1, "lower": -1}.get(str(better), 0),
    )
    return replace(metric, unit=unit or UNIT_SHARE) if name == "accuracy" else metric
