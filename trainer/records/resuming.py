"""Resumes trials with changed settings, and records the changes."""

from __future__ import annotations

import glob
import re
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple

from minrl.core.errors import ConfigError, DamagedError
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.choices import Schedule
from minrl.trainer.config.compose import compose, config_from_dict, config_to_dict, flatten_config, override_key
from minrl.trainer.config.schema import TRUNKS_KEY, operational_settings
from minrl.trainer.config.trunks import trunks_by_setting
from minrl.trainer.config.validate import validate_config
from minrl.trainer.custom_code.static_analysis import settings_read_by_custom_code
from minrl.trainer.records.checksums import CHECKSUMS_FILE
from minrl.trainer.records.directory import (
    CODE_WARNINGS,
    MIRROR_FILE,
    MODEL_HASH_KEY,
    LifecycleState,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
)
from minrl.trainer.records.earlier_ends import save_earlier_end
from minrl.trainer.records.file_changes import FileChanges
from minrl.trainer.records.input_hashes import find_changed_inputs
from minrl.trainer.records.legacy_chats import has_formerly_dropped_messages
from minrl.trainer.records.reevaluation import delete_final_evaluation
from minrl.trainer.records.result_versions import RESULTS_VERSIONS, current_results_version, describe_version_changes
from minrl.trainer.records.trial_ids import compute_trial_id

OVERRIDES_KEY = "given"  # in environment.json: the settings of `minrl train` as the user wrote them
ID_DIGITS = 8  # digits of the trial's id at the end of its folder's name
# A resumed trial always takes the new values of these. The sweep file or the command sets them for each trial, or they
# do not affect training.
ALWAYS_UPDATED_SETTINGS = (
    "seed",
    "model.base_seed",
    "trainer.stop_at",
    "trainer.stop_below",
    "resources",
    "model.chat_template",  # its file can change although the written setting does not
    "task.threshold_confirmed",
    "task.scores_confirmed",
)
CHANGES_KEY = "changes"  # in environment.json: what changed while the trial ran, and at which step


class ChangedDefault(NamedTuple):
    """A setting whose default has changed. A value is `...` if the setting does not exist in that release."""

    path: tuple[str, ...]
    then: object
    today: object


def is_same_experiment(config: TrialConfig, other: TrialConfig) -> bool:
    """Whether two configurations differ only in how a trial runs, not in what it computes."""
    differing = [tuple(key.split(".")) for key in diff_configs(config, other)]
    if not all(_matches_any_key(path, operational_settings()) for path in differing):
        return False
    return not any(_matches_any_key(path, _result_affecting_settings(other)) for path in differing)


def _result_affecting_settings(config: TrialConfig) -> set[str]:
    """The `OPERATIONAL` settings that change the results of this trial or of its trunks.

    These are all that custom code reads. The number of steps also counts if offline training samples once for all
    steps, or if a decay of the learning rate ends at the last step.
    """
    settings = settings_read_by_custom_code(config)
    if config.rollout.refresh_every is None or config.optim.schedule is not Schedule.constant:
        settings.add("trainer.steps")
    if config.trainer.trunks is not None:
        for trunk in trunks_by_setting(config).values():
            settings |= _result_affecting_settings(trunk.config) - diff_configs(config, trunk.config).keys()
    return settings


def diff_configs(before: TrialConfig, after: TrialConfig) -> dict[str, tuple[object, object]]:
    """The settings that differ, each with both values."""
    old, new = flatten_config(before), flatten_config(after)
    return {key: (old.get(key), new.get(key)) for key in {**old, **new} if old.get(key) != new.get(key)}


def read_original_config(record: TrialRecord) -> TrialConfig:
    """The configuration that the trial started with, before any change. Its id was made from this one."""
    before: dict[str, object] = {}
    for change in reversed(record.environment().get(CHANGES_KEY, ())):
        before |= {key: values[0] for key, values in change.get("settings", {}).items()}
    return with_setting_values(record.config(), before)


def apply_user_changes(
    recorded: TrialConfig, before: TrialConfig, now: TrialConfig, explicit: Collection[str] = ()
) -> TrialConfig:
    """`recorded`, changed wherever `before` and `now` differ, and in the `explicit` settings and sections.

    `before` and `now` are the settings that the user wrote then and writes now, both composed with today's presets. So
    a preset that a release has changed does not count as a change by the user. Raises `ConfigError` for an invalid
    combination.
    """
    content = config_to_dict(recorded)
    if "task.clean" in explicit and now.task.clean and not recorded.task.clean:
        explicit = (*explicit, "task.clean_version")
    leaves, old, new = (
        dict(_iter_leaves(settings)) for settings in (content, config_to_dict(before), config_to_dict(now))
    )
    for path in {**leaves, **old, **new}:
        if old.get(path, ...) != new.get(path, ...) or _matches_any_key(path, (*explicit, *ALWAYS_UPDATED_SETTINGS)):
            leaves.pop(path, None)
            if path in new:
                leaves[path] = new[path]
    resumed = _unflatten(leaves)
    config = recorded if resumed == content else config_from_dict(resumed)  # composing takes longest
    validate_config(config)
    return config


