"""Repeated runs without seeds, and which seeds minrl has made up."""

from __future__ import annotations

from pathlib import Path

from analysis.imports.writing import write as store
from analysis.runs import Runs, without_seed
from analysis.runs.archive import read_archive
from analysis.runs.archiving import write_archive
from analysis.runs.pool import pool
from tests.analysis.imports.reading import read
from tests.analysis.imports.test_layouts import curve, lines, write


def logs(*names: str) -> dict[str, str]:
    return {f"{name}.jsonl": lines(curve(0.1 + n / 20)) for n, name in enumerate(names)}


def made_up(runs: Runs) -> list[str]:
    """The variant of each run without a recorded seed."""
    return sorted(runs.runs.loc[runs.runs["run_id"].isin(without_seed(runs)), "variant"])


def test_made_up_seeds_stay_known_after_storing_pooling_and_archiving(tmp_path: Path):
    write(tmp_path / "a", logs("grpo_seed0", "grpo_seed1", "dapo"))
    write(tmp_path / "b", logs("rloo_run1", "rloo_run2", "ppo_run1", "ppo_run2"))
    first, second = read(tmp_path / "a")[0], read(tmp_path / "b")[0]
    assert made_up(first.runs()) == ["dapo"]
    store(first, tmp_path / "a.zip")
    (stored,) = read_archive(tmp_path / "a.zip")
    pooled = pool([stored, second.runs()])
    write_archive(tmp_path / "both.zip", [pooled])
    for runs in (pooled, *read_archive(tmp_path / "both.zip")):
        assert made_up(runs) == ["dapo", "ppo", "ppo", "rloo", "rloo"]
    assert without_seed(pooled.select(["grpo"])) == set()


def test_a_seed_that_pooling_changes_is_made_up(tmp_path: Path):
    runs = read(write(tmp_path, logs("grpo_seed1", "dapo_seed2")) or tmp_path)[0].runs()
    assert made_up(runs) == []
    assert made_up(pool([runs])) == ["dapo"]
