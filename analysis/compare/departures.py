"""Notes on variants that do not train like the others: custom steps that take more or other data, and forks."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from itertools import chain
from statistics import fmean

from minrl.analysis.compare.conditions import Compared
from minrl.analysis.measures.x_axis import XAxis
from minrl.core import keys
from minrl.core.values import few

# The metrics that record such a change, each with the text for its mean over the steps.
_CHANGES = {
    keys.BATCH_EXTRA_RESPONSES: "samples {size:.3g} {more} responses per step",
    keys.BATCH_EXTRA_UPDATES: "takes {size:.3g} {more} updates per step",
    keys.BATCH_OTHER_PROBLEMS: "trains on other problems or prompts ({size:.0%} of its responses)",
}
_START = "trainer.start_from"


def departures(runs: Compared, budget: XAxis) -> Iterator[str]:
    """The notes for both sides. Extra data favours a variant at equal steps, so they then suggest equal tokens."""
    for name, side in zip(runs.names, runs.sides, strict=True):
        if changes := [*_changes(runs, side)]:
            advice = "; also compare at equal tokens, with --budget generated_tokens" * (budget is XAxis.step)
            yield f"{name} {' and '.join(changes)}{advice}"
        if starts := _starts(runs, side):
            yield f"{name} continues {few(starts, 3)} of the same seed, so these runs are not independent of each other"


def _changes(runs: Compared, side: Sequence[str]) -> Iterator[str]:
    for key in (key for key in _CHANGES if key in runs.histories.runs.logged):
        curves = runs.curves(key)
        values = [*chain.from_iterable(curves.get(run, ()) for run in side)]
        if values and (mean := fmean(values)):
            yield _CHANGES[key].format(size=abs(mean), more="more" if mean > 0 else "fewer")


def _starts(runs: Compared, side: Sequence[str]) -> list[str]:
    pool = runs.histories.runs
    if _START not in pool.runs:
        return []
    by_run = pool.cached(_starts, lambda: pool.runs[["run_id", _START]].dropna().set_index("run_id")[_START].to_dict())
    return sorted({by_run[run] for run in side if run in by_run})
