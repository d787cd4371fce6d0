"""Opens a table with the reader that its suffix names."""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.tables import delimited, json_rows
from minrl.core.tables.table import LazyTable, Row
from minrl.core.tables.text_files import find_format_suffix, name_file_in_errors, read_text

JSON_LINES_SUFFIXES = (".jsonl", ".ndjson")
WORKBOOK_SUFFIXES = (".xlsx", ".xlsm", ".xls", ".ods")
SEPARATORS_BY_SUFFIX = {".csv": ",", ".txt": ",", ".tsv": "\t"}
ARROW_SUFFIXES = (".arrow", ".feather")
TABLE_SUFFIXES = (*SEPARATORS_BY_SUFFIX, ".json", *JSON_LINES_SUFFIXES, ".parquet", *ARROW_SUFFIXES, *WORKBOOK_SUFFIXES)


def open_table(path: Path, expected: Sequence[str] = (), *, has_header: bool = True) -> LazyTable:
    """The table in a file. Raises a one-line `ConfigError` with the path if there is none.

    `has_header` applies only to CSV and TSV files.
    """
    with name_file_in_errors(path):
        table = _open_by_suffix(path, expected, has_header)

    def read(columns: Sequence[str]) -> Iterator[tuple[int, Row]]:
        with name_file_in_errors(path):
            yield from table.read(columns)

    return replace(table, read=read)


def _open_by_suffix(path: Path, expected: Sequence[str], has_header: bool) -> LazyTable:
    if not path.stat().st_size:
        raise ConfigError("it is empty")
    suffix = find_format_suffix(path)
    if suffix in SEPARATORS_BY_SUFFIX:
        text = read_text(path, is_lines=True)
        if suffix == ".txt" and text.lstrip().startswith('{"'):  # as NeMo Skills publishes its benchmarks
            return json_rows.read_jsonl_table(path)
        return delimited.read_delimited(text, SEPARATORS_BY_SUFFIX[suffix], expected, has_header)
    if suffix in JSON_LINES_SUFFIXES:
        return json_rows.read_jsonl_table(path)
    if suffix == ".json":
        return json_rows.read_json_table(path)
    from minrl.core.tables import columnar  # here, because importing pyarrow takes longer than reading most files

    if path.suffix.lower() == ".parquet":
        return columnar.read_parquet(path)
    if path.suffix.lower() in ARROW_SUFFIXES:
        return columnar.read_arrow(path)
    if path.suffix.lower() in WORKBOOK_SUFFIXES:
        return columnar.read_workbook(path, expected)
    raise ConfigError(
        "unknown format: the name must end in .csv, .tsv, .json, .jsonl, .parquet, .arrow or .xlsx. "
        "Rename, unpack or convert the file"
    )
