"""The view Result: the description of the result that all views share, with a dot for each run."""

from collections.abc import Iterator, Mapping
from dataclasses import asdict
from functools import lru_cache
from typing import Any

from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.compare.result_table import ResultCell, ResultColumn
from minrl.analysis.figures.appearance import use_display_names
from minrl.analysis.figures.differences import DEFAULT_BASELINE
from minrl.analysis.figures.result_data import ResultPanel, build_result_figure_data
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.publication.tables.benchmarks import compute_benchmark_scores, format_score_table
from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import find_config_mismatch, list_varied_settings
from minrl.analysis.runs.completeness import RunState
from minrl.core import keys
from minrl.core.values import join_truncated, pluralize
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot
from minrl.records.plan import EMPTY_PLAN
from minrl.sweeps.progress.logged_warnings import find_run_warnings
from minrl.sweeps.progress.table import group_trials_by_warning

CURVES_NOTE = "The curves show the evaluations during training, so they can start and end at other values."
_FAILED_STATES = (RunState.failed, RunState.diverged)


def summary(session: DashboardSession) -> dict[str, Any]:
    """Returns the fields of `Brief`, and what the page adds to them.

    rows: also have runs (text), failed (a count) and length (a heading, if the variant trains for other steps than the
    baseline). Cells also have text. mind: warnings about trials, and the caveats.
    pictures: endpoint, title, is_main, unit, and rows with label, mark, side, mean, cell and dots. Accuracies are in
    percent. key, notes: explain them. sets: a table of held-out sets that have no picture, or None.
    """
    return _describe_snapshot(session.get_snapshot())


@lru_cache(maxsize=1)
def _describe_snapshot(snapshot: RunsSnapshot) -> dict[str, Any]:
    result, comparisons = snapshot.result, snapshot.result_comparisons
    with use_display_names(comparisons.runs.display_names):
        figure = build_result_figure_data(comparisons, snapshot.result_baseline)
    columns = {column.endpoint: column for column in result.columns}
    pictures = [
        _describe_picture(panel.convert_to_percent(), columns.get(panel.endpoint))
        for index, panel in enumerate(figure.panels)
        if not index or panel.endpoint != BENCHMARK_MEAN  # it would be a second overall result
    ]
    lengths = _describe_other_lengths(comparisons.runs, snapshot.result_baseline)
    costs = [f"{note.capitalized}." for note in figure.notes if note.kind is NoteKind.cost]
    return {
        "answer": result.answer,
        "against": result.against,
        "rows": [
            asdict(row)
            | {
                "runs": row.runs,
                "failed": sum(row.counts.get(state, 0) for state in _FAILED_STATES),
                "length": lengths.get(row.variant, ""),
            }
            for row in result.rows
        ],
        "columns": [
            asdict(column) | {"cells": {row: _serialize_cell(cell) for row, cell in column.cells.items()}}
            for column in result.columns
        ],
        "pictures": pictures,
        "key": figure.key,
        "legend": result.legend,
        "notes": _list_main_notes(snapshot),
        "sets": _tabulate_sets(snapshot) if comparisons.endpoints.benchmarks and len(pictures) < 2 else None,
        "best_values": list(result.best_values),
        "parts": list(result.parts),
        "draft": list(result.draft),
        "mind": [*_list_warnings(snapshot), *result.caveats, *costs],
        "next_step": result.next_step,
    }


def _list_main_notes(snapshot: RunsSnapshot) -> list[str]:
    if not snapshot.result.columns:
        return []
    main = snapshot.result.main
    is_final = snapshot.comparisons.endpoints.define(main.endpoint).key.startswith(keys.AFTER_TRAINING)
    return [*main.notes, *([CURVES_NOTE] if is_final and not snapshot.runs.has_one_step else [])]


def _serialize_cell(cell: ResultCell) -> dict[str, Any]:
    return asdict(cell) | {"text": cell.text}


def _describe_picture(panel: ResultPanel, column: ResultColumn | None) -> dict[str, Any]:
    """column: that of the result, if it has one for this endpoint."""
    cells: Mapping[str, ResultCell] = column.cells if column else {}
    rows = [
        {
            "label": row.label,
            "mark": row.mark,
            "side": row.side,
            "mean": row.mean,
            "cell": _serialize_cell(cells.get(row.label, row.cell)),
            "dots": list(map(asdict, row.dots)),
        }
        for row in panel.rows
    ]
    is_main = column is not None and column.role == "main"
    title = panel.title if column is None else (is_main and column.title) or column.heading
    unit = column.unit if column else panel.numbers.unit
    return {"endpoint": panel.endpoint, "title": title, "is_main": is_main, "unit": unit, "rows": rows}


def _describe_other_lengths(runs: Runs, baseline: str) -> dict[str, str]:
    """A heading for each variant that trains for other steps than the baseline, and so is not ranked with the rest."""
    if not runs.are_trials or "trainer.steps" not in runs.runs:
        return {}
    by_variant = runs.runs.groupby("variant", observed=True)["trainer.steps"].max().dropna()
    steps = {str(variant): int(count) for variant, count in by_variant.items()}
    name = runs.display_names.name_variant(baseline)
    return {
        variant: f"Trained for {pluralize(count, 'step')}, and {name} for {steps[baseline]}"
        for variant, count in steps.items()
        if count != steps.get(baseline, count)
    }


def _tabulate_sets(snapshot: RunsSnapshot) -> dict[str, Any]:
    """The mean of each grid cell on each held-out set."""
    comparisons = snapshot.comparisons
    scores = compute_benchmark_scores(comparisons)
    return asdict(
        format_score_table(scores[scores["set"].isin(comparisons.endpoints.benchmarks)], comparisons.runs, {})
    )


def _list_warnings(snapshot: RunsSnapshot) -> Iterator[str]:
    runs = snapshot.runs
    planned = [str(trial["variant"]) for trial in (runs.plan or EMPTY_PLAN).get("trials", ())]
    usual_baseline = DEFAULT_BASELINE if DEFAULT_BASELINE in planned else next(iter(planned), None)
    if usual_baseline is not None and usual_baseline not in set(runs.runs["variant"]) and not runs.baseline:
        usual, present = runs.display_names.name_variants([usual_baseline, snapshot.baseline])
        yield f"The baseline {usual} has no run yet. Until it has one, {present} stands in for it."
    warnings_by_run = find_run_warnings(runs)
    trials = runs.runs[["run_id", "point", "seed"]].itertuples(index=False)
    trials_by_warning = group_trials_by_warning(
        (f"{runs.display_names.name_variant(grid_cell)}, seed {seed}", warnings_by_run.get(run_id, ()))
        for run_id, grid_cell, seed in trials
    )
    yield from (f"{names}: {warning}." for warning, names in trials_by_warning.items())
    if mismatch := find_config_mismatch(runs, list_varied_settings(snapshot.sources)):
        first, second, differing = mismatch
        settings = join_truncated([f"{setting.key} ({setting.first} and {setting.second})" for setting in differing], 3)
        yield f"{first} and {second} differ in settings that no sweep file varies: {settings}."
