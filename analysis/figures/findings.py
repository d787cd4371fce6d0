"""Writes the finding of a figure: one line about what its numbers support. Nothing while a run is still running.

Differences from a baseline are those of `minrl compare`, in the same sentence.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Concatenate, ParamSpec

import numpy as np
import pandas as pd

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import PLUS_MINUS
from minrl.analysis.compare.estimator import Method
from minrl.analysis.compare.notes import ABOUT_RUNS, other_than
from minrl.analysis.compare.ranking import SINGLE, main_rankings, ranking, sentences
from minrl.analysis.figures.caption import is_single_import
from minrl.analysis.figures.style import looks
from minrl.analysis.measures.headlines import columns, headlines
from minrl.analysis.measures.numbers import LARGE, TINY
from minrl.analysis.measures.outcomes import has_single_runs, late_by_run
from minrl.analysis.runs import Runs, is_imported
from minrl.analysis.runs.slices import averaged_axes
from minrl.analysis.runs.tuning import is_tuning
from minrl.analysis.statistics.means import LEAST

P = ParamSpec("P")
MOST_DECIMALS = 8
SIGNS = f"{PLUS_MINUS} half of the 95% interval"
TOO_FEW = f"Fewer than {LEAST} pairs of runs a variant: too few to show a difference"


def too_few(runs: Runs) -> str:
    """`TOO_FEW` if no variant has enough runs for an interval, otherwise ""."""
    return "" if runs.runs["point"].value_counts().max() >= LEAST else TOO_FEW


def when_ended(find: Callable[Concatenate[Runs, P], str]) -> Callable[Concatenate[Runs, P], str]:
    """Returns no finding while a run is running, because late and final values are not known yet."""

    def checked(runs: Runs, /, *args: P.args, **kwargs: P.kwargs) -> str:
        return "" if (runs.runs["state"] == "running").any() else find(runs, *args, **kwargs)

    return checked


@when_ended
def difference_from(runs: Runs, reference: str, shown: Collection[str] | None = None, unpaired: bool = False) -> str:
    """How the other variants differ from `reference` at the headline endpoints.

    shown: names only these variants. They are still corrected for all, as in `minrl compare`.
    """
    return "" if is_tuning(runs) else finding_of(Comparisons([runs], checks=False, unpaired=unpaired), reference, shown)


def finding_of(comparisons: Comparisons, reference: str, shown: Collection[str] | None = None) -> str:
    """`difference_from` for runs whose comparisons exist already."""
    runs = comparisons.runs
    main = main_rankings(comparisons, reference)
    rankings = [main[name] for name in map(comparisons.endpoint, headlines(runs))]
    tested = [each.difference for ranked in rankings for each in ranked if each.difference.is_tested]
    shown_rankings = [[each for each in ranked if shown is None or each.difference.of in shown] for ranked in rankings]
    statements = sentences(list(filter(None, shown_rankings)), variant_names(comparisons.variants), intervals=True)
    if not statements and has_single_runs(runs) and len(comparisons.variants) > 1:
        statements = [SINGLE]
    text = " ".join(statements).removesuffix(".")
    kinds = {"pairs": Method.paired, "runs, Welch's test": Method.welch}
    counts = {words: [each.counts[0] for each in tested if each.method is kind] for words, kind in kinds.items()}
    method = [f"{between(sizes, '{:.0f}')} {words}" for words, sizes in counts.items() if sizes]
    if PLUS_MINUS in text:
        method.append(SIGNS)
    if axes := averaged_axes(runs):
        method.append(f"means over {' and '.join(axes)}")
    if text and method:
        text += f" ({'; '.join(method)})"
    return ". ".join(filter(None, [text, *_remarks(comparisons, reference)]))


def remarks(runs: Runs, reference: str) -> list[str]:
    """Notes that apply to all comparisons of imported runs, such as the step at which they are compared."""
    return _remarks(Comparisons([runs], checks=False), reference) if is_imported(runs) else []


def _remarks(comparisons: Comparisons, reference: str) -> list[str]:
    if not is_imported(comparisons.runs):
        return []
    endpoints = columns(comparisons.runs)
    if not endpoints:
        return []
    differences = [ranked.difference for ranked in ranking(comparisons, reference, endpoints[0])]
    notes = (note for difference in differences if difference.n for note in difference.notes)
    return [note.capitalized for note in other_than(notes, *ABOUT_RUNS)]


def variant_names(variants: Collection[str]) -> dict[str, str]:
    """The name of each variant in legends."""
    return {label: look.name for label, look in looks(sorted(variants)).items()}


@when_ended
def levels(runs: Runs, metrics: Mapping[str, str]) -> str:
    """The late values of the variants for each metric in `metrics` (key: description)."""
    by_run = {words: late_by_run(runs, key) for key, words in metrics.items()}
    by_run = {words: values for words, values in by_run.items() if np.isfinite(values).any()}
    if not by_run:
        return ""
    listing = "; ".join(f"{words} {by_variant(runs, mean_by_point(runs, values))}" for words, values in by_run.items())
    missing = max(int((~np.isfinite(values)).sum()) for values in by_run.values())
    without = f"without {missing} of {len(runs.runs)} that ended before" if missing else ""
    method = ", ".join(filter(None, (means_of(runs), without)))
    return f"{'Scores' if runs.has_one_step else 'Late in training'}: {listing}" + (f" ({method})" if method else "")


def by_variant(runs: Runs, values: pd.Series[float]) -> str:
    """One value per point: with names if there are two, otherwise from lowest to highest."""
    if len(values) != 2:
        return between(values)
    names = names_of(runs)
    order = [point for point in names if point in values.index]
    numbers = written(*(values[point] for point in order))
    return ", ".join(f"{names[point]} {number}" for point, number in zip(order, numbers, strict=True))


def means_of(runs: Runs) -> str:
    """Explains the numbers of `by_variant`: ``means over runs, lowest to highest variant``."""
    parts = []
    if not is_single_import(runs):
        parts.append("means over runs")
    if len(runs.drawn) > 2:
        parts.append("lowest to highest variant")
    return ", ".join(parts)


def names_of(runs: Runs) -> dict[str, str]:
    """The names of points and variants in the legend, in its order."""
    points = {label: look.name for label, look in looks(runs.points).items()}
    return points | variant_names(set(runs.runs["variant"]))


def mean_by_point(runs: Runs, values: pd.Series[float]) -> pd.Series[float]:
    """The mean over the runs of each point that have a value."""
    by_point: pd.Series[float] = pd.Series(values.to_numpy(), index=runs.runs["point"].to_numpy(), dtype=float)
    return by_point[np.isfinite(by_point)].groupby(level=0, sort=False).mean()


def between(values: Sequence[float] | pd.Series[float], form: str = "") -> str:
    """``0.390 to 0.411``, or a single number if both are written the same."""
    ends = min(values), max(values)
    low, high = (form.format(end) for end in ends) if form else written(*ends)
    return low if low == high else f"{low} to {high}"


def written(*values: float) -> list[str]:
    """The numbers with three decimals, or more if the smallest one needs them. All have the same number of decimals."""
    sizes = [abs(value) for value in values if value and np.isfinite(value)]
    if sizes and max(sizes) < TINY / 10:
        return [with_minus(f"{value:.2e}") for value in values]
    digits = 2 if sizes and LARGE <= min(sizes) <= max(sizes) < 1000 else 3
    visible = [size for size in sizes if round(size, MOST_DECIMALS) > 0]
    while any(round(size, digits) == 0 for size in visible):
        digits += 1
    form = ",.0f" if any(size >= 1000 for size in sizes) and digits == 3 else f".{digits}f"
    return [with_minus(f"{value:{form}}") for value in values]


def with_minus(text: str) -> str:
    """Replaces hyphens by minus signs, which are as wide as plus signs."""
    return text.replace("-", "\N{MINUS SIGN}")
