"""Writes numbers and formulas for the parser of formulas. Pure."""

from minrl.trainer.rewards.answers.parsed_answers import FormulaAnswer, NumberAnswer


def value_to_latex(answer: FormulaAnswer | NumberAnswer) -> str:
    """Formats a number or formula as LaTeX, with degrees in radians, and without any other unit."""
    if isinstance(answer, FormulaAnswer):
        return answer.latex
    value = answer.numeral.value
    number = str(value) if value.denominator == 1 else rf"\frac{{{value.numerator}}}{{{value.denominator}}}"
    return rf"{number} \cdot \frac{{\pi}}{{180}}" if answer.unit is not None and answer.unit.is_degree else number
