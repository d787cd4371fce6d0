"""Calculates how many units would decide an undecided claim."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from minrl.analysis.claims.measured import is_interim
from minrl.analysis.claims.verdicts import Finding
from minrl.analysis.statistics.means import Estimate, as_float
from minrl.analysis.statistics.power import MOST_UNITS, POWER, units_expected, units_to_tell, upper_sd

_WIDE = 10.0  # relevant differences: with such a spread, the number of units is proportional to the variance


@dataclass(frozen=True)
class Noise:
    """variance: what sampled responses add to a unit's variance. left: the share of it that new units will have."""

    variance: float = 0.0
    left: float = 1.0


def units_to_plan(findings: Sequence[Finding], level: float, noise: Sequence[Noise]) -> int | None:
    """The number of units with which a new study detects a relevant difference in all tests with 80% probability.

    noise: for each test. None as in `units_to_decide`.
    """
    k, found = len(findings), []
    for finding, each in zip(findings, noise, strict=True):
        measured, relevant = finding.measured, finding.comparison.relevant
        if measured is None or not measured.found.is_shown or relevant is None:
            return None
        sd, df = as_float(measured.found.sd), measured.found.df
        found.append(units_expected(relevant, sd, df, level / k, 1 - (1 - POWER) / k, each.variance, each.left))
    return None if None in found else max(filter(None, found))


def units_to_decide(findings: Sequence[Finding], level: float) -> tuple[int, int] | None:
    """The range of units that would detect a relevant difference in every test of a claim.

    The two ends use the observed spread and its upper bound. They are calculated for the test that will be made: at the
    claim's corrected level, or at the level of each look if more looks are planned.

    Returns None if 10,000 units are not enough, or if there are too few units to know the spread. For a claim with k
    tests, each test gets power 1 - 0.2 / k, so that all of them together have a power of at least 0.8.
    """
    k, found = len(findings), []
    for finding in findings:
        test, measured = finding.comparison, finding.measured
        if measured is None or not measured.found.is_shown or test.relevant is None:
            return None
        sd = as_float(measured.found.sd)
        spreads = (sd, upper_sd(sd, measured.found.df))
        nominal = _nominal(measured.found, finding.n, level / k)
        found.append([units_to_tell(test.relevant, each, nominal, 1 - (1 - POWER) / k) for each in spreads])
    least = max(each[0] or MOST_UNITS + 1 for each in found)
    most = max(each[1] or MOST_UNITS for each in found)
    return None if least > MOST_UNITS else (least, most)


def units_for_noise(findings: Sequence[Finding], level: float, variances: Sequence[float]) -> float:
    """How many more units a claim needs because of a part of their variance, such as that of sampled responses.

    variances: this part, for each test. The result does not depend on the other parts, nor on any difference.
    """
    k, found = len(findings), [0.0]
    for finding, variance in zip(findings, variances, strict=True):
        measured, relevant = finding.measured, finding.comparison.relevant
        if measured is None or relevant is None:
            continue
        alpha = _nominal(measured.found, finding.n, level / k)
        units = units_to_tell(1.0, _WIDE, alpha, 1 - (1 - POWER) / k) or MOST_UNITS
        found.append(units * variance / (relevant * _WIDE) ** 2)
    return max(found)


def _nominal(found: Estimate, n: int, alpha: float) -> float:
    """The level of the test at each look, if more looks are planned after `n` units."""
    return found.looks.nominal(alpha) if is_interim(found, n) else alpha
