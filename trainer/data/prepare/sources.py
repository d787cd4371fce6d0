"""Reads the rows of a source: a table in any format, a folder of tables, or a dataset of the hub.

The hub's packages are imported only for a dataset of the hub.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from typing import Any

from minrl.config.hub import is_hub_name, why_not_on_hub
from minrl.core.errors import ConfigError, first_error_line
from minrl.core.files import parse_user_path, read_json
from minrl.core.installation import format_extra_install_command
from minrl.core.tables import LazyTable, open_table
from minrl.trainer.data.column_detection import expand_nested_columns, format_row_preview, get_cell, resolve_column_name
from minrl.trainer.data.columns import SPLITS
from minrl.trainer.data.prepare.published_datasets import DatasetSpec
from minrl.trainer.data.prepared import dataset_sha256

# Only the files of the first type that occurs in a folder are read: next to Parquet files, JSON files are descriptions.
SUFFIXES = (".parquet", ".arrow", ".jsonl", ".ndjson", ".json", ".csv", ".tsv", ".xlsx", ".xls", ".feather")
SCHEMA_SAMPLE_ROWS = 20  # first rows, whose nested fields become columns

Row = Mapping[str, Any]

_SPLIT = re.compile(rf"(?:^|[._-])({'|'.join(SPLITS)})(?:$|[._-])")


@dataclass(frozen=True)
class DatasetSource:
    """The data to read. `parts` are files, or subsets of a hub repository. `columns` are those of all files.

    `split` is None if neither the user nor the file names give one. `shown` is the content of the first rows, for
    messages. `expected` are columns that a file's header should have.
    """

    name: str
    split: str | None
    parts: Sequence[Path] | Sequence[str]
    columns: Sequence[str]
    shown: str = ""
    expected: Sequence[str] = ()
    has_header: bool = True

    def hash_files(self) -> list[str]:
        """The SHA-256 of each file; empty for a dataset of the hub."""
        return [dataset_sha256(part) or "" for part in self.parts if isinstance(part, Path)]

    def rows(self, columns: Sequence[str]) -> Iterator[Row]:
        """Every row with these columns, None where a row lacks one. Raises `ConfigError` for a broken file."""
        yield from (row for _, row in self.iter_labelled_rows(columns))

    def iter_labelled_rows(self, columns: Sequence[str]) -> Iterator[tuple[str, Row]]:
        """Yields every row with a label for messages, such as ``row 3``."""
        for part in self.parts:
            prefix = f"{part}, " if len(self.parts) > 1 else ""
            if isinstance(part, Path):
                table = open_table(part, self.expected, has_header=self.has_header)
                rows = table.rows(_top_level_columns(columns, table))
                names = {name: _column_name_in_table(table, name) for name in columns}
            else:
                rows = enumerate(_read_hub_rows(self, part, columns), 1)
                names = {name: name for name in columns}
            for number, row in rows:
                yield f"{prefix}row {number}", {column: get_cell(row, name) for column, name in names.items()}


def _top_level_columns(columns: Sequence[str], table: LazyTable) -> list[str]:
    """The columns of a file that contain `columns`: ``reward_model`` for ``reward_model.ground_truth``."""
    names = [_column_name_in_table(table, name) for name in columns]
    return list(dict.fromkeys(name if name in table.columns else name.partition(".")[0] for name in names))


def _column_name_in_table(table: LazyTable, column: str) -> str:
    """The column's name in this file, because files of one set may write it in upper or lower case."""
    return column if "." in column else resolve_column_name(column, table.columns) or column


def open_dataset_source(
    name: str, spec: DatasetSpec, split: str | None, if_any: bool = False, has_header: bool = True
) -> DatasetSource:
    """Opens a path if `name` is one, and otherwise a dataset of the hub. Raises `ConfigError` if it is neither.

    if_any: files that name no split are taken as they are. So are those of a set with one split, which copies call
    train or test.
    """
    wanted = split or spec.split
    path = parse_user_path(name, "--source")
    if path.exists():
        files: Sequence[Path] = _select_subset_files(path, _list_data_files(path), spec.config)
        splits = {_parse_split_from_path(_relative_path(file, path)) for file in files}
        has_one_split = len(splits) == 1 and not spec.splits and not spec.is_own
        if if_any and (splits == {None} or has_one_split):
            split = None
        else:
            files = _select_split_files(path, files, wanted, is_explicit=split is not None)
        expected = [*spec.question[0], *spec.answer] if spec.is_own else []
        columns, preview = _read_columns_and_preview(files, expected, has_header)
        return DatasetSource(
            str(path), split or _find_common_split(path, files), files, columns, preview, expected, has_header
        )
    if "/" not in name or not is_hub_name(name):
        raise ConfigError(
            f"--source {name} is neither a file nor a folder here: give a path, or a hub name like {spec.hub}"
        )
    return _open_hub_dataset(name, spec, wanted)


# --- files ----------------------------------------------------------------------------------------------------------


def _list_data_files(path: Path) -> list[Path]:
    if path.is_file():
        return [path]
    candidates = (file for file in path.rglob("*") if file.suffix.lower() in SUFFIXES and file.is_file())
    files = sorted(file for file in candidates if not _is_hidden(file, path) and _is_dataset_file(file))
    if not files:
        raise ConfigError(f"--source {path} holds no file of {', '.join(SUFFIXES)}")
    best = min(SUFFIXES.index(file.suffix.lower()) for file in files)
    return [file for file in files if file.suffix.lower() == SUFFIXES[best]]


