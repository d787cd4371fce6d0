"""Tabulates the settings with which the compared trials have trained, from what each of them has recorded.

`_DESCRIPTIONS` has what every paper needs. Any other setting gets a row if the variants differ in it, or if the sweep
file sets it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from math import inf, isclose, isfinite
from pathlib import PurePath
from typing import Any, NamedTuple

import pandas as pd

from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.benchmark_parts import HELD_OUT_DATA
from minrl.analysis.measures.cumulative_cost import pivot_metric_by_step
from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import IGNORED_SETTINGS, is_studied_setting
from minrl.analysis.runs.contents import is_standard_setting, name_setting_column
from minrl.analysis.runs.frames import NON_CONFIG_COLUMNS, format_setting_value
from minrl.analysis.runs.stores.history import matches_any_glob
from minrl.config.choices import LossAggMode
from minrl.config.differing_settings import select_differing_settings
from minrl.core import keys
from minrl.core.masking import mask_secrets
from minrl.core.values import pluralize
from minrl.records.plan import EMPTY_PLAN

Settings = Mapping[str, Any]  # those of one run, without the ones that it has not set
_UNSET = "none"
_PRESET_SECTIONS = ("algorithm", "rollout", "engine")  # the model and the task have separate rows
_CLIP_RANGE, _LEARNING_RATE = "Clip range", "Learning rate"
LR, LR_SCALE = "optim.lr", "optim.lr_scale"
_AGGREGATIONS: dict[str, str] = {
    LossAggMode.token_mean: "averaged over all tokens",
    LossAggMode.seq_mean_token_mean: "divided by each response's length, and averaged over the responses",
    LossAggMode.seq_mean_token_sum: "summed over each response's tokens, and averaged over the responses",
    LossAggMode.constant: "divided by the length limit, and averaged over the responses",
}

# The words for settings that get a row only if they differ. The others stand under their names.
_TITLES = {
    LR: "Unscaled learning rate",
    LR_SCALE: "Learning rate multiplier",
    "algorithm.sign": "Trained advantages",
    "algorithm.keep_all_correct": "Use of all-correct groups",
    "algorithm.keep_all_wrong": "Use of all-wrong groups",
    "algorithm.ratio": "Importance ratio",
    "algorithm.entropy_coeff": "Entropy coefficient",
    "algorithm.kl_reward_coef": "KL coefficient in the reward",
}


@dataclass(frozen=True)
class SettingRow:
    """One setting, with its value in words for each variant that has it."""

    name: str
    by_variant: Mapping[str, str]

    @property
    def differs(self) -> bool:
        return len(set(self.by_variant.values())) > 1


class _Description(NamedTuple):
    """name: that of its row. keys: the settings that it puts into words, or their prefixes with a final dot."""

    name: str
    keys: Sequence[str]
    describe: Callable[[Settings], str]

    def covers(self, key: str) -> bool:
        return any(key == own or (own.endswith(".") and key.startswith(own)) for own in self.keys)


def list_standard_settings(runs: Runs, table: pd.DataFrame) -> list[SettingRow]:
    """table: the runs of minrl's trainer, by run_id. A setting that no run has recorded is left out."""
    peaks = _read_largest_values(runs, keys.ACTOR_LR, table)
    defaults = _read_function_defaults(runs)
    by_run = [
        {**defaults.get(settings.get("trial_id", ""), {}), **settings, keys.ACTOR_LR: peak}
        for settings, peak in zip(_read_settings(table), peaks, strict=True)
    ]
    rows = {description.name: _build_row(description, by_run) for description in _DESCRIPTIONS}
    if any(settings.get("algorithm.loss") for settings in by_run):
        rows[_CLIP_RANGE] = replace(rows[_CLIP_RANGE], name=f"{_CLIP_RANGE} of the built-in loss")
    for key in _list_differing_keys(runs, table, by_run):
        row = _build_row(_read(_TITLES.get(key, key), key), by_run)
        stated = (rows[description.name] for description in _DESCRIPTIONS if description.covers(key))
        if not any(_tells_apart(other, row) for other in stated):
            rows[key] = row
    rows = {key: row for key, row in rows.items() if set(row.by_variant.values()) - {_UNSET}}
    for key in _list_keys_of_file(runs, table):
        if not any(description.name in rows for description in _DESCRIPTIONS if description.covers(key)):
            rows.setdefault(key, _build_row(_read(_TITLES.get(key, key), key), by_run))
    return [*rows.values(), *_list_shared_presets(runs, table)]


