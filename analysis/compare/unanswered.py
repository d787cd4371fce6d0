"""Reports responses that were cut off or had no readable answer, if their share may explain a result.

Such a response counts as wrong. So a model can lose only because it writes more, or in another format.
"""

from collections.abc import Mapping
from math import isfinite

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.result_columns import read_mean_before_training
from minrl.analysis.compare.result_lines import BASE_MODEL
from minrl.analysis.compare.result_table import ResultColumn
from minrl.core import keys
from minrl.core.values import join_truncated

MIN_GAP = 0.02  # between the shares of two variants
MIN_GAP_TO_BASE = 0.1  # training nearly always improves the format a little
MIN_EXPLAINED = 0.5  # the part of a difference in accuracy that the gap must reach
MOSTLY = 0.5  # from this share on, it explains a model's low result
_MAX_NAMED = 5
_CAUSES = {keys.CUT_OFF: "were cut off", keys.UNPARSABLE: "had no readable answer"}


def describe_unanswered(comparisons: Comparisons, column: ResultColumn, against: str | None) -> str | None:
    """A sentence with the shares of the models concerned. against: the baseline, or None if nothing is compared."""
    section = comparisons.endpoints.define(column.endpoint).key.rpartition("/")[0]
    variants = [row for row, cell in column.cells.items() if row in comparisons.variants and cell.value is not None]
    if not variants:
        return None
    reference = against if against in variants else variants[0]
    scores = _read_means(comparisons, column.endpoint, variants, reference)
    parts = []
    for metric, words in _CAUSES.items():
        key = f"{section}/{metric}"
        shares = _read_means(comparisons, key, variants, reference) if key in comparisons.runs.logged else {}
        if concerned := _select_concerned(shares, scores, reference, comparisons.endpoints.measure.is_share):
            listed = [
                f"{comparisons.runs.display_names.name_variant(model)} {shares[model]:.0%}" for model in concerned
            ]
            parts.append(f"{words} ({join_truncated(listed, _MAX_NAMED)})")
    if not parts:
        return None
    subject = f"the results on {column.heading}" if column.role == "evaluation" else "these results"
    return f"Responses that {' or '.join(parts)} may explain {subject}."


def _read_means(comparisons: Comparisons, endpoint: str, variants: list[str], reference: str) -> dict[str, float]:
    """The mean of each variant that has the metric, and that of the base model of `reference`."""
    values = {variant: comparisons.values(variant, endpoint).dropna() for variant in variants}
    means = {variant: float(part.mean()) for variant, part in values.items() if len(part)}
    if reference in means:
        before, is_other_measurement = read_mean_before_training(comparisons, endpoint, reference, values[reference])
        if isfinite(before) and not is_other_measurement:
            means[BASE_MODEL] = before
    return means


def _select_concerned(
    shares: Mapping[str, float], scores: Mapping[str, float], reference: str, is_accuracy: bool
) -> list[str]:
    """The models whose shares are high, or explain a difference from `reference`, after that one."""
    if reference not in shares or reference not in scores:
        return []

    def explains(model: str) -> bool:
        gap, loss = shares[model] - shares[reference], scores[reference] - scores[model]
        min_gap = MIN_GAP if is_accuracy and model != BASE_MODEL else MIN_GAP_TO_BASE
        return gap * loss > 0 and abs(gap) >= max(min_gap, MIN_EXPLAINED * abs(loss) if is_accuracy else 0)

    concerned = [model for model in shares if shares[model] >= MOSTLY or (model in scores and explains(model))]
    return list(dict.fromkeys([reference, *concerned])) if concerned else []
