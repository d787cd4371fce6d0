"""Calculates average@k and pass@k for groups of checked responses."""

from collections.abc import Sequence
from math import comb

from minrl.core import keys
from minrl.core.rollout import Group
from minrl.trainer.models.thinking import has_thinking_tag, text_after_thinking, with_usual_tags


def compute_accuracy_metrics(groups: Sequence[Group], k: int) -> dict[str, float]:
    """The metrics average_at_<k> and pass_at_<k>, for groups of at least k responses."""
    average = sum(group.num_correct / len(group.verdicts) for group in groups) / len(groups)
    return {keys.average_at(k): average, keys.pass_at(k): _mean_pass_at_k(groups, k)}


def compute_mean_score(groups: Sequence[Group]) -> float | None:
    """The mean score over all responses that have one; None if the task does not grade."""
    scores = [score for group in groups for i, score in enumerate(group.scores or ()) if i not in group.unscored]
    return sum(scores) / len(scores) if scores else None


def compute_score_metrics(groups: Sequence[Group]) -> dict[str, float]:
    """The mean score, the mean of each named part over the responses that have it, and a mark for guessed verdicts."""
    score = compute_mean_score(groups)
    parts: dict[str, list[float]] = {}
    for group in groups:
        for response_parts in group.parts:
            for name, value in response_parts.items():
                parts.setdefault(keys.score_part_name(name), []).append(value)
    means = {name: sum(values) / len(values) for name, values in parts.items()}
    if any(group.guess_reason for group in groups):
        means[keys.GUESSED_VERDICTS] = 1.0
    return means if score is None else {keys.SCORE: score, **means}


def unclosed_thinking_share(groups: Sequence[Group]) -> float | None:
    """The share of all responses that never close their thinking; None if no response thinks."""
    texts = [with_usual_tags(group.problem, rollout.response) for group in groups for rollout in group.rollouts]
    if not any(map(has_thinking_tag, texts)):
        return None
    return sum(text_after_thinking(text) is None for text in texts) / len(texts)


def compute_pass_at_k_curve(groups: Sequence[Group], k: int) -> dict[str, float]:
    """The metrics pass_at_<size> for the sizes 2, 4, 8, ... and k.

    It shows whether training narrows what the base model could do.
    """
    return {keys.pass_at(size): _mean_pass_at_k(groups, size) for size in keys.pass_at_k_values(k)}


def macro_average_over_sets(groups: Sequence[Group], k: int) -> dict[str, float]:
    """Averages accuracy, pass@k and scores over the held-out sets. Each set has the same weight."""
    sets: dict[str, list[Group]] = {}
    for group in groups:
        sets.setdefault(group.problem.split_set, []).append(group)
    values: dict[str, list[float]] = {}
    for set_groups in sets.values():
        for name, value in (
            compute_accuracy_metrics(set_groups, k)
            | compute_pass_at_k_curve(set_groups, k)
            | compute_score_metrics(set_groups)
        ).items():
            values.setdefault(name, []).append(value)
    return {name: sum(per_set) / len(per_set) for name, per_set in values.items()}


def _mean_pass_at_k(groups: Sequence[Group], k: int) -> float:
    return sum(estimate_pass_at_k(len(group.verdicts), group.num_correct, k) for group in groups) / len(groups)


def estimate_pass_at_k(n: int, correct: int, k: int) -> float:
    """Unbiased estimate from n responses of the probability that one of k is correct (arXiv 2107.03374, equation 1)."""
    return 1 - comb(n - correct, k) / comb(n, k)
