"""Resumes trials with changed settings, and records the changes."""

import time
from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

from minrl.config import TrialConfig
from minrl.config.compose import (
    flatten_config,
    flatten_config_dict,
)
from minrl.core.errors import ConfigError, DamagedError
from minrl.records.checksums import CHECKSUMS_FILE
from minrl.records.directory import (
    MIRROR_FILE,
    LifecycleState,
    TrialRecord,
    TrialStatus,
)
from minrl.records.earlier_ends import save_earlier_end
from minrl.records.environment import StoredChange
from minrl.records.reevaluation import delete_final_evaluation
from minrl.records.upgrade import find_outdated_reason
from minrl.trainer.custom_code.static_analysis import settings_read_by_custom_code


def diff_configs(before: TrialConfig, after: TrialConfig) -> dict[str, tuple[object, object]]:
    """The settings that differ, each with both values."""
    old, new = flatten_config(before), flatten_config(after)
    return {key: (old.get(key), new.get(key)) for key in {**old, **new} if old.get(key) != new.get(key)}


def update_record_for_resume(record: TrialRecord, config: TrialConfig) -> TrialStatus | None:
    """Resumes a trial with `config`, and returns its status; None if it has none yet.

    The record keeps each change with its time and step. A finished trial continues if `config` has more steps, and
    keeps its earlier end. MLflow gets a new run, because it cannot change a run's parameters.

    Raises `ConfigError` if it has steps left that minrl can no longer take as the trial began.
    """
    status = record.status()
    is_over = status is not None and status.state.final and not has_more_steps(status, config.trainer.steps)
    if not is_over and (reason := why_results_outdated(record)):
        raise ConfigError(f"{record.path.name} cannot continue, because {reason}: train it again with --retrain")
    if status is not None and has_more_steps(status, config.trainer.steps):
        save_earlier_end(record, status.step, config.trainer.keep_earlier_models)
    settings = diff_configs(record.config(), config)
    if settings:
        _record_change(record, status, settings)
        if status is not None and status.step:
            _record_setting_warnings(record, settings.keys() & settings_read_by_custom_code(config), status.step)
        record.write_config(config)
        (record.path / MIRROR_FILE).unlink(missing_ok=True)
    if status is not None and has_more_steps(status, config.trainer.steps):
        status = replace(status, state=LifecycleState.interrupted, steps=config.trainer.steps)
        (record.path / CHECKSUMS_FILE).unlink(missing_ok=True)
        delete_final_evaluation(record)
        record.write_status(status)
    return status


def _record_setting_warnings(record: TrialRecord, settings: Collection[str], step: int) -> None:
    """Records a warning for each changed setting that custom code reads.

    Matching makes such a change another trial. This covers a trial that is resumed without it.
    """
    for key in sorted(settings):
        environment = record.environment()
        line = f"custom code reads {key}, which changed after step {step}. Use algorithm.step_params for such values"
        record.write_environment({**environment, "code_warnings": [*environment.get("code_warnings", ()), line]})


def why_results_outdated(record: TrialRecord) -> str | None:
    """Why minrl may train the recorded trial differently today; None if it would not, or if its record is lost."""
    try:
        return find_outdated_reason(record.environment(), lambda: flatten_config_dict(record.read_config_dict()))
    except DamagedError, FileNotFoundError:  # reported as a fault of the trial
        return None


def has_more_steps(status: TrialStatus, steps: int) -> bool:
    """Whether a finished trial has steps left if it is to take `steps`. A trial that a stop rule ended has none."""
    return status.state is LifecycleState.done and status.reason is None and status.step < steps


def _record_change(record: TrialRecord, status: TrialStatus | None, settings: Mapping[str, Any]) -> None:
    environment = record.environment()
    change = StoredChange(step=status.step if status else 0, at=round(time.time(), 3), settings=dict(settings))
    record.write_environment({**environment, "changes": [*environment.get("changes", ()), change]})
