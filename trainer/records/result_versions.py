"""The version of the results, which changes only when the trainer computes other numbers on purpose.

Editing the trainer's source invalidates no trials: only the last entry of `RESULTS_VERSIONS` that applies to a trial
counts. If a change alters what a trial computes beyond rounding, `tests/trainer/records/test_result_versions.py` fails.
Then either correct the change, or add an entry here with a reason that users understand.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from pathlib import Path
from typing import Any

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.trainer.config.hub import find_cached_model_folder
from minrl.trainer.config.machine import find_local_model_folder
from minrl.trainer.models.config_files import (
    has_logit_transform,
    has_recurrent_layers,
    has_thinking_or_special_tags,
    has_unlisted_turn_end,
    read_model_json,
)
from minrl.trainer.models.templated_prompts import BOS_MARK
from minrl.trainer.models.thinking import has_thinking_tag

Settings = Mapping[str, Any]  # a trial's configuration, as nested dictionaries


@dataclass(frozen=True)
class ResultsVersion:
    """One version of the trainer's results. Trials record its label as ``code_hash``.

    `presets` holds values that built-in presets had then and no longer have. They are needed for old trials, which did
    not record what the user wrote.

    With `applies`, the version changes only some trials. All others keep recording the label before it.
    """

    label: str
    reason: str
    presets: Mapping[str, tuple[object, ...]] = field(default_factory=dict)
    applies: Callable[[Settings], bool] | None = None


def _find_model_files(settings: Settings) -> Path | None:
    """The folder of a pretrained model; None if it is not downloaded."""
    path = settings.get("model", {}).get("path")
    return find_local_model_folder(path) or (None if path is None else find_cached_model_folder(path))


def _uses_tags(settings: Settings) -> bool:
    """Whether a given model has tags, as far as its files are here, or the task's parameters ask it to think."""
    path = settings.get("model", {}).get("path")
    if has_thinking_tag(str(settings.get("task", {}).get("params"))):
        return path is not None or settings.get("model", {}).get("fetched") is not None
    try:
        return (folder := _find_model_files(settings)) is not None and _has_tags(folder)
    except (ConfigError, OSError):
        return False


@cache
def _has_tags(folder: Path) -> bool:
    return has_thinking_or_special_tags(folder)


def _changes_logits(settings: Settings) -> bool:
    try:
        return (folder := _find_model_files(settings)) is not None and has_logit_transform(folder)
    except (ConfigError, OSError):
        return False


def _runs_past_its_turn(settings: Settings) -> bool:
    try:
        folder = _find_model_files(settings)
        return folder is not None and _has_unlisted_turn_end(folder)
    except (ConfigError, OSError):
        return False


@cache
def _has_unlisted_turn_end(folder: Path) -> bool:
    return has_unlisted_turn_end(folder)


def _is_lora_in_bfloat16(settings: Settings) -> bool:
    dtype = settings.get("engine", {}).get("dtype")
    gpus = settings.get("resources", {}).get("gpus")
    return bool(settings.get("model", {}).get("lora_rank") and (dtype == "bfloat16" or (dtype == "auto" and gpus)))


def _has_templated_prompts(settings: Settings) -> bool:
    """Whether earlier releases added something to prompts of the trial, as far as its data are here."""
    task = settings.get("task", {})
    if task.get("name") not in ("math", "data"):
        return False
    from minrl.trainer.data.files import find_finished_prompt  # only here, because it brings pyarrow

    params = task.get("params") or {}
    held_out = params.get("eval") or []
    held_out = list(held_out.values()) if isinstance(held_out, Mapping) else held_out
    was_plain = task["name"] == "data" and params.get("chat") is False
    for name in [params.get("train"), *(held_out if isinstance(held_out, list) else [held_out])]:
        if isinstance(name, str) and os.path.exists(path := os.path.expanduser(name)):
            prompt = find_finished_prompt(Path(path).resolve(), str(params.get("question") or ""))
            if prompt and (not was_plain or BOS_MARK.match(prompt)):
                return True
    return False


