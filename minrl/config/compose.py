"""Composes a trial's configuration from presets and a list of Hydra overrides.

Functions import OmegaConf and Hydra themselves, because commands on results import this module and rarely need them.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import fields, is_dataclass, replace
from enum import Enum
from functools import cache
from typing import TYPE_CHECKING, Any, cast, get_type_hints

from minrl.config.backslashes import check_no_lost_backslash
from minrl.config.bare_words import reject_bare_word
from minrl.config.chat_template import (
    CHAT_TEMPLATE_KEY,
    RESPONSE_TEMPLATE_KEY,
    TEMPLATE_NAMES,
    read_response_template_setting,
    read_template_setting,
)
from minrl.config.choices import Reward
from minrl.config.dependent_defaults import choose_dependent_defaults
from minrl.config.model import LORA_LR_FACTOR, TOY_SIZE_SETTINGS
from minrl.config.ported_settings import describe_ported_key
from minrl.config.preset_files import PRESET_GROUPS, compose_presets, copy_schema, list_presets
from minrl.config.reward_choice import can_train_on_scores
from minrl.config.schema import (
    FITTED_KEYS,
    TRUNKS_KEY,
    ModelConfig,
    TrialConfig,
    default_settings,
    needs_base_training,
)
from minrl.config.stored_settings import upgrade_settings
from minrl.config.validate import validate_config
from minrl.core.encodings import fix_surrogates
from minrl.core.errors import ConfigError, did_you_mean, first_error_line
from minrl.core.limits import check_override_nesting

if TYPE_CHECKING:
    from hydra.core.override_parser.types import Override
    from omegaconf import DictConfig

BASE_SEED_KEY = "model.base_seed"  # null means the trial's own seed
REWARD_KEY = "task.reward"

_SCALAR_TYPES = frozenset({str, int, float, bool, type(None)})
_PROGRAM_TEXTS = ("command", "resume", "evaluate", "metrics", "folder")
_CONFIG_CACHE: dict[str, TrialConfig] = {}  # by recorded content without seeds, because OmegaConf is slow
_DATA_KEY_PATTERN = re.compile(r"task\.params\.(train|eval)\b")
_KEY_PATTERN = re.compile(r"^[+~]{0,2}([A-Za-z_][\w./]*)")


def compose(overrides: Sequence[str]) -> TrialConfig:
    """The validated configuration that `overrides` describe, e.g. ``["scale=tiny", "algorithm=grpo", "seed=3"]``.

    Presets apply first, and then the single settings. Otherwise, later overrides win.
    A dictionary such as ``task.params={bits: 10}`` is merged with the preset's, like the single
    key ``task.params.bits=10``. ``~task.params.levels`` removes a key. ``model.base_seed=null`` means the trial's own
    seed if its base model is trained, so that each seed has its own base. A data file in ``task.params`` chooses a
    task that reads it. With ``task.reward``, a method that has a baseline trains on the score (`can_train_on_scores`).
    Raises `ConfigError` for an unknown preset, key or value, and for combinations that `validate_config` rejects.
    """
    return _to_validated_config(_compose_dict_config(overrides))


def compose_for_seeds(overrides: Sequence[str], seeds: Iterable[int]) -> dict[int, TrialConfig]:
    """`compose` for each of these seeds, in the time of one call."""
    content = _compose_dict_config(overrides)
    config = _to_validated_config(content)
    return {seed: _with_seed(content, config, seed) for seed in seeds}


def apply_overrides(config: TrialConfig, overrides: Sequence[str]) -> TrialConfig:
    """Applies `overrides` in order. A preset replaces its section, and a scale everything except the seed.

    Another sampler keeps lengths and temperature, and another engine the precision.
    Raises `ConfigError` like `compose`.
    """
    from omegaconf import OmegaConf
    from omegaconf.errors import OmegaConfBaseException

    overrides = list(map(fix_surrogates, overrides))
    for override in overrides:
        check_override_key(override)
    from_presets = _to_trial_config(
        _compose_dict_config([override for override in overrides if override_key(override) in PRESET_GROUPS])
    )
    content = OmegaConf.structured(config)
    try:
        for override in overrides:
            key = override_key(override)
            if key == "scale":
                content = OmegaConf.merge(OmegaConf.structured(from_presets), {"seed": content.seed})
            elif key == "rollout":
                content.rollout.backend = from_presets.rollout.backend
                content.rollout.sleep = from_presets.rollout.sleep
            elif key == "engine":
                content.engine = OmegaConf.structured(replace(from_presets.engine, dtype=content.engine.dtype))
            elif key in PRESET_GROUPS:
                content[key] = OmegaConf.structured(getattr(from_presets, key))
            else:
                _apply_override(content, override)
    except OmegaConfBaseException as error:
        raise ConfigError(_format_omegaconf_error(error)) from error
    return _to_validated_config(content)


def override_key(override: str) -> str:
    """The key in an override: ``rollout.n`` for ``rollout.n=8``, ``task.params.x`` for ``~task.params.x``."""
    return override.lstrip("+~").partition("=")[0]


def flatten_override(override: str) -> dict[str, Any]:
    """The values that a single setting gives, by their dotted keys. A key that it removes has None."""
    parsed = _parse_override(fix_surrogates(override))
    return _flatten_values(
        {override_key(override): None} if parsed.is_delete() else {parsed.key_or_group: parsed.value()}
    )


@cache
def flatten_preset(scale: str, group: str, name: str | None) -> Mapping[str, Any]:
    """The values of a group's section with this preset, by their dotted keys. None is the scale's own preset."""
    from omegaconf import OmegaConf

    choices = {"scale": scale} if name is None else {"scale": scale, group: name}
    for choice in choices.items():
        _check_preset_exists(*choice)
    return _flatten_values({group: OmegaConf.to_container(compose_presets(choices)[group], enum_to_str=True)})


def _flatten_values(content: Mapping[str, Any], prefix: str = "") -> dict[str, Any]:
    flat: dict[str, Any] = {}
    for key, value in content.items():
        if type(value) not in _SCALAR_TYPES and isinstance(value, Mapping):
            flat |= _flatten_values(value, f"{prefix}{key}.")
        else:
            flat[f"{prefix}{key}"] = value
    return flat


def check_unquoted_value(key: str, value: str, where: str) -> None:
    """Raises `ConfigError` for a word that would be read as text, but looks like null, true or false.

    A setting with a type reads ``no`` as false, and ``none`` may be one of its choices.
    """
    if key.startswith("task.params.") and key.endswith(".choices") and value.lower() in ("yes", "no"):
        return  # the texts of a multiple-choice question
    if is_free_form(key) or (value.lower() == "none" and not isinstance(default_settings().get(key, ""), str)):
        reject_bare_word(value, where)


def config_to_dict(config: TrialConfig) -> dict[str, Any]:
    """The configuration as nested dictionaries, with enumerations as text. This is written to config.yaml."""
    content = cast(dict[str, Any], to_plain_data(config))
    if config.model.path is not None:
        content["model"] = {name: value for name, value in content["model"].items() if name not in TOY_SIZE_SETTINGS}
    return content


def config_from_dict(content: Mapping[str, Any]) -> TrialConfig:
    """The inverse of `config_to_dict`, for recorded configurations. Raises `ConfigError` for invalid content."""
    program = content.get("program") if isinstance(content, Mapping) else None
    if isinstance(program, Mapping) and isinstance(program.get("command"), str):
        # These texts are for the shell. OmegaConf would read ${...} and ??? in them.
        texts: dict[str, Any] = {key: program[key] for key in _PROGRAM_TEXTS if isinstance(program.get(key), str)}
        if isinstance(values := program.get("values"), Mapping):
            texts["values"] = {str(name): str(value) for name, value in values.items()}
        config = config_from_dict({**content, "program": {key: program[key] for key in program.keys() - texts.keys()}})
        return replace(config, program=replace(config.program, **texts))
    _check_no_interpolation(str(content), "the recorded configuration")
    content = upgrade_settings(dict(content))  # a damaged file may contain only text
    seed, model = content.get("seed"), content.get("model")
    if not (isinstance(model, Mapping) and type(seed) is type(model.get("base_seed")) is int):
        return _merge_into_schema(content)
    without_seeds = {**content, "seed": 0, "model": {**model, "base_seed": 0}}
    cache_key = repr(without_seeds)
    if cache_key not in _CONFIG_CACHE:
        _CONFIG_CACHE[cache_key] = _merge_into_schema(without_seeds)
    config = _CONFIG_CACHE[cache_key]
    return replace(config, seed=seed, model=replace(config.model, base_seed=model["base_seed"]))


def _merge_into_schema(content: dict[str, Any]) -> TrialConfig:
    from omegaconf import OmegaConf
    from omegaconf.errors import OmegaConfBaseException

    try:
        merged = OmegaConf.unsafe_merge(copy_schema(), OmegaConf.create(_drop_defaults(content, TrialConfig())))
        config = cast(TrialConfig, OmegaConf.to_object(merged))
    except OmegaConfBaseException as error:
        raise ConfigError(_format_omegaconf_error(error)) from error
    return config


def _drop_defaults(content: dict[str, Any], defaults: Any) -> dict[str, Any]:
    """The entries that differ from those of a dataclass in value or type. OmegaConf then has few left to check."""
    changed = dict(content)
    for key, default in vars(defaults).items():
        if key not in content:
            continue
        if is_dataclass(default) and isinstance(content[key], dict):
            changed[key] = _drop_defaults(content[key], default)
        elif repr(content[key]) == repr(to_plain_data(default)):
            del changed[key]
    return changed


def flatten_config(config: TrialConfig) -> dict[str, str | int | float | bool | None]:
    """The configuration with dotted names (``algorithm.clip_ratio_high``), as the whole project uses them."""
    return flatten_config_dict(config_to_dict(config))


def flatten_config_dict(content: Mapping[str, Any]) -> dict[str, str | int | float | bool | None]:
    """`flatten_config` for the result of `config_to_dict`, or the content of a config.yaml."""
    values = _flatten_values(content)
    scalar = str | int | float | bool | None
    return {key: value if isinstance(value, scalar) else str(value) for key, value in values.items()}


def to_plain_data(value: Any) -> Any:
    """A deep copy as plain dictionaries, lists and values."""
    if is_dataclass(value) or isinstance(value, Mapping):
        items = value.items() if isinstance(value, Mapping) else vars(value).items()
        # Most items are scalars, for which the call would take ten times as long as this test.
        return {key: item if type(item) in _SCALAR_TYPES else to_plain_data(item) for key, item in items}
    if isinstance(value, list | tuple):
        return [to_plain_data(item) for item in value]
    return value.name if isinstance(value, Enum) else value


def _compose_dict_config(overrides: Sequence[str]) -> DictConfig:
    from omegaconf import OmegaConf
    from omegaconf.errors import OmegaConfBaseException

    overrides = list(map(fix_surrogates, overrides))
    for override in overrides:
        check_override_key(override)
    choices = list_preset_choices(overrides)
    keys = set(map(override_key, overrides))
    try:
        if "task" not in choices and "task.name" not in keys:
            choices |= _choose_dataset_task(choices, overrides)
        content = compose_presets(choices)
        preset_lora_rank = content.model.lora_rank
        for override in overrides:
            if override_key(override) not in PRESET_GROUPS:
                _apply_override(content, override)
    except OmegaConfBaseException as error:
        raise ConfigError(_format_omegaconf_error(error)) from error
    for key, value in choose_dependent_defaults(content, choices, keys).items():
        OmegaConf.update(content, key, value)
    if content.model.lora_rank and not preset_lora_rank and "optim.lr" not in keys:
        # Removes the rounding error of the product.
        content.optim.lr = float(f"{content.optim.lr * LORA_LR_FACTOR:.12g}")
    if content.task.reward is not None and "algorithm.reward" not in keys and can_train_on_scores(content.algorithm):
        content.algorithm.reward = Reward.score
    return content


def list_checker_task_overrides(overrides: Sequence[str]) -> list[str]:
    """The overrides that give a trial with a reward function the task that it would have without one."""
    keys = set(map(override_key, overrides))
    if not has_reward_function(overrides) or not _names_data_file(overrides) or keys & {"task", "task.name"}:
        return []
    scale = {group: name for group, name in list_preset_choices(overrides).items() if group == "scale"}
    scale_task = compose_presets(scale).task
    return [f"task.name={scale_task.name}" if "train" in scale_task.params else "task=math"]


def has_reward_function(overrides: Sequence[str]) -> bool:
    rewards = [override.partition("=")[2] for override in overrides if override_key(override) == REWARD_KEY]
    return bool(rewards) and rewards[-1] != "null"


def list_preset_choices(overrides: Sequence[str]) -> dict[str, str]:
    """The last preset of each group."""
    return {key: text.partition("=")[2] for text in overrides if (key := override_key(text)) in PRESET_GROUPS}


def _choose_dataset_task(choices: Mapping[str, str], overrides: Sequence[str]) -> dict[str, str]:
    """The preset that reads the data files in `overrides`. Empty if they name none, or if the scale's task fits."""
    if not _names_data_file(overrides):
        return {}
    if has_reward_function(overrides):
        return {"task": "data"}
    return {} if "train" in compose_presets(choices).task.params else {"task": "math"}