def _select_subset_files(path: Path, files: list[Path], subset: str | None) -> list[Path]:
    """The files of the subset that the Hub would give, if a folder or file has its name. Otherwise all files."""
    if subset is None:
        return files
    name = re.compile(rf"(?:^|/){re.escape(subset)}(?:[/.-]|_(?:{'|'.join(SPLITS)}))", re.IGNORECASE)
    return [file for file in files if name.search(_relative_path(file, path).as_posix())] or files


def _is_dataset_file(file: Path) -> bool:
    """Whether a file belongs to the dataset. `datasets` also keeps cache files there, but lists its own files."""
    state = file.with_name("state.json")
    if file.suffix != ".arrow" or not state.is_file():
        return True
    try:
        return file.name in {entry["filename"] for entry in read_json(state)["_data_files"]}
    except KeyError, TypeError, ValueError:
        return True


def _is_hidden(file: Path, folder: Path) -> bool:
    return any(part.startswith(".") for part in file.relative_to(folder).parts)


def _select_split_files(path: Path, files: Sequence[Path], wanted: str, is_explicit: bool) -> Sequence[Path]:
    """The files whose name or folder contains the split `wanted`, or all files if none has a split.

    A single file is always used, unless the user asks for a split. If several have splits but not this one, it raises
    `ConfigError` instead of guessing: test data among the training data would make a study worthless without anybody
    noticing.
    """
    split_by_file = {file: _parse_split_from_path(_relative_path(file, path)) for file in files}
    if len(files) == 1 and not is_explicit:
        return files
    known = sorted({split for split in split_by_file.values() if split is not None})
    if not known and not is_explicit:
        return files
    chosen = [file for file in files if split_by_file[file] == wanted]
    if not chosen:
        available = f"it has {', '.join(known)}" if known else "no file name contains a split"
        hint = "choose with --split" if known else "give a file with only this split, and leave --split out"
        raise ConfigError(f"--source {path} has no files of the split {wanted}, {available}: {hint}")
    return chosen


def _find_common_split(path: Path, files: Sequence[Path]) -> str | None:
    splits = {_parse_split_from_path(_relative_path(file, path)) for file in files}
    return splits.pop() if len(splits) == 1 else None


def _relative_path(file: Path, path: Path) -> Path:
    return file.relative_to(path) if path.is_dir() else Path(file.name)


def _parse_split_from_path(relative: Path) -> str | None:
    """The split in a file's path: ``train`` for train-00000-of-00005.parquet, ``test`` for test/algebra/1.json."""
    for part in (*relative.parts[:-1], relative.stem):
        match = _SPLIT.search(part.lower())
        if match:
            return match.group(1)
    return None


def _read_columns_and_preview(
    files: Sequence[Path], expected: Sequence[str], has_header: bool
) -> tuple[list[str], str]:
    """The columns of all files with their nested fields, and the content of the first rows."""
    columns: list[str] = []
    preview = ""
    for file in files:
        table = open_table(file, expected, has_header=has_header)
        sample_rows = [row for _, row in islice(table.rows(), SCHEMA_SAMPLE_ROWS)]
        names = expand_nested_columns(table.columns, sample_rows)
        columns += [name for name in names if resolve_column_name(name, columns) is None]
        preview = preview or format_row_preview(table.columns, sample_rows)
    return columns, preview


# --- the hub --------------------------------------------------------------------------------------------------------


def _open_hub_dataset(name: str, spec: DatasetSpec, split: str) -> DatasetSource:
    try:
        from datasets import get_dataset_config_names, get_dataset_split_names, load_dataset
    except ImportError:
        raise ConfigError(
            f"--source {name} is no file or folder here, and a hub dataset needs a package that is not installed: "
            f"{format_extra_install_command('data')}"
        ) from None
    _require_on_hub(name)
    try:
        configs: list[str] = list(get_dataset_config_names(name))
        chosen = [config for config in configs if config == spec.config] or configs
        splits = list(get_dataset_split_names(name, chosen[0]))
        if split in splits:
            first = next(iter(load_dataset(name, chosen[0], split=split, streaming=True)))
    except (OSError, RuntimeError, StopIteration, ValueError) as error:
        raise ConfigError(f"--source {name} cannot be read from the hub: {first_error_line(error)}") from error
    if split not in splits:
        raise ConfigError(f"--source {name} has no split {split}, but {', '.join(splits)}: choose with --split")
    return DatasetSource(
        name, split, chosen, expand_nested_columns(first, [first]), format_row_preview(list(first), [first])
    )


def _read_hub_rows(source: DatasetSource, config: str, columns: Sequence[str]) -> Iterator[Row]:
    from datasets import load_dataset

    try:
        dataset = load_dataset(source.name, config, split=source.split)
        top_level = {column if column in dataset.column_names else column.partition(".")[0] for column in columns}
        yield from dataset.select_columns([column for column in dataset.column_names if column in top_level])
    except (OSError, RuntimeError, ValueError) as error:
        raise ConfigError(f"--source {source.name} cannot be read from the hub: {first_error_line(error)}") from error


def _require_on_hub(name: str) -> None:
    from huggingface_hub import constants

    if constants.HF_HUB_OFFLINE:
        return  # offline, only the cache is used, which is just as fast
    reason = why_not_on_hub("datasets", name)
    if reason is not None:
        raise ConfigError(f"--source {name} is no path here, and {reason}")
