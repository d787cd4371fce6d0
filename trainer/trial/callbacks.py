"""The interface through which checks and other features attach to a trial."""

from collections.abc import Iterator, Mapping

from minrl.records.directory import (
    TrialStatus,
)
from minrl.trainer.trial.state import RunningTrial


class TrialCallback:
    """Override the methods that you need. A trial calls them in this order, and an error in one fails the trial.

    A resumed trial gets new callbacks, and repeats the steps since its last checkpoint.
    """

    def before_load(self, trial: RunningTrial) -> Iterator[TrialStatus]:
        """No model is loaded yet. During long work, yield the trial's status, so that the trial can be stopped."""
        yield from ()

    def on_load(self, trial: RunningTrial) -> None:
        """The components have the base model's weights. You may replace `trial.components`."""

    def on_train_begin(self, trial: RunningTrial) -> None:
        """The newest checkpoint is restored."""

    def on_step_end(self, trial: RunningTrial, step: int, metrics: Mapping[str, float]) -> None:
        """The step is recorded, and has no checkpoint yet. Step 0 has only the base model's evaluation."""

    def on_train_end(self, trial: RunningTrial) -> None:
        """The last step is recorded. The final policy is not saved or evaluated yet."""