def find_changed_defaults(trials: Iterable[tuple[TrialConfig, TrialConfig]]) -> list[ChangedDefault]:
    """The defaults that a release has changed.

    Each of `trials` is a recorded configuration, and the same one as composed today.
    """
    changes: list[ChangedDefault] = []
    for recorded, today in trials:
        if recorded != today:
            old, new = (dict(_iter_leaves(config_to_dict(config))) for config in (recorded, today))
            values = [ChangedDefault(path, old.get(path, ...), new.get(path, ...)) for path in {**old, **new}]
            changes += [change for change in values if change.then != change.today and change not in changes]
    return changes


def restore_earlier_defaults(
    config: TrialConfig, defaults: Iterable[ChangedDefault], explicit: Collection[str]
) -> TrialConfig:
    """`config` with earlier defaults in place of today's, except in the `explicit` settings and sections."""
    leaves = dict(_iter_leaves(config_to_dict(config)))
    for path, then, today in defaults:
        if leaves.get(path, ...) == today and not _matches_any_key(path, explicit):
            leaves[path] = then
    earlier = config_from_dict(_unflatten({path: value for path, value in leaves.items() if value is not ...}))
    validate_config(earlier)
    return earlier


def find_trial_to_resume(
    folder: Path, identity: TrialIdentity, config: TrialConfig, overrides: Sequence[str]
) -> tuple[TrialIdentity, TrialConfig]:
    """Finds the trial in `folder` that was started with the same settings, perhaps by an earlier release.

    Returns its identity and the configuration to resume it with, or `identity` and `config` if there is no such trial.
    `overrides` are the settings as the user writes them now.
    """
    if (folder / identity.folder).exists():
        # Equal ids show that both versions keep the same rows. A damaged file is repaired when the trial resumes.
        with suppress(ConfigError, DamagedError, FileNotFoundError):
            recorded = TrialRecord(folder / identity.folder).config().task
            config = replace(config, task=replace(config.task, group_lookalikes=recorded.group_lookalikes))
            if recorded.clean and config.task.clean:
                config = replace(config, task=replace(config.task, clean_version=recorded.clean_version))
        return identity, config
    records = [TrialRecord(path) for path in folder.glob(f"{glob.escape(identity.folder[:-ID_DIGITS])}*")]
    file_changes = FileChanges(folder)
    for record in sorted(records, key=lambda candidate: candidate.path.stat().st_mtime, reverse=True):
        try:
            resumed = _build_resume_config(record, config, overrides)
            if resumed is None or not is_same_experiment(record.config(), resumed):
                continue
            if not _had_other_prompts(record) and not find_changed_inputs(record.environment(), resumed, file_changes):
                return record.identity(), resumed
        except (ConfigError, DamagedError, FileNotFoundError):  # damaged, or with settings that are no longer valid
            continue
    return identity, config


def _had_other_prompts(record: TrialRecord) -> bool:
    """Whether the trial is from a release that left messages out of its prompts. It has another id today."""
    config = read_original_config(record)
    return has_formerly_dropped_messages(config) and compute_trial_id(config) != record.identity().trial_id


def _build_resume_config(record: TrialRecord, config: TrialConfig, overrides: Sequence[str]) -> TrialConfig | None:
    """The configuration to resume `record` with; None if it is certainly another trial."""
    recorded, environment = record.config(), record.environment()
    if OVERRIDES_KEY in environment:
        new_keys = {override_key(override) for override in overrides if override not in environment[OVERRIDES_KEY]}
        return apply_user_changes(recorded, compose(environment[OVERRIDES_KEY]), config, {*new_keys, TRUNKS_KEY})
    presets = next(
        (version.presets for version in RESULTS_VERSIONS if version.label == environment.get("code_hash")), {}
    )
    explicit, now = {override_key(override) for override in overrides}, flatten_config(config)
    for key, (old_value, _) in diff_configs(recorded, config).items():
        changed_by_release = key not in explicit and (
            old_value in presets.get(key, ()) or key in ("task.clean", "task.clean_version", "task.group_lookalikes")
        )
        if not changed_by_release and not _matches_any_key(tuple(key.split(".")), operational_settings()):
            return None
    return with_setting_values(recorded, {key: now[key] for key in operational_settings() & explicit & now.keys()})


