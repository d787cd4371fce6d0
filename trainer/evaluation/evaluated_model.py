"""The model to evaluate: a folder, the policy of a trial, or a model of the Hugging Face Hub."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

from transformers import PreTrainedTokenizerBase

from minrl.core.errors import ConfigError, make_damaged_error
from minrl.core.files import parse_user_path
from minrl.trainer.config import ModelConfig, TrialConfig
from minrl.trainer.config.machine import check_adapter_merged, check_models_available
from minrl.trainer.config.pretrained import HUB_NAMES, fetched_model_folder
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.models.loading import load_hf_config
from minrl.trainer.records.checksums import find_checksum_mismatches
from minrl.trainer.records.directory import TrialRecord
from minrl.trainer.records.trial_ids import base_model_hash


@dataclass(frozen=True)
class EvaluatedModel:
    """A model to evaluate.

    `name` is what the user wrote, `place` what transformers loads, `trial` set for a trial's policy.
    """

    name: str
    place: str
    trial: TrialRecord | None
    template_kwargs: Mapping[str, Any] = field(default_factory=dict, hash=False)

    @cached_property
    def identity(self) -> str:
        """16 hex digits over the contents of a local model, or over the name of a hub model."""
        return base_model_hash(TrialConfig(model=ModelConfig(path=self.place)))

    @cached_property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        return load_tokenizer(self.place, self.template_kwargs)

    @cached_property
    def positions(self) -> int | None:
        """The most tokens of prompt and response together; None if the model's configuration sets no limit."""
        hf_config = load_hf_config(self.place).get_text_config()
        return getattr(hf_config, "max_position_embeddings", None)


def resolve_evaluated_model(model: str, runs_dir: Path) -> EvaluatedModel:
    """Finds the model that the user named. A folder takes precedence over a short name.

    `minrl model fetch` puts models with a short name in `runs_dir`. Raises `ConfigError` for an unknown model and for a
    trial without a trained model, and `DamagedError` if the trained model is corrupted.
    """
    folder = parse_user_path(model, "MODEL")
    if model in HUB_NAMES and not folder.exists():
        fetched = fetched_model_folder(model, runs_dir)
        path = str(fetched) if fetched.exists() else HUB_NAMES[model]
        check_models_available(TrialConfig(model=ModelConfig(path=path)))
        return EvaluatedModel(model, path, None)
    trial = TrialRecord(folder)
    if trial.exists:
        if trial.config().program.command is not None:
            raise ConfigError(f"{model} has a custom trainer: give the folder of a model that it saved in output/")
        if not (folder / "policy").is_dir():
            raise ConfigError(
                f"{model} has no policy/ yet ({_describe_trial_status(trial)}): it is written when the trial is done"
            )
        return require_saved_policy(model, trial, "policy")
    if folder.is_dir() and not (folder / "config.json").is_file():
        raise ConfigError(f"{model} holds neither config.json nor trial.json: give the folder of a model or of a trial")
    check_models_available(TrialConfig(model=ModelConfig(path=model)))
    return EvaluatedModel(model, str(folder) if folder.is_dir() else model, None)


def find_owning_trial(model: Path) -> TrialRecord | None:
    """The trial in this folder, or the one that has saved this model in policy/ or policies/."""
    path = model.absolute()
    folders = [model]
    if path.name == "policy":
        folders.append(path.parent)
    if path.parent.name == "policies":
        folders.append(path.parent.parent)
    return next((trial for trial in map(TrialRecord, folders) if trial.exists), None)


def require_saved_policy(name: str, trial: TrialRecord, folder: str) -> EvaluatedModel:
    """The policy in this `folder` of a trial. Raises `ConfigError` if it is only an adapter, missing or corrupted."""
    policy = trial.path / folder
    check_adapter_merged(policy)
    corrupted = find_checksum_mismatches(trial.path, below=f"{folder}/")
    if corrupted:
        raise make_damaged_error(corrupted[0], "it has changed since the trial wrote it")
    return EvaluatedModel(name, str(policy), trial)


def require_different_models(first: EvaluatedModel, second: EvaluatedModel) -> None:
    """Raises `ConfigError` if both are the same model: all differences would be sampling noise."""
    if first.identity == second.identity:
        raise ConfigError(
            f"--against: {first.name} and {second.name} are the same model ({first.identity}): give another"
        )


def _describe_trial_status(trial: TrialRecord) -> str:
    status = trial.status()
    return "not begun" if status is None else f"{status.state} at step {status.step} of {status.steps}"
