"""Keeps the settings with which a study began, when a later release has other defaults or presets."""

from collections.abc import Collection, Iterable
from typing import Any, NamedTuple

from minrl.config import TrialConfig
from minrl.config.compose import config_from_dict, config_to_dict
from minrl.config.validate import validate_config
from minrl.trainer.recording.recipes import iter_leaves

# The sweep file, the command or the machine sets these for each trial. A template's file can change, too.
_NEVER_KEPT = (
    "seed",
    "model.base_seed",
    "model.chat_template",
    "model.response_template",
    "resources",
    "rollout.expected_response_length",
    "rollout.gpu_memory_utilization",
    "rollout.sleep",
    "task.threshold_confirmed",
    "trainer.stop_at",
    "trainer.stop_below",
)


class ChangedDefault(NamedTuple):
    """A setting that the same words of the user give another value today. `...` stands for no value."""

    path: tuple[str, ...]
    then: object
    today: object

    def is_among(self, keys: Collection[str]) -> bool:
        """Whether it is one of the dotted `keys`, or in a section that is one."""
        return any(".".join(self.path[: length + 1]) in keys for length in range(len(self.path)))


def find_changed_defaults(recorded: TrialConfig, today: TrialConfig) -> list[ChangedDefault]:
    """today: what the user wrote for `recorded`, composed with today's defaults and presets."""
    if recorded == today:
        return []
    old, new = (dict(iter_leaves(config_to_dict(config))) for config in (recorded, today))
    changes = (ChangedDefault(path, old.get(path, ...), new.get(path, ...)) for path in {**old, **new})
    return [change for change in changes if change.then != change.today and not change.is_among(_NEVER_KEPT)]


def keep_recorded_defaults(
    config: TrialConfig, changes: Iterable[ChangedDefault], named: Collection[str]
) -> TrialConfig:
    """`config` with the recorded values in place of today's defaults. Raises `ConfigError` if that is invalid.

    named: the settings and sections that the user has set since. They keep their values, even if those are defaults.
    """
    leaves = dict(iter_leaves(config_to_dict(config)))
    kept = {
        change.path: change.then
        for change in changes
        if leaves.get(change.path, ...) == change.today and not change.is_among(named)
    }
    if not kept:
        return config
    content: dict[str, Any] = {}
    for (*sections, name), value in (leaves | kept).items():
        if value is not ...:
            section = content
            for key in sections:
                section = section.setdefault(key, {})
            section[name] = value
    recorded = config_from_dict(content)
    validate_config(recorded)
    return recorded
