"""A mean with its spread is a number in every kind of table."""

from pathlib import Path

import pandas as pd
import pytest

from minrl import open_study
from minrl.analysis.imports.numbers import is_number
from tests.core.tables.test_workbook import write as write_workbook

CELLS = [
    ("0.41 ± 0.012", "0.485 ± 0.009"),
    ("0.41±1e-2", "0.485"),
    ("0.41 +/- 0.01", "0.485 (±0.01)"),
    ("0,41 ± 0,01", "0,485 ± 0,01"),
    ("41% ± 1%", "48.5 ± 0.9%"),
    (r"0.41 $\pm$ 0.01", "0.485 +- 0.01"),
]
WRITERS = {
    "csv": lambda rows, file: rows.to_csv(file, index=False),
    "tsv": lambda rows, file: rows.to_csv(file, index=False, sep="\t"),
    "json": lambda rows, file: rows.to_json(file, orient="records"),
    "jsonl": lambda rows, file: rows.to_json(file, orient="records", lines=True),
    "parquet": lambda rows, file: rows.to_parquet(file),
    "xlsx": lambda rows, file: write_workbook(file, scores=[[*rows], *rows.to_numpy().tolist()]),
    "md": lambda rows, file: file.write_text(
        "|method|accuracy|\n|-|-|\n" + "".join(f"|{name}|{cell}|\n" for name, cell in rows.to_numpy())
    ),
}


@pytest.mark.parametrize("suffix", WRITERS)
def test_the_spread_is_left_out(tmp_path: Path, suffix: str) -> None:
    file, study_file = tmp_path / f"scores.{suffix}", tmp_path / "described.yaml"
    study_file.write_text(f"files: {file.name}\nvariant: method\nmetrics: [accuracy]\n")
    for cells in CELLS:
        WRITERS[suffix](pd.DataFrame({"method": ["grpo", "dapo"], "accuracy": cells}), file)
        for source in (file, study_file):
            assert sorted(open_study(source, tmp_path / "runs").metrics["value"]) == pytest.approx([0.41, 0.485])


def test_a_spread_in_percent_keeps_the_stated_unit(tmp_path: Path) -> None:
    (tmp_path / "a.csv").write_text("variant,acc\ngrpo,41 ± 1\ndapo,48.5% ± 1%\n", encoding="utf-8")
    (tmp_path / "study.yaml").write_text("files: a.csv\nmetrics: {accuracy: {from: acc, unit: percent}}\n")
    assert open_study(tmp_path).compare("dapo", "grpo").effect == pytest.approx(0.075)


@pytest.mark.parametrize("cell", ["± 0.01", "0.4 ± high", "0.4 - 0.5", "0.4 ± 0.1 ± 0.2", "best ± 1"])
def test_other_text_is_no_number(cell: str) -> None:
    assert not is_number(cell)