def _names_data_file(overrides: Sequence[str]) -> bool:
    mappings = (_parse_override(override).value() for override in overrides if override_key(override) == "task.params")
    return any(_DATA_KEY_PATTERN.match(override_key(override)) for override in overrides) or any(
        isinstance(params, dict) and params.keys() & {"train", "eval"} for params in mappings
    )


def _to_validated_config(content: DictConfig) -> TrialConfig:
    config = _to_trial_config(content)
    if config.model.path is not None:  # the sizes of a scale's toy model must not distinguish two trials
        defaults = {name: getattr(ModelConfig, name) for name in TOY_SIZE_SETTINGS}
        config = replace(config, model=replace(config.model, **defaults))
    for name in TEMPLATE_NAMES.intersection(config.model.chat_template_kwargs):
        raise ConfigError(f"model.chat_template_kwargs.{name} is not supported: set model.{name}")
    validate_config(config)
    return config


def _to_trial_config(content: DictConfig) -> TrialConfig:
    from omegaconf import OmegaConf
    from omegaconf.errors import OmegaConfBaseException

    try:
        config = cast(TrialConfig, OmegaConf.to_object(content))
    except OmegaConfBaseException as error:
        raise ConfigError(_format_omegaconf_error(error)) from error
    return _with_seed(content, config, config.seed)


