"""Runs of ours that were exported to a CSV file and imported have the same differences, to the last digit."""

from pathlib import Path

import pytest

from minrl.analysis.runs.archive import read_archive
from minrl.api.opening import BUILT_IN_ARCHIVE
from minrl.api.study import Study
from tests.analysis.imports.reading import read


@pytest.mark.parametrize("form", ["a row a step", pytest.param("a row a value", marks=pytest.mark.long)])
def test_exported_runs_have_equal_differences(tmp_path: Path, form: str) -> None:
    (runs,) = read_archive(BUILT_IN_ARCHIVE, "positive_only", ["val/all/average_at_*", "rollout/entropy"])
    runs = runs.select(["grpo", "raftpp"])
    ours, file = Study([runs]), tmp_path / "runs.csv"
    metrics = ours.metrics
    if form == "a row a step":
        metrics = metrics.astype({"variant": str, "key": str})
        metrics = metrics.pivot(index=["variant", "seed", "step"], columns="key", values="value").reset_index()
    metrics.to_csv(file, index=False)
    study, warnings = read(file)
    assert warnings == []
    theirs = Study([study.runs()])
    assert theirs.table("grpo").frame.equals(ours.table("grpo").frame)


def test_two_files_with_the_same_run_count_once(tmp_path: Path) -> None:
    for name in ("first.csv", "second.csv"):
        (tmp_path / name).write_text("variant,seed,step,accuracy\ngrpo,0,1,0.1\ngrpo,0,2,0.2\ngrpo,0,3,0.4\n")
    study, warnings = read(tmp_path)
    assert len(study.runs().runs) == 1
    assert any("count as one run: grpo, seed 0" in warning for warning in warnings), warnings
