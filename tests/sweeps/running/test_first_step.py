"""A failure counts against a GPU only if this attempt of the built-in trainer has not trained a step."""

import pytest

from minrl.records.directory import LifecycleState, TrialStatus
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.running import job as job_module
from minrl.sweeps.running.job import ERROR_KEY, TrialJob, TrialRunner


@pytest.mark.parametrize(("steps", "has_stepped"), [([], False), ([0], False), ([0, 1], True), ([6], True)])
def test_the_evaluation_of_the_base_model_is_no_step(steps, has_stepped, write_spec, tmp_path, monkeypatch):
    def run_trial(*arguments, **options):
        yield from (TrialStatus(LifecycleState.running, step, 9, 0.0, 0.0, 1, "node") for step in steps)
        raise RuntimeError("no memory")

    monkeypatch.setattr("minrl.sweeps.trainers.built_in.trainer.import_trainer", lambda: run_trial)
    monkeypatch.setattr(job_module, "redirect_output_to_log", lambda path: None)
    trial = expand_to_trials(load_spec(write_spec()), missing=[])[0]
    (tmp_path / trial.base).mkdir()
    job = TrialJob(trial.config, trial.identity, trial.base, tmp_path / "trial", tmp_path, None, tmp_path / "stop")
    runner = TrialRunner(job)
    while not (result := runner.step()):
        pass
    assert (ERROR_KEY in result, runner.has_stepped) == (True, has_stepped)
