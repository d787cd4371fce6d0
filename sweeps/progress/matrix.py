"""Shows the state of a sweep as a table that fits the terminal: one row per variant, one cell per seed.

If there is enough space, cells contain words, and there are columns for more metrics. Otherwise a cell has two
characters, which a legend explains. Colours only repeat what the cells say.
"""

import math
import statistics
import textwrap
from collections.abc import Iterable, Mapping, Sequence

from rich.console import Group
from rich.table import Table
from rich.text import Text

from minrl.core import keys
from minrl.core.run_score import CURVE_NAME, Measure
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.sweeps.progress.variant_scores import (
    VariantScore,
    choose_sweep_measure,
    list_score_notes,
    measure_named_scores,
    measure_variant_scores,
)
from minrl.trainer.trial.display.progress import format_keeping_nonzero

STATE_COLOURS = {
    TrialState.running: "cyan",
    TrialState.done: "green",
    TrialState.diverged: "magenta",
    TrialState.stopped: "magenta",
    TrialState.failed: "red",
    TrialState.interrupted: "yellow",
}
STATE_MARKS = {  # running trials show their percentage instead
    TrialState.planned: "\N{MIDDLE DOT}",
    TrialState.done: "\N{CHECK MARK}",
    TrialState.diverged: "~",
    TrialState.stopped: "\N{BLACK SQUARE}",
    TrialState.failed: "\N{BALLOT X}",
    TrialState.interrupted: "\N{DOUBLE VERTICAL LINE}",
}
RUNNING_MARK = ">"  # for a custom trainer whose number of steps is not known yet
MARK_WIDTH, WORD_WIDTH = 2, 11  # width of a cell: "45", "interrupted"
COLUMN_GAP = 2
NUMBER_WIDTH, PERCENT_WIDTH = 8, 5  # width of "held-out" or "(39.8%)", and of "steps"
NO_BREAK = "\N{NO-BREAK SPACE}"
MIN_NAME_WIDTH = 16  # minimum length of shortened names; if this is not enough, seeds continue on a second line
OPTIONAL_COLUMNS = {"last entropy": keys.ROLLOUT_ENTROPY, "last KL": keys.ROLLOUT_KL_K1}  # at the newest step

TextColumns = Mapping[str, Mapping[str, str]]  # the cells by heading, and by the label of their row


def format_two_line_heading(name: str) -> str:
    """Moves the last word to a second line."""
    first, _, last = name.rpartition(" ")
    return f"{first}\n{last}"


