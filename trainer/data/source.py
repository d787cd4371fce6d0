"""One dataset of a task: a data file or a prepared set, with the settings for its columns."""

from dataclasses import dataclass
from functools import cached_property
from itertools import chain
from pathlib import Path
from typing import Any

from minrl.core.errors import ConfigError
from minrl.trainer.data.columns import ColumnSettings, Row, RowReader
from minrl.trainer.data.files import DataFile, is_prepared_folder, is_raw_data_file, read_data_file
from minrl.trainer.data.prepared import (
    PreparedProblem,
    read_answer_type,
    read_manifest,
    read_prepared_dataset,
    require_prepared_file,
)
from minrl.trainer.data.templates import is_template


@dataclass(eq=False)
class DataSource:
    """A dataset, which is read on first use. The last three fields are those of `read_data_file`."""

    path: Path
    settings: ColumnSettings
    expects: str | None
    is_exact: bool
    keeps_rows: bool

    def __str__(self) -> str:
        return str(self.path)

    @cached_property
    def file(self) -> DataFile | None:
        """The rows as `settings` read them; None for a prepared set that is used as it was prepared."""
        if is_raw_data_file(self.path, self.settings) or (
            self.keeps_rows and (self.path.is_file() or is_prepared_folder(self.path))
        ):
            return read_data_file(self.path, self.expects, self.settings, self.is_exact, self.keeps_rows)
        return None

    def require_readable(self) -> None:
        """Raises `ConfigError` for a dataset that cannot be used, and `MissingError` if there is none."""
        if self.file is None:
            require_prepared_file(self.path)

    @property
    def reader(self) -> RowReader | None:
        return None if self.file is None else self.file.reader

    @property
    def phrasing(self) -> str:
        """A text that is equal for sets whose questions have the same template and choices. Empty without either."""
        if self.reader is None:
            return ""
        settings = self.reader.settings
        return (str(settings.question) if is_template(settings.question) else "") + str(settings.choices or "")

    @cached_property
    def cells(self) -> dict[str, Row]:
        """All cells of each row of a data file, by the id of its problem."""
        if (reader := self.reader) is None:
            return {}
        rows = {label.replace(" ", "-"): row for label, row in reader.read_rows()}
        columns = list(dict.fromkeys(chain.from_iterable(rows.values())))
        return {id: {column: row.get(column) for column in columns} for id, row in rows.items()}

    def read_references(self) -> tuple[list[PreparedProblem], str]:
        """For a source that keeps its rows: each with the answer as the checker reads it, and what they ask for.

        Raises `ConfigError` for a row without an answer.
        """
        assert self.file is not None
        assert self.reader is not None
        if is_prepared_folder(self.path):
            return read_prepared_dataset(self.path), self.expects or read_answer_type(self.path)
        parsed = read_data_file(self.path, self.expects, self.reader.settings, self.is_exact)
        if len(parsed.problems) < len(self.file.problems):
            raise ConfigError(parsed.bad_rows[0].message)
        return parsed.problems, self.expects or parsed.expects

    @property
    def is_prepared(self) -> bool:
        return self.file is None or is_prepared_folder(self.path)

    @property
    def answer_type(self) -> str:
        """What the questions ask for, unless the user has said it."""
        return self.expects or (read_answer_type(self.path) if self.file is None else self.file.expects)

    @property
    def prepared_settings(self) -> dict[str, Any]:
        """The settings for columns with which a set was prepared."""
        return dict(self._read_manifest().get("column_settings", {}))

    def _read_manifest(self) -> dict[str, Any]:
        return read_manifest(self.path) or {}

    @property
    def has_choices(self) -> bool:
        if self.reader is not None and self.reader.settings.choices is not None:
            return True
        return self.is_prepared and ("choices" in self.prepared_settings or "choices" in self._read_manifest())
