"""Tabulates the settings with which the compared trials have trained, from what each of them has recorded."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from math import isclose, isfinite
from pathlib import PurePath
from typing import Any

import pandas as pd

from minrl.analysis.compare.run_usage import join_with_conjunction
from minrl.analysis.measures.cumulative_cost import pivot_metric_by_step
from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import format_setting_value
from minrl.config.choices import LossAggMode
from minrl.core import keys
from minrl.core.values import pluralize

Settings = Mapping[str, Any]  # those of one run, without the ones that it has not set
_HELD_OUT_DATA = "task.params.eval."
_AGGREGATIONS: dict[str, str] = {
    LossAggMode.token_mean: "averaged over all tokens",
    LossAggMode.seq_mean_token_mean: "divided by each response's length, and averaged over the responses",
    LossAggMode.seq_mean_token_sum: "summed over each response's tokens, and averaged over the responses",
    LossAggMode.constant: "divided by the length limit, and averaged over the responses",
}


def list_recorded_settings(runs: Runs, table: pd.DataFrame) -> list[tuple[str, str]]:
    """The name and the value of each setting that a paper needs. table: the runs of minrl's trainer, by run_id.

    If variants differ in a setting, its value names them. A setting that no run has recorded is left out.
    """
    by_run = [{str(key): value for key, value in row.items() if not pd.isna(value)} for row in table.to_dict("records")]
    peaks = _read_largest_values(runs, keys.ACTOR_LR, table)
    by_run = [{**settings, keys.ACTOR_LR: peak} for settings, peak in zip(by_run, peaks, strict=True)]
    rows = [(name, _join_by_variant(by_run, describe)) for name, describe in _list_describers()]
    tokens = _read_largest_values(runs, keys.PERF_GENERATED_TOKENS, table[table["state"] == "done"])
    if len(tokens) and tokens.notna().all():
        ends = dict.fromkeys(f"{value:,.0f}" for value in (tokens.min(), tokens.max()))
        rows.append(("Tokens generated in a run's training", " to ".join(ends)))
    return [(name, text) for name, text in rows if text]


def _read_largest_values(runs: Runs, key: str, table: pd.DataFrame) -> pd.Series[float]:
    return pivot_metric_by_step(runs, key).max().reindex(table.index).astype(float)


def _join_by_variant(by_run: list[dict[str, Any]], describe: Callable[[Settings], str]) -> str:
    """``4``, or ``4 for grpo and raft; 4 or 8 for dapo``."""
    texts: dict[str, dict[str, None]] = {}
    for settings in by_run:
        texts.setdefault(str(settings["variant"]), {})[describe(settings)] = None
    variants_by_text: dict[str, list[str]] = {}
    for variant, values in texts.items():
        variants_by_text.setdefault(join_with_conjunction(filter(None, values), "or"), []).append(variant)
    if len(variants_by_text) == 1:
        return next(iter(variants_by_text))
    return "; ".join(f"{text} for {join_with_conjunction(names)}" for text, names in variants_by_text.items() if text)


def _list_describers() -> Iterator[tuple[str, Callable[[Settings], str]]]:
    def read(*names: str) -> Callable[[Settings], str]:
        """The first of these settings that a run has."""
        return lambda settings: next((format_setting_value(settings[name]) for name in names if name in settings), "")

    yield "Model", read("model")
    yield "LoRA", _describe_lora
    yield "Task", read("task")
    yield "Training data", lambda settings: _name_file(settings.get("task.params.train", ""))
    yield "Held-out data", _describe_held_out_data
    yield "Reward function", read("task.reward")
    yield "Planned training steps", read("trainer.steps")
    yield "Prompts per step", read("rollout.prompts_per_step")
    yield "Responses per prompt", read("rollout.n")
    yield "Dynamic sampling", lambda settings: "yes" if settings.get("algorithm.rejected") == "resample" else ""
    yield "Token limit of a response", read("rollout.max_response_length")
    yield "Temperature in training", read("rollout.temperature")
    yield "Temperature in evaluation", read("evaluation.temperature", "rollout.temperature")
    yield "Updates per step", read("trainer.updates_per_step")
    yield "Optimizer", read("optim.optimizer")
    yield "Learning rate", _describe_learning_rate
    yield "Learning rate schedule", _describe_schedule
    yield "Loss", _describe_loss


def _describe_lora(settings: Settings) -> str:
    if "model.lora_rank" not in settings:
        return ""
    rank, alpha = settings["model.lora_rank"], settings.get("model.lora_alpha")
    return f"rank {rank:g}" + (f", alpha {alpha:g}" if alpha else "") if rank else "not used"


def _describe_held_out_data(settings: Settings) -> str:
    files = {key.removeprefix(_HELD_OUT_DATA): file for key, file in settings.items() if key.startswith(_HELD_OUT_DATA)}
    return ", ".join(f"{name} ({_name_file(file)})" for name, file in files.items())


def _name_file(path: object) -> str:
    """An absolute path would name the author's machine."""
    return PurePath(str(path)).name if PurePath(str(path)).is_absolute() else str(path)


def _describe_learning_rate(settings: Settings) -> str:
    """The optimizer's rate, with its scale. A step function or a long warm-up can give a run another one."""
    if "optim.lr" not in settings:
        return ""
    rate, peak = settings["optim.lr"] * settings.get("optim.lr_scale", 1.0), settings[keys.ACTOR_LR]
    is_decaying = settings.get("optim.schedule", "constant") != "constant" and "algorithm.step" not in settings
    is_unreached = settings.get("state") != "done" and peak < rate
    if not isfinite(peak) or isclose(peak, rate, rel_tol=1e-3) or is_decaying or is_unreached:
        return f"{rate:.6g}"
    return f"{rate:.6g} (largest logged value: {peak:.3g})"


def _describe_schedule(settings: Settings) -> str:
    warmup = int(settings.get("optim.warmup_updates", 0))
    schedule = str(settings.get("optim.schedule", ""))
    return f"{schedule}, after a warm-up of {pluralize(warmup, 'update')}" if schedule and warmup else schedule


def _describe_loss(settings: Settings) -> str:
    """Custom code can aggregate the loss in its own way, so it is named instead."""
    if "algorithm.step" in settings:
        return f"that of the step function {_name_file(settings['algorithm.step'])}"
    return _AGGREGATIONS.get(settings.get("algorithm.loss_agg_mode", ""), "")