def _with_seed(content: DictConfig, config: TrialConfig, seed: int) -> TrialConfig:
    """`config`, made from `content`, with another seed. A base seed that follows the trial's seed changes too."""
    from omegaconf import OmegaConf

    model = config.model
    if OmegaConf.is_interpolation(content.model, "base_seed"):  # a given model does not depend on the seed
        model = replace(model, base_seed=seed if needs_base_training(model) else ModelConfig.base_seed)
    return replace(config, seed=seed, model=model)


def _apply_override(content: Any, text: str) -> None:
    """Applies one override to `content`, like Hydra."""
    from omegaconf import OmegaConf

    override = _parse_override(text)
    if not override.is_delete():
        for word in _list_unquoted_texts(override._value):  # `value()` has lost the quotes
            check_unquoted_value(override.key_or_group, word, override_key(text))
        value = override.value()
        if override.key_or_group == BASE_SEED_KEY and value is None:
            value = "${seed}"  # resolved to the trial's seed later
        if override.key_or_group == CHAT_TEMPLATE_KEY and value is not None:
            value = read_template_setting(str(value))
        if override.key_or_group == RESPONSE_TEMPLATE_KEY and value is not None:
            value = read_response_template_setting(str(value))
        if override.key_or_group in (REWARD_KEY, "task.tools") and isinstance(value, list):
            value = ",".join(map(str, value))
        if (
            type(value) is int
            and value not in (0, 1)
            and isinstance(default_settings().get(override.key_or_group), bool)
        ):
            raise ConfigError(f"override {text!r}: {override.key_or_group} is true or false")
        OmegaConf.update(content, override.key_or_group, value, merge=True, force_add=True)
        if override.key_or_group in FITTED_KEYS:
            content.engine.fit_to_gpu = False
        if override.key_or_group == "task.correct_from":
            content.task.threshold_confirmed = content.task.correct_from == default_settings()["task.correct_from"]
        return
    parent_key, _, name = override.key_or_group.rpartition(".")
    parent = OmegaConf.select(content, parent_key)
    if parent is None or name not in parent:
        raise ConfigError(f"override {text!r}: there is no {override.key_or_group} to take out")
    del parent[name]


