"""Applies the settings for columns to a source, and reports which of its columns are used."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from minrl.core.errors import ConfigError
from minrl.core.notes import print_note_once
from minrl.trainer.data.column_detection import find_system_column, resolve_column_name
from minrl.trainer.data.column_report import ColumnReport, build_column_report, summarize_columns
from minrl.trainer.data.columns import RowReader, describe_missing_header, fill_default_columns
from minrl.trainer.data.layouts import complete_column_settings
from minrl.trainer.data.prepare.published_datasets import CustomColumns
from minrl.trainer.data.prepare.rows import ColumnMapping
from minrl.trainer.data.prepare.sources import SCHEMA_SAMPLE_ROWS, DatasetSource, Row
from minrl.trainer.data.templates import format_template_variable


@dataclass(frozen=True)
class SourceColumns:
    """How a source is read. With a `reader`, the question and the answer of `reading` can be templates."""

    source: DatasetSource
    reading: ColumnMapping
    reader: RowReader | None = None

    def read_rows(self) -> Iterator[tuple[str, Row]]:
        """Each row with its place, and with a cell for each column of `reading`."""
        if self.reader is None:
            yield from self.source.iter_labelled_rows(self.reading.columns)
            return
        has_fault = False
        for row_label, row in self.source.iter_labelled_rows(self.source.columns):
            content = self.reader.read(row_label, row)
            if content.fault and not has_fault:
                has_fault = True
                print_note_once(f"{content.fault}. Such rows count as rows without an answer")
            yield (
                row_label,
                {**row, self.reading.question[0]: content.question, str(self.reading.answer): content.answer},
            )

    def report(self, custom: CustomColumns | None) -> ColumnReport:
        """Builds the column report. `custom` is None for a published dataset, which gets no warnings."""
        source, mapping = self.source, self.reading
        labels = [mapping.id, mapping.source, mapping.difficulty, mapping.tolerance]
        roles: dict[str, Sequence[str]] = {
            "system message": [mapping.system] if mapping.system else [],
            "also kept": list(dict.fromkeys(filter(None, labels))),
        }
        if custom is None:
            roles = {"question": mapping.question, "answer": [str(mapping.answer or mapping.solution)], **roles}
            return ColumnReport(source.name, summarize_columns(source.columns, roles))
        settings = replace(custom.settings, is_question_detected=not custom.question)
        detected = replace(custom, question=mapping.question, answer=mapping.answer, settings=settings)
        reader = self.reader or _open_reader(source, detected)
        return build_column_report(reader, roles)


def complete_custom_columns(source: DatasetSource, custom: CustomColumns) -> CustomColumns:
    """The options with the settings that the source's layout needs. Options that name columns stay as they are."""
    if custom.question or custom.answer or custom.pattern:
        return custom
    settings = complete_column_settings(
        source.name, source.columns, lambda: source.iter_labelled_rows(source.columns), custom.settings
    )
    return replace(custom, settings=settings)


def apply_column_settings(source: DatasetSource, custom: CustomColumns) -> SourceColumns:
    """Maps a source's columns by the user's settings. Raises `ConfigError` if these do not fit."""
    reader = _open_reader(source, custom)
    question, answer = str(reader.settings.question), str(reader.settings.answer)
    if question == answer:
        raise ConfigError(f"{question!r} is both the question and the answer: name another column for one of them")
    mapping = ColumnMapping(
        question=[question],
        answer=answer,
        solution=None,
        system=find_system_column([name for name in source.columns if name not in (question, answer)]),
        **{name: resolve_column_name(name, source.columns) for name in ("id", "source", "difficulty", "tolerance")},
    )
    return SourceColumns(source, mapping, reader)


def reject_missing_header(source: DatasetSource, custom: CustomColumns) -> None:
    """Raises `ConfigError` if the source seems to have no header."""
    first_rows = list(islice(source.rows(source.columns), SCHEMA_SAMPLE_ROWS))
    if message := describe_missing_header(custom.settings, source.name, source.columns, first_rows):
        raise ConfigError(message)


def _open_reader(source: DatasetSource, custom: CustomColumns) -> RowReader:
    settings = custom.settings
    if custom.question:
        joined = " ".join("{{" + format_template_variable(name) + "}}" for name in custom.question)
        settings = replace(settings, question=joined if len(custom.question) > 1 else custom.question[0])
    if custom.answer:
        settings = replace(settings, answer=custom.answer)
    first_rows = [row for _, row in islice(source.iter_labelled_rows(source.columns), SCHEMA_SAMPLE_ROWS)]
    settings = fill_default_columns(settings, source.name, source.columns, first_rows)
    return RowReader(source.name, source.columns, lambda: source.iter_labelled_rows(source.columns), settings)
