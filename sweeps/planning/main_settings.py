"""The settings that a file from `minrl init` always shows: model, data, response length, batch and learning rate.

Those that the sweep does not set are shown as comments. As overrides, they would stop following the scale and LoRA.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from minrl.core.values import format_scalar
from minrl.sweeps.file.changes import DATA_KEY
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.file.writing import format_inactive_override
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.compose import compose, flatten_config, override_key
from minrl.trainer.config.response_length import (
    DATASET_RESPONSE_LENGTH,
    RESPONSE_LENGTH_KEY,
    replaces_generated_problems,
)

MODEL_KEY = "model.path"
FINAL_PROBLEMS_KEY = "evaluation.final_problems"
MAIN_SETTINGS = {
    MODEL_KEY: "the model: a name on the Hugging Face Hub, or a folder",
    DATA_KEY: "the training data",
    RESPONSE_LENGTH_KEY: "tokens; longer responses are cut off",
    "rollout.prompts_per_step": "the batch: problems in a step",
    "rollout.n": "responses to each problem",
    "optim.lr": "the learning rate",
    "trainer.steps": "the length of the training",
}


def adapt_to_dataset(spec: SweepSpec) -> tuple[SweepSpec, list[str]]:
    """Replaces limits that the scale has chosen for its generated problems, unless the sweep sets them.

    Returns the sweep, and a note for each added setting.
    """
    if spec.program is not None:
        return spec, []
    config = compose([f"scale={spec.scale}", *spec.overrides, *next(iter(spec.variants.values()))])
    if not replaces_generated_problems(config):
        return spec, []
    reasons = {}
    if config.rollout.max_response_length < DATASET_RESPONSE_LENGTH:
        reasons[f"{RESPONSE_LENGTH_KEY}={DATASET_RESPONSE_LENGTH}"] = (
            f"scale {spec.scale} allows only {config.rollout.max_response_length} tokens. A lower limit trains faster"
        )
    if not config.resources.gpus and config.evaluation.final_k and config.evaluation.problems:
        reasons[f"{FINAL_PROBLEMS_KEY}={config.evaluation.problems}"] = (
            "all held-out problems can take hours on a CPU. More problems are more precise"
        )
    set_keys = {*map(override_key, spec.overrides), *_list_varied_keys(spec)}
    added = [setting for setting in reasons if override_key(setting) not in set_keys]
    notes = [f"added {setting} for your data, because {reasons[setting]}" for setting in added]
    return replace(spec, overrides=(*added, *spec.overrides)), notes


def describe_main_settings(spec: SweepSpec, trials: Sequence[PlannedTrial]) -> list[str]:
    """The comments for the end of `overrides`, without their ``#``. A custom trainer has none of these settings."""
    if spec.program is not None:
        return []
    configs = [flatten_config(trial.config) for trial in trials if trial.identity.seed == spec.seeds[0]]
    shown_keys = set(map(override_key, spec.overrides))
    varied_keys = _list_varied_keys(spec)
    descriptions, inactive = [], []
    for key, meaning in MAIN_SETTINGS.items():
        values = list(dict.fromkeys(format_scalar(config.get(key)) for config in configs))
        if key in varied_keys or len(values) > 1:
            descriptions.append(f"{key} depends on the variant: {', '.join(values)}.")
        elif key == MODEL_KEY and values == ["null"]:
            descriptions.append(f"The model is a toy {configs[0]['model.architecture']}, which minrl trains first.")
        elif key == DATA_KEY and values == ["null"]:
            descriptions.append(f"The data are the problems of the task {configs[0]['task.name']}.")
            descriptions.append(_advise_on_data(spec, trials[0].config))
        elif key not in shown_keys:
            inactive.append(format_inactive_override(f"{key}={values[0]}", meaning))
    if all(trial.config.task.params.get("train") and not trial.config.task.params.get("eval") for trial in trials):
        descriptions.append("minrl holds out a part of the data. For your test set, add task.params.eval.test=FILE.")
    if not inactive:
        return descriptions
    return [*descriptions, "These values apply now. To change one, remove its first # and edit it.", *inactive]


def _list_varied_keys(spec: SweepSpec) -> set[str]:
    return {*spec.axes, *(override_key(setting) for settings in spec.variants.values() for setting in settings)}


def _advise_on_data(spec: SweepSpec, config: TrialConfig) -> str:
    if config.model.path is None:
        return f"For a pretrained model, run `minrl init` with --scale smollm2_135m or one_gpu, and {DATA_KEY}=FILE."
    if any(override_key(override).partition(".")[0] == "task" for override in spec.overrides):
        return f"For your data, replace the settings of the task with {DATA_KEY}=FILE."
    return f"For your data, add {DATA_KEY}=FILE."
