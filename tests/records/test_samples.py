from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pyarrow.parquet as pq
import pytest

from minrl.core.errors import DamagedError
from minrl.records.samples import SCHEMA, SampleRow, read_parquet_rows, write_samples
from tests.records.sample_rows import read_samples

ROW = SampleRow(
    step=10,
    problem_id="12+7",
    sample_index=3,
    prompt="12+7=",
    response="12+7=19#19",
    answer="19",
    verdict="correct",
    reward=1.0,
    advantage=0.5,
    kept=True,
    token_ids=(3, 4, 1),
    logprobs=(-0.5, -0.25, 0.0),
    entropies=(0.5, 0.125, 0.0),
    finish_reason="stop",
)


def test_rows_come_back_as_they_were_written(tmp_path: Path) -> None:
    rows = [ROW, replace(ROW, sample_index=4, advantage=None, kept=False, response='"quoted"\nßπ', verdict="wrong")]
    write_samples(tmp_path / "samples" / "step_10.parquet", rows)
    assert read_samples(tmp_path / "samples" / "step_10.parquet") == rows


def test_parts_of_the_score_are_columns(tmp_path: Path) -> None:
    rows = [replace(ROW, parts={"judge": 0.5, "short, or not": 1.0}), replace(ROW, parts={"judge": 0.25}), ROW]
    write_samples(tmp_path / "step_10.parquet", rows)
    assert read_samples(tmp_path / "step_10.parquet") == rows
    table = pq.read_table(tmp_path / "step_10.parquet")
    assert table["score_judge"].to_pylist() == [0.5, 0.25, None]


def test_an_empty_response_keeps_empty_lists(tmp_path: Path) -> None:
    row = replace(ROW, response="", token_ids=(), logprobs=(), entropies=())
    write_samples(tmp_path / "step_0.parquet", [row])
    assert read_samples(tmp_path / "step_0.parquet") == [row]


def test_the_schema_is_written_even_without_a_row(tmp_path: Path) -> None:
    write_samples(tmp_path / "step_0.parquet", [])
    assert read_samples(tmp_path / "step_0.parquet") == []
    assert pq.read_schema(tmp_path / "step_0.parquet").equals(SCHEMA)


def test_a_folder_named_like_a_partition_adds_no_column(tmp_path: Path) -> None:
    path = tmp_path / "n=8" / "step_0.parquet"
    write_samples(path, [ROW])
    assert read_samples(path) == [ROW]


def test_token_columns_of_different_length_are_refused_and_nothing_is_left(tmp_path: Path) -> None:
    with pytest.raises(ValueError, match=r"12\+7, sample 3: 3 token_ids, 2 logprobs, 3 entropies"):
        write_samples(tmp_path / "step_0.parquet", [replace(ROW, logprobs=(0.0, 0.0))])
    assert list(tmp_path.iterdir()) == []


@pytest.mark.long
def test_a_flipped_bit_is_found_wherever_it_is(tmp_path: Path) -> None:
    """Pages have checksums; names of columns, which stand at the end, have none."""
    file = tmp_path / "step_0.parquet"
    write_samples(file, [ROW])
    whole, [intact] = file.read_bytes(), read_parquet_rows(file)
    for place in range(0, len(whole), 17):
        file.write_bytes(whole[:place] + bytes([whole[place] ^ 2]) + whole[place + 1 :])
        with suppress(DamagedError):
            [row] = read_parquet_rows(file)
            assert row == intact or row.keys() != intact.keys()  # a flip in the file's statistics changes nothing
