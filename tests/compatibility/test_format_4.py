"""Runs with a custom loss, a custom trainer and an imported study. `expected/` has what their release printed.

To keep the sample small, finished trials have no checkpoint, and only seed 0 has its policy.
"""

import shutil
from pathlib import Path

import pandas as pd
import pytest

from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.running.submission import Submission, plan_sweep
from tests.analysis.runs.stores.readers import assert_equal_readers
from tests.compatibility.conftest import Stored

pytestmark = pytest.mark.parametrize("stored", ["5708152a"], indirect=True)


@pytest.mark.parametrize("sweep", ["fin", "intr", "own", "cmd"])
def test_both_readers_give_equal_frames(stored: Stored, sweep: str) -> None:
    assert_equal_readers(stored.folder / "runs", sweep)


@pytest.mark.parametrize(("sweep", "against"), [("fin", "grpo"), ("own", "base"), ("cmd", "grpo"), ("imp", "grpo")])
def test_compare(stored: Stored, sweep: str, against: str, tmp_path: Path) -> None:
    stored.minrl("compare", sweep, "--against", against, "--csv", tmp_path / "found.csv")
    expected = pd.read_csv(stored.folder / "expected" / f"{sweep}.compare.csv")
    found = expected[["endpoint", "of"]].merge(pd.read_csv(tmp_path / "found.csv"), how="left")  # today's has more
    is_ratio = found["ratio"].notna()  # today, KL is tested as a ratio
    assert found["endpoint"][is_ratio].str.contains("KL").all()
    found.loc[is_ratio, "p"] = expected.loc[is_ratio, "p"]
    pd.testing.assert_frame_equal(found[expected.columns], expected, rtol=1e-9)


@pytest.mark.parametrize("sweep", ["fin", "cmd"])
def test_finished_sweeps_are_found_done(stored: Stored, sweep: str, tmp_path: Path) -> None:
    shutil.copytree(stored.folder, tmp_path, dirs_exist_ok=True)
    submission = Submission(load_spec(tmp_path / f"{sweep}.yaml"), tmp_path / "runs")
    assert [row.state for row in plan_sweep(submission).rows] == [TrialState.done] * 6
