"""Repeated runs without seeds, and which seeds minrl has made up."""

from pathlib import Path

import numpy as np
import pytest

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.writing import write_imported_study
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.pool import pool_sweeps
from tests.analysis.imports.reading import of_runs, read
from tests.analysis.imports.test_layouts import csv, curve, lines, write


def logs(*names: str) -> dict[str, str]:
    return {f"{name}.jsonl": lines(curve(0.1 + n / 20)) for n, name in enumerate(names)}


def made_up(runs: Runs) -> list[str]:
    """The variant of each run without a recorded seed."""
    return sorted(runs.runs.loc[runs.runs["run_id"].isin(runs.seedless_ids), "variant"])


def test_made_up_seeds_stay_known_after_storing_pooling_and_archiving(tmp_path: Path):
    write(tmp_path / "a", logs("grpo_seed0", "grpo_seed1", "dapo"))
    write(tmp_path / "b", logs("rloo_run1", "rloo_run2", "ppo_run1", "ppo_run2"))
    first, second = read(tmp_path / "a")[0], read(tmp_path / "b")[0]
    assert made_up(first.runs()) == ["dapo"]
    write_imported_study(first, tmp_path / "a.zip")
    (stored,) = read_archive(tmp_path / "a.zip")
    pooled = pool_sweeps([stored, second.runs()])
    write_archive(tmp_path / "both.zip", [pooled])
    for runs in (pooled, *read_archive(tmp_path / "both.zip")):
        assert made_up(runs) == ["dapo", "ppo", "ppo", "rloo", "rloo"]
    assert pooled.select(["grpo"]).seedless_ids == set()


def test_a_seed_that_pooling_changes_is_made_up(tmp_path: Path):
    runs = read(write(tmp_path, logs("grpo_seed1", "dapo_seed2")))[0].runs()
    assert made_up(runs) == []
    assert made_up(pool_sweeps([runs])) == ["dapo"]


VALUES = [("old", 0.1), ("old", 0.15), ("old", 0.2), ("new", 0.25)]
REPEATS = {
    "numbers": logs("old_run1", "old_run2", "old_run3", "new"),
    "numbered folders": logs("old/run1/log", "old/run2/log", "old/run3/log", "new/run1/log"),
    "start times": logs("old_20260101_1200", "old_20260101_1300", "old_20260102_0900", "new_20260103_0900"),
    "folders with start times": logs(*(f"{v}/2026-01-0{n + 1}_12-00/log" for n, (v, _) in enumerate(VALUES))),
    "rows": {"t.csv": csv({"variant": v, "accuracy": x} for v, x in VALUES)},
    "rows with ids": {
        "t.csv": csv({"variant": v, "run_id": f"3fa85f6{n}", "accuracy": x} for n, (v, x) in enumerate(VALUES))
    },
    "a column of repeats": {
        "t.csv": csv(r for n, (v, x) in enumerate(VALUES) for r in curve(x, variant=v, run=f"run{n % 3 + 1}"))
    },
}


@pytest.mark.parametrize("name", REPEATS)
def test_runs_of_one_variant_without_seeds_are_repeats(tmp_path: Path, name: str):
    runs = read(write(tmp_path, REPEATS[name]))[0].runs()
    ends = runs.metrics.groupby("run_id", observed=True).last()
    assert sorted(zip(ends["variant"], ends["value"].round(6), strict=True)) == sorted(VALUES)
    assert made_up(runs) == ["new", "old", "old", "old"]


def test_repeats_next_to_recorded_seeds(tmp_path: Path):
    runs = read(write(tmp_path, logs("old_seed1", "old_seed2", "new_run1", "new_run2")))[0].runs()
    assert made_up(runs) == ["new", "new"]


def test_runs_of_a_tracker_with_one_name_are_repeats():
    logged = [
        LoggedRun(v, "wandb:team/project", {"lr": "1"}, {"accuracy": (np.array([1, 2]), np.array([0, x]))})
        for v, x in VALUES
    ]
    assert made_up(of_runs(logged)[0].runs()) == ["new", "old", "old", "old"]


STAMPED = logs("old_20260101/log", "old_20260102/log", "new_20260103/log")


@pytest.mark.parametrize(
    "changed",
    [
        {"old_20260102/log.jsonl": STAMPED["old_20260101/log.jsonl"]},
        {"old_20260102/log.jsonl": lines(curve(0.9)[:2])},
    ],
    ids=["a copy", "a failed attempt"],
)
def test_other_runs_of_one_name_are_no_repeats(tmp_path: Path, changed):
    assert read(write(tmp_path, STAMPED | changed))[0].table["variant"].is_unique


def test_a_missing_file_does_not_shift_results_to_another_repeat(tmp_path: Path):
    folders = [f"{variant}_2026010{day}" for variant in ("old", "new") for day in (1, 2, 3)]
    results = {f"{name}/eval.json": {"test_score": n / 9} for n, name in enumerate(folders) if n}
    study = read(write(tmp_path, logs(*(f"{name}/log" for name in folders)) | results))[0]
    for cell in study.cells:
        if {"accuracy", "test_score"} <= cell.run.metrics.keys():
            place = round((cell.run.metrics["accuracy"][1][-1] - 0.1) * 20)
            assert cell.run.metrics["test_score"][1][-1] == pytest.approx(place / 9)
    assert len(study.cells) >= 5
