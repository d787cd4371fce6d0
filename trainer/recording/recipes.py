"""A *recipe* is all that decides a trial's results: its settings, and the hashes of its data, models and code.

Two trials are the same if their recipes do not differ. Ids play no part in this, so defaults and presets can change.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property
from pathlib import Path
from typing import Any, NamedTuple

from minrl.config import TrialConfig
from minrl.config.choices import Dtype, Schedule
from minrl.config.machine import find_local_model_folder
from minrl.config.schema import CHOICE_SECTIONS, custom_function_names, operational_settings
from minrl.config.trainings import TRAINING_SEPARATOR, iter_trainings, list_unlabelled_references, training_to_dict
from minrl.core.file_hashes import hash_json
from minrl.core.masking import mask_certain_secrets, mask_secrets
from minrl.core.package import stored_name
from minrl.core.values import format_scalar, is_lossless_to_format
from minrl.records.environment import TrialEnvironment
from minrl.records.hidden_edits import find_hidden_edits, read_hidden_edits
from minrl.trainer.custom_code.loading import split_function_names
from minrl.trainer.custom_code.parameter_defaults import read_parameter_defaults
from minrl.trainer.custom_code.static_analysis import settings_read_by_custom_code
from minrl.trainer.custom_code.task_loading import canonical_task_name
from minrl.trainer.recording.content_hashes import pretrained_model_hash
from minrl.trainer.recording.input_hashes import MODULE_PREFIX, hash_trial_inputs

MODEL_INPUT = "model.path"  # the label of a model's folder among the inputs
_FUNCTION_SETTINGS = ("task.reward", "task.correct_by", "task.tools", "task.environment")
_masked_sections: dict[str, Mapping[str, Any]] = {}  # by their name and content


class SettingRules(NamedTuple):
    """What a planned trial's code says about its settings. A stored trial needs none, so none of its code runs.

    defaults: those of the parameters of its functions and its task.
    harmless: the settings and sections that can change while a trial is kept. They change no step that it has taken.
    numbers: the settings that are texts, but stand for numbers. Their spelling does not count.
    """

    defaults: Mapping[str, Any] = {}
    harmless: frozenset[str] = frozenset()
    numbers: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Recipe:
    """What a trial was trained with, or is to be trained with.

    inputs: hashes by label (`hash_trial_inputs`). An input that a stored trial has not recorded is missing.
    former: other values with which a stored trial has also been trained (`records.hidden_edits`).
    """

    config: TrialConfig
    inputs: Mapping[str, str]
    rules: SettingRules = field(default=SettingRules())
    former: Mapping[str, Any] = field(default_factory=dict)

    @cached_property
    def settings(self) -> dict[str, Any]:
        """The effective values by dotted name, of all its trainings. Only certain secrets are masked."""
        return _list_effective_settings(self.config)

    @staticmethod
    def sketch(content: Mapping[str, Any]) -> frozenset[tuple[str, Any]]:
        """A few settings of `config_to_dict`, to rule out most trials quickly. Equal recipes have equal sketches."""
        return frozenset(
            (f"{section}.{name}", value)
            for section in ("algorithm", "optim", "rollout")
            for name, value in content[section].items()
            if isinstance(value, int | float) and f"{section}.{name}" not in operational_settings()
        )


def build_recipe(config: TrialConfig) -> Recipe:
    """The recipe of a trial that starts now. Raises `ConfigError` for a task, a model or data that cannot be read."""
    inputs = hash_trial_inputs(config)
    if find_local_model_folder(config.model.path) is not None:
        inputs[MODEL_INPUT] = str(pretrained_model_hash(config.model))
    defaults: dict[str, Any] = {}
    harmless: set[str] = set()
    for prefix, trial in iter_trainings(config):
        defaults |= {prefix + key: value for key, value in read_parameter_defaults(trial).items()}
        harmless |= {prefix + key for key in _list_harmless_settings(trial)}
    return Recipe(config, inputs, SettingRules(defaults, frozenset(harmless)))


def read_recipe(config: TrialConfig, environment: TrialEnvironment) -> Recipe:
    """The recipe of a stored trial, from its config.yaml and its environment.json. Runs none of its code."""
    inputs = dict(environment.get("inputs", {}).get("hashes", {}))
    if model_hash := environment.get("model_contents"):
        inputs[MODEL_INPUT] = model_hash
    return Recipe(config, inputs, former=read_hidden_edits(environment))


def diff_settings(stored: Recipe, planned: Recipe) -> dict[str, tuple[Any, Any]]:
    """The settings in which the two differ, with both values. Harmless ones do not count.

    A parameter that is not set has its default. Two paths are equal if they name the same content. An archive has
    only the mask of a guessed secret, whose hash shows whether it is the planned value.
    """
    if stored.config == planned.config and not stored.former:
        return {}
    differences = _diff_values(stored.settings, stored, planned)
    if stored.former:
        former = {key: value for key, value in stored.former.items() if key in stored.settings}
        differences |= _diff_values(stored.settings | former, stored, planned)
    return differences


def _diff_values(values: Mapping[str, Any], stored: Recipe, planned: Recipe) -> dict[str, tuple[Any, Any]]:
    old, new = {**planned.rules.defaults, **values}, {**planned.rules.defaults, **planned.settings}
    return {
        key: (old.get(key), new.get(key))
        for key in {**old, **new}
        if old.get(key, ...) != new.get(key, ...)
        and not _is_harmless(key, planned)
        and _normalize(key, old.get(key, ...), stored, planned) != _normalize(key, new.get(key, ...), planned, planned)
        and old.get(key, ...) != mask_secrets(new.get(key, ...), key)
    }


def list_hidden_edits(stored: Recipe, planned: Recipe) -> list[str]:
    """Those of `diff_settings` that minrl 0.9 may have missed. Its ids and plans do not prove that these are equal."""
    hidden = {**find_hidden_edits(stored.settings, planned.settings), **stored.former}
    return [key for key in diff_settings(stored, planned) if key in hidden] if hidden else []


def diff_inputs(stored: Recipe, planned: Recipe) -> list[str]:
    """The labels of the data, models and code that have changed. What the stored trial has not recorded is left out."""
    return [label for label, digest in planned.inputs.items() if stored.inputs.get(label, digest) != digest]


def is_same_recipe(stored: Recipe, planned: Recipe) -> bool:
    """Whether they do not differ, and the stored trial has recorded all inputs. Reusing its steps needs this proof."""
    has_all_inputs = set(planned.inputs.values()) <= set(stored.inputs.values())
    return has_all_inputs and not diff_inputs(stored, planned) and not diff_settings(stored, planned)


def hash_recipe(recipe: Recipe) -> str:
    """16 hex digits that differ between different recipes. Harmless settings do not count.

    Trial ids are public, so a guessed secret counts by its private hash.
    """
    settings = {**recipe.rules.defaults, **recipe.settings}
    named = {
        key: mask_secrets(_normalize(key, value, recipe, recipe), key)
        for key, value in settings.items()
        if not _is_harmless(key, recipe)
    }
    return hash_json([named, sorted(recipe.inputs.values())])


def replace_paths_by_hashes(key: str, value: Any, recipe: Recipe) -> Any:
    """The value with hashes in place of the paths of data, models and grading code, because these may move."""
    if isinstance(value, list):  # the files' names are those of held-out sets
        return [
            [Path(item).name, replace_paths_by_hashes(key, item, recipe)] if isinstance(item, str) else item
            for item in value
        ]
    if isinstance(value, Mapping):
        return {name: replace_paths_by_hashes(f"{key}.{name}", item, recipe) for name, item in value.items()}
    if not isinstance(value, str):
        return value
    setting = key.rpartition(TRAINING_SEPARATOR)[2]
    if setting in _FUNCTION_SETTINGS:
        names = (name.partition(":") for name in split_function_names(value))
        return [f"{recipe.inputs.get(MODULE_PREFIX + module, module)}:{function}" for module, _, function in names]
    return recipe.inputs.get(f"{setting}={value}") or recipe.inputs.get(key, value)


def iter_leaves(content: Mapping[str, Any], path: tuple[str, ...] = ()) -> Iterator[tuple[tuple[str, ...], Any]]:
    """The values of nested dictionaries by their path. An empty dictionary has none."""
    for key, value in content.items():
        if isinstance(value, Mapping):
            yield from iter_leaves(value, (*path, key))
        else:
            yield (*path, key), value


def _list_effective_settings(config: TrialConfig) -> dict[str, Any]:
    settings: dict[str, Any] = {}
    for prefix, trial in iter_trainings(config):
        content = {name: section for name, section in training_to_dict(trial).items() if name not in CHOICE_SECTIONS}
        values = flatten_masked(content)
        values["task.name"] = canonical_task_name(trial.task.name)
        values |= {setting: stored_name(name) for setting, name in custom_function_names(trial).items()}
        values |= list_unlabelled_references(trial)
        values["task.prompt_in_solution_str"] = bool(trial.task.prompt_in_solution_str)
        values["resources.gpus"] = trial.resources.gpus > 0
        if trial.engine.dtype is Dtype.auto:
            values["engine.dtype"] = Dtype.bfloat16.name if trial.resources.gpus else Dtype.float32.name
        settings |= {prefix + key: value for key, value in values.items()}
    return settings


def flatten_masked(content: Mapping[str, Any]) -> dict[str, Any]:
    """Masking is slow, and the trials of a sweep share most sections. So each section is masked once."""
    settings: dict[str, Any] = {}
    for name, section in content.items():
        key = repr((name, section))
        if key not in _masked_sections:
            _masked_sections[key] = {
                ".".join(map(str, path)): value for path, value in iter_leaves(mask_certain_secrets({name: section}))
            }
        settings |= _masked_sections[key]
    return settings


def _list_harmless_settings(config: TrialConfig) -> set[str]:
    """The `OPERATIONAL` settings, except those that custom code reads.

    The number of steps also counts if offline training samples once for all steps, or if a decay of the learning rate
    ends at the last step.
    """
    harmless = set(operational_settings()) - settings_read_by_custom_code(config)
    if config.rollout.refresh_every is None or config.optim.schedule is not Schedule.constant:
        harmless.discard("trainer.steps")
    return harmless


def _is_harmless(key: str, recipe: Recipe) -> bool:
    return not recipe.rules.harmless.isdisjoint(_list_enclosing_settings(key))


@cache
def _list_enclosing_settings(key: str) -> tuple[str, ...]:
    """``task.params`` and ``task.params.bits`` for the latter."""
    parts = key.split(".")
    return tuple(".".join(parts[:length]) for length in range(2, len(parts) + 1))


def _normalize(key: str, value: Any, recipe: Recipe, planned: Recipe) -> Any:
    """One form for all ways to write a value of `recipe`."""
    if key in planned.rules.numbers and isinstance(value, str) and is_lossless_to_format(value):
        return format_scalar(value)
    return replace_paths_by_hashes(key, value, recipe)
