"""minrl keeps no old way to train. A trial that it cannot continue as it began stays readable, and can be retrained."""

import shutil
from dataclasses import replace

import pytest

from minrl.config.choices import Reward
from minrl.core.errors import ConfigError
from minrl.records.directory import TrialRecord
from minrl.records.plan import read_plan, write_plan
from minrl.sweeps.file.changes import ALL_TRIALS, TrialSelection
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.ledger import TrialState
from minrl.sweeps.running.submission import Submission, plan_sweep
from minrl.trainer.recording.resuming import update_record_for_resume
from tests.in_process import own_modules

first_release = pytest.mark.parametrize("stored", ["6d0a0c2"], indirect=True)


@pytest.fixture
def submit(stored, tmp_path, monkeypatch):
    shutil.copytree(stored.folder, tmp_path, dirs_exist_ok=True)
    monkeypatch.chdir(tmp_path)
    with own_modules():
        monkeypatch.syspath_prepend(tmp_path)
        yield lambda name: Submission(load_spec(tmp_path / f"{name}.yaml"), tmp_path / "runs")


@first_release
def test_finished_trials_stay_finished(submit):
    assert {row.state for row in plan_sweep(submit("fin")).rows} == {TrialState.done}


@first_release
def test_an_interrupted_trial_continues_only_from_the_start(submit):
    with pytest.raises(
        ConfigError, match=r"raftpp, seed 0 cannot continue.*0\.1.*--retrain --variants raftpp --seeds 0"
    ):
        plan_sweep(submit("intr"))
    chosen = TrialSelection(("raftpp",), (0,))
    sweep = plan_sweep(submit("intr").with_choices(retrain=chosen, selection=chosen))
    assert [row.state for row in sweep.rows if row.variant == "raftpp"] == [TrialState.planned] * 2


@first_release
def test_its_process_does_not_continue_it_either(submit):
    [folder] = submit("intr").sweep_dir.glob("raftpp-seed0-*")
    record = TrialRecord(folder)
    with pytest.raises(ConfigError, match="cannot continue"):
        update_record_for_resume(record, record.config())


@pytest.mark.parametrize("stored", ["d4e887a0"], indirect=True)
def test_no_new_trial_trains_on_replaced_rewards(submit):
    """Up to 0.7, Reinforce trained on the scores of a reward function. The sample's variants are changed into it."""
    submission = submit("rew")
    variants = {name: (*overrides, "algorithm=reinforce") for name, overrides in submission.spec.variants.items()}
    submission = replace(submission, spec=replace(submission.spec, variants=variants))
    plan = read_plan(submission.sweep_dir)
    plan["variants"] = variants
    for sections in (plan["settings"]["common"], *plan["settings"]["points"].values()):
        sections.get("algorithm", {}).update(baseline="none", normalize="none", reward="score")
    write_plan(submission.sweep_dir, plan)
    with pytest.raises(ConfigError, match=r"scores of task\.reward.*--retrain --variants"):
        plan_sweep(submission.with_choices(added_seeds=(9,)))
    chosen = {name: (*overrides, "algorithm.reward=score") for name, overrides in variants.items()}
    kept = plan_sweep(
        replace(submission, spec=replace(submission.spec, variants=chosen)).with_choices(added_seeds=(9,))
    )
    assert {trial.config.algorithm.reward for trial in kept.trials} == {Reward.score}
    retrained = plan_sweep(submission.with_choices(retrain=ALL_TRIALS))
    assert {trial.config.algorithm.reward for trial in retrained.trials} == {Reward.pm1}
    added = replace(submission.spec, variants={"new": variants["right_only"]})
    assert {trial.config.algorithm.reward for trial in plan_sweep(replace(submission, spec=added)).trials} == {
        Reward.pm1
    }
