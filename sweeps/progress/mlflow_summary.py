"""Lays out the result of a sweep (`analysis.compare.brief`) as the description of its run in MLflow.

Text from models and sweep files is escaped, so that it contains no markup.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core import keys
from minrl.core.text_table import Cell, StyledText, TextTable
from minrl.records.directory import TrialIdentity
from minrl.records.display_names import read_display_names
from minrl.records.plan import EMPTY_PLAN, Plan
from minrl.records.tracking.annotations import compute_checksum, escape_markup, format_code_block
from minrl.records.tracking.parent import SweepRunSummary
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.planning.plan_settings import read_planned_configs
from minrl.sweeps.planning.trials import PlannedTrial, find_differing_settings
from minrl.sweeps.progress.history import read_notes
from minrl.sweeps.progress.sweep_result import build_means_table, describe_grid_cells, describe_runs
from minrl.sweeps.progress.table import format_settings_by_variant, format_state_counts
from minrl.sweeps.progress.variant_scores import choose_sweep_measure

if TYPE_CHECKING:
    from minrl.analysis.compare.brief import Brief
    from minrl.analysis.compare.result_table import ResultColumn
    from minrl.analysis.runs import Runs

NO_RESULT_TEXT = "No result yet: the newest submission has trials to train. The result appears when the sweep ends."
_MAX_TABLE_CHARS, _MAX_LIST_CHARS = 2200, 1000  # MLflow cuts descriptions at 8000
_NUMBER = re.compile(r"[-+\d.%±\N{MULTIPLICATION SIGN}() *eto]*")
_GAP = "\N{EM SPACE}\N{ZERO WIDTH SPACE}"  # MLflow's tables have no space between columns, and trim their cells


def build_mlflow_summary(rows: Sequence[TrialRow], plan: Plan, result: Brief | None) -> SweepRunSummary:
    """The results of trials that have ended. result: from `describe_sweep`; None shows only the means."""
    summary = _summarize(rows, plan, result, describe_grid_cells(rows, result))
    # The plans of early releases lack the settings.
    differing = _format_differing_settings(_find_differing_settings(rows, plan)) if "settings" in plan else []
    notes = read_notes(rows[0].path.parent)
    return replace(
        summary,
        description=summary.description + (f"\n\nWhat differs:\n\n{_format_list(differing)}" if differing else ""),
        notes=notes,
        version=compute_checksum(repr([notes, [(row.path.name, row.state, row.metrics) for row in rows]])),
    )


def summarize_archived_sweep(runs: Runs) -> SweepRunSummary:
    from minrl.sweeps.progress.imported import (
        build_archive_trial_rows,  # it imports pandas, for which trials would wait
    )

    rows, result = build_archive_trial_rows(runs), describe_runs(runs)
    return _summarize(rows, runs.plan or EMPTY_PLAN, result, describe_grid_cells(rows, result, runs))


def _summarize(rows: Sequence[TrialRow], plan: Plan, result: Brief | None, means: Brief) -> SweepRunSummary:
    caveats = [caveat for caveat in (result or means).caveats if result is None or caveat not in result.parts]
    parts = [
        *(_lay_out_differences(result) if result is not None else ()),
        _format_list(list(map(escape_markup, caveats))),
        *(("Means:", _format_table(build_means_table(rows, means, read_display_names(plan)))) if means.columns else ()),
        escape_markup(plan.get("of", "")),
        f"Trials: {format_state_counts(rows)}.",
        _format_list([_describe_failure(row) for row in rows if row.state is TrialState.failed]),
    ]
    return SweepRunSummary("\n\n".join(filter(None, parts)), _list_means(rows, means), result.answer if result else "")


def _lay_out_differences(result: Brief) -> Iterator[str]:
    yield format_code_block("\n".join(result.draft))
    if result.against is None or not result.columns:
        return
    compared = [row for row in result.rows if not row.is_baseline]
    for column in result.select_columns("main"):
        cells = [(row.name, column.cells[row.variant]) for row in compared]
        lines = [[name, f"{cell.effect} {cell.interval}", cell.remark] for name, cell in cells]
        yield escape_markup(f"{column.title}:")
        yield _format_table(TextTable(["variant", "difference", "verdict"], lines, "lrl"))
    yield format_code_block("\n".join(result.best_values))
    others = result.select_columns("side", "evaluation", "training")
    if others := [column for column in others if any(cell.effect for cell in column.cells.values())]:
        lines = [[row.name, *(column.cells[row.variant].text for column in others)] for row in compared]
        yield escape_markup(f"Other measures, compared with {result.rows[0].name} (*: significant):")
        yield _format_table(TextTable(["variant", *(column.heading for column in others)], lines, "lr"))
        yield escape_markup(result.legend)
    yield format_code_block("\n".join(result.parts))


def _list_means(rows: Sequence[TrialRow], means: Brief) -> dict[str, float]:
    """The metrics of the sweep's run: the result, named evaluations, entropy and KL, by grid cell."""
    names = {column.endpoint: choose_sweep_measure(rows).name for column in means.columns[:1]}
    return {
        f"{names.get(column.endpoint) or _identify_column(column)}/{_name_metric_of_cell(label)}": cell.value
        * (100 if column.mean_unit == "%" else 1)
        for column in (*means.columns[:1], *means.select_columns("evaluation", "training"))
        for label, cell in column.cells.items()
        if cell.value is not None
    }


