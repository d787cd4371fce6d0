"""The model to evaluate: a folder, the policy of a trial, or a model of the Hugging Face Hub."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Any

import torch
from transformers import PreTrainedTokenizerBase

from minrl.config import ModelConfig, TrialConfig
from minrl.config.hub import is_in_hub_cache, locate_hub_model
from minrl.config.machine import ADAPTER_DIR, check_models_available
from minrl.config.pretrained import HUB_NAMES, fetched_model_folder
from minrl.core.errors import ConfigError, make_damaged_error
from minrl.core.file_hashes import hash_json
from minrl.core.files import parse_user_path, read_json
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.directory import OUTPUT_DIR, LifecycleState, TrialRecord
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.models.loading import load_hf_config
from minrl.trainer.recording.adapter_base import find_adapter_base_model
from minrl.trainer.recording.content_hashes import weights_hash
from minrl.trainer.recording.trial_ids import base_model_hash


@dataclass(frozen=True)
class EvaluatedModel:
    """A model to evaluate.

    `name` is what the user wrote, `place` its folder or Hub name, `trial` set for a trial's policy.
    With a `base`, the policy is that model with the LoRA adapter in `place`.
    """

    name: str
    place: str
    trial: TrialRecord | None
    template_kwargs: Mapping[str, Any] = field(default_factory=dict, hash=False)
    base: str | None = None

    @property
    def full_model(self) -> str:
        """The folder or Hub name that transformers loads."""
        return self.base or self.place

    @cached_property
    def identity(self) -> str:
        """16 hex digits over the contents of a local model, or over the name of a hub model."""
        if self.base is not None and not Path(self.place, "config.json").is_file():
            adapter = Path(self.place, ADAPTER_DIR)
            return hash_json([read_json(adapter / "adapter_config.json"), weights_hash(adapter)])
        return base_model_hash(TrialConfig(model=ModelConfig(path=self.place)))

    @cached_property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        return load_tokenizer(self.full_model, self.template_kwargs)

    @cached_property
    def positions(self) -> int | None:
        """The most tokens of prompt and response together; None if the model's configuration sets no limit."""
        hf_config = load_hf_config(self.full_model).get_text_config()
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
        if (folder / OUTPUT_DIR).is_dir() and not (folder / "policy").is_dir():
            raise ConfigError(f"{model} has no policy/: give the folder of a model that its trainer saved in output/")
        if not (folder / "policy").is_dir() and not _is_done(trial):
            raise ConfigError(
                f"{model} has no policy/ yet ({_describe_trial_status(trial)}): it is written when the trial is done"
            )
        return require_saved_policy(model, trial, "policy")
    if folder.is_dir() and not (folder / "config.json").is_file():
        policy = folder.parent if folder.name == ADAPTER_DIR else folder
        if base := _choose_adapter_base(policy, find_owning_trial(policy) or trial):
            return EvaluatedModel(model, str(policy), None, base=base)
        raise ConfigError(f"{model} holds neither config.json nor trial.json: give the folder of a model or of a trial")
    check_models_available(TrialConfig(model=ModelConfig(path=model)))
    return EvaluatedModel(model, str(folder if folder.is_dir() else locate_hub_model(model)), None)


def find_owning_trial(model: Path) -> TrialRecord | None:
    """The trial in this folder, or the one that has saved this model in policy/ or policies/."""
    path = model.absolute()
    folders = [model]
    if path.name == "policy":
        folders.append(path.parent)
    if path.parent.name == "policies":
        folders.append(path.parent.parent)
    return next((trial for trial in map(TrialRecord, folders) if trial.exists), None)


def _is_done(trial: TrialRecord) -> bool:
    return (status := trial.status()) is not None and status.state is LifecycleState.done


def require_saved_policy(name: str, trial: TrialRecord, folder: str) -> EvaluatedModel:
    """The policy in this `folder` of a trial. Raises `ConfigError` if it or its base is missing, or `DamagedError`."""
    policy = trial.path / folder
    if not policy.is_dir():
        raise ConfigError(f"{policy} is gone: the trial keeps its result, but has no model to evaluate")
    if changed := find_checksum_mismatches(trial.path, below=f"{folder}/"):
        raise make_damaged_error(
            changed[0], "it has changed since the trial wrote it", f"copy {policy} elsewhere to use it as it is"
        )
    return EvaluatedModel(name, str(policy), trial, base=_choose_adapter_base(policy, trial))


def _choose_adapter_base(policy: Path, trial: TrialRecord) -> str | None:
    """The base model for the adapter in `policy`. None without LoRA, and if merged weights replace an absent base."""
    if not (policy / ADAPTER_DIR / "adapter_config.json").is_file():
        return None
    if not (policy / "config.json").is_file():
        base = find_adapter_base_model(policy, trial)
        check_models_available(TrialConfig(model=ModelConfig(path=base)))
        return base
    if load_hf_config(policy).dtype is not torch.float32:  # in earlier releases, the rounded sum was the policy
        return None
    try:
        base = find_adapter_base_model(policy, trial)
    except ConfigError:
        return None
    return base if Path(base).is_dir() or is_in_hub_cache(base, "config.json") else None


def require_different_models(first: EvaluatedModel, second: EvaluatedModel) -> None:
    """Raises `ConfigError` if both are the same model: all differences would be sampling noise."""
    if first.identity == second.identity:
        raise ConfigError(
            f"--against: {first.name} and {second.name} are the same model ({first.identity}): give another"
        )


def _describe_trial_status(trial: TrialRecord) -> str:
    status = trial.status()
    return "not begun" if status is None else f"{status.state} at step {status.step} of {status.steps}"
