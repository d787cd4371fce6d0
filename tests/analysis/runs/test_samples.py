"""Recorded samples come back with the run that wrote them, from every kind of store."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.samples import SAMPLES_FOLDER, read_samples
from minrl.analysis.runs.step_tables import list_recorded_steps
from minrl.core.errors import ConfigError
from minrl.records.samples import SampleRow, write_samples
from tests.analysis.conftest import made_up

if TYPE_CHECKING:
    from tests.analysis.conftest import Store


def _row(step: int, response: str, index: int = 0) -> SampleRow:
    return SampleRow(
        *(step, "1+1", index, "1+1=", response, "2", "correct" if response == "2" else "wrong", 1.0, None, False),
        *((3, 4), (-0.5, -0.25), (0.5, 0.0), "stop"),
    )


@pytest.fixture
def written(empty_store: Store, tmp_path: Path) -> Store:
    """GRPO with samples of steps 0, 9 and 10 (seed 0) and 0 (seed 1), and RAFT++ without."""
    for seed, steps in ((0, (0, 9, 10)), (1, (0,))):
        run_id = empty_store.trial("read", "grpo", seed, made_up(0.1), axes={"rollout.n": 4})
        for step in steps:
            file = tmp_path / f"{seed}" / f"step_{step}.parquet"
            write_samples(file, [_row(step, str(step)), _row(step, "2", 1)])
            empty_store.client.log_artifact(run_id, str(file), "samples")
    empty_store.trial("read", "raftpp", 0, made_up(0.1), axes={"rollout.n": 4})
    return empty_store


def test_samples_have_one_row_per_response_of_the_last_step(written: Store) -> None:
    samples = read_samples([load_sweep_runs(written.uri, "read")])
    columns = ["sweep", "variant", "rollout.n", "seed", "step", "sample_index", "response", "verdict"]
    assert samples[columns].values.tolist() == [
        ["read", "grpo", 4, 0, 10, 0, "10", "wrong"],
        ["read", "grpo", 4, 0, 10, 1, "2", "correct"],
        ["read", "grpo", 4, 1, 0, 0, "0", "wrong"],
        ["read", "grpo", 4, 1, 0, 1, "2", "correct"],
    ]
    assert samples["logprobs"].map(list).tolist() == [[-0.5, -0.25]] * 4
    assert samples["advantage"].isna().all()


def test_unrecorded_step_is_rejected_with_the_available_steps(written: Store) -> None:
    runs = load_sweep_runs(written.uri, "read")
    assert read_samples([runs], step="all")["step"].tolist() == [0, 0, 9, 9, 10, 10, 0, 0]
    assert read_samples([runs], step=9)["seed"].tolist() == [0, 0]
    assert read_samples([runs], seeds=[1], step="all")["seed"].unique().tolist() == [1]
    with pytest.raises(ConfigError, match="no run has samples of step 5: there are 0, 9, 10"):
        read_samples([runs], step=5)
    with pytest.raises(ConfigError, match="no run has samples"):
        read_samples([runs.select(["raftpp"])])


def test_a_damaged_file_is_named_and_not_read(written: Store) -> None:
    runs = load_sweep_runs(written.uri, "read")
    (file,) = (written.runs_dir / "mlartifacts").rglob("samples/step_10.parquet")
    content = bytearray(file.read_bytes())
    content[len(content) // 10] ^= 1  # at the end are the names of columns, which have no checksum
    file.write_bytes(content)
    with pytest.raises(ConfigError, match=r"/step_10.parquet of run \w+ is damaged: remove it from .*minrl sync"):
        read_samples([runs])


def test_an_archive_gives_back_what_was_recorded(written: Store, tmp_path: Path) -> None:
    runs = load_sweep_runs(written.uri, "read")
    write_archive(tmp_path / "toy.zip", [runs], samples=True)
    archived = read_archive(tmp_path / "toy.zip")
    for step in ("last", "all", 9):
        pd.testing.assert_frame_equal(read_samples(archived, step=step), read_samples([runs], step=step))
    assert list_recorded_steps(SAMPLES_FOLDER, archived[0]) == [0, 9, 10]
    write_archive(tmp_path / "again.zip", archived, samples=True)
    again = read_archive(tmp_path / "again.zip")
    pd.testing.assert_frame_equal(read_samples(again, step="all"), read_samples([runs], step="all"))


def test_an_archive_without_samples_says_how_to_write_one_with_them(written: Store, tmp_path: Path) -> None:
    write_archive(tmp_path / "toy.zip", [load_sweep_runs(written.uri, "read")])
    with pytest.raises(ConfigError, match="holds no samples: `minrl export --samples` writes one that does"):
        read_samples(read_archive(tmp_path / "toy.zip"))