def _identify_column(column: ResultColumn) -> str:
    """The heading, but for a named evaluation its id. A metric's name must stay when a display name changes."""
    evaluation, key = keys.split_evaluation_key(column.endpoint)
    if evaluation is None:
        return column.heading
    return f"{evaluation}/{key.split('/')[1]}".removesuffix(f"/{keys.VAL_ALL}")


def _name_metric_of_cell(label: str) -> str:
    """``grpo lr 0.0001`` for ``grpo, lr=0.0001``, because a metric's name can have no comma and no equals sign."""
    return keys.mlflow_safe_name(label.replace(", ", " ").replace("=", " "))


def build_mlflow_placeholder(sweep_dir: Path, plan: Plan) -> SweepRunSummary:
    """What the sweep's run shows in place of earlier results, while trials train."""
    description = "\n\n".join(filter(None, [NO_RESULT_TEXT, escape_markup(plan.get("of", ""))]))
    return SweepRunSummary(description, {}, notes=read_notes(sweep_dir), version="no result")


def _describe_failure(row: TrialRow) -> str:
    return escape_markup(f"{row.label}, seed {row.seed} has failed: {(row.reason or 'see its log')[:300]}")


def _find_differing_settings(rows: Sequence[TrialRow], plan: Plan) -> Mapping[str, Mapping[str, str]]:
    configs = read_planned_configs(plan)
    identities = {row.path.name: TrialIdentity("", row.variant, row.seed, row.trial_id, row.axes) for row in rows}
    return find_differing_settings([PlannedTrial(identity, configs[name], "") for name, identity in identities.items()])


def _format_differing_settings(differing: Mapping[str, Mapping[str, str]]) -> list[str]:
    return [
        f"**{escape_markup(label)}**: {escape_markup(settings) or '-'}"
        for label, settings in format_settings_by_variant(differing).items()
    ]


def _format_table(table: TextTable) -> str:
    def escape(line: Sequence[Cell]) -> list[Cell]:  # `escape_markup` also prevents mentions and bare links
        return [
            cell if _NUMBER.fullmatch(str(cell)) else StyledText(escape_markup(str(cell)), "markdown") for cell in line
        ]

    text = replace(table, head=escape(table.head), rows=list(map(escape, table.rows))).markdown()
    head, rule, *lines = text.replace(" | ", f"{_GAP}| ").split("\n")
    return "\n".join([head, rule, *_truncate_lines(lines, _MAX_TABLE_CHARS)])


def _format_list(items: Sequence[str]) -> str:
    return "\n".join(_truncate_lines([f"- {item}" for item in items], _MAX_LIST_CHARS))


def _truncate_lines(lines: Sequence[str], max_chars: int) -> list[str]:
    """As many complete lines as fit."""
    fitting_lines: list[str] = []
    chars_left = max_chars
    for line in lines:
        chars_left -= len(line) + 1
        if chars_left < 0:
            return [*fitting_lines, f"\nand {len(lines) - len(fitting_lines)} more"]
        fitting_lines.append(line)
    return fitting_lines
