"""Reshapes tables that have a column for each run, seed or variant, so that a row belongs to one run."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence

import pandas as pd

from minrl.analysis.measures.name_words import (
    GENERIC_WORDS,
    STEP_COLUMNS,
    VARIANT_COLUMNS,
    WORD_END,
    WORD_START,
    are_benchmark_names,
    is_method_name,
    is_metric_name,
    is_metric_word,
    is_result_metric,
)
from minrl.core.errors import ConfigError
from minrl.core.tables import normalize_column_name
from minrl.extras.imports.detection.columns import SourceFrame

DEFAULT_METRIC = "value"  # the metric of columns that contain only the name of a run
_MIN_MAX_SUFFIX = re.compile(r"__(MIN|MAX)$")
_GROUP = re.compile(r"^[^:]+: ")  # "algorithm: grpo - reward", for runs that are grouped by a setting
_SEED_COLUMN = re.compile(r"(?:seed|run|s)?[\s_=-]*(\d+)", re.IGNORECASE)
_HAS_SEED = re.compile(WORD_START + r"(?:seed|s)[-_=: ]?\d+" + WORD_END + r"|(?<![\d.]e)[-_]\d$", re.IGNORECASE)
_SUMMARY = re.compile(r"mean|avg|average|std|sd|median|delta|diff\w*|Δ.*|improvement|gain|change", re.IGNORECASE)

MeltedColumns = Mapping[str, tuple[str, str]]  # for each column that becomes rows: its run or seed, and its metric


def melt_to_long_form(frame: SourceFrame, by_columns: bool = False) -> tuple[SourceFrame, MeltedColumns]:
    """Turns columns such as ``grpo`` or ``seed 0`` into rows with a `name` or `seed`. Also returns these columns.

    by_columns: every column of numbers is a run. Raises `ConfigError` for a chart of grouped runs, which has no seeds.
    """
    if by_columns:
        numeric = [
            name
            for name in filter(frame.holds_numbers, frame.names)
            if normalize_column_name(name) not in (*STEP_COLUMNS, "epoch")
        ]
        melted: MeltedColumns = {name: (name, DEFAULT_METRIC) for name in numeric}
    elif frame.find_column(("seed",)) is None and (melted := _find_seed_columns(frame)):
        return _melt_columns(frame, "seed", melted), melted
    elif frame.find_column((*VARIANT_COLUMNS, "name", "run", "run_name")) is None:
        melted = _find_wandb_chart_columns(frame) or _find_variant_columns(frame)
    else:
        melted = {}
    return _melt_columns(frame, "name", melted) if melted else frame, melted


def _find_seed_columns(frame: SourceFrame) -> MeltedColumns:
    """Columns such as ``seed 0`` in a table with a row for each variant."""
    others = [
        name
        for name in frame.names[1:]
        if not _SUMMARY.fullmatch(name) and normalize_column_name(name) not in VARIANT_COLUMNS
    ]
    melted = {name: (match[1], DEFAULT_METRIC) for name in others if (match := _SEED_COLUMN.fullmatch(name.strip()))}
    have_seed_prefix = all(name.lower().startswith("seed") for name in melted)
    is_small = len(melted) == len(others) and any(int(seed) % 5 for seed, _ in melted.values())
    return melted if len(melted) > 1 and (have_seed_prefix or is_small) else {}


def _find_wandb_chart_columns(frame: SourceFrame) -> MeltedColumns:
    """A chart exported from W&B, with columns ``<run> - <metric>`` and the minimum and maximum of each point."""
    step = frame.find_column(STEP_COLUMNS)
    is_export = " - " not in frame.names[0] and any(
        " - " in name and _MIN_MAX_SUFFIX.search(name) for name in frame.names
    )
    axis = step or (frame.names[0] if is_export else None)
    columns = [name for name in frame.names if name != axis and not _MIN_MAX_SUFFIX.search(name)]
    if axis is None or not any(map(_is_run_column, columns)):
        return {}
    numeric = [name for name in columns if frame.parse_numbers(name) is not None]
    if not all(map(_is_run_column, numeric)):
        return {}
    _reject_grouped_runs(frame, columns)
    melted = {name: name.rpartition(" - ")[::2] if " - " in name else (name, DEFAULT_METRIC) for name in numeric}
    if step is None and not any(metric in STEP_COLUMNS for _, metric in melted.values()):
        raise ConfigError(
            f"{frame.source} is a chart over {axis!r}, without steps. Set its x axis to Step in W&B and export it again"
        )
    return melted


def _is_run_column(column: str) -> bool:
    return " - " in column or bool(_HAS_SEED.search(column))


def _reject_grouped_runs(frame: SourceFrame, columns: Sequence[str]) -> None:
    for name in columns:
        if _has_min_max_spread(frame, name) and (_GROUP.match(name) or not _HAS_SEED.search(name.rpartition(" - ")[0])):
            raise ConfigError(
                f"{frame.source} is a chart of grouped runs ({name!r}): it holds means and no single seeds. Remove the "
                "grouping in W&B and export the chart again"
            )


def _has_min_max_spread(frame: SourceFrame, name: str) -> bool:
    low, high = (
        frame.parse_numbers(f"{name}__{end}") if f"{name}__{end}" in frame.names else None for end in ("MIN", "MAX")
    )
    return low is not None and high is not None and bool((low < high).any())


def _find_variant_columns(frame: SourceFrame) -> MeltedColumns:
    """Columns such as ``grpo`` or ``base_accuracy``."""
    numeric = [
        name
        for name in frame.names
        if frame.holds_numbers(name) and normalize_column_name(name) not in (*STEP_COLUMNS, "seed")
    ]
    numeric = [name for name in numeric if not _SUMMARY.fullmatch(name) and not name.startswith("_")]
    if _is_transposed(frame, numeric):
        return {name: (name, DEFAULT_METRIC) for name in numeric}
    melted = {name: _split_variant_and_metric(name) for name in numeric}
    metrics = {metric for variant, metric in melted.values() if is_method_name(variant)}
    melted = {name: target for name, target in melted.items() if target[0] and target[1] in metrics}
    melted = {
        name: target for name, target in melted.items() if target[1] != DEFAULT_METRIC or is_method_name(target[0])
    }
    return melted if _is_method_comparison(melted, numeric) else {}


def _is_transposed(frame: SourceFrame, numeric: Sequence[str]) -> bool:
    """Whether each row is a metric or a benchmark, and each of these columns is a variant."""
    first = frame.names[0]
    labels = [] if first in numeric or frame.parse_numbers(first) is not None else frame.list_unique_values(first)
    if 2 * sum(map(is_metric_name, labels)) <= len(labels) and not are_benchmark_names(labels):
        return False
    if len(numeric) < 2 or (normalize_column_name(first) != "metric" and any(map(is_metric_name, numeric))):
        return False
    are_variants = any(map(is_method_name, numeric)) or not are_benchmark_names(labels)
    return frame.find_column((DEFAULT_METRIC,)) is None and max(map(len, labels)) < 100 and are_variants


def _is_method_comparison(melted: MeltedColumns, numeric: Sequence[str]) -> bool:
    """Whether these columns give one metric for several variants, and the other numeric columns matter little."""
    metrics, others = [metric for _, metric in melted.values()], set(numeric) - set(melted)
    methods = {variant for variant, metric in melted.values() if metrics.count(metric) > 1 and is_method_name(variant)}
    is_majority = 2 * len(melted) >= len(numeric) or (len(methods) > 1 and not any(map(is_metric_name, others)))
    # Parts of one loss, such as sft_loss and ppo_loss.
    are_loss_terms = all("loss" in metric.lower() for metric in metrics)
    loses_result = any(map(is_result_metric, others))  # it would belong to no variant
    return bool(methods) and is_majority and not are_loss_terms and not loses_result


def _split_variant_and_metric(column: str) -> tuple[str, str]:
    """The variant and the metric in the name of a column."""
    parts = re.split(r"([-_/ .]+)", column)
    metric_indices = [
        index
        for index in range(0, len(parts), 2)
        if is_metric_word(parts[index]) or parts[index].lower() in GENERIC_WORDS
    ]
    if not any(is_metric_word(parts[index]) for index in metric_indices):
        return column, DEFAULT_METRIC
    if metric_indices[0]:
        return "".join(parts[: metric_indices[0] - 1]), "".join(parts[metric_indices[0] :])
    end = next((index for index in range(0, len(parts), 2) if index not in metric_indices), len(parts) + 1)
    return "".join(parts[end:]), "".join(parts[: end - 1])


def _melt_columns(frame: SourceFrame, column: str, melted: MeltedColumns) -> SourceFrame:
    remaining = [name for name in frame.names if name not in melted and not _MIN_MAX_SUFFIX.search(name)]
    shared = [name for name in remaining if frame.parse_numbers(name) is None or not _is_cross_run_result(name)]
    by_value: dict[str, dict[str, str]] = {}
    has_steps = frame.find_column(STEP_COLUMNS) is not None  # otherwise each run may have its own column of steps
    for name, (value, metric) in melted.items():
        if not has_steps or normalize_column_name(metric) not in map(normalize_column_name, STEP_COLUMNS):
            by_value.setdefault(value, {})[name] = metric
    tables = [_extract_run_rows(frame, shared, names).assign(**{column: value}) for value, names in by_value.items()]
    table = pd.concat(tables)
    first = frame.names[0]
    if column == "name" and first in shared and frame.parse_numbers(first) is None and DEFAULT_METRIC in table:
        labels = frame.list_unique_values(first)
        if not are_benchmark_names(labels) and any(map(is_metric_name, labels)):
            table = table.rename(columns={first: "metric"})
    return SourceFrame(table, frame.source, left_out=[name for name in remaining if name not in shared])


def _is_cross_run_result(name: str) -> bool:
    """Whether a column of numbers is a result that belongs to no single run, such as a difference."""
    return bool(_SUMMARY.fullmatch(name)) or is_metric_name(name)


def _extract_run_rows(frame: SourceFrame, shared: Sequence[str], names: Mapping[str, str]) -> pd.DataFrame:
    """The rows in which a run has a value. An empty cell is no run."""
    values = frame.table[list(names)].rename(columns=dict(names))
    return pd.concat([frame.table[list(shared)], values], axis=1)[values.notna().any(axis=1).to_numpy()]