def _had_changed_prompts(settings: Settings) -> bool:
    """Whether earlier releases changed the user's text in prompts of the trial, as far as its data are here."""
    task = settings.get("task", {})
    if task.get("name") not in ("math", "data"):
        return False
    params = task.get("params") or {}
    text = json.dumps(params, default=str)
    has_template = params.get("question_file") or "{{" in text or "{%" in text
    if not has_template and (task["name"], params.get("instruction")) != ("math", ""):
        return False
    from minrl.trainer.data.former_prompts import had_other_prompts  # only here, because it brings pyarrow

    return had_other_prompts(task["name"], text, Path.cwd())


def _had_other_data_settings(settings: Settings) -> bool:
    """Whether a setting for data meant something else up to minrl 0.7, as far as the trial's data are here."""
    task = settings.get("task", {})
    params = task.get("params") or {}
    if task.get("name") == "math":
        return params.get("chat", True) is None
    if task.get("name") != "data" or (params.get("system") is None and not params.get("instruction")):
        return False
    from minrl.trainer.data.former_prompts import has_text_that_settings_replace  # only here, because it brings pyarrow

    return has_text_that_settings_replace(json.dumps(params, default=str), Path.cwd())


def _may_have_mixed_sequences(settings: Settings) -> bool:
    if not settings.get("resources", {}).get("gpus") or settings.get("engine", {}).get("attention") == "sdpa":
        return False
    return has_recurrent_layers(_read_model_config(settings))


def _read_model_config(settings: Settings) -> Mapping[str, Any]:
    """The config.json of a pretrained model; empty if it is not here."""
    try:
        folder = _find_model_files(settings)
        return {} if folder is None else read_model_json(folder, "config.json")
    except (ConfigError, OSError):
        return {}


RESULTS_VERSIONS = (
    ResultsVersion(
        "bed64552b76a8447",
        "the first release",
        presets={
            "algorithm.normalize": ("batch_std",),
            "algorithm.kl_loss_type": ("k3",),
            "model.base.batch_size": (64,),
            "model.base.lr": (0.005, 0.0005),
            "model.base.warmup_steps": (30,),
            "model.base.skill_loss": (0.0,),
            "rollout.backend": ("transformers",),
        },
    ),
    ResultsVersion(
        "e8933508c950ba8b",
        "toy base models are trained by another procedure, and responses are sampled with other random numbers",
        presets={"model.fetched": ("smollm2_135m",), "model.path": (None,)},
    ),
    ResultsVersion(
        "3c7d1f5a90b2e648",
        "only the text after a model's thinking is graded, and rewards see tags that are special tokens",
        applies=_uses_tags,
    ),
    ResultsVersion(
        "a41f6c08d93e7b25",
        "LoRA in bfloat16 trains the merged weights that it samples from and saves",
        applies=_is_lora_in_bfloat16,
    ),
    ResultsVersion(
        "d20b7c94e15f3a68",
        "models that limit or scale their logits are trained on the distribution that they sample from",
        applies=_changes_logits,
    ),
    ResultsVersion(
        "6e85b1d07c2f49a3",
        "text that a model writes after the end of its turn is not graded",
        applies=_runs_past_its_turn,
    ),
    ResultsVersion(
        "f7b3049c5d1e82a6",
        "LoRA in bfloat16 keeps small updates, which rounding removed",
        applies=_is_lora_in_bfloat16,
    ),
    ResultsVersion(
        "92c5e7a1b04d6f38",
        "a prompt that already has a chat template gets no second template, instruction or BOS token",
        applies=_has_templated_prompts,
    ),
    ResultsVersion(
        "5b92e7a1c4d8f036",
        "with flash-attn, models with convolutions or recurrent layers mixed packed sequences",
        applies=_may_have_mixed_sequences,
    ),
    ResultsVersion(
        "c84a2f61e09b57d3",
        "prompts keep their request for an answer format and their backslashes, and templates read cells correctly",
        applies=_had_changed_prompts,
    ),
    ResultsVersion(
        "1e7a94c3b6f20d85",
        "task.params.system, instruction and chat mean the same with and without a reward function",
        applies=_had_other_data_settings,
    ),
)