def _list_unquoted_texts(parsed: object) -> list[str]:
    if isinstance(parsed, dict | list):
        items = parsed.values() if isinstance(parsed, dict) else parsed
        return [text for item in items for text in _list_unquoted_texts(item)]
    return [parsed] if isinstance(parsed, str) else []


@cache
def _parse_override(text: str) -> Override:
    """Parses an override with a single value.

    Hydra's grammar also has ranges and choices, but those belong in a sweep file's axes. Text that the grammar cannot
    read, such as runs/grpo-n=8, is taken literally.
    """
    # Imported here because Hydra takes as long to import as everything else in this file, and choosing presets does not
    # need it.
    from hydra.core.override_parser.overrides_parser import OverridesParser
    from hydra.core.override_parser.types import Quote, QuotedString
    from hydra.errors import HydraException

    key, _, value = text.partition("=")
    candidates = [text]
    if _may_be_unquoted_string(key, value):
        candidates.append(f"{key}={QuotedString(value, Quote.single).with_quotes()}")
    for attempt, candidate in enumerate(candidates, 1):
        try:
            override = OverridesParser.create().parse_override(_with_force_add_prefix(candidate))
        except (HydraException, ValueError) as error:  # ValueError for a number with thousands of digits
            if attempt < len(candidates):
                continue
            hint = ": write keys without quotes" if re.search(r"""['"]\s*:""", value) else ""
            raise ConfigError(f"override {text!r} cannot be read ({first_error_line(error)}){hint}") from error
        if not override.is_sweep_override() or is_free_form(key.lstrip("+")):
            break  # otherwise it is text with a comma
    if override.package is not None or override.is_sweep_override():
        raise ConfigError(f"override {text!r} is not one key with one value, e.g. rollout.n=8")
    return override


