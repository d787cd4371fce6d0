"""Tables that authors show next to a comparison: the gain from step 0, variants by conditions, and best checkpoints."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import numpy as np
import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.compare.scored_models import list_scored_models
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, choose_mean_heading
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES
from minrl.analysis.measures.headlines import choose_headline_endpoints, choose_table_endpoints, infer_better_direction
from minrl.analysis.measures.number_format import format_metric_value
from minrl.analysis.measures.statuses import CompletionStatus, find_run_statuses
from minrl.analysis.runs import UNTRAINED_SUFFIX, drafts
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.statistics.means import MIN_UNITS, as_float, estimate_mean
from minrl.core.errors import ConfigError
from minrl.core.text_table import align_columns
from minrl.core.values import join_truncated

_BEST_WARNING = (
    "Warning: each best checkpoint was chosen on the same data that scores it. These values are too good, more so for "
    "noisy runs, and get no test."
)
_BEST_RUN_WARNING = "The best run's score is too high, because the choice favours a lucky evaluation."


@dataclass(frozen=True, repr=False)
class View:
    """A table as a data frame and as text.

    Attributes:
        frame: One row per grid cell, or per run for "weights", in the metric's unit.
        lines: The same table as text, with its notes.
    """

    frame: pd.DataFrame
    lines: Sequence[str]

    def __repr__(self) -> str:
        return "\n".join(self.lines)


def build_table_view(comparisons: Comparisons, name: str, metric: str | None = None) -> View:
    """Builds the table `name` from the complete runs, and lists the other runs below it.

    Raises `ConfigError` if the runs lack what the view needs.
    """
    if name not in VIEWS:
        raise ConfigError(f"unknown view {name!r}: choose one of {', '.join(VIEWS)}")
    runs = comparisons.runs
    table = VIEWS[name](comparisons, metric or (choose_headline_endpoints(runs) or choose_table_endpoints(runs))[0])
    status = find_run_statuses(comparisons.histories)
    rows = zip(*(runs.runs[column] for column in ("run_id", "point", "seed")), strict=True)
    incomplete = [
        f"{_name_cell(comparisons, cell)}, seed {seed} ({status[run]})"
        for run, cell, seed in rows
        if status[run] is not CompletionStatus.complete
    ]
    lines = [*drafts.format_draft_heading(comparisons.sources), *table.lines]
    if incomplete:
        lines.append(f"Left out: {join_truncated(incomplete, 6, '; ')}.")
    return View(table.frame, lines)


def _name_cell(comparisons: Comparisons, cell: object) -> str:
    return comparisons.runs.display_names.name_variant(str(cell))


def _tabulate_complete_runs(comparisons: Comparisons, **values: np.ndarray) -> pd.DataFrame:
    """Tabulates `values`, each [runs], for the complete runs. Copies of the untrained model count once."""
    runs, status = comparisons.runs, find_run_statuses(comparisons.histories)
    table = runs.runs[["run_id", "variant", "point", *runs.axes]].set_index("run_id")
    table = table.loc[list(comparisons.histories.run_ids)].assign(**values)
    is_copy = table.index.str.endswith(UNTRAINED_SUFFIX) & table["point"].duplicated().to_numpy()
    return table[np.array([status[run] is CompletionStatus.complete for run in table.index]) & ~is_copy]


def _get_metric_curves(comparisons: Comparisons, metric: str) -> tuple[str, np.ndarray, np.ndarray]:
    """The endpoint that has a curve, its steps, and its values [runs, steps]."""
    name = comparisons.endpoints.resolve(metric)
    name = "score" if name in (*END_SCORE_ALIASES, "final_score", "averaged_score") else name
    logged = comparisons.histories.logged(comparisons.endpoints.define(name).key, whole=True)
    if len(logged.steps) < 2:
        raise ConfigError(f"this view needs a curve, and {metric} has values at fewer than two steps")
    return name, logged.steps, logged.values


def _compute_late_means(comparisons: Comparisons, endpoint: str) -> np.ndarray:
    """Returns the late mean of each run over the steps of its variant, [runs]."""
    histories = comparisons.histories
    measured = comparisons.endpoints.define(endpoint)
    by_run = dict[str, float]()
    for _, run_ids in comparisons.runs.runs.groupby("variant")["run_id"]:
        variant_histories = histories.select_runs(run_ids.tolist())
        by_run |= dict(zip(variant_histories.run_ids, variant_histories.values(measured), strict=True))
    return np.array([by_run[run] for run in histories.run_ids])


def _format_endpoint_value(comparisons: Comparisons, endpoint: str, value: float, sign: str = "") -> str:
    if not np.isfinite(value):
        return "-"
    is_share = comparisons.endpoints.define(endpoint).is_share
    return (
        f"{100 * value:{sign}.1f}"
        if is_share
        else format_metric_value(value, comparisons.endpoints.find_scale(endpoint), 3, sign)
    )


def _format_endpoint_title(comparisons: Comparisons, endpoint: str, of_curve: bool = False) -> str:
    measured = comparisons.endpoints.define(endpoint)
    description = measured.curve_words if of_curve else measured.label
    if measured.is_share:
        return f"{description}, in points"
    if measured.unit:
        return f"{description}, in {measured.unit}"
    return description


def _build_gain_view(comparisons: Comparisons, metric: str) -> View:
    name, steps, values = _get_metric_curves(comparisons, metric)
    if steps[0] != 0:
        raise ConfigError(f"no run has {metric} at step 0: compare the variants with the untrained model by --against")
    table = _tabulate_complete_runs(comparisons, start=values[:, 0], end=_compute_late_means(comparisons, name))
    records, format_value = [], partial(_format_endpoint_value, comparisons, name)
    for cell, cell_runs in table.groupby("point", sort=False):
        gains = (cell_runs["end"] - cell_runs["start"]).dropna()
        is_tested = len(gains) >= MIN_UNITS and not drafts.list_open_questions(
            [comparisons.runs], names_metric=True, of_axes=False
        )
        low, high = map(as_float, estimate_mean(gains).interval()) if is_tested else (np.nan, np.nan)
        means = cell_runs.loc[gains.index, ["start", "end"]].mean().to_dict()
        records.append({"point": cell, "runs": len(gains), **means, "gain": gains.mean(), "low": low, "high": high})
    frame = pd.DataFrame(records, columns=["point", "runs", "start", "end", "gain", "low", "high"])
    rows = [["", "runs", "step 0", "late", "gain", ""]]
    for cell, n, start, end, gain, low, high in frame.itertuples(index=False):
        half = f"{PLUS_MINUS} {format_value(high - gain)}" if low < high else ""
        numbers = format_value(start), format_value(end), format_value(gain, "+")
        rows.append([_name_cell(comparisons, cell), str(n), *numbers, half])
    num_missing = int((table["end"] - table["start"]).isna().sum())
    lines = [
        f"Gain from step 0: {_format_endpoint_title(comparisons, name, of_curve=True)}",
        *align_columns(rows, "lrrrrl"),
    ]
    if frame["low"].notna().any():
        lines.append(f"{PLUS_MINUS}: 95% interval over runs, not corrected for the other rows.")
    if num_missing:
        lines.append(f"Left out, without a value at step 0 or at the end: {num_missing} of {len(table)} runs.")
    return View(frame, lines)


def _build_best_checkpoint_view(comparisons: Comparisons, metric: str) -> View:
    name, steps, values = _get_metric_curves(comparisons, metric)
    measured = comparisons.endpoints.define(name)
    if not (sign := infer_better_direction(measured)):
        raise ConfigError(f"it is not known whether higher or lower {metric} is better: state it in a study file")
    best_indices = np.where(np.isnan(values), -np.inf, sign * values).argmax(axis=1)
    best, end = values[np.arange(len(best_indices)), best_indices], _compute_late_means(comparisons, name)
    table = _tabulate_complete_runs(
        comparisons, best=best, step=np.where(np.isnan(best), np.nan, steps[best_indices]), end=end
    )
    aggregations = {
        "runs": ("best", "count"),
        "best": ("best", "mean"),
        "step": ("step", "median"),
        "end": ("end", "mean"),
    }
    frame = table.groupby("point", sort=False).agg(**aggregations).reset_index()
    format_value = partial(_format_endpoint_value, comparisons, name)
    rows = [
        [_name_cell(comparisons, cell), str(n), format_value(top), f"{step:g}", format_value(end)]
        for cell, n, top, step, end in frame.itertuples(index=False)
    ]
    title = f"Best checkpoint of each run: {_format_endpoint_title(comparisons, name, of_curve=True)}"
    return View(
        frame, [title, *align_columns([["", "runs", "best", "median step", "late"], *rows], "lrrrr"), _BEST_WARNING]
    )


def _build_conditions_view(comparisons: Comparisons, metric: str) -> View:
    """A column for each benchmark or condition, or else for each value of the axes."""
    name, axes = comparisons.endpoints.resolve(metric), comparisons.runs.axes
    if name == BENCHMARK_MEAN:
        endpoints = comparisons.endpoints.benchmarks | {
            choose_mean_heading(comparisons.endpoints.benchmarks): BENCHMARK_MEAN
        }
        values = {
            f"_{index}": _compute_late_means(comparisons, endpoint) for index, endpoint in enumerate(endpoints.values())
        }
        frame = (
            _tabulate_complete_runs(comparisons, **values)
            .groupby("point", sort=False)[list(values)]
            .mean()
            .set_axis(list(endpoints), axis=1)
        )
    elif axes:
        table = _tabulate_complete_runs(comparisons, value=_compute_late_means(comparisons, name))
        axis_labels = [
            ", ".join(f"{axis}={format_setting_value(row[axis])}" for axis in axes) for _, row in table.iterrows()
        ]
        frame = (
            table.assign(place=axis_labels)
            .groupby(["variant", "place"])["value"]
            .mean()
            .unstack()[list(dict.fromkeys(axis_labels))]
        )
    else:
        raise ConfigError(f"{metric} has only one condition: name a benchmark, condition or axis in a study file")
    rows = [
        [_name_cell(comparisons, cell), *(_format_endpoint_value(comparisons, name, value) for value in means)]
        for cell, means in frame.iterrows()
    ]
    lines = align_columns([["", *map(str, frame.columns)], *rows], "l" + "r" * len(frame.columns))
    title = f"Means over runs, without a test: {_format_endpoint_title(comparisons, name)}"
    return View(frame.rename_axis(index="point", columns=None).reset_index(allow_duplicates=True), [title, *lines])


def _build_weights_view(comparisons: Comparisons, metric: str) -> View:
    """A row for each compared run."""
    models = list_scored_models(comparisons, metric)
    if not models:
        raise ConfigError(f"no finished run has {metric}")
    name = comparisons.endpoints.resolve(metric)
    if name in END_SCORE_ALIASES:  # the variants have different evaluations
        name = "score"
    records, rows = [], [["", "seed", "step", "score", "weights"]]
    for model in models:
        folder = model.weights.folder and str(model.weights.folder)
        records.append((model.run_id, model.point, model.seed, model.step, model.score, folder, model.weights.note))
        score = _format_endpoint_value(comparisons, name, model.score)
        rows.append([_name_cell(comparisons, model.point), str(model.seed), str(model.step), score, str(model.weights)])
    frame = pd.DataFrame(records, columns=["run_id", "point", "seed", "step", "score", "weights", "note"])
    title = f"The model behind each score: {_format_endpoint_title(comparisons, name)}"
    return View(frame, [title, *align_columns(rows, "lrrrl"), _BEST_RUN_WARNING])


VIEWS: Mapping[str, Callable[[Comparisons, str], View]] = {
    "gain": _build_gain_view,
    "conditions": _build_conditions_view,
    "best": _build_best_checkpoint_view,
    "weights": _build_weights_view,
}
