"""Settings of the final evaluation change no step, but a stored trial may be too far to get other values of them.

`sameness` ignores these settings, and `evaluation_edits` turns most edits into named evaluations. This covers the rest:
earlier ends, retired trials, edits in a variant, and `evaluation.average_power`, which needs the weights of all steps.
"""

from functools import cached_property
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.schema import operational_settings
from minrl.records.directory import LifecycleState, TrialStatus
from minrl.sweeps.planning.history import StoredTrial, SweepHistory, read_stored_trial
from minrl.sweeps.planning.plan_settings import read_planned_configs
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.evaluation.named import FINAL_SETTINGS
from minrl.trainer.recording.resuming import has_more_steps

_AVERAGE_POWER = "evaluation.average_power"


def diff_final_settings(
    stored: TrialConfig, planned: TrialConfig, is_evaluated: bool
) -> dict[str, tuple[object, object]]:
    """The settings that its trainer reads, and that a trial which has begun can no longer get, with both values."""
    keys = [_AVERAGE_POWER]
    if is_evaluated and planned.evaluation.final_k is not None:
        keys += sorted(FINAL_SETTINGS & operational_settings())
    values = {key: (_get_value(stored, key), _get_value(planned, key)) for key in keys}
    differing = {key: (old, new) for key, (old, new) in values.items() if old != new}
    read = get_trial_trainer(planned).list_settings(planned) if differing else {}
    return {key: pair for key, pair in differing.items() if key in read}


class FinalSettingsComparer:
    """evaluates_again: the caller gives a finished trial the planned evaluation as a named one."""

    def __init__(self, history: SweepHistory, evaluates_again: bool) -> None:
        self._history, self._evaluates_again = history, evaluates_again

    def fits(self, stored: StoredTrial, folder: Path, status: TrialStatus | None, planned: TrialConfig) -> bool:
        """Whether `folder` has the planned final evaluation, or can get it. It is `stored`, or an earlier end of it.

        A trial that the last plan has kept with these values stays, so that an upgrade trains nothing again.
        """
        version = stored if folder == stored.folder else read_stored_trial(folder)
        if status is None or version is None or not version.environment:
            return True
        is_done = status.state is LifecycleState.done and not has_more_steps(status, planned.trainer.steps)
        differing = diff_final_settings(version.config, planned, is_done and not self._evaluates_again)
        if not differing:
            return True
        if not version.is_planned or self._history.plan is None:
            return False
        last = self._planned_configs.get(folder.name)  # the plans of early releases have no settings
        return last is None or all(_get_value(last, key) == _get_value(planned, key) for key in differing)

    @cached_property
    def _planned_configs(self) -> dict[str, TrialConfig]:
        assert self._history.plan is not None
        return read_planned_configs(self._history.plan)


def _get_value(config: TrialConfig, key: str) -> object:
    return getattr(config.evaluation, key.removeprefix("evaluation."))
