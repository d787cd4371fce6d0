"""A sweep takes finished trials from an archive. Exported again, they equal the trials that were trained."""

import shutil
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from minrl.analysis.runs.archive import read_archive, read_extra_table
from minrl.analysis.runs.archive_writer import write_archive
from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from tests.sweeps.conftest import SECOND_LONG

pytestmark = [pytest.mark.long, pytest.mark.usefixtures("store_of_runs")]

EVALUATED = [*SECOND_LONG, "evaluation.final_k=2", "evaluation.last_weights_k=1"]
GRPO = {"grpo": ["algorithm=grpo"]}


@pytest.fixture
def run(minrl):
    def call(*arguments):
        code, printed = minrl(*map(str, arguments))
        assert code == 0, printed
        return printed

    return call


@pytest.fixture
def archive(run, write_spec, trained_here, tmp_path, initialised_database):
    """The archive of one trained trial, whose runs folder is then lost."""
    run("sweep", write_spec(overrides=EVALUATED, variants=GRPO))
    run("export", "small", "kept.zip", "--samples")
    shutil.rmtree(trained_here / "small")
    shutil.copy(initialised_database, trained_here / "mlflow.db")
    return tmp_path / "kept.zip"


def contents(archive, variant):
    """All that an archive has of a variant's trial, without the id of its run in MLflow."""
    (runs,) = read_archive(archive)
    row = runs.runs[runs.runs["variant"] == variant].reset_index(drop=True)
    kinds = ("eval", "final", "averaged", "samples", "groups")
    tables = [read_extra_table(str(archive), runs.sweep, kind).to_pandas() for kind in kinds]
    points = runs.metrics.astype({"key": str}).sort_values(["key", "step"])
    return [
        row.drop(columns=["run_id", "started"]),
        points.loc[points["run_id"] == row["run_id"][0], ["key", "step", "value", "timestamp"]].reset_index(drop=True),
        *(each[each.pop("run_id") == row["run_id"][0]].reset_index(drop=True) for each in tables),
    ]


@pytest.mark.release
def test_a_lost_sweep_continues_from_its_archive(run, write_spec, archive, trained_here):
    spec = write_spec(overrides=EVALUATED)
    assert "1 to run, 0 done, 1 done in other sweeps" in run("sweep", spec, "--reuse", archive, "--dry-run")
    assert "1 of them are done in kept.zip" in run("sweep", spec, "--reuse", archive)
    rows = {row.variant: row for row in read_ledger(trained_here / "small")}
    assert {row.state for row in rows.values()} == {TrialState.done}
    assert {variant for variant, row in rows.items() if (row.path / "policy").exists()} == {"raft"}
    assert "2 done before, 0 to run" in run("sweep", spec)
    assert "nothing is wrong" in run("doctor")

    run("export", "small", "again.zip", "--samples")
    for before, after in zip(contents(archive, "grpo"), contents(archive.with_name("again.zip"), "grpo"), strict=True):
        assert len(before)
        pd.testing.assert_frame_equal(before, after)


@pytest.mark.release
def test_only_trials_with_the_same_results_are_reused(run, write_spec, archive):
    sizes = ("evaluation.every=1", "evaluation.final_k=4", "evaluation.average_power=2")
    for other in ("optim.lr=0.01", "trainer.steps=6", *sizes):
        spec = write_spec(overrides=[*EVALUATED, other], variants=GRPO)
        assert "1 to run, 0 done;" in run("sweep", spec, "--reuse", archive, "--dry-run"), other

    spec = write_spec(name="renamed", overrides=[*EVALUATED, "trainer.keep_state=false"], variants={"a": GRPO["grpo"]})
    assert "0 to run" in run("sweep", spec, "--reuse", archive, "--dry-run")

    (runs,) = read_archive(archive)
    changed = archive.with_name("changed.zip")
    for column, value in (("state", "interrupted"), ("code_hash", "0123456789abcdef")):
        write_archive(changed, [replace(runs, runs=runs.runs.assign(**{column: value}))])
        assert "1 to run, 0 done;" in run("sweep", spec, "--reuse", changed, "--dry-run"), column
    assert "trained by an unknown version of minrl" in run("sweep", spec, "--reuse", changed)


def test_a_restored_trial_has_no_model(run, minrl, write_spec, archive):
    run("sweep", write_spec(overrides=EVALUATED, variants=GRPO), "--reuse", archive)
    code, printed = minrl("reevaluate", "small", "--k", "4")
    assert code == 2
    assert "has a saved model" in printed


def test_trials_of_a_custom_trainer_are_reused(run, tmp_path, trained_here):
    """Here the trial has no log file. The pause lets minrl look for it while the command runs."""
    shutil.copy(Path(__file__).parents[1] / "trainers" / "trainer.py", tmp_path)
    spec = tmp_path / "mine.yaml"
    spec.write_text(
        "name: mine\ncommand: sleep 1; python trainer.py --seed {seed} --out {dir} --bonus {bonus}\nmetrics: jsonl\n"
        "variants: {a: {bonus: 0.25}}\nseeds: [3]\n"
    )
    run("sweep", spec, "--allow-command")
    run("export", "mine", "kept.zip")
    (kept,) = read_archive(tmp_path / "kept.zip")
    assert str(tmp_path) not in f"{kept.plan} {kept.runs.to_dict()}"
    assert "1 of them are done in kept.zip" in run(
        "sweep", spec, "--allow-command", "--reuse", "kept.zip", "--runs-dir", "other", "--offline"
    )
    (before,), (after,) = (read_ledger(runs / "mine") for runs in (trained_here, tmp_path / "other"))
    assert (after.state, after.progress, after.is_outdated) == (TrialState.done, before.progress, False)
    assert TrialRecord(after.path).metric_lines() == TrialRecord(before.path).metric_lines()


@pytest.mark.parametrize(("given", "message"), [("gone.zip", "gone.zip not found"), ("first", "must be an archive")])
def test_a_wrong_archive_is_rejected_before_anything_is_written(minrl, write_spec, runs_dir, given, message):
    code, printed = minrl("sweep", str(write_spec()), "--reuse", given)
    assert (code, message in printed) == (2, True), printed
    assert not (runs_dir / "small").exists()
