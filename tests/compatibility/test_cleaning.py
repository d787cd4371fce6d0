"""Trials on data files keep the rows with which their release trained them.

In the sample, 0.4.0 trained the sweep `four`, and 0.5.0 trained `five`, with equal settings and files. Each release
keeps other rows of these files. NAME.json has the ids of its training and held-out problems.
"""

import io
import json
import tarfile
from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest
from rich.console import Console

from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.comparability import warn_of_mixed_cleaning
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.planning.trials import write_plan
from minrl.sweeps.running.preparation import Submission, build_submission_plan
from minrl.sweeps.storage.archives import restore_archived_trials
from minrl.sweeps.storage.trial_reuse import find_reusable_trials
from minrl.trainer.custom_code.task_loading import load_task

SETTINGS = {"four": "task.clean=false", "five": "task.clean_version=1"}
each_release = pytest.mark.parametrize("sweep", SETTINGS)


@pytest.fixture(autouse=True)
def in_sample(tmp_path, monkeypatch):
    with tarfile.open(Path(__file__).with_name("runs_on_data_files.tar.xz")) as archive:
        archive.extractall(tmp_path, filter="data")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path.parent / "cleaning_cache"))  # the tests share it


def submit(name, *overrides, runs="runs", **options):
    """The stored sweep with one more variant and seed. Its first trial is the stored one."""
    spec = load_spec(Path("four.yaml"))
    variants = {**spec.variants, "raft": ("algorithm=raft",)}
    spec = replace(spec, name=name, overrides=(*spec.overrides, *overrides), variants=variants, seeds=(0, 1))
    return Submission(spec, Path(runs).resolve(), None, **options)


def has_data_of(sweep, trial):
    task = load_task(trial.config.task)
    ids = [[problem.id for problem in problems] for problems in (task.train(), task.heldout())]
    return ids == json.loads(Path(f"{sweep}.json").read_text())


def explain(submission):
    console = Console(file=io.StringIO())
    submission.report_not_reused(submission.plan_trials(), console)
    return console.file.getvalue()


@each_release
def test_new_seeds_and_variants_get_the_data_of_their_sweep(sweep):
    submission = submit(sweep)
    trials = submission.plan_trials()
    assert submission.read_rows(trials)[0].state is TrialState.done
    assert all(has_data_of(sweep, trial) for trial in trials)


@each_release
def test_a_sweep_can_switch_to_the_current_cleaning(sweep):
    trial = submit(sweep, "task.clean=true" if sweep == "four" else "task.clean_version=2").plan_trials()[0]
    assert trial.identity.trial_id == submit("new").plan_trials()[0].identity.trial_id


@each_release
def test_an_archive_gives_its_data_to_the_whole_sweep(sweep, capsys):
    submission = submit("new", runs="other", reuse=(f"{sweep}.zip",))
    trials = submission.plan_trials()
    assert SETTINGS[sweep] in capsys.readouterr().err
    assert all(has_data_of(sweep, trial) for trial in trials)
    write_plan(submission.sweep_dir, build_submission_plan(submission, trials, ""))
    assert len(restore_archived_trials(submission.find_archived(trials), trials, submission.sweep_dir)) == 1
    assert submit("new", runs="other").plan_trials() == trials


@each_release
def test_a_new_sweep_names_the_setting_that_shares_earlier_trials(sweep):
    trials = submit("new").plan_trials()
    assert not has_data_of(sweep, trials[0])
    assert not find_reusable_trials(trials, Path("runs"))
    assert SETTINGS[sweep] in explain(submit("new"))
    [row] = find_reusable_trials(submit("new", SETTINGS[sweep]).plan_trials(), Path("runs")).values()
    assert row.path.parent.name == sweep


@pytest.mark.parametrize(
    ("override", "cause"),
    [("task.clean=true", "task.clean=false"), ("optim.lr=0.5", "optim.lr"), ("evaluation.final_k=4", "final_k=8")],
)
def test_reuse_says_why_it_finds_nothing(override, cause):
    submission = submit("new", override, runs="other", reuse=("four.zip",))
    assert not submission.find_archived(submission.plan_trials())
    same_variant, other_variant, other_seed = explain(submission).splitlines()
    assert cause in same_variant
    assert "algorithm." in other_variant
    assert "seeds" in other_seed


@each_release
def test_an_archive_of_other_data_is_not_reused(sweep):
    Path("mine.jsonl").write_text(Path("mine.jsonl").read_text().replace("Add", "Total"))
    submission = submit("new", runs="other", reuse=(f"{sweep}.zip",))
    assert not submission.find_archived(submission.plan_trials())
    assert "the data" in explain(submission)


@pytest.mark.parametrize(("other", "warns"), [("four", True), ("five", False)])
def test_comparisons_warn_of_another_cleaning(other, warns, caplog):
    [first], [second] = read_archive(Path("five.zip")), read_archive(Path(f"{other}.zip"))
    warn_of_mixed_cleaning(replace(first, runs=pd.concat([first.runs, second.runs.assign(sweep="other")])))
    assert ("task.clean" in caplog.text) is warns
