"""Describes what more seeds would add to an undecided claim, and what to run for it."""

from __future__ import annotations

import re
from collections.abc import Sequence

from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.accounts import listed
from minrl.analysis.measures.cost import about
from minrl.analysis.measures.numbers import percent as percent
from minrl.analysis.statistics.forecast import MORE
from minrl.core.durations import rough_duration

HEADING = f"chance with {', '.join(map(str, MORE))} new seeds"
NOISY = 0.5  # the share of the variance from which evaluation noise is mentioned
_COMMAND = re.compile(r"`([^`]+)`(?: for (about [^,]+))?")


def next_step(verdict: ClaimVerdict) -> str:
    """Sentences with the chances of a verdict and the commands; "" if more seeds are no remedy."""
    run = f": {verdict.more_seeds}." if verdict.more_seeds else "."
    if verdict.unfinished:
        return f"Finish the planned trials first{run}"
    if verdict.is_open and verdict.has_few_units:
        return f"Too few runs to estimate the spread. Add seeds for a first test{run}"
    outlook = verdict.outlook
    if outlook is None:
        return f"Continue to the next planned look{run}" if verdict.more_seeds else ""
    seeds, chances = listed(outlook.chances, "or"), listed(map(percent, outlook.chances.values()), "or")
    if not outlook.claims:
        more = f"{seeds} more {units(verdict)}{about(outlook.seconds * max(outlook.chances))}"
        return f"At the last planned look, after {more}, the chance of a verdict is {chances}{run}"
    said = f"With {seeds} new {units(verdict)}, the chance of a verdict is {chances}."
    if round(outlook.seconds * min(outlook.chances) / 60):
        said += (
            f" They take about {listed((rough_duration(outlook.seconds * more) for more in outlook.chances), 'or')}."
        )
    if outlook.seeds is None:
        return f"{said} Differences outside the intervals are already excluded.{_noise(verdict)}"
    return f"{said} {confirmation(verdict)}{run}"


def confirmation(verdict: ClaimVerdict) -> str:
    """``Confirm claims 3 and 6 on 10 new seeds of grpo and raftpp``, for a claim with advised seeds."""
    outlook = verdict.outlook
    assert outlook is not None
    return f"Confirm {claims(outlook.claims)} on {outlook.seeds} new {units(verdict)} of {listed(outlook.variants)}"


def commands(verdict: ClaimVerdict) -> list[tuple[str, str]]:
    """The commands of `more_seeds`, each with its time, such as ``about 5 min``, or ""."""
    return _COMMAND.findall(verdict.more_seeds or "")


def _noise(verdict: ClaimVerdict) -> str:
    width = verdict.deciding.width
    if width is None or width.noise < NOISY:
        return ""
    return f" {width.noise:.0%} of the variance is evaluation noise, which a larger evaluation.final_k would reduce."


def cell(verdict: ClaimVerdict) -> str:
    """``9%, 31%, 64%``, in the order of `MORE`; a dash for a claim without a confirmation."""
    outlook = verdict.outlook
    return ", ".join(map(percent, outlook.chances.values())) if outlook and outlook.claims else "-"


def units(verdict: ClaimVerdict) -> str:
    """What must be added: seeds, unless the verdict is about base models that each have several."""
    return "base models" if verdict.needs_new_bases else "seeds"


def claims(ids: Sequence[int]) -> str:
    """``claim 3`` or ``claims 3, 6 and 7``."""
    return f"claim{'s' if len(ids) > 1 else ''} {listed(ids)}"
