"""Shows the state of a sweep as a table that fits the terminal: one row per variant, one cell per seed.

If there is enough space, cells contain words, and there are columns for more metrics. Otherwise a cell has two
characters, which a legend explains. Colours only repeat what the cells say.
"""

from __future__ import annotations

import math
import statistics
import textwrap
from collections.abc import Iterable, Mapping, Sequence

from rich.console import Group
from rich.table import Table
from rich.text import Text

from minrl.core import keys
from minrl.sweeps.planning.ledger import FINISHED, TrialRow, TrialState
from minrl.trainer.trial.display.progress import held_out_accuracy, number

COLOURS = {
    TrialState.running: "cyan",
    TrialState.done: "green",
    TrialState.diverged: "magenta",
    TrialState.stopped: "magenta",
    TrialState.failed: "red",
    TrialState.interrupted: "yellow",
}
MARKS = {  # running trials show their percentage instead
    TrialState.planned: "\N{MIDDLE DOT}",
    TrialState.done: "\N{CHECK MARK}",
    TrialState.diverged: "~",
    TrialState.stopped: "\N{BLACK SQUARE}",
    TrialState.failed: "\N{BALLOT X}",
    TrialState.interrupted: "\N{DOUBLE VERTICAL LINE}",
}
MARK, WORD = 2, 11  # width of a cell: "45", "interrupted"
GAP = 2
NUMBER, SHARE = 8, 5  # width of "held-out" or "(0.398)", and of "steps"
NO_BREAK = "\N{NO-BREAK SPACE}"
SHORTEST = 16  # minimum length of shortened names; if this is not enough, seeds continue on a second line
FURTHER = {"last entropy": keys.ROLLOUT_ENTROPY, "last KL": keys.ROLLOUT_KL_K1}  # at the newest step


