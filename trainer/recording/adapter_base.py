"""Finds the base model of a saved LoRA adapter, also after the project's folder has moved."""

import shlex
from collections.abc import Iterator
from pathlib import Path

from minrl.config import ModelConfig
from minrl.config.hub import find_cached_file
from minrl.config.machine import ADAPTER_DIR
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.files import read_json
from minrl.records.directory import TrialRecord
from minrl.trainer.recording.content_hashes import pretrained_model_hash, weights_hash


def find_adapter_base_model(policy: Path, trial: TrialRecord) -> str:
    """The folder or Hub name of the base model. Raises `ConfigError` if its folder is not found.

    The adapter records a path. Its suffixes are also tried in each parent of the policy, because the two usually move
    together. A folder counts only if it has the model that the trial has recorded.
    """
    recorded = str(read_json(policy / ADAPTER_DIR / "adapter_config.json")["base_model_name_or_path"])
    folder = next(
        (
            candidate
            for candidate in _candidate_folders(Path(recorded), policy.resolve())
            if _is_recorded_base_model(candidate, recorded, trial)
        ),
        None,
    )
    if folder is not None:
        return str(folder)
    is_on_hub = not Path(recorded).is_absolute() and (not trial.exists or _is_recorded_hub_model(recorded, trial))
    if is_on_hub and (model := _find_recorded_commit(recorded, trial)):
        return model
    raise ConfigError(
        f"the base model of {policy} was in {recorded}, which is gone or has changed: run "
        f"`minrl model merge {shlex.quote(str(policy))} --base FOLDER`"
    )


def _candidate_folders(recorded: Path, policy: Path) -> Iterator[Path]:
    yield recorded
    first = 1 if recorded.is_absolute() else 0  # skips the root
    for start in range(first, len(recorded.parts)):
        yield from (parent.joinpath(*recorded.parts[start:]) for parent in policy.parents)


def _is_recorded_base_model(folder: Path, recorded: str, trial: TrialRecord) -> bool:
    if not (folder / "config.json").is_file():
        return False
    environment = trial.environment() if trial.exists else {}
    if "base_weights" in environment:
        return bool(weights_hash(folder) == environment["base_weights"])
    if folder.name in (environment.get("model_commits") or ()):  # a pinned revision in the Hub's cache
        return True
    if environment.get("model_contents") is None:
        return folder == Path(recorded)
    return bool(pretrained_model_hash(ModelConfig(path=str(folder.resolve()))) == environment["model_contents"])


def _is_recorded_hub_model(name: str, trial: TrialRecord) -> bool:
    return trial.environment().get("model_contents") in (None, hash_json({"hub": name}))


def _find_recorded_commit(name: str, trial: TrialRecord) -> str | None:
    """`name`, unless the Hub's cache has moved to another commit. Then the trial's snapshot; None if that is gone."""
    commits = trial.environment().get("model_commits") if trial.exists else None
    cached = find_cached_file(name, "config.json")
    if not commits or cached is None or cached.parent.name == commits[-1]:
        return name
    snapshot = cached.parent.with_name(commits[-1])
    return str(snapshot) if (snapshot / "config.json").is_file() else None