def _may_be_unquoted_string(key: str, value: str) -> bool:
    """Whether `value` may be text without quotes: for a setting of type text, or in a free-form dictionary."""
    if is_free_form(key.lstrip("+"), inside=True):
        is_template = value.startswith(("{{", "{%", "{#")) or (value[:1] != "{" and "{{" in value)
        return is_template or value[:1] not in ("'", '"', "[", "{")
    return value[:1] not in ("'", '"') and key.lstrip("+") in _string_setting_keys()


@cache
def _string_setting_keys() -> frozenset[str]:
    """The settings whose type is text."""

    def keys(schema: Any) -> Iterator[str]:
        for name, field_type in get_type_hints(schema).items():
            if is_dataclass(field_type):
                yield from (f"{name}.{key}" for key in keys(field_type))
            elif field_type is str or field_type == str | None:
                yield name

    return frozenset(keys(TrialConfig))


def check_override_key(override: str) -> None:
    """Raises `ConfigError` for a key that is not in the schema, and suggests the nearest one.

    Hydra's own error fills a page.
    """
    check_override_nesting(override)
    _check_no_interpolation(override, f"override {override!r}")
    if (quoted := override.partition("=")[0]) != (bare := re.sub("['\"]", "", quoted)):
        raise ConfigError(f"override {override!r}: write the key without quotes, {bare}=...")
    match = _KEY_PATTERN.match(override)
    is_free_form_entry = match is not None and is_free_form(match.group(1), inside=True)
    if match is None or ("=" not in override and not (override.startswith("~") and is_free_form_entry)):
        raise ConfigError(f"override {override!r} is not of the form key=value, e.g. algorithm=grpo or rollout.n=8")
    key = match.group(1)
    check_no_lost_backslash(override)
    if override.startswith("~") and not is_free_form_entry:
        free_form_names = f"{', '.join(FREE_FORM_SETTINGS[:-1])} or {FREE_FORM_SETTINGS[-1]}"
        raise ConfigError(f"override {override!r}: only entries of {free_form_names} can be taken out")
    if key.partition(".")[0] == "program":  # a sweep file may set this only with the user's consent
        raise ConfigError(f"override {override!r}: a sweep file names its trainer with the key `command`")
    if key == TRUNKS_KEY:  # it could name code that nobody has allowed
        raise ConfigError(
            f"override {override!r}: minrl writes this setting itself; set trainer.start_from=VARIANT@STEP"
        )
    if key in PRESET_GROUPS:
        _check_preset_exists(key, override.split("=", 1)[1])
    elif not is_free_form(key) and key not in _all_setting_keys():
        raise ConfigError(
            "unknown key "
            f"{key!r}{describe_ported_key(key) or did_you_mean(key, [*PRESET_GROUPS, *_all_setting_keys()])}"
        )


