"""The settings that a file from `minrl init` always shows: model, data, response length, batch and learning rate.

Those that the sweep does not set are shown as comments. As overrides, they would stop following the scale and LoRA.
"""

from collections.abc import Sequence

from minrl.config import TrialConfig
from minrl.config.compose import flatten_config, override_key
from minrl.core.values import format_scalar
from minrl.sweeps.file.changes import DATA_KEY
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.file.writing import format_inactive_override
from minrl.sweeps.planning.trials import PlannedTrial

MODEL_KEY = "model.path"
MAIN_SETTINGS = {
    MODEL_KEY: "the model: a name on the Hugging Face Hub, or a folder",
    DATA_KEY: "the training data",
    "rollout.max_response_length": "tokens; longer responses are cut off",
    "rollout.prompts_per_step": "the batch: problems in a step",
    "rollout.n": "responses to each problem",
    "optim.lr": "the learning rate",
    "trainer.steps": "the length of the training",
}


def suggest_search(spec: SweepSpec, trials: Sequence[PlannedTrial]) -> str:
    """Lines for the end of the file, if its variants share a learning rate that they could search."""
    key = "optim.lr_scale"
    has_rate = key in spec.trainer.list_settings(trials[0].config)
    if (
        not has_rate
        or len(spec.variants) < 2
        or spec.search
        or not _list_varied_keys(spec).isdisjoint({key, "optim.lr"})
    ):
        return ""
    return (
        "\n# A shared learning rate can favour one variant. To give each its best one, remove the # of the next line.\n"
        f"# search: {{{key}: [0.333, 1, 3]}}\n"
    )


def describe_main_settings(spec: SweepSpec, trials: Sequence[PlannedTrial]) -> list[str]:
    """The comments for the end of `overrides`, without their ``#``."""
    if "trainer.steps" not in spec.trainer.list_settings(trials[0].config):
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
    return {*spec.all_axes, *(override_key(setting) for settings in spec.variants.values() for setting in settings)}


def _advise_on_data(spec: SweepSpec, config: TrialConfig) -> str:
    if config.model.path is None:
        return f"For a pretrained model, run `minrl init` with --scale smollm2_135m or one_gpu, and {DATA_KEY}=FILE."
    if any(override_key(override).partition(".")[0] == "task" for override in spec.overrides):
        return f"For your data, replace the settings of the task with {DATA_KEY}=FILE."
    return f"For your data, add {DATA_KEY}=FILE."
