"""Reads Parquet and Arrow files in batches with pyarrow, and Excel workbooks with pandas."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import BinaryIO

import pyarrow as pa
import pyarrow.parquet as pq

from minrl.core.errors import ConfigError
from minrl.core.installation import format_install_command
from minrl.core.limits import check_value_count
from minrl.core.tables.grid import find_header_row, table_from_cells
from minrl.core.tables.sizes import check_parquet_size, check_workbook_size
from minrl.core.tables.table import LazyTable, Row, normalize_column_name

ARROW_READ_ERRORS = (pa.ArrowException, OSError, UnicodeDecodeError)  # raised for damaged files


def read_parquet(path: Path) -> LazyTable:
    with _translate_read_errors("is no Parquet file"):
        names = pq.ParquetFile(path, page_checksum_verification=True).schema_arrow.names

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        with _translate_read_errors("is damaged"):
            check_parquet_size(path, columns)
            parquet = pq.ParquetFile(path, page_checksum_verification=True)
            yield from _iter_numbered_rows(
                parquet.iter_batches(batch_size=4096, columns=[name for name in names if name in columns])
            )

    return LazyTable(list(names), read)


def read_arrow(path: Path) -> LazyTable:
    """A file written by `save_to_disk` of `datasets`, or a Feather file."""

    def read_batches() -> Iterator[pa.RecordBatch]:
        with open(path, "rb") as file:
            reader = _open_arrow(file)
            if isinstance(reader, pa.ipc.RecordBatchFileReader):
                yield from (reader.get_batch(number) for number in range(reader.num_record_batches))
            else:
                yield from reader

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        with _translate_read_errors("is damaged"):
            yield from _iter_numbered_rows(
                check_size(batch.select([name for name in names if name in columns]) for batch in read_batches())
            )

    def check_size(selected: Iterable[pa.RecordBatch]) -> Iterator[pa.RecordBatch]:
        num_values, size = 0, path.stat().st_size
        for batch in selected:
            num_values += batch.num_rows * batch.num_columns
            check_value_count(num_values, size)
            yield batch

    with _translate_read_errors("is no Arrow file"), open(path, "rb") as file:
        names = _open_arrow(file).schema.names
    return LazyTable(list(names), read)


def _open_arrow(file: BinaryIO) -> pa.ipc.RecordBatchFileReader | pa.ipc.RecordBatchStreamReader:
    """Arrow's two layouts share one suffix."""
    try:
        return pa.ipc.open_file(file)
    except pa.ArrowInvalid:
        file.seek(0)
        return pa.ipc.open_stream(file)


def read_workbook(path: Path, expected: Sequence[str] = ()) -> LazyTable:
    """The only sheet with a table. Dates stay dates. Raises `ConfigError` if there are several."""
    tables = read_sheets(path, expected)
    if len(tables) > 1:
        raise ConfigError(f"it has several sheets with a table ({', '.join(tables)}): save each as its own file")
    return next(iter(tables.values()))


def read_sheets(path: Path, expected: Sequence[str] = ()) -> dict[str, LazyTable]:
    """The sheets by name: those with the expected columns, or else those with a table, or else all with a cell."""
    sheets = {name: cells for name, cells in _read_sheet_cells(path).items() if cells}
    if not sheets:
        raise ConfigError("it has no rows")
    names = [name for name in sheets if _is_table(sheets[name], expected)] or [
        name for name in sheets if _is_table(sheets[name], ())
    ]
    return {name: table_from_cells(sheets[name], expected) for name in names or sheets}


def _read_sheet_cells(path: Path) -> dict[str, list[list[object]]]:
    import pandas as pd  # here, because workbooks are rare and pandas takes a second to import

    check_workbook_size(path)
    try:
        sheets = pd.read_excel(path, sheet_name=None, header=None, dtype=object, na_filter=False, engine="calamine")
    except ImportError:
        raise ConfigError(f"an Excel file needs a package: {format_install_command('python-calamine')}") from None
    except Exception as error:  # the package has its own exception for each format
        raise ConfigError(f"cannot be read as an Excel file: {' '.join(str(error).split())}") from error
    return {str(name): frame.to_numpy(dtype=object).tolist() for name, frame in sheets.items()}


def _is_table(sheet: Sequence[Sequence[object]], expected: Sequence[str]) -> bool:
    header_index = find_header_row(sheet, expected)
    if header_index is None or header_index + 1 >= len(sheet):
        return False
    names = {normalize_column_name(str(cell)) for cell in sheet[header_index] if cell not in (None, "")}
    return all(normalize_column_name(name) in names for name in expected) if expected else len(names) > 1


def _iter_numbered_rows(batches: Iterable[pa.RecordBatch]) -> Iterator[tuple[int, Row]]:
    number = 0
    for batch in batches:
        for row in _widen_float32(batch).to_pylist():
            number += 1
            yield number, row


def _widen_float32(batch: pa.RecordBatch) -> pa.RecordBatch:
    """Converts float32 columns to float64 by their printed value, so that 0.1 is not 0.10000000149011612."""
    for index, dtype in enumerate(batch.schema.types):
        if pa.types.is_float32(dtype):
            texts = batch.column(index).cast(pa.string()).to_pylist()
            column = pa.array([None if text is None else float(text) for text in texts], pa.float64())
            batch = batch.set_column(index, batch.schema.names[index], column)
    return batch


@contextmanager
def _translate_read_errors(message: str) -> Iterator[None]:
    try:
        yield
    except ARROW_READ_ERRORS as error:
        reason = (str(error).strip() or type(error).__name__).splitlines()[0].rstrip(".")
        raise ConfigError(f"{message}: {reason}. Download it again, or run `git lfs pull`") from error
