"""Reads Parquet and Arrow files in batches with pyarrow, and Excel workbooks with pandas."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.core.errors import ConfigError
from minrl.core.installation import install_command
from minrl.core.limits import check_values
from minrl.core.tables.grid import header_row, table_of
from minrl.core.tables.sizes import check_parquet, check_workbook
from minrl.core.tables.table import Row, Table, name_key

UNREADABLE = (pa.ArrowException, OSError, UnicodeDecodeError)  # raised for damaged files


def read_parquet(path: Path) -> Table:
    with _damage("is no Parquet file"):
        names = pq.ParquetFile(path, page_checksum_verification=True).schema_arrow.names

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        with _damage("is damaged"):
            check_parquet(path, columns)
            parquet = pq.ParquetFile(path, page_checksum_verification=True)
            yield from _rows(parquet.iter_batches(batch_size=4096, columns=[each for each in names if each in columns]))

    return Table(list(names), read)


def read_arrow(path: Path) -> Table:
    """A file written by `save_to_disk` of `datasets`, or a Feather file."""

    def batches() -> Iterator[pa.RecordBatch]:
        with open(path, "rb") as file:
            if file.read(6) == b"ARROW1":
                opened = pa.ipc.open_file(file)
                yield from (opened.get_batch(number) for number in range(opened.num_record_batches))
            else:
                file.seek(0)
                yield from pa.ipc.open_stream(file)

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        with _damage("is damaged"):
            yield from _rows(counted(batch.select([each for each in names if each in columns]) for batch in batches()))

    def counted(found: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        values, size = 0, path.stat().st_size
        for batch in found:
            values += batch.num_rows * batch.num_columns
            check_values(values, size)
            yield batch

    with _damage("is no Arrow file"), open(path, "rb") as file:
        is_file = file.read(6) == b"ARROW1"
        file.seek(0)
        names = (pa.ipc.open_file(file) if is_file else pa.ipc.open_stream(file)).schema.names
    return Table(list(names), read)


def read_workbook(path: Path, expected: Sequence[str] = ()) -> Table:
    """The first sheet with the expected columns, or else the first with any table. Dates stay dates."""
    cells = list(_sheets(path).values())
    found = [sheet for sheet in cells if _is_table(sheet, expected)] or [sheet for sheet in cells if sheet]
    if not found:
        raise ConfigError("it has no rows")
    return table_of(found[0], expected)


def read_sheets(path: Path) -> dict[str, Table]:
    """Every sheet of a workbook that has a table, by its name."""
    return {name: table_of(cells) for name, cells in _sheets(path).items() if _is_table(cells, ())}


def _sheets(path: Path) -> dict[str, list[list[object]]]:
    import pandas as pd  # here, because workbooks are rare and pandas takes a second to import

    check_workbook(path)
    try:
        sheets = pd.read_excel(path, sheet_name=None, header=None, dtype=object, na_filter=False, engine="calamine")
    except ImportError:
        raise ConfigError(f"an Excel file needs a package: {install_command('python-calamine')}") from None
    except Exception as error:  # the package has its own exception for each format
        raise ConfigError(f"cannot be read as an Excel file: {' '.join(str(error).split())}") from error
    return {str(name): frame.to_numpy(dtype=object).tolist() for name, frame in sheets.items()}


def _is_table(sheet: Sequence[Sequence[object]], expected: Sequence[str]) -> bool:
    at = header_row(sheet, expected)
    if at is None or at + 1 >= len(sheet):
        return False
    names = {name_key(str(cell)) for cell in sheet[at] if cell not in (None, "")}
    return all(name_key(name) in names for name in expected) if expected else len(names) > 1


def _rows(batches: Iterable[pa.RecordBatch]) -> Iterator[tuple[int, Row]]:
    number = 0
    for batch in batches:
        for row in _exact(batch).to_pylist():
            number += 1
            yield number, row


def _exact(batch: pa.RecordBatch) -> pa.RecordBatch:
    """32-bit floats with their printed value: 0.1 would otherwise become 0.10000000149011612 in Python."""
    for index, kind in enumerate(batch.schema.types):
        if pa.types.is_float32(kind):
            texts = batch.column(index).cast(pa.string()).to_pylist()
            column = pa.array([None if text is None else float(text) for text in texts], pa.float64())
            batch = batch.set_column(index, batch.schema.names[index], column)
    return batch


@contextmanager
def _damage(what: str) -> Iterator[None]:
    try:
        yield
    except UNREADABLE as error:
        said = (str(error).strip() or type(error).__name__).splitlines()[0]
        raise ConfigError(f"{what}: {said}") from error
