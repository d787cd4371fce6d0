"""Writes numbers and formulas for the parser of formulas. Pure."""

from __future__ import annotations

from minrl.trainer.rewards.answers.readings import Formula, Quantity


def latex_of(reading: Formula | Quantity) -> str:
    """The LaTeX of a reading, with degrees in radians, and without any other unit."""
    if isinstance(reading, Formula):
        return reading.latex
    value = reading.numeral.value
    number = str(value) if value.denominator == 1 else rf"\frac{{{value.numerator}}}{{{value.denominator}}}"
    return rf"{number} \cdot \frac{{\pi}}{{180}}" if reading.unit is not None and reading.unit.is_degree else number