def list_program_settings(table: pd.DataFrame) -> list[SettingRow]:
    """All values that the sweep file gives a custom trainer. table: its runs."""
    by_run = _read_settings(table)
    columns = sorted({key for settings in by_run for key in settings if name_setting_column(key) != key})
    return [_build_row(_read(name_setting_column(column), column), by_run) for column in columns]


def name_setting_in_words(key: str) -> str:
    """``the KL coefficient`` for ``algorithm.kl_loss_coef``. A setting without a row of its own keeps its key."""
    titles = {description.keys[0]: description.name for description in _DESCRIPTIONS if len(description.keys) == 1}
    title = {**titles, **_TITLES, LR: _LEARNING_RATE}.get(key)
    return f"the {lower_title(title)}" if title else key


def lower_title(name: str) -> str:
    """``clip range`` for ``Clip range``. ``KL coefficient`` and ``LoRA`` stay."""
    return name.lower() if name == name.capitalize() else name


def describe_generated_tokens(runs: Runs, table: pd.DataFrame) -> str:
    """The range over the finished runs of `table`; "" unless all have logged it."""
    tokens = _read_largest_values(runs, keys.PERF_GENERATED_TOKENS, table[table["state"] == "done"])
    if tokens.empty or tokens.isna().any():
        return ""
    return " to ".join(dict.fromkeys(f"{value:,.0f}" for value in (tokens.min(), tokens.max())))


def _read_settings(table: pd.DataFrame) -> list[dict[str, Any]]:
    by_run = [{str(key): value for key, value in row.items() if not pd.isna(value)} for row in table.to_dict("records")]
    return [mask_secrets(settings) | {"variant": settings["variant"]} for settings in by_run]


def _read_function_defaults(runs: Runs) -> dict[str, dict[str, float]]:
    plans = (part.plan or EMPTY_PLAN for part in runs.pooled_from or (runs,))
    return {trial: own for plan in plans for trial, own in plan.get("function_defaults", {}).items()}


def _read_largest_values(runs: Runs, key: str, table: pd.DataFrame) -> pd.Series[float]:
    return pivot_metric_by_step(runs, key).max().reindex(table.index).astype(float)


def _list_differing_keys(runs: Runs, table: pd.DataFrame, by_run: Sequence[Settings]) -> Iterator[str]:
    """Seeds and the settings of a machine do not count."""
    recorded = (keys.PARAM_BASE_WEIGHTS, keys.PARAM_CONTENTS, *NON_CONFIG_COLUMNS)
    columns = [key for key in map(str, table) if key not in recorded and is_standard_setting(key)]
    by_variant: dict[str, dict[str, str]] = {}
    for key in columns:
        for variant, text in _build_row(_read(key, key), by_run).by_variant.items():
            by_variant.setdefault(variant, {})[key] = text
    differing = next(iter(select_differing_settings(by_variant).values()), {})
    return (key for key in differing if is_studied_setting(runs, key))