def _check_no_interpolation(text: str, where: str) -> None:
    """Raises `ConfigError` for ``${...}``, which OmegaConf replaces by settings or environment variables."""
    if "${{" in text:
        raise ConfigError(f'{where}: a setting cannot contain ${{. In a template, write {{{{"$"}}}}{{{{column}}}}')
    if "${" in text:
        raise ConfigError(
            f"{where}: ${{...}} is not filled in, so write the value itself ({BASE_SEED_KEY}=null is the trial's own "
            "seed). In LaTeX, put a space after the dollar sign: $ {x}$"
        )


def _with_force_add_prefix(override: str) -> str:
    """Prefixes ``++`` to an override of a free-form dictionary, because Hydra requires it for new keys.

    The code that reads such a dictionary checks its keys. Hydra accepts a name with a slash, such as a metric, only as
    the key of a dictionary.
    """
    key, _, value = override.lstrip("+").partition("=")
    if not is_free_form(key):
        return override
    parent_key = next(name for name in FREE_FORM_SETTINGS if is_free_form(key) and key.startswith(name))
    if "/" in key:
        return f"++{parent_key}={{{key.removeprefix(f'{parent_key}.')}: {value}}}"
    return f"++{key}={value}"


def _check_preset_exists(group: str, name: str) -> None:
    if name not in list_presets(group):
        known = list_presets(group)
        raise ConfigError(f"unknown {group} {name!r}{did_you_mean(name, known)}; known: {', '.join(known)}")


@cache
def _all_setting_keys() -> Sequence[str]:
    """All keys of the schema. Cached, because reading the types takes longer than applying an override."""
    return _leaf_keys(TrialConfig)


def _leaf_keys(schema: Any) -> list[str]:
    hints = get_type_hints(schema)
    keys: list[str] = []
    for field in fields(schema):
        field_type = hints[field.name]
        keys += [f"{field.name}.{key}" for key in _leaf_keys(field_type)] if is_dataclass(field_type) else [field.name]
    return keys


def _format_omegaconf_error(error: Exception) -> str:
    """The first line of an error from Hydra or OmegaConf. The other lines repeat the configuration."""
    cause = error.__cause__ or error
    lines = [line.strip() for line in str(cause).splitlines() if line.strip()]
    key = next((line.removeprefix("full_key: ") for line in lines if line.startswith("full_key: ")), None)
    return f"{key}: {lines[0]}" if key else lines[0]


# --- free form --------------------------------------------------------------------------------------------------------
# Settings that are dictionaries with any keys, such as the parameters of a task.


FREE_FORM_SETTINGS = (
    "task.params",
    "trainer.stop_at",
    "trainer.stop_below",
    "task.reward_params",
    "task.tool_params",
    "algorithm.advantage_params",
    "algorithm.loss_params",
    "model.chat_template_kwargs",
    "algorithm.step_params",
    "optim.optimizer_params",
    "model.others",
    "task.data",
)


def is_free_form(key: str, inside: bool = False) -> bool:
    """Whether `key` is a free-form dictionary, or a key in one. With `inside`, only the latter counts."""
    return any(key.startswith(f"{name}.") or (key == name and not inside) for name in FREE_FORM_SETTINGS)