def with_setting_values(config: TrialConfig, values: Mapping[str, object]) -> TrialConfig:
    """`config` with other values of some settings, by dotted key."""
    content = config_to_dict(config)
    for key, value in values.items():
        *path, name = key.split(".")
        section = content
        for part in path:
            section = section[part]
        section[name] = value
    return config_from_dict(content)


def update_record_for_resume(record: TrialRecord, config: TrialConfig) -> TrialStatus | None:
    """Resumes a trial with `config`, and returns its status; None if it has none yet.

    The record keeps each change with its time and step. A finished trial continues if `config` has more steps, and
    keeps its earlier end. MLflow gets a new run, because it cannot change a run's parameters.
    """
    status = record.status()
    if status is not None and has_more_steps(status, config.trainer.steps):
        save_earlier_end(record, status.step, config.trainer.keep_earlier_models)
    settings = diff_configs(record.config(), config)
    if settings:
        _record_change(record, status, {"settings": settings})
        if status is not None and status.step:
            _record_setting_warnings(record, settings.keys() & settings_read_by_custom_code(config), status.step)
        record.write_config(config)
        (record.path / MIRROR_FILE).unlink(missing_ok=True)
    if status is not None and has_more_steps(status, config.trainer.steps):
        status = replace(status, state=LifecycleState.interrupted, steps=config.trainer.steps)
        (record.path / CHECKSUMS_FILE).unlink(missing_ok=True)
        delete_final_evaluation(record)
        record.write_status(status)
    if status is not None and not status.state.final:
        last, now = _last_results_version(record), config_to_dict(config)
        if describe_version_changes({"code_hash": last}, now):
            _record_change(record, status, {"code_hash": [last, current_results_version(now)]})
    return status


def _record_setting_warnings(record: TrialRecord, settings: Collection[str], step: int) -> None:
    """Records a warning for each changed setting that custom code reads.

    These settings are not part of the id, so a change cannot start a new trial.
    """
    for key in sorted(settings):
        environment = record.environment()
        line = f"custom code reads {key}, which changed after step {step}. Use algorithm.step_params for such values"
        record.write_environment({**environment, CODE_WARNINGS: [*environment.get(CODE_WARNINGS, ()), line]})


def why_results_outdated(record: TrialRecord) -> str | None:
    """Why the recorded trial would have other results today; None if it would not."""
    environment = record.environment()
    try:
        is_toy = environment.get(MODEL_HASH_KEY, "") is None
        is_plain = is_toy and not re.search(rb"lora_rank: [1-9]", record.config_text())  # spares parsing the settings
        return describe_version_changes(environment, None if is_plain else record.read_config_dict())
    except (DamagedError, FileNotFoundError):  # reported as a fault of the trial
        return describe_version_changes(environment)


def has_more_steps(status: TrialStatus, steps: int) -> bool:
    """Whether a finished trial has steps left if it is to take `steps`. A trial that a stop rule ended has none."""
    return status.state is LifecycleState.done and status.reason is None and status.step < steps


def _last_results_version(record: TrialRecord) -> str | None:
    """The label of the results version that computed the newest steps."""
    environment = record.environment()
    labels = [change["code_hash"][1] for change in environment.get(CHANGES_KEY, ()) if "code_hash" in change]
    last: str | None = labels[-1] if labels else environment.get("code_hash")
    return last


def _record_change(record: TrialRecord, status: TrialStatus | None, details: Mapping[str, Any]) -> None:
    environment = record.environment()
    change = {"step": status.step if status else 0, "at": round(time.time(), 3), **details}
    record.write_environment({**environment, CHANGES_KEY: [*environment.get(CHANGES_KEY, ()), change]})


def _matches_any_key(path: tuple[str, ...], keys: Collection[str]) -> bool:
    """Whether the setting at `path` is one of the dotted `keys`, or in a section that is one."""
    return any(".".join(path[: length + 1]) in keys for length in range(len(path)))


def _iter_leaves(content: Mapping[str, Any], path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """The values of nested dictionaries by their path."""
    for key, value in content.items():
        if isinstance(value, Mapping) and value:
            yield from _iter_leaves(value, (*path, key))
        else:
            yield (*path, key), value


def _unflatten(leaves: Mapping[tuple[str, ...], Any]) -> dict[str, Any]:
    content: dict[str, Any] = {}
    for path, value in leaves.items():
        section = content
        for key in path[:-1]:
            if not isinstance(section.get(key), dict):
                section[key] = {}
            section = section[key]
        if value != {} or path[-1] not in section:
            section[path[-1]] = value
    return content
