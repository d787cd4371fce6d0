"""Writes the one file about a rehearsal that a user can send to others.

It is built from a list of allowed fields. Any error or warning may quote a key, so their text stays in the local log.
"""

from collections.abc import Sequence
from dataclasses import replace
from enum import Enum
from operator import attrgetter
from pathlib import Path
from typing import Any

from minrl.config import TrialConfig
from minrl.config.compose import flatten_config, is_free_form
from minrl.core.files import write_json
from minrl.core.host import read_host_memory
from minrl.core.installation import installed_version
from minrl.core.masking import MASK, mask_secrets
from minrl.extras.rehearsal.results import Failure, Rehearsal, RehearsedTrial
from minrl.trainer.recording.environment import collect_environment

IN_THE_LOG = "the text is in the log"
SWEEP_FIELDS = ("passed", "is_measured", "seconds", "gpu_hours", "disk_bytes")
TRIAL_FIELDS = ("variants", "is_shrunk", "checks", "measured", "fits_with", "fails_with", "attention", "not_checked")
FAILURE_FIELDS = ("check", "doing", "message", "places", "out_of_memory", "full_memory")
MACHINE_FIELDS = (
    "python",
    "versions",
    "platform",
    "hardware",
    "cpu",
    "cores",
    "gpus",
    "git_commit",
    "git_dirty",
    "code_hash",
)
# Besides these names, the report has only settings that are numbers or fixed choices.
NAME_SETTINGS = (
    "scale",
    "model.path",
    "task.name",
    "task.reward",
    "task.tools",
    "task.environment",
    "algorithm.advantage",
    "algorithm.loss",
    "algorithm.step",
    "trainer.start_from",
    "resources.accelerator",
)


def write_rehearsal_report(rehearsal: Rehearsal, configs: Sequence[TrialConfig]) -> None:
    """Writes the results, the machine, the versions, and the real settings of each rehearsed trial."""
    trials = [replace(trial, failure=_without_error_text(trial.failure)) for trial in rehearsal.trials]
    # If no trial has failed, the failures are minrl's own sentences on disk space and memory.
    failures = [trial.describe_failure() for trial in trials if trial.failure] or rehearsal.failures
    machine = collect_environment()
    content = {
        "format": 1,
        "minrl": installed_version(),
        **_select_fields(rehearsal, SWEEP_FIELDS),
        "trials": [_describe_trial(trial, config) for trial, config in zip(trials, configs, strict=True)],
        "failures": [_abbreviate_home(line) for line in failures],
        "warnings": [IN_THE_LOG for _ in rehearsal.warnings],
        "not_checked": [_abbreviate_home(line) for line in rehearsal.not_checked],
        "machine": {**{name: machine.get(name) for name in MACHINE_FIELDS}, "memory_bytes": read_host_memory().limit},
    }
    write_json(rehearsal.report, mask_secrets(content))


def _without_error_text(failure: Failure | None) -> Failure | None:
    if failure is None or failure.error_type is None:
        return failure
    return replace(failure, message=f"{failure.error_type}; {IN_THE_LOG}")


def _describe_trial(trial: RehearsedTrial, config: TrialConfig) -> dict[str, Any]:
    return {
        **_select_fields(trial, TRIAL_FIELDS),
        "failure": None if trial.failure is None else _select_fields(trial.failure, FAILURE_FIELDS),
        "warnings": [IN_THE_LOG for _ in trial.warnings],
        "settings": {key: _mask_unless_allowed(config, key, value) for key, value in flatten_config(config).items()},
    }


def _mask_unless_allowed(config: TrialConfig, key: str, value: object) -> object:
    if value is None or isinstance(value, bool):
        return value
    if is_free_form(key):  # parameters of tasks and of custom code, where even a number may be a secret
        return MASK
    if key in NAME_SETTINGS:
        return _abbreviate_home(str(value))
    is_allowed = isinstance(value, int | float) or isinstance(attrgetter(key)(config), Enum)
    return value if is_allowed else MASK


def _select_fields(record: object, names: Sequence[str]) -> dict[str, Any]:
    return {name: getattr(record, name) for name in names}


def _abbreviate_home(text: str) -> str:
    return text.replace(f"{Path.home()}/", "~/")
