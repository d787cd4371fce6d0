"""Describes two variants: the settings in which they differ, the difference at each endpoint, and a summary."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from rich.table import Table

from analysis.claims.compare import Comparisons, NoPairError, PairedDifference
from analysis.measures.budget import explained
from analysis.measures.endpoints import ENDPOINTS
from analysis.measures.ends import END
from analysis.measures.x_axis import XAxis
from analysis.runs.comparability import Difference
from analysis.runs.settings import Switch, no_switch, switches
from analysis.statistics.means import ALPHA, LEAST
from trainer.errors import ConfigError

# The first of `HEADLINES` that was measured summarises a comparison. `TOLD` lists the rows of its table.
HEADLINES = ("end_score", "accuracy_late")
TOLD = (
    *("score_early", "end_score", "accuracy_early", "accuracy_late", "entropy_early", "entropy_late"),
    *("kl_early", "kl_late", "pass_at_k_early", "pass_at_k"),
)
_PAIRED = (
    "Mean differences between runs of the same seed and base model, with 95% interval and p (paired t test, not "
    "corrected for the number of rows). "
)
NOTE = f"{_PAIRED}Early, late: means over the first and last quarter of the steps."


def note(budget: XAxis) -> str:
    """Explains the tables of this module."""
    return NOTE if budget is XAxis.step else _PAIRED + explained(budget)


def contrast(comparisons: Comparisons, of: str, against: str) -> dict[str, PairedDifference]:
    """`of` minus `against`, for each endpoint of `TOLD` that some pair has measured.

    Raises `ConfigError` if the variants are not comparable, or if there is no such endpoint.
    """
    found: dict[str, PairedDifference] = {}
    why: list[NoPairError] = []
    for name in TOLD:
        try:
            found[name] = comparisons.difference(of, against, name)
        except NoPairError as error:
            why.append(error)
    if not found:
        raise why[0]
    return found


def switched(comparisons: Comparisons) -> tuple[list[tuple[Switch, PairedDifference]], list[str]]:
    """Compares all pairs of variants that differ in exactly one setting, at the headline endpoint.

    Returns the differences, largest standardised effect first, and a message for each pair of variants without a pair
    of runs. Raises `ConfigError` if no two variants differ in one setting only, or if none of them has a pair of runs.
    """
    pairs = switches(comparisons.runs)
    if not pairs:
        raise ConfigError(f"{no_switch(comparisons.runs)}; name any two by --of and --against")
    why: list[str] = []
    for name in HEADLINES:
        found, why = [], []
        for pair in pairs:
            try:
                found.append((pair, comparisons.difference(pair.of, pair.against, name)))
            except NoPairError as error:
                why.append(str(error))
        if found:
            return sorted(found, key=lambda row: -abs(row[1].standardised) if row[1].is_tested else 0.0), why
    raise ConfigError(why[0])


def sentence(found: Mapping[str, PairedDifference]) -> str:
    """Summarises `contrast`: the headline endpoint, and which other late endpoints clearly differ."""
    name = next((name for name in HEADLINES if name in found), next(iter(found)))
    headline = found[name]
    of, against = headline.of, headline.against
    if not headline.is_tested:
        few = f"Fewer than {LEAST} pairs of runs cannot show a difference between {of} and {against}"
        return f"{few}: run more seeds."
    if _is_clear(headline):
        size = f"{abs(headline.effect):.4f} ({_interval(headline)}, {_units(headline)})"
        text = f"{of} is {_side(headline, 'above', 'below')} {against} in {headline.endpoint} by {size}"
    else:
        text = f"No difference in {headline.endpoint} is shown between {of} and {against}"
        text += f": {headline.effect:+.4f} ({_interval(headline)}, {_units(headline)})"
    if len({mean > 0 for mean in headline.by_base.values()}) > 1:
        text += ", and the base models disagree in sign"
    others = [
        each
        for key, each in found.items()
        if key != name and ("late" in each.endpoint or "final" in each.endpoint) and _is_clear(each)
    ]
    if others:
        equal = headline.budget.at_equal  # is named once
        told = [f"{each.endpoint.removesuffix(equal)} is {_side(each, 'higher', 'lower')}" for each in others]
        text += f"; with {of} {', '.join(told)}"
    return f"{text}."


def settings_table(keys: Sequence[Difference], of: str, against: str) -> Table:
    """One row for each setting in which the two variants differ, with both values."""
    table = plain_table("setting", of, against)
    for each in keys:
        table.add_row(each.key, each.first, each.second)
    return table


def endpoints_table(found: Mapping[str, PairedDifference]) -> Table:
    """One row per endpoint: the difference, its interval, p and the number of pairs; dashes if there is no pair."""
    first = next(iter(found.values()))
    table = plain_table(f"{first.of} - {first.against}{first.budget.at_equal}", numbers=_NUMBERS)
    for name in TOLD:
        read = "score" if name == END else name
        heading = (
            found[name].endpoint.removesuffix(first.budget.at_equal)
            if name == END and name in found
            else ENDPOINTS[read].heading
        )
        table.add_row(heading, *(_numbers(found[name]) if name in found else "----"))
    return table


def switches_table(found: Sequence[tuple[Switch, PairedDifference]]) -> Table:
    """One row for each pair of `switched`, with its effect in standard deviations of the paired differences."""
    table = plain_table("variants", numbers=(*_NUMBERS, "effect / sd"))
    table.add_column("setting")
    for pair, each in found:
        size = f"{each.standardised:+.2f}" if each.is_tested else "-"
        table.add_row(f"{pair.of} - {pair.against}", *_numbers(each), size, _change(pair))
    return table


def narrow_switches_table(found: Sequence[tuple[Switch, PairedDifference]]) -> Table:
    """The same for 80 columns: with the setting below the variants, and without the standardised effect."""
    table = plain_table("variants and setting", numbers=_NUMBERS)
    for pair, each in found:
        table.add_row(f"{pair.of} - {pair.against}", *_numbers(each))
        table.add_row(_change(pair), style="dim")
    return table


def _change(pair: Switch) -> str:
    return f"{pair.key}: {pair.usual} \N{RIGHTWARDS ARROW} {pair.value}"


_NUMBERS = ("difference", "95% interval", "p", "n")


def plain_table(*words: str, numbers: Sequence[str] = ()) -> Table:
    """A table without lines. Columns in `numbers` come last and are right-aligned."""
    table = Table(box=None, pad_edge=False, header_style="bold")
    for word in words:
        table.add_column(word, overflow="fold")
    for name in numbers:
        table.add_column(name, justify="right", overflow="fold")
    return table


def _numbers(found: PairedDifference) -> tuple[str, str, str, str]:
    tested = found.is_tested
    interval = f"{found.low:+.4f} to {found.high:+.4f}" if tested else "-"
    return f"{found.effect:+.4f}", interval, f"{found.p:.2g}" if tested else "-", str(found.n)


def _is_clear(found: PairedDifference) -> bool:
    return found.p < ALPHA


def _side(found: PairedDifference, more: str, less: str) -> str:
    return more if found.effect > 0 else less


def _interval(found: PairedDifference) -> str:
    return f"95% interval {found.low:+.4f} to {found.high:+.4f}"


def _units(found: PairedDifference) -> str:
    """``5 seeds``, or ``10 seeds on 2 bases``, where a seed counts once for each base model."""
    several = len(found.by_base)
    return f"{found.n} seeds" + (f" on {several} bases" if several > 1 else "")