def render_status_matrix(rows: Sequence[TrialRow], width: int, max_lines: int | None = None) -> Group:
    """Renders the table and its legend. If not all variants fit, it prefers those with running trials."""
    by_label: dict[str, list[TrialRow]] = {}
    for row in rows:
        by_label.setdefault(row.label, []).append(row)
    scores = measure_variant_scores(rows)
    measure = choose_sweep_measure(rows)
    heading = format_two_line_heading(measure.name)
    results = {label: _format_result(trials, scores.get(label), measure) for label, trials in by_label.items()}
    notes = [line for note in list_score_notes(scores) for line in textwrap.wrap(note, width)]
    if max_lines is not None:
        max_lines = max(1, max_lines - len(notes))
    seeds = list(dict.fromkeys(row.seed for row in rows))
    score_width = max(NUMBER_WIDTH, *map(len, results.values()))
    free_width = width - score_width - PERCENT_WIDTH - 2 * COLUMN_GAP  # these two columns are always shown
    max_name_width = max(len("variant"), *map(len, by_label))
    spare_width = free_width - max_name_width - len(seeds) * (WORD_WIDTH + COLUMN_GAP)
    if spare_width >= 0:
        visible = _select_visible_variants(by_label, max_lines)
        columns = _select_fitting_columns(_format_optional_columns(by_label, rows, measure), spare_width)
        table = _build_wide_table(visible, heading, results, seeds, columns)
        legend = []
    else:
        cell_width = max(MARK_WIDTH, *(len(str(seed)) for seed in seeds)) + 1
        name_width = min(max_name_width, max(MIN_NAME_WIDTH, free_width - COLUMN_GAP - len(seeds) * cell_width))
        per_line = max(1, (free_width - COLUMN_GAP - name_width) // cell_width)
        seed_lines = [seeds[start : start + per_line] for start in range(0, len(seeds), per_line)]
        visible = _select_visible_variants(by_label, max_lines and max_lines // len(seed_lines))
        table = _build_compact_table(visible, heading, results, seed_lines, cell_width, name_width)
        legend = _build_legend(rows)
    if any(results[label].startswith("(") for label in visible):
        legend.append(f"in brackets: newest point of the {CURVE_NAME}")
    if len(visible) < len(by_label):
        legend.append(f"and {len(by_label) - len(visible)} more variants")
    if legend:
        notes.insert(0, _wrap_between_items(legend, width))
    return Group(table, *(Text(line, "dim") for line in notes))


def _format_optional_columns(
    by_label: Mapping[str, list[TrialRow]], rows: Sequence[TrialRow], measure: Measure
) -> TextColumns:
    """The named evaluations, and then `OPTIONAL_COLUMNS`."""
    columns = {
        name: {label: measure.format(means.get(label)) for label in by_label}
        for name, means in measure_named_scores(rows, measure).items()
    }
    counted = {label: [row for row in trials if row.has_result] or trials for label, trials in by_label.items()}
    for name, key in OPTIONAL_COLUMNS.items():
        columns[name] = {
            label: format_metric(mean_or_none(row.metrics.get(key) for row in trials))
            for label, trials in counted.items()
        }
    return columns


def _select_fitting_columns(columns: TextColumns, free_width: int) -> TextColumns:
    """As many of the first columns as fit."""
    fitting = {}
    for name, cells in columns.items():
        free_width -= max(NUMBER_WIDTH, len(name)) + COLUMN_GAP
        if free_width >= 0:
            fitting[name] = cells
    return fitting


def shorten_names_uniquely(names: Sequence[str], width: int) -> list[str]:
    """Shortens names to `width` in the middle. If they would not all stay different, returns them unchanged."""
    for head in sorted(range(1, width - 1), key=lambda head: abs(head - width // 2)):
        tail = width - 1 - head
        shortened = [
            name if len(name) <= width else f"{name[:head]}\N{HORIZONTAL ELLIPSIS}{name[-tail:]}" for name in names
        ]
        if len(set(shortened)) == len(set(names)):
            return shortened
    return list(names)


def compute_fraction_done(rows: Sequence[TrialRow]) -> float:
    """The share of completed steps. A trial that has ended has no steps left, even if it ended early."""
    steps = sum(row.steps for row in rows)
    if not steps:
        return 0.0
    return sum(row.steps if row.state in FINISHED_STATES else row.step for row in rows) / steps


def mean_or_none(values: Iterable[float | None]) -> float | None:
    """The mean of the known values; None if there are none."""
    known = [value for value in values if value is not None]
    return statistics.mean(known) if known else None


def _select_visible_variants(
    by_label: Mapping[str, list[TrialRow]], max_lines: int | None
) -> dict[str, list[TrialRow]]:
    """The variants that fit on the terminal: those with running trials first, then those with unfinished ones."""
    if max_lines is None or len(by_label) <= max_lines:
        return dict(by_label)

    def rank_by_activity(label: str) -> int:
        states = {row.state for row in by_label[label]}
        if TrialState.running in states:
            return 0
        if states - set(FINISHED_STATES):
            return 1
        return 2

    visible = set(sorted(by_label, key=rank_by_activity)[: max(max_lines, 1)])
    return {label: rows for label, rows in by_label.items() if label in visible}


def _build_wide_table(
    by_label: Mapping[str, list[TrialRow]],
    result_heading: str,
    results: Mapping[str, str],
    seeds: Sequence[int],
    extra_columns: TextColumns,
) -> Table:
    table = _make_borderless_table()
    for seed in seeds:
        table.add_column(f"seed {seed}", min_width=WORD_WIDTH)
    for heading in (result_heading, *extra_columns):
        table.add_column(Text(heading), justify="right", min_width=NUMBER_WIDTH)
    table.add_column("steps", justify="right", min_width=PERCENT_WIDTH)
    for label, rows in by_label.items():
        by_seed = {row.seed: row for row in rows}
        cells = [
            Text(_format_state(by_seed[seed]), _get_state_colour(by_seed[seed])) if seed in by_seed else ""
            for seed in seeds
        ]
        extra_cells = [column[label] for column in extra_columns.values()]
        table.add_row(Text(label), *cells, results[label], *extra_cells, _format_percent_done(rows))
    return table


def _build_compact_table(
    by_label: Mapping[str, list[TrialRow]],
    result_heading: str,
    results: Mapping[str, str],
    seed_lines: Sequence[Sequence[int]],
    cell_width: int,
    name_width: int,
) -> Table:
    """Builds a table with a short mark for each seed. Each entry of `seed_lines` gets its own line."""
    table = _make_borderless_table(name_width)
    table.add_column("\n".join("".join(f"{seed:>{cell_width}}" for seed in line) for line in seed_lines), no_wrap=True)
    table.add_column(result_heading, justify="right", min_width=NUMBER_WIDTH)
    table.add_column("steps", justify="right", min_width=PERCENT_WIDTH)
    for (label, rows), name in zip(by_label.items(), shorten_names_uniquely(list(by_label), name_width), strict=True):
        by_seed = {row.seed: row for row in rows}
        marks = Text("\n").join(
            Text.assemble(*(_format_state_mark(by_seed.get(seed), cell_width) for seed in line)) for line in seed_lines
        )
        table.add_row(Text(name), marks, results[label], _format_percent_done(rows))
    return table


def _make_borderless_table(name_width: int | None = None) -> Table:
    """A table without borders, which would take the space of seeds."""
    table = Table(box=None, pad_edge=False, padding=(0, COLUMN_GAP, 0, 0), header_style="bold")
    table.add_column("variant", overflow="fold", max_width=name_width)
    return table


def _build_legend(rows: Sequence[TrialRow]) -> list[str]:
    """Explains the marks that are shown."""
    states = {row.state for row in rows}
    legend = [f"{mark} {state}" for state, mark in STATE_MARKS.items() if state in states]
    running = [row for row in rows if row.state is TrialState.running]
    if any(row.steps for row in running):
        legend.append("45 running, percent of its steps")
    if not all(row.steps for row in running):
        legend.append(f"{RUNNING_MARK} running")
    return legend


def _wrap_between_items(items: Sequence[str], width: int) -> str:
    """Wraps lines between items only."""
    text = "   ".join(item.replace(" ", NO_BREAK) for item in items)
    return textwrap.fill(text, width).replace(NO_BREAK, " ")


def _format_percent_done(rows: Sequence[TrialRow]) -> str:
    """The completed share of all seeds. 100% only if no step is left, and empty if their steps are not known."""
    if all(row.state in FINISHED_STATES for row in rows):
        return "100%"
    if not any(row.steps for row in rows):
        return ""
    done = compute_fraction_done(rows)
    return "100%" if done >= 1 else f"{min(done, 0.99):.0%}"


def _compute_percent_done(row: TrialRow) -> int:
    """The percentage of completed steps. It is at most 99, because evaluation and saving follow the last step."""
    return min(99, 100 * row.step // row.steps)


def _format_state_mark(row: TrialRow | None, width: int) -> tuple[str, str]:
    """The mark with its colour; empty if the variant does not have this seed."""
    if row is None:
        return " " * width, ""
    if row.state is TrialState.running:
        mark = str(_compute_percent_done(row)) if row.steps else RUNNING_MARK
    else:
        mark = STATE_MARKS[row.state]
    return mark.rjust(width), _get_state_colour(row)


def _get_state_colour(row: TrialRow) -> str:
    return STATE_COLOURS.get(row.state, "dim")


def _format_state(row: TrialRow) -> str:
    if row.state is TrialState.running and row.steps:
        return f"running {_compute_percent_done(row)}%"
    return row.state_name


def _format_result(rows: Sequence[TrialRow], score: VariantScore | None, measure: Measure) -> str:
    """The variant's score. Until it has one, the mean of its trials' newest evaluations, in brackets."""
    if score is not None:
        return measure.format(score.mean)
    newest = mean_or_none(measure.read(row.metrics) for row in rows)
    return "" if newest is None else f"({measure.format(newest)})"


def format_summary_metrics(values: Iterable[float | None], measure: Measure) -> list[str]:
    """Formats an accuracy or a score, an entropy and a KL."""
    result, *others = values
    return [measure.format(result), *map(format_metric, others)]


def format_metric(value: float | None) -> str:
    """Formats a metric with three decimals. Returns an empty string if it was not measured."""
    return "" if value is None or math.isnan(value) else format_keeping_nonzero(value, ".3f")
