"""Reads a file of samples back into the rows that were written."""

from pathlib import Path

from minrl.core import keys
from minrl.records.samples import TOKEN_COLUMNS, SampleRow, read_parquet_rows


def read_samples(path: Path) -> list[SampleRow]:
    samples = []
    for row in read_parquet_rows(path):
        fields = {name: value for name, value in row.items() if not name.startswith(keys.PART)}
        fields |= {name: tuple(row.get(name, ())) for name in TOKEN_COLUMNS}
        samples.append(SampleRow(**fields, parts=keys.extract_score_parts(row)))
    return samples
