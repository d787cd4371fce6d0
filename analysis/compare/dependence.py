"""Finds the differences from a baseline that depend on the budget, or on the value of an axis.

A result at another budget counts as different only if the difference at equal steps is outside the interval there.
Without this rule, small changes around p = 5% would be listed.
"""

from collections.abc import Sequence

from minrl.analysis.compare.comparisons import Comparisons, Side
from minrl.analysis.compare.difference import PairedDifference
from minrl.analysis.compare.percentage_points import (
    choose_number_format,
    percentage_point_size,
)
from minrl.analysis.compare.ranking import AdjustedDifference, apply_holm_correction, are_single_runs, rank_variants
from minrl.analysis.compare.result_table import describe_difference
from minrl.analysis.measures.budget import metric_supports_budget
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES, FINAL_EVAL_ENDPOINTS, STEADY_SCORE
from minrl.analysis.measures.metric_aliases import is_logged
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs.frames import format_setting_value
from minrl.analysis.runs.slices import find_averaged_axes
from minrl.core.text_table import TextTable
from minrl.core.values import join_truncated

# The endpoints that are compared across budgets. The final evaluation exists only at equal steps, so its noise would
# look like a change.
_ENDPOINTS = ("score", "accuracy_late")
_BUDGET = XAxis.generated_tokens


def describe_equal_token_changes(comparisons: Comparisons, against: str) -> str | None:
    """A line on the variants whose difference has another sign or significance at equal tokens than at equal steps.

    None if no variant changes, if `comparisons` are not at equal steps, or if no run has logged its tokens.
    """
    pairs = _find_equal_token_changes(comparisons, against)
    parts = [
        f"{at_steps.difference.names[0]} {_format_starred_effect(at_steps)} \N{RIGHTWARDS ARROW} "
        f"{_format_starred_effect(at_tokens)}"
        for at_steps, at_tokens in pairs
    ]
    if not parts:
        return None
    return f"Results change{_BUDGET.at_equal} (--budget {_BUDGET}): {', '.join(parts)} (*: significant)."


def format_equal_token_caveat(comparisons: Comparisons, against: str) -> str | None:
    """`describe_equal_token_changes` without numbers, to follow a finding."""
    variants = [result.difference.names[0] for result, _ in _find_equal_token_changes(comparisons, against)]
    if not variants:
        return None
    return f"At equal generated tokens instead of steps, the result changes for {join_truncated(variants, 3)}."


def rank_costly_at_equal_tokens(
    comparisons: Comparisons, differences: Sequence[PairedDifference], endpoint: str
) -> dict[tuple[Side, Side], AdjustedDifference]:
    """Those of the differences whose sides have very different costs, at equal tokens, by their sides.

    They are corrected for their number. Empty if the runs allow no such comparison.
    """
    pairs = [difference.sides for difference in differences if difference.cost and difference.cost.is_large]
    runs = comparisons.runs
    during_training = "score" if endpoint in (*END_SCORE_ALIASES, *FINAL_EVAL_ENDPOINTS) else endpoint
    if comparisons.budget is not XAxis.step or _BUDGET.key not in runs.logged or runs.has_one_step:
        return {}
    if not pairs or not metric_supports_budget(during_training):
        return {}
    at_tokens = comparisons.at_budget(_BUDGET)
    return dict(
        zip(
            pairs, apply_holm_correction([at_tokens.try_compare(*pair, during_training) for pair in pairs]), strict=True
        )
    )


def _find_equal_token_changes(
    comparisons: Comparisons, against: str
) -> list[tuple[AdjustedDifference, AdjustedDifference]]:
    """Each difference that changes, at equal steps and at equal tokens."""
    logged = comparisons.runs.logged
    endpoint = next((name for name in _ENDPOINTS if is_logged(name, logged)), None)
    if comparisons.budget is not XAxis.step or _BUDGET.key not in logged or endpoint is None:
        return []
    token_results = {
        result.difference.of: result for result in rank_variants(comparisons.at_budget(_BUDGET), against, endpoint)
    }
    # Users read the result of the final evaluation first, which can be significant where the late one is not.
    finals = (
        {result.difference.of: result for result in rank_variants(comparisons, against, STEADY_SCORE)}
        if endpoint == "score"
        else {}
    )
    changed = []
    for late in rank_variants(comparisons, against, endpoint):
        at_tokens = token_results.get(late.difference.of)
        if (
            at_tokens
            and late.difference.n
            and not at_tokens.difference.low <= late.difference.effect <= at_tokens.difference.high
        ):
            final = finals.get(late.difference.of, late)
            if _significant_sign(late) != _significant_sign(at_tokens):
                changed.append((late, at_tokens))
            elif _significant_sign(final) != _significant_sign(at_tokens):
                changed.append((final, at_tokens))
    return changed


def _significant_sign(ranked: AdjustedDifference) -> int:
    """1 if significantly above the baseline, -1 if below, 0 if neither."""
    if not ranked.is_clear:
        return 0
    return 1 if ranked.difference.effect > 0 else -1


def _format_starred_effect(ranked: AdjustedDifference) -> str:
    unit = " points" if percentage_point_size(ranked.difference) else ""
    return _format_cell(ranked).strip() + unit


def build_axis_value_tables(comparisons: Comparisons, against: str, endpoint: str) -> list[TextTable]:
    """One table for each axis with several values: differences from `against` at each of its values.

    The last column counts the values at which a difference is significant. p-values are corrected for the number of
    variants, not for the number of values.
    """
    tables = []
    comparisons = comparisons.at_all_values()
    for axis, values in find_averaged_axes(comparisons.runs).items():
        ranked = [rank_variants(comparisons, against, endpoint, {axis: value}) for value in values]
        by_variant = [
            {result.difference.of: result for result in value_results if result.difference.n}
            for value_results in ranked
        ]
        variants = dict.fromkeys(name for value_results in by_variant for name in value_results)
        if not variants:
            continue
        first = next(result.difference for value_results in ranked for result in value_results)
        words = choose_number_format([first]).add_unit(first.label)
        header = [
            f"minus {first.names[1]}",
            *(f"{axis.rsplit('.', 1)[-1]} = {format_setting_value(value)}" for value in values),
        ]
        has_stars = not all(map(are_single_runs, ranked))
        title = f"{words[:1].upper()}{words[1:]}, by {axis}"
        if has_stars:
            title += " (*: significant)"
            header.append("significant")
        rows = []
        for variant in variants:
            cells = [value_results.get(variant) for value_results in by_variant]
            row = [first.display_names.name_variant(variant), *map(_format_cell, cells)]
            if has_stars:
                row.append(_format_significant_count([cell for cell in cells if cell is not None]))
            rows.append(row)
        tables.append(TextTable(header, rows, f"l{'r' * len(values)}l", title))
    return tables


def _format_cell(ranked: AdjustedDifference | None) -> str:
    if ranked is None:
        return "-"
    star = "*" if ranked.is_clear else " "
    return describe_difference(ranked, as_ratio=False).effect + star


def _format_significant_count(ranked: Sequence[AdjustedDifference]) -> str:
    """``above at 3 of 3``."""
    clear = [result.difference.effect > 0 for result in ranked if result.is_clear]
    sides = {"above": clear.count(True), "below": clear.count(False)}
    text = " and ".join(f"{side} at {number}" for side, number in sides.items() if number)
    return f"{text or '0'} of {len(ranked)}"
