"""What runs are of: from stores of any age, and from the archives that ship."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

import pandas as pd
import pytest

from minrl.analysis.figures.caption import build_caption
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.setups import build_setup_columns, describe_table_setup
from minrl.api.opening import BUILT_IN_ARCHIVE
from minrl.core import keys

if TYPE_CHECKING:
    from tests.analysis.conftest import Store


@pytest.mark.parametrize("archive", [BUILT_IN_ARCHIVE, BUILT_IN_ARCHIVE.with_name("methods.zip")])
def test_old_and_new_archives_describe_their_model_and_task(archive: Path) -> None:
    for runs in read_archive(archive):
        both = "toy Llama, 0.2 M parameters and " if runs.sweep == "families" else ""
        assert describe_table_setup(runs.runs) == f"{both}toy Qwen2, 0.2 M parameters; arithmetic, 96 held-out problems"


def test_built_in_runs_of_a_real_model_describe_their_setup() -> None:
    [runs] = read_archive(BUILT_IN_ARCHIVE.with_name("real_model.zip"))
    assert describe_table_setup(runs.runs) == "SmolLM2-135M-Instruct; reasoning-gym (chain_sum), 48 held-out problems"
    assert runs.runs.groupby("variant")["seed"].apply(sorted).tolist() == [[0, 1]] * 5
    assert set(runs.metrics.groupby("run_id")["step"].max()) == {30}


def test_held_out_count_reaches_captions_and_archives(empty_store: Store, tmp_path: Path) -> None:
    store = empty_store
    store.trial("counted", "grpo", 0, {"reward/accuracy": {1: 0.5}}, **{keys.TAG_HELDOUT: "40"})
    runs = load_sweep_runs(store.uri, "counted")
    runs = replace(runs, runs=runs.runs.assign(task="parity:Parity", model="qwen"))
    assert build_caption(runs).startswith(
        "Sweep counted (scale tiny): qwen; parity:Parity, 40 held-out problems. Single runs, without repeats."
    )
    assert build_setup_columns(runs.runs) == {"model": "qwen", "task": "parity:Parity", "heldout_problems": "40"}
    write_archive(tmp_path / "a.zip", [load_sweep_runs(store.uri, "counted")])
    (again,) = read_archive(tmp_path / "a.zip")
    assert again.runs["heldout"].tolist() == [40.0]
    pd.testing.assert_frame_equal(again.runs, load_sweep_runs(store.uri, "counted").runs)


def test_held_out_count_is_omitted_if_a_run_lacks_it() -> None:
    table = pd.DataFrame({"state": ["done", "failed", "done"], "model": "m", "task": "t", "heldout": [8.0, None, 8.0]})
    assert describe_table_setup(table) == "m; t, 8 held-out problems"
    assert describe_table_setup(table.assign(state="done")) == "m; t"
    assert describe_table_setup(table.drop(columns="heldout")) == ""