def _list_shared_presets(runs: Runs, table: pd.DataFrame) -> Iterator[SettingRow]:
    """A row for each preset that all variants get from their sweep file. Other rows show where variants differ."""
    plans = [part.plan or EMPTY_PLAN for part in runs.pooled_from or (runs,)]
    for section in _PRESET_SECTIONS:
        names = {
            dict(text.partition("=")[::2] for text in (*plan.get("overrides", ()), *overrides)).get(section)
            for plan in plans
            for variant, overrides in plan.get("variants", {}).items()
            if variant in set(table["variant"])
        }
        if len(names) == 1 and (name := names.pop()):
            by_variant = dict.fromkeys(map(str, table["variant"]), format_stated_value(name))
            yield SettingRow(f"{section.capitalize()} preset", by_variant)


def _list_keys_of_file(runs: Runs, table: pd.DataFrame) -> Iterator[str]:
    """The settings of training that the sweep files set for these runs, also to null or to their default."""
    variants, columns = set(table["variant"]), list(map(str, table))
    for plan in (part.plan or EMPTY_PLAN for part in runs.pooled_from or (runs,)):
        own = [overrides for variant, overrides in plan.get("variants", {}).items() if variant in variants]
        assignments = (
            text.lstrip("+~").partition("=") for text in chain(plan.get("overrides", ()) if own else (), *own)
        )
        given = {name: value for name, _, value in assignments} | dict.fromkeys(runs.axes if own else (), "")
        for name, value in given.items():
            parts = [column for column in columns if column == name or column.startswith(f"{name}.")]
            is_training = "." in name and is_standard_setting(name) and not name.startswith("evaluation.")
            if is_training:
                if not parts and value == "null":
                    parts = [name]
                yield from (key for key in parts if not matches_any_glob(key, IGNORED_SETTINGS))


def _build_row(description: _Description, by_run: Sequence[Settings]) -> SettingRow:
    """A variant with runs at several values gets ``4 or 8``."""
    texts: dict[str, dict[str, None]] = {}
    for settings in by_run:
        texts.setdefault(str(settings["variant"]), {})[description.describe(settings) or _UNSET] = None
    return SettingRow(description.name, {variant: join_with_conjunction(own, "or") for variant, own in texts.items()})


def _tells_apart(row: SettingRow, other: SettingRow) -> bool:
    """Whether `row` has different values for all variants that differ in `other`."""
    pairs = {(text, other.by_variant[variant]) for variant, text in row.by_variant.items()}
    return len(pairs) == len(set(row.by_variant.values()))


def _read(name: str, *settings: str) -> _Description:
    """The row with the first of these settings that a run has."""
    return _Description(
        name, settings, lambda run: next((format_stated_value(run[key]) for key in settings if key in run), "")
    )


def _read_choice(name: str, key: str) -> _Description:
    """``group mean`` for ``group_mean``."""
    return _Description(name, (key,), lambda run: str(run.get(key, "")).replace("_", " "))


def format_stated_value(value: object) -> str:
    """A value in words. It has no absolute path, which would name the author's machine."""
    if isinstance(value, bool):
        return "yes" if value else "no"
    text = value if isinstance(value, str) else format_setting_value(value)
    return PurePath(text).name if PurePath(text).is_absolute() else text


def _describe_function(name: str, key: str) -> _Description:
    """The row with a custom function and its parameters: ``up.py:loss with beta = 0.5``."""
    prefix = f"{key}_params."

    def describe(settings: Settings) -> str:
        given = [
            f"{own.removeprefix(prefix)} = {format_stated_value(settings[own])}"
            for own in settings
            if own.startswith(prefix)
        ]
        parts = (format_stated_value(settings.get(key, "")), join_with_conjunction(given))
        return " with ".join(filter(None, parts))

    return _Description(name, (key, prefix), describe)


def _describe_lora(settings: Settings) -> str:
    if "model.lora_rank" not in settings:
        return ""
    rank, alpha = settings["model.lora_rank"], settings.get("model.lora_alpha")
    return f"rank {rank:g}" + (f", alpha {alpha:g}" if alpha else "") if rank else "not used"


