"""Creates tables of late means for each seed of each variant."""

from collections.abc import Mapping

import numpy as np
import pandas as pd

from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.figures.findings import list_comparison_notes
from minrl.analysis.figures.panels import list_result_panels
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.endpoints import HELD_OUT_PREFIX, METRIC_PREFIX, choose_runs_measure, get_endpoint
from minrl.analysis.measures.number_format import LARGE_SCALE, TINY_SCALE, compute_display_scale, format_metric_value
from minrl.analysis.measures.outcomes import compute_late_means, has_single_runs
from minrl.analysis.measures.statuses import describe_incomplete_cells
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, has_base_model_per_seed, list_base_seeds
from minrl.analysis.runs.scoring import list_scored_sample_notes
from minrl.analysis.runs.setups import describe_table_setup
from minrl.analysis.statistics.descriptive import interquartile_mean
from minrl.core import keys
from minrl.core.escapes import escape_markdown
from minrl.core.run_score import CURVE, format_percent
from minrl.core.text_table import TextTable


def tabulate_late_means(runs: Runs, key: str) -> pd.DataFrame:
    """The mean of the metric `key` over the last quarter of each run's steps.

    One row per point in the order of `Runs.selected_cells`, and one column per seed (``base 1, seed 0`` if the runs
    start from several base models). The columns "mean" and "IQM" are over the available runs; the IQM
    (`estimators.interquartile_mean`) is robust to outliers. NaN if a run has not logged the metric late.
    """
    has_shared_bases = len(list_base_seeds(runs)) > 1 and not has_base_model_per_seed(runs)
    cells = runs.runs[["point", "seed"]].assign(base=runs.runs[BASE_SEED] if has_shared_bases else 0)
    cells["value"] = compute_late_means(runs, key).to_numpy()
    table: pd.DataFrame = cells.groupby(["point", "base", "seed"])["value"].mean().unstack(["base", "seed"])
    table = table.reindex(index=runs.selected_cells).sort_index(axis=1)
    names = zip(table.columns.get_level_values("base"), table.columns.get_level_values("seed"), strict=True)
    table.columns = [f"base {base}, seed {seed}" if has_shared_bases else f"seed {seed}" for base, seed in names]
    values = table.to_numpy()
    return table.assign(mean=table.mean(axis=1), IQM=[interquartile_mean(row[np.isfinite(row)]) for row in values])


def render_means_markdown(table: pd.DataFrame, marked: Mapping[str, str] | None = None, is_share: bool = False) -> str:
    """Renders the table as Markdown, with dashes for missing values. `marked` has notes by grid cell.

    is_share: the values are accuracies, which it writes in percent.
    """
    rows = []
    scale = compute_display_scale(table.to_numpy().ravel(), is_score=False)
    for name, row in table.iterrows():
        if is_share:
            cells = [format_percent(value) or "-" for value in row]
        else:
            cells = [
                format_metric_value(value, 1.0 if TINY_SCALE <= scale < LARGE_SCALE else scale, 3) for value in row
            ]
        mark = f" ({marked[str(name)]})" if marked and name in marked else ""
        rows.append([f"{name}{mark}", *cells])
    return TextTable(["variant", *map(str, table.columns)], rows, "lr").markdown()


def _get_metric_headings(runs: Runs) -> dict[str, str]:
    """The main metrics of a sweep that its runs have logged, with a heading for each."""
    measure = choose_runs_measure(runs)
    headings = {
        measure.training_key: measure.training_name,
        keys.ROLLOUT_ENTROPY: "entropy (nats)",
        keys.ROLLOUT_KL_K1: "KL to the base model (nats)",
        keys.ROLLOUT_KL_K3: "KL to the base model, k3 (nats)",
    }
    logged = sorted(set(runs.metrics["key"]))
    held_out = {
        key: f"late held-out accuracy, average@{key.removeprefix(HELD_OUT_PREFIX)}"
        for key in logged
        if key.startswith(HELD_OUT_PREFIX)
    }
    if not measure.is_share:
        held_out = {key: measure.late_name for key in logged if key == CURVE + measure.metric}
    standard = held_out | {key: heading for key, heading in headings.items() if key in logged}
    if runs.has_standard_metrics:
        return standard
    imported = {
        panel.key: escape_markdown(panel.title) for panel in list_result_panels(runs) if panel.key != BENCHMARK_MEAN
    }
    return imported | standard


def build_late_means_report(runs: Runs) -> tuple[str, pd.DataFrame]:
    """The late means of the main metrics as Markdown, and as columns metric, point, seeds, mean, IQM, not_complete."""
    headings = _get_metric_headings(runs)
    tables = {key: tabulate_late_means(runs, key) for key in headings}
    description = describe_table_setup(runs.runs)
    title = "scores" if runs.has_one_step else "means over the last quarter of the steps"
    text = [f"# {runs.sweep}: {title}"]
    if description:
        text.append(f"Runs of {description}.")
    text += [f"{note}." for note in list_scored_sample_notes(runs)]
    text += [escape_markdown(f"{line}.") for line in list_comparison_notes(runs, choose_baseline(runs))]
    marked = {key: describe_incomplete_cells(runs, get_endpoint(METRIC_PREFIX + key)) for key in tables}
    is_single = has_single_runs(runs)
    for key, heading in headings.items():
        table = tables[key][["mean"]].rename(columns={"mean": "value"}) if is_single else tables[key]
        is_share = get_endpoint(METRIC_PREFIX + key).is_share
        text.append(f"## {heading}\n\n{render_means_markdown(table, marked[key], is_share)}")
    if not tables:
        return "\n\n".join(text) + "\n", pd.DataFrame(columns=["metric", "point"])
    frames = [table.rename_axis("point").reset_index().assign(metric=key) for key, table in tables.items()]
    combined = pd.concat(frames, ignore_index=True)
    combined["not_complete"] = [
        marked[key].get(cell, "") for key, cell in zip(combined["metric"], combined["point"], strict=True)
    ]
    return "\n\n".join(text) + "\n", combined[["metric", "point", *tables[next(iter(tables))].columns, "not_complete"]]
