"""Stores results of benchmarks in a CSV file, one row per value, as soon as they are known.

A row contains the part that measured it, the work (`case`), the program (`side`), the quantity with its unit, and the
round. Repeated values are summarised by their median, lowest and highest value.
"""

import csv
from collections.abc import Iterable, Mapping
from dataclasses import asdict, dataclass, fields
from pathlib import Path
from statistics import median

# Measured in rounds in which the programs alternate, so values of the same round can be divided.
CPU_TIME, WALL_TIME, PEAK_MEMORY = "processor", "wall", "peak"


@dataclass(frozen=True, slots=True)
class MeasurementRow:
    part: str
    case: str
    side: str
    quantity: str
    unit: str
    round: int
    value: float


@dataclass(frozen=True, slots=True)
class MedianRange:
    """The median of `count` values, with the lowest and the highest."""

    middle: float
    low: float
    high: float
    count: int


class CsvResultWriter:
    """Appends rows of one part to a file, which is complete after each call: a part may be killed at its time limit."""

    def __init__(self, file: Path, part: str) -> None:
        self._file, self._part = file, part
        file.parent.mkdir(parents=True, exist_ok=True)
        if not file.exists():
            with file.open("w", newline="") as stream:
                csv.writer(stream).writerow([field.name for field in fields(MeasurementRow)])

    def add(self, case: str, side: str, quantity: str, unit: str, value: float, round: int = 0) -> None:
        row = MeasurementRow(self._part, case, side, quantity, unit, round, float(value))
        with self._file.open("a", newline="") as stream:
            csv.writer(stream).writerow([f"{v:.6g}" if isinstance(v, float) else v for v in asdict(row).values()])

    def add_all(self, case: str, side: str, values: Mapping[str, tuple[str, float]], round: int = 0) -> None:
        """Appends a row for each quantity. `values` maps it to its unit and value."""
        for quantity, (unit, value) in values.items():
            self.add(case, side, quantity, unit, value, round)


def read_measurements(file: Path) -> list[MeasurementRow]:
    """The rows in the order in which they were written; empty if there is no file."""
    if not file.is_file():
        return []
    with file.open(newline="") as stream:
        return [
            MeasurementRow(**{**line, "round": int(line["round"]), "value": float(line["value"])})  # type: ignore[arg-type]
            for line in csv.DictReader(stream)
        ]


def median_and_range(values: Iterable[float]) -> MedianRange:
    """The median, minimum and maximum. Raises `statistics.StatisticsError` if there are no values."""
    ordered = sorted(values)
    return MedianRange(median(ordered), ordered[0], ordered[-1], len(ordered))


def select_values_by_round(
    rows: Iterable[MeasurementRow], part: str, case: str, side: str, quantity: str
) -> dict[int, float]:
    """The values by round."""
    return {
        row.round: row.value
        for row in rows
        if (row.part, row.case, row.side, row.quantity) == (part, case, side, quantity)
    }


def ratios_per_round(numerators: Mapping[int, float], denominators: Mapping[int, float]) -> list[float]:
    """The ratio for each round that both have. A slow machine affects both values of a round."""
    return [
        numerators[number] / denominators[number]
        for number in sorted(numerators.keys() & denominators.keys())
        if denominators[number]
    ]
