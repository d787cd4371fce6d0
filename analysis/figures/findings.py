"""Writes the finding of a figure: one line about what its numbers support. Nothing while a run is still running.

A finding that names the largest of several differences is based on looking at all of them. So the intervals in findings
hold for all of them together (Bonferroni), and are wider than the bands and bars of the figures.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Concatenate, ParamSpec

import numpy as np
import pandas as pd

from analysis.figures.style import looks
from analysis.measures.differences import pairs_of_runs
from analysis.measures.outcomes import end_key, final_by_run, held_out_keys, late_by_run
from analysis.runs import Runs
from analysis.statistics.looks import Looks
from analysis.statistics.means import ALPHA, LEAST, as_float, estimate, subject
from trainer import keys

P = ParamSpec("P")
NAMED = 3  # differences that a finding names individually
TOO_FEW = f"Fewer than {LEAST} pairs of runs a variant: too few to show a difference"


def too_few(runs: Runs) -> str:
    """`TOO_FEW` if no variant has enough runs for an interval, otherwise ""."""
    return "" if runs.runs["point"].value_counts().max() >= LEAST else TOO_FEW


def when_ended(find: Callable[Concatenate[Runs, P], str]) -> Callable[Concatenate[Runs, P], str]:
    """Returns no finding while a run is running, because late and final values are not known yet."""

    def found(runs: Runs, /, *args: P.args, **kwargs: P.kwargs) -> str:
        return "" if (runs.runs["state"] == "running").any() else find(runs, *args, **kwargs)

    return found


@dataclass(frozen=True)
class Difference:
    """The mean difference over `n` pairs of runs.

    The interval, and whether it excludes 0 (`clear`), hold for all differences together.
    """

    name: str
    mean: float
    low: float
    high: float
    n: int
    clear: bool

    def size(self) -> tuple[str, str]:
        """``0.021 above`` or ``0.021 below``, and its interval."""
        sign = 1 if self.mean > 0 else -1
        mean, *ends = written(abs(self.mean), *sorted((sign * self.low, sign * self.high)))
        return f"{mean} {'above' if self.mean > 0 else 'below'}", " to ".join(ends)


def difference(name: str, values: Sequence[float], bases: Sequence[object], of: int, looks: Looks) -> Difference | None:
    """The mean of paired `values` on these base models, as one of `of` comparisons; None if there are too few."""
    if not len(values):
        return None
    on = list(map(str, bases))
    found = estimate(values, on, subject(on), looks)
    if not found.is_shown:
        return None
    low, high = map(as_float, found.interval(1 - ALPHA / of))
    p = 2 * min(as_float(found.above()), as_float(found.below()))  # if all pairs are equal, the interval is a point
    return Difference(name, as_float(found.mean), low, high, len(values), p < ALPHA / of)


@when_ended
def difference_from(runs: Runs, reference: str) -> str:
    """How much the other variants differ from `reference` in final held-out accuracy, or else in training accuracy."""
    evaluated = held_out_keys(runs).get(keys.VAL_ALL)
    if evaluated:
        key = end_key(runs, evaluated[0])
        outcome = final_by_run(runs, key)
        # The final evaluation is not the last point of the curves, so the text must name it.
        verb, where = "ends", "held-out accuracy" if key == evaluated[0] else "the final evaluation"
    else:
        outcome, verb, where = late_by_run(runs, keys.REWARD_ACCURACY), "is", "late training accuracy"
    pairs = pairs_of_runs(runs, reference)
    values = (pairs["run_id"].map(outcome) - pairs["against"].map(outcome)).astype(float)
    pairs = pairs.assign(value=values).dropna(subset=["value"])
    if pairs.empty:
        return ""
    parts = [(str(point), part) for point, part in pairs.groupby("point", sort=False) if len(part) >= LEAST]
    names, planned = names_of(runs), Looks(runs.looks)
    found = [
        difference(names[point], part["value"].tolist(), part["base"].tolist(), len(parts), planned)
        for point, part in parts
    ]
    told = [each for each in found if each is not None]
    if not told:
        return TOO_FEW
    if len(told) == 1:
        return _alone(told[0], names[reference], verb, where)
    return _all(told, names[reference], verb, where)


def _alone(found: Difference, reference: str, verb: str, where: str) -> str:
    if found.clear:
        size, ends = found.size()
        return f"{found.name} {verb} {size} {reference} in {where} (95% interval {ends}, {found.n} pairs)"
    mean, low, high = written(found.mean, found.low, found.high)
    known = f"{mean}, 95% interval {low} to {high}, {found.n} pairs"
    return f"No clear difference in {where}: {found.name} minus {reference} is {known}"


def _all(found: Sequence[Difference], reference: str, verb: str, where: str) -> str:
    clear = sorted((each for each in found if each.clear), key=lambda each: -abs(each.mean))
    pairs = between([each.n for each in found], "{:.0f}")
    together = f"95% intervals corrected for {len(found)} comparisons, {pairs} pairs each"
    if not clear:
        return f"No difference from {reference} in {where} is significant ({together})"
    told: list[str] = []
    for each in clear[:NAMED]:
        size, ends = each.size()
        told.append(
            f"{each.name} {'' if told else verb + ' '}{size} {'' if told else f'{reference} in {where} '}({ends})"
        )
    others = [f"{len(clear) - NAMED} more with a significant difference"] if len(clear) > NAMED else []
    rest = len(found) - len(clear)
    others += [f"{rest} {'is' if rest == 1 else 'are'} not clearly different"] if rest else []
    return "; ".join([", ".join(told), *others]) + f" ({together})"


@when_ended
def levels(runs: Runs, what: Mapping[str, str]) -> str:
    """The late values of the variants for each metric in `what` (key: description)."""
    by_run = {words: late_by_run(runs, key) for key, words in what.items()}
    by_run = {words: values for words, values in by_run.items() if np.isfinite(values).any()}
    if not by_run:
        return ""
    told = "; ".join(f"{words} {by_variant(runs, mean_by_point(runs, values))}" for words, values in by_run.items())
    missing = max(int((~np.isfinite(values)).sum()) for values in by_run.values())
    without = f", without {missing} of {len(runs.runs)} that ended before" if missing else ""
    return f"Late in training: {told} ({means_of(runs)}{without})"


def by_variant(runs: Runs, values: pd.Series[float]) -> str:
    """One value per point: with names if there are two, otherwise from lowest to highest."""
    if len(values) != 2:
        return between(values)
    names = names_of(runs)
    order = [point for point in names if point in values.index]
    numbers = written(*(values[point] for point in order))
    return ", ".join(f"{names[point]} {number}" for point, number in zip(order, numbers, strict=True))


def means_of(runs: Runs) -> str:
    """What the numbers of `by_variant` are."""
    return "means over runs" + (", lowest to highest variant" if len(runs.drawn) > 2 else "")


def names_of(runs: Runs) -> dict[str, str]:
    """The names of points and variants in the legend, in its order."""
    variants = looks(sorted(set(runs.runs["variant"])))
    return {label: look.name for label, look in (looks(runs.points) | variants).items()}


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
    digits = 3
    while digits < 8 and any(round(size, digits) == 0 for size in sizes):
        digits += 1
    form = ",.0f" if any(size >= 1000 for size in sizes) and digits == 3 else f".{digits}f"
    return [f"{value:{form}}".replace("-", "\N{MINUS SIGN}") for value in values]
