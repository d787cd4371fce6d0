"""Opens each file once, although detection and then the reader of study files ask for it."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.imports import FileProgress
from minrl.analysis.imports.formats import FORMATS, trackers
from minrl.analysis.imports.formats.frame import SourceFrame
from minrl.analysis.imports.formats.markdown import read_markdown_tables
from minrl.analysis.imports.formats.mlflow_runs import read_mlflow_server
from minrl.analysis.imports.formats.printed_metrics import read_printed_metrics
from minrl.analysis.imports.formats.records import read_json_sheets
from minrl.analysis.imports.formats.run_columns import melt_to_long_form
from minrl.analysis.imports.formats.settings import normalize_model_key, read_settings_file
from minrl.analysis.imports.formats.sheet import SERVER, Sheet, format_relative_path, make_virtual_table_path
from minrl.analysis.imports.formats.table_files import read_file_tables
from minrl.analysis.imports.formats.wandb_server import parse_wandb_project, read_wandb_project
from minrl.analysis.runs.read_options import ReadOptions

TOOL_FORMATS = {tool.kind: tool for tool in FORMATS if tool.kind != "sidecars"}
TOOL_KINDS = (*trackers.KINDS, *TOOL_FORMATS)
# Values of the key ``columns``: those that are named like runs or seeds are runs, or all columns of numbers.
RUN_COLUMNS, ALL_COLUMNS = "runs", "all"
_SHEET_READERS = {"records": read_json_sheets, "markdown": read_markdown_tables, "printed": read_printed_metrics}


class FileOpener:
    """Opens files and servers as sheets, and keeps them. Its methods raise `ConfigError` for corrupted files.

    servers: the sheets of each address that `open_server` has read. A study file cannot name any other.
    """

    def __init__(self, progress: FileProgress | None = None) -> None:
        self.servers: dict[str, list[Sheet]] = {}
        self._opened: dict[tuple[object, ...], Any] = {}
        self._siblings: dict[Sheet, list[Sheet]] = {}
        self.progress = progress

    def _open_once[Content](self, key: tuple[object, ...], read: Callable[[], Content]) -> Content:
        if key not in self._opened:
            self._opened[key] = read()
        content: Content = self._opened[key]
        return content

    def with_progress[Item](self, items: Iterable[Item]) -> Iterator[Item]:
        waiting = list(items)
        for done, item in enumerate(waiting, 1):
            yield item
            if self.progress is not None:
                self.progress(done, len(waiting))

    def open_server(self, address: str, options: ReadOptions) -> tuple[str, list[Sheet]] | None:
        """The kind and the runs of a W&B project or an MLflow server. None if `address` is neither."""
        if (project := parse_wandb_project(address)) is not None:
            kind, runs = "wandb", read_wandb_project(project, self.progress, options.step)
        elif address.startswith(("http://", "https://")):
            kind, runs = "mlflow", read_mlflow_server(address, options.experiment)
        else:
            return None
        self.servers[address] = trackers.runs_to_sheets(runs, SERVER)
        return kind, self.servers[address]

    def open_file(self, file_format: str, file: Path, expected: Sequence[str] = ()) -> list[Sheet]:
        """The sheets of a file that any script may have written. expected: columns that help to find the header."""

        def read() -> list[Sheet]:
            if file_format in _SHEET_READERS:
                return [sheet.with_frame() for sheet in _SHEET_READERS[file_format](file)]
            tables = read_file_tables(file, expected)
            if len(tables) < 2:
                return [Sheet(rows, file) for rows in tables.values()]
            return [Sheet(rows, file, make_virtual_table_path(file, name), part=name) for name, rows in tables.items()]

        sheets = self._open_once((file_format, file), read)
        self._siblings |= dict.fromkeys(sheets, sheets)
        return sheets

    def open_tool(
        self, kind: str, files: Sequence[Path], root: Path, options: ReadOptions
    ) -> tuple[list[Sheet], Mapping[Path, str]]:
        """The sheets in a tool's files below `root`, and the reason for each file that it does not use."""

        def read() -> tuple[list[Sheet], Mapping[Path, str]]:
            if kind in trackers.KINDS:
                return trackers.read_tracker_files(kind, files, root, options, self.with_progress), {}
            sheets, unused = TOOL_FORMATS[kind].read(files)
            return [sheet.with_frame() for sheet in self.with_progress(sheets)], unused

        choice = {"tensorboard": root, "wandb": options.step, "mlflow": options.experiment}.get(kind)
        sheets, unused = self._open_once((kind, frozenset(files), choice), read)
        self._siblings |= dict.fromkeys(sheets, sheets)
        return sheets, unused

    def list_other_sheets(self, sheets: Collection[Sheet]) -> set[Sheet]:
        """The further sheets that were opened together with these."""
        groups = {id(group): group for sheet in sheets if (group := self._siblings.get(sheet))}
        return {other for group in groups.values() for other in group}.difference(sheets)

    def get_frame(self, sheet: Sheet, columns: str | None = None) -> SourceFrame:
        """The rows of a sheet. With `RUN_COLUMNS` or `ALL_COLUMNS`, each row belongs to one run."""

        def read() -> SourceFrame:
            if columns in (RUN_COLUMNS, ALL_COLUMNS):
                return melt_to_long_form(self.get_frame(sheet), columns == ALL_COLUMNS)
            return SourceFrame(pd.DataFrame(sheet.rows), format_relative_path(sheet.file))

        return self._open_once((sheet, columns), read)

    def read_config(self, folder: Path, names: Sequence[str]) -> dict[str, str]:
        """The settings in those of these files that the folder has. The first file with a setting counts."""

        def read() -> dict[str, str]:
            files = [folder / name for name in reversed(names) if (folder / name).is_file()]
            return {key: text for file in files for key, text in normalize_model_key(read_settings_file(file)).items()}

        return self._open_once((folder, *names), read)
