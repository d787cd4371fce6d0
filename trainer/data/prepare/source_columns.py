"""Applies the settings for columns to a source, and reports which of its columns are used."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice

from minrl.core.errors import ConfigError
from minrl.core.former import hint
from minrl.trainer.data.column_detection import resolve, system_column
from minrl.trainer.data.column_report import ColumnReport, report_columns, summarize_columns
from minrl.trainer.data.columns import RowReader, complete_settings, describe_missing_header
from minrl.trainer.data.prepare.published_datasets import OwnColumns
from minrl.trainer.data.prepare.rows import Reading
from minrl.trainer.data.prepare.sources import TOP, Row, Source
from minrl.trainer.data.templates import format_variable


@dataclass(frozen=True)
class SourceColumns:
    """How a source is read. With a `reader`, the question and the answer of `reading` can be templates."""

    source: Source
    reading: Reading
    reader: RowReader | None = None

    def read_rows(self) -> Iterator[tuple[str, Row]]:
        """Each row with its place, and with a cell for each column of `reading`."""
        if self.reader is None:
            yield from self.source.placed_rows(self.reading.columns)
            return
        has_fault = False
        for place, row in self.source.placed_rows(self.source.columns):
            content = self.reader.read(place, row)
            if content.fault and not has_fault:
                has_fault = True
                hint(f"{content.fault}. Such rows count as rows without an answer")
            yield place, {**row, self.reading.question[0]: content.question, str(self.reading.answer): content.answer}

    def report(self, own: OwnColumns | None) -> ColumnReport:
        """`own` is None for a published set. Its columns are known, so it gets no warnings."""
        source, reading = self.source, self.reading
        labels = [reading.id, reading.source, reading.difficulty, reading.tolerance]
        roles: dict[str, Sequence[str]] = {
            "system message": [reading.system] if reading.system else [],
            "also kept": list(dict.fromkeys(filter(None, labels))),
        }
        if own is None:
            roles = {"question": reading.question, "answer": [str(reading.answer or reading.solution)], **roles}
            return ColumnReport(source.name, summarize_columns(source.columns, roles))
        reader = self.reader or _open_reader(source, replace(own, question=reading.question, answer=reading.answer))
        return report_columns(reader, roles)


def apply_settings(source: Source, own: OwnColumns) -> SourceColumns:
    """Raises `ConfigError` if the settings do not fit the source."""
    reader = _open_reader(source, own)
    question, answer = str(reader.settings.question), str(reader.settings.answer)
    if question == answer:
        raise ConfigError(f"{question!r} is both the question and the answer: name another column for one of them")
    reading = Reading(
        question=[question],
        answer=answer,
        solution=None,
        system=system_column([name for name in source.columns if name not in (question, answer)]),
        **{name: resolve(name, source.columns) for name in ("id", "source", "difficulty", "tolerance")},
    )
    return SourceColumns(source, reading, reader)


def reject_missing_header(source: Source, own: OwnColumns) -> None:
    """Raises `ConfigError` if the source seems to have no header."""
    top = list(islice(source.rows(source.columns), TOP))
    if message := describe_missing_header(own.settings, source.name, source.columns, top):
        raise ConfigError(message)


def _open_reader(source: Source, own: OwnColumns) -> RowReader:
    settings = own.settings
    if own.question:
        joined = " ".join("{{" + format_variable(name) + "}}" for name in own.question)
        settings = replace(settings, question=joined if len(own.question) > 1 else own.question[0])
    if own.answer:
        settings = replace(settings, answer=own.answer)
    top = [row for _, row in islice(source.placed_rows(source.columns), TOP)]
    settings = complete_settings(settings, source.name, source.columns, top)
    return RowReader(source.name, source.columns, lambda: source.placed_rows(source.columns), settings)
