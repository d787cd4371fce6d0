import pytest

from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord
from minrl.trainer.trial.callbacks import TrialCallback
from minrl.trainer.trial.run import run_locked_trial
from minrl.trainer.trial.state import TrialSetup


class EventLog(TrialCallback):
    def __init__(self):
        self.events = []

    def on_load(self, trial):
        self.events.append(("load", trial.progress.step))

    def on_train_begin(self, trial):
        self.events.append(("begin", trial.progress.step))

    def on_step_end(self, trial, step, metrics):
        assert trial.record.metric_lines()[-1].step == step
        self.events.append(("step", step))

    def on_train_end(self, trial):
        self.events.append(("end", trial.progress.step))


@pytest.fixture
def trial_setup(tiny_config, bases_dir, tmp_path):
    return TrialSetup(tiny_config("trainer.steps=2"), TrialIdentity("s", "v", 0, "0" * 16), tmp_path / "t", bases_dir)


def test_a_callback_sees_each_step_once_across_an_interruption(trial_setup):
    first, second = EventLog(), EventLog()
    statuses = run_locked_trial(trial_setup, [first])
    next(status for status in statuses if status.step == 1)
    statuses.close()
    *_, status = run_locked_trial(trial_setup, [second])
    assert first.events == [("load", 0), ("begin", 0), ("step", 0), ("step", 1)]
    assert second.events == [("load", 0), ("begin", 1), ("step", 2), ("end", 2)]
    assert status.state is LifecycleState.done


@pytest.mark.parametrize("method", ["before_load", "on_load", "on_step_end"])
def test_an_error_in_a_callback_fails_the_trial(trial_setup, method):
    callback = TrialCallback()
    setattr(callback, method, lambda *arguments: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        list(run_locked_trial(trial_setup, [callback]))
    assert TrialRecord(trial_setup.path).status().state is LifecycleState.failed