def matrix(rows: Sequence[TrialRow], width: int, lines: int | None = None) -> Group:
    """The variants in at most `width` columns and `lines` lines, those with running trials first, then a legend."""
    by_label: dict[str, list[TrialRow]] = {}
    for row in rows:
        by_label.setdefault(row.label, []).append(row)
    seeds = list(dict.fromkeys(row.seed for row in rows))
    room = width - NUMBER - SHARE - 2 * GAP  # these two columns are always shown
    longest = max(len("variant"), *map(len, by_label))
    in_words = room - longest - len(seeds) * (WORD + GAP)
    if in_words >= 0:
        shown = _first(by_label, lines)
        table = _in_words(shown, seeds, _fitting(in_words))
        legend = []
    else:
        cell = max(MARK, *(len(str(seed)) for seed in seeds)) + 1
        named = min(longest, max(SHORTEST, room - GAP - len(seeds) * cell))
        per_line = max(1, (room - GAP - named) // cell)
        parts = [seeds[at : at + per_line] for at in range(0, len(seeds), per_line)]
        shown = _first(by_label, lines and lines // len(parts))
        table = _in_marks(shown, parts, cell, named)
        legend = _legend(rows)
    if any(_held_out(each)[1] for each in shown.values()):
        legend.append("(0.123) no seed has ended yet")
    if len(shown) < len(by_label):
        legend.append(f"and {len(by_label) - len(shown)} more variants")
    if not legend:
        return Group(table)
    return Group(table, Text(_wrapped(legend, width), "dim"))


def _fitting(room: int) -> list[str]:
    """As many columns of `FURTHER` as fit."""
    columns = []
    for name in FURTHER:
        room -= max(NUMBER, len(name)) + GAP
        if room >= 0:
            columns.append(name)
    return columns


def told_apart(names: Sequence[str], width: int) -> list[str]:
    """Shortens names to `width` in the middle. If they would not all stay different, returns them unchanged."""
    for head in sorted(range(1, width - 1), key=lambda head: abs(head - width // 2)):
        tail = width - 1 - head
        cut = [name if len(name) <= width else f"{name[:head]}\N{HORIZONTAL ELLIPSIS}{name[-tail:]}" for name in names]
        if len(set(cut)) == len(set(names)):
            return cut
    return list(names)


def share_done(rows: Sequence[TrialRow]) -> float:
    """The share of completed steps. A trial that has ended has no steps left, even if it ended early."""
    steps = sum(row.steps for row in rows)
    if not steps:
        return 0.0
    return sum(row.steps if row.standing in FINISHED else row.step for row in rows) / steps


def mean(values: Iterable[float | None]) -> float | None:
    """The mean of the known values; None if there are none."""
    known = [value for value in values if value is not None]
    return statistics.mean(known) if known else None


def _first(by_label: Mapping[str, list[TrialRow]], lines: int | None) -> dict[str, list[TrialRow]]:
    """The variants that fit on the terminal: those with running trials first, then those with unfinished ones."""
    if lines is None or len(by_label) <= lines:
        return dict(by_label)

    def urgency(label: str) -> int:
        standings = {row.standing for row in by_label[label]}
        if TrialState.running in standings:
            return 0
        if standings - set(FINISHED):
            return 1
        return 2

    kept = set(sorted(by_label, key=urgency)[: max(lines, 1)])
    return {label: rows for label, rows in by_label.items() if label in kept}


def _in_words(by_label: Mapping[str, list[TrialRow]], seeds: Sequence[int], further: Sequence[str]) -> Table:
    table = _table()
    for seed in seeds:
        table.add_column(f"seed {seed}", min_width=WORD)
    for heading in ("held-out", *further):
        table.add_column(heading, justify="right", min_width=NUMBER)
    table.add_column("steps", justify="right", min_width=SHARE)
    for label, rows in by_label.items():
        at = {row.seed: row for row in rows}
        cells = [Text(_word(at[seed]), _colour(at[seed])) if seed in at else "" for seed in seeds]
        counted = [row for row in rows if row.standing in FINISHED] or rows
        others = [metric(mean(row.metrics.get(FURTHER[name]) for row in counted)) for name in further]
        table.add_row(Text(label), *cells, _held_out(rows)[0], *others, _share(rows))
    return table


def _in_marks(by_label: Mapping[str, list[TrialRow]], parts: Sequence[Sequence[int]], cell: int, named: int) -> Table:
    """A table with one line for each part of the seeds, and names that are `named` characters wide."""
    table = _table(named)
    table.add_column("\n".join("".join(f"{seed:>{cell}}" for seed in part) for part in parts), no_wrap=True)
    table.add_column("held-out", justify="right", min_width=NUMBER)
    table.add_column("steps", justify="right", min_width=SHARE)
    for rows, name in zip(by_label.values(), told_apart(list(by_label), named), strict=True):
        at = {row.seed: row for row in rows}
        marks = Text("\n").join(Text.assemble(*(_mark(at.get(seed), cell) for seed in part)) for part in parts)
        table.add_row(Text(name), marks, _held_out(rows)[0], _share(rows))
    return table


def _table(named: int | None = None) -> Table:
    """A table without borders, which would take the space of seeds."""
    table = Table(box=None, pad_edge=False, padding=(0, GAP, 0, 0), header_style="bold")
    table.add_column("variant", overflow="fold", max_width=named)
    return table


def _legend(rows: Sequence[TrialRow]) -> list[str]:
    """Explains the marks that are shown."""
    there = {row.standing for row in rows}
    running = ["45 running, percent of its steps"] if TrialState.running in there else []
    return [*(f"{mark} {standing}" for standing, mark in MARKS.items() if standing in there), *running]


def _wrapped(items: Sequence[str], width: int) -> str:
    """Wraps lines between items only."""
    whole = "   ".join(item.replace(" ", NO_BREAK) for item in items)
    return textwrap.fill(whole, width).replace(NO_BREAK, " ")


def _share(rows: Sequence[TrialRow]) -> str:
    """The completed share of all seeds. 100% only if all have ended."""
    ended = all(row.standing in FINISHED for row in rows)
    return f"{share_done(rows) if ended else min(share_done(rows), 0.99):.0%}"


def _percent(row: TrialRow) -> int:
    """Never 100, because evaluation and saving follow the last step."""
    return min(99, 100 * row.step // row.steps) if row.steps else 0


def _mark(row: TrialRow | None, width: int) -> tuple[str, str]:
    """The mark with its colour; empty if the variant does not have this seed."""
    if row is None:
        return " " * width, ""
    mark = str(_percent(row)) if row.standing is TrialState.running else MARKS[row.standing]
    return mark.rjust(width), _colour(row)


def _colour(row: TrialRow) -> str:
    return COLOURS.get(row.standing, "dim")


def _word(row: TrialRow) -> str:
    return f"running {_percent(row)}%" if row.standing is TrialState.running else str(row.standing)


def _held_out(rows: Sequence[TrialRow]) -> tuple[str, bool]:
    """The mean held-out accuracy of the seeds that have ended, and False.

    If no seed has ended, the mean of all seeds in brackets, and True.
    """
    ended = mean(held_out_accuracy(row.metrics) for row in rows if row.standing in FINISHED)
    if ended is not None:
        return metric(ended), False
    newest = mean(held_out_accuracy(row.metrics) for row in rows)
    return (f"({metric(newest)})", True) if newest is not None else ("", False)


def metric(value: float | None) -> str:
    """ "" for a metric that was not measured."""
    return "" if value is None or math.isnan(value) else number(value, ".3f")
