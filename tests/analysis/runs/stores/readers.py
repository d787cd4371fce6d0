"""Checks that a sweep's folders and its copy in MLflow give equal results."""

from pathlib import Path

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.samples import AVERAGED_FOLDER, FINAL_FOLDER, SAMPLES_FOLDER, SOLVED_FOLDER
from minrl.analysis.runs.step_tables import collect_step_tables
from minrl.core.addresses import default_tracking_uri


def read(runs_dir: Path, sweep: str) -> Runs:
    """As commands read it, without the cache."""
    return load_sweep_runs(default_tracking_uri(runs_dir), sweep, environments=True, runs_dir=runs_dir)


def assert_equal_readers(runs_dir: Path, sweep: str, but: tuple[str, ...] = ()) -> Runs:
    """Returns the runs from the folders. but: columns of the run table that may differ."""
    folders, mlflow = read(runs_dir, sweep), load_sweep_runs(default_tracking_uri(runs_dir), sweep, environments=True)
    assert set(folders.folders) == set(folders.runs["run_id"])
    assert not mlflow.folders
    assert_equal(folders, mlflow, but)
    return folders


def assert_equal(one: Runs, other: Runs, but: tuple[str, ...] = ()) -> None:
    pd.testing.assert_frame_equal(*(runs.runs.drop(columns=list(but)) for runs in (one, other)), check_exact=True)
    pd.testing.assert_frame_equal(one.metrics, other.metrics, check_exact=True)
    assert (one.plan, one.axes, one.points) == (other.plan, other.axes, other.points)
    assert one.environments == other.environments
    for folder in (SAMPLES_FOLDER, SOLVED_FOLDER, FINAL_FOLDER, AVERAGED_FOLDER):
        table, other_table = (collect_step_tables(folder, runs) for runs in (one, other))
        assert (table is None) == (other_table is None), folder
        if table is not None and other_table is not None:
            pd.testing.assert_frame_equal(table.to_pandas(), other_table.to_pandas(), check_exact=True)