# Settings do not show whether a custom task is multi-turn, so `RESULTS_VERSIONS` cannot select such trials.
EPISODE_VERSION = 2

# Labels for the training of base models, by the module of the task ("" for any other task). They are part of a base
# model's hash. Change a label when that training changes on purpose, and base models are trained again.
TOY_BASE_VERSIONS = {
    "": "6f1582e388ca7ee8",
    "trainer.tasks.arithmetic": "4b6df40ceb37f195",
    "trainer.tasks.math": "5aab11408e3dab00",
    "trainer.tasks.environments.verifiers_env": "e0dc768ba0efd085",
    "trainer.tasks.environments.reasoning_gym": "44bb14d192a07e94",
}
SFT_VERSIONS = {
    "": "760cb55bab017a7b",
    "trainer.tasks.arithmetic": "c7643d757dba3c26",
    "trainer.tasks.math": "ed18fd5005ad8a51",
    "trainer.tasks.environments.verifiers_env": "88ebe7ba266fcbd9",
    "trainer.tasks.environments.reasoning_gym": "0f29d6914c0d7571",
}


def current_results_version(settings: Settings | None = None) -> str:
    """The label of the current results of a trial. Trials with equal labels were computed in the same way.

    Without `settings`, it is the label of the last version that changed all trials.
    """
    return _applicable_versions(RESULTS_VERSIONS, settings)[-1].label


def current_version_labels() -> list[str]:
    """The labels that trials can get today."""
    labels = [version.label for version in RESULTS_VERSIONS]
    return labels[labels.index(current_results_version()) :]


def toy_training_version(task_module: str | None) -> str:
    """The label for the training of a toy base model on a task, which is part of that model's hash."""
    return _label_for_task(TOY_BASE_VERSIONS, task_module)


def sft_training_version(task_module: str | None) -> str:
    """The label for the fine-tuning of a pretrained model on a task, which is part of that model's hash."""
    return _label_for_task(SFT_VERSIONS, task_module)


def describe_version_changes(environment: Mapping[str, Any], settings: Settings | None = None) -> str | None:
    """Why a trial's results would be different today, for the user; None if they would not be.

    `environment` and `settings` are what the trial recorded.
    """
    label = str(environment.get("code_hash"))
    labels = [version.label for version in RESULTS_VERSIONS]
    if label not in labels:
        return "it was computed by a version between two releases"
    return (
        "; ".join(
            version.reason for version in _applicable_versions(RESULTS_VERSIONS[labels.index(label) + 1 :], settings)
        )
        or None
    )


def legacy_multi_turn_warnings(environment: Mapping[str, Any], metrics: Mapping[str, float]) -> list[str]:
    """A warning for a multi-turn trial that began before `EPISODE_VERSION`. metrics: its newest ones."""
    turns = metrics.get(keys.EPISODE_TURNS)
    has_only_prefixes = turns == 1 and metrics.get(keys.EPISODE_REPLY_TOKENS)
    if turns is None or has_only_prefixes or environment.get("episode_version", 1) >= EPISODE_VERSION:
        return []
    return [
        "an earlier version of minrl started this multi-turn trial, with other rules for rewards, ends of turns and "
        "branches. See docs/upgrading.md before you compare it with new trials"
    ]


def _applicable_versions(versions: Sequence[ResultsVersion], settings: Settings | None) -> list[ResultsVersion]:
    return [
        version
        for version in versions
        if version.applies is None or (settings is not None and version.applies(settings))
    ]


def _label_for_task(labels: Mapping[str, str], module: str | None) -> str:
    """The label for a task's module. A built-in task without an entry, added by a later release, gets its own label."""
    name = module or ""
    if name in labels or not name.startswith("trainer.tasks."):
        return labels.get(name, labels[""])
    return f"{labels['']}:{name}"