def _describe_held_out_data(settings: Settings) -> str:
    files = {key.removeprefix(HELD_OUT_DATA): file for key, file in settings.items() if key.startswith(HELD_OUT_DATA)}
    return ", ".join(f"{name} ({format_stated_value(file)})" for name, file in files.items())


def _describe_learning_rate(settings: Settings) -> str:
    """The optimizer's rate, with its scale. A step function or a long warm-up can give a run another one."""
    if LR not in settings:
        return ""
    rate, peak = settings[LR] * settings.get(LR_SCALE, 1.0), settings[keys.ACTOR_LR]
    before_last_step = (settings.get("trainer.steps", inf) - 1) * settings.get("trainer.updates_per_step", 1)
    if settings.get("optim.warmup_updates", 0) > before_last_step + 1:
        return f"{rate:.6g} (the target of a warm-up that spans all steps)"
    is_decaying = settings.get("optim.schedule", "constant") != "constant" and "algorithm.step" not in settings
    is_unreached = settings.get("state") != "done" and peak < rate
    if not isfinite(peak) or isclose(peak, rate, rel_tol=1e-3) or is_decaying or is_unreached:
        return f"{rate:.6g}"
    return f"{rate:.6g} (as configured; training reached {peak:.3g})"


def _describe_schedule(settings: Settings) -> str:
    warmup = int(settings.get("optim.warmup_updates", 0))
    schedule = str(settings.get("optim.schedule", ""))
    return f"{schedule}, after a warm-up of {pluralize(warmup, 'update')}" if schedule and warmup else schedule


def _describe_dynamic_sampling(settings: Settings) -> str:
    return "yes" if settings.get("algorithm.rejected") == "resample" else ""


def _describe_clip_range(settings: Settings) -> str:
    low, high = settings.get("algorithm.clip_ratio_low"), settings.get("algorithm.clip_ratio_high")
    if low is None and high is None:
        return ""
    return f"{0 if low is None else 1 - low:.6g} to {'infinity' if high is None else format(1 + high, '.6g')}"


def _describe_aggregation(settings: Settings) -> str:
    return _AGGREGATIONS.get(settings.get("algorithm.loss_agg_mode", ""), "")


_DESCRIPTIONS = (
    _read("Model", "model", "model.path"),
    _Description("LoRA", ("model.lora_rank", "model.lora_alpha"), _describe_lora),
    _read("Task", "task", "task.name"),
    _read("Training data", "task.params.train"),
    _Description("Held-out data", (HELD_OUT_DATA,), _describe_held_out_data),
    _describe_function("Reward function", "task.reward"),
    _read("Planned training steps", "trainer.steps"),
    _read("Prompts per step", "rollout.prompts_per_step"),
    _read("Responses per prompt", "rollout.n"),
    _read("Token limit of a response", "rollout.max_response_length"),
    _read("Temperature in training", "rollout.temperature"),
    _read("Temperature in evaluation", "evaluation.temperature", "rollout.temperature"),
    _read("Updates per step", "trainer.updates_per_step"),
    _read("Optimizer", "optim.optimizer"),
    _Description(_LEARNING_RATE, (LR, LR_SCALE), _describe_learning_rate),
    _Description("Learning rate schedule", ("optim.schedule", "optim.warmup_updates"), _describe_schedule),
    _describe_function("Custom step function", "algorithm.step"),
    _describe_function("Custom advantage function", "algorithm.advantage"),
    _describe_function("Custom loss function", "algorithm.loss"),
    _Description("Dynamic sampling", ("algorithm.rejected",), _describe_dynamic_sampling),
    _read_choice("Advantage baseline", "algorithm.baseline"),
    _read_choice("Advantage normalization", "algorithm.normalize"),
    _Description(_CLIP_RANGE, ("algorithm.clip_ratio_low", "algorithm.clip_ratio_high"), _describe_clip_range),
    _read("KL coefficient", "algorithm.kl_loss_coef"),
    _Description("Loss", ("algorithm.loss_agg_mode",), _describe_aggregation),
)
