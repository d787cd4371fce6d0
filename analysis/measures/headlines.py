"""Chooses the metrics that a comparison shows, and its headline, by what their names mean."""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import IntEnum

from analysis.measures.endpoints import ENDPOINTS, METRIC, Endpoint
from analysis.measures.ends import END
from analysis.measures.metric_words import WORDS, endpoint_named, is_logged
from analysis.runs import Runs, is_custom, is_imported
from trainer import keys

# The columns for minrl's trainer. final_score is shown only if some runs lack it: otherwise end_score contains it.
LATE = (END, "accuracy_late", "entropy_late", "kl_late", "final_score")
MOST = 8  # a study with more metrics shows those with a known meaning

_ACCURACY = {"acc", "accuracy", "pass", "em", "exact", "success", "solved", "solve", "correct", "correctness"}
_AT_K = re.compile(r"(pass|avg|average|mean)(@|_at_)\d+")
_REWARD = {"reward", "rewards", "score", "scores", "return", "returns"}
_HELD_OUT = {"val", "valid", "validation", "eval", "test", "heldout", "held", "dev"}
_TRAINING = {"train", "training", "rollout", "critic", "rewards", "group", "batch"}
# Words that make it a statistic of an accuracy or a reward, or something else altogether.
_OTHER = {
    *("std", "stdev", "stddev", "sd", "se", "sem", "stderr", "var", "variance", "ci", "min", "max", "worst", "count"),
    *("len", "length", "token", "tokens", "loss", "error", "false", "format", "penalty", "kl", "entropy", "steps"),
}
_OF_TIME = re.compile("time|second|epoch", re.IGNORECASE)


class Meaning(IntEnum):
    """What a metric measures. The first one that a study has is its headline."""

    all_held_out = 0
    held_out_accuracy = 1
    held_out_reward = 2
    training_accuracy = 3
    mean_reward = 4
    other_accuracy = 5
    other_reward = 6
    unknown = 7


_KNOWN = {
    END: Meaning.all_held_out,
    "final_score": Meaning.held_out_accuracy,
    "accuracy_late": Meaning.training_accuracy,
    keys.REWARD_ACCURACY: Meaning.training_accuracy,
    keys.REWARD_MEAN: Meaning.mean_reward,
}


def meaning(name: str) -> Meaning:
    """The meaning of a metric by the words in its name. An accuracy is held-out unless its name says otherwise."""
    if name in _KNOWN:
        return _KNOWN[name]
    words = set(re.findall(r"[a-z]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()))
    if words & _OTHER or _OF_TIME.search(name) or keys.is_machine_metric(name):
        return Meaning.unknown
    is_held_out = bool(words & _HELD_OUT)
    if words & _ACCURACY or _AT_K.search(name.lower()):
        return Meaning.other_accuracy if words & _TRAINING and not is_held_out else Meaning.held_out_accuracy
    if words & _REWARD:
        return Meaning.held_out_reward if is_held_out else Meaning.other_reward
    return Meaning.unknown


def more_is_better(endpoint: Endpoint) -> bool:
    """Whether it is an accuracy or a reward. For other measures, such as KL, either direction may be wanted."""
    return endpoint.is_share or (not endpoint.unit and meaning(endpoint.key) is not Meaning.unknown)


def headlines(runs: Runs) -> list[str]:
    """The endpoints that sum up a comparison: one, or several of equal meaning, such as the accuracies on six sets.

    Empty if there are several metrics, and none of them is known to be an accuracy or a reward.
    """
    possible = _possible(runs)
    best = min(map(meaning, possible), default=Meaning.unknown)
    if best is Meaning.unknown:
        return possible if len(possible) == 1 else []
    return [name for name in possible if meaning(name) is best]


def columns(runs: Runs) -> list[str]:
    """The endpoints of a table of all variants, with the headlines first."""
    own = _own(runs)
    if own and not (is_imported(runs) or is_custom(runs)):
        return own
    possible, first = _possible(runs), headlines(runs)
    known = [name for word in WORDS if word != "length" if (name := endpoint_named(word, runs.logged, {})) in possible]
    of_training = [name for name in possible if Meaning.training_accuracy <= meaning(name) < Meaning.unknown]
    chosen = dict.fromkeys([*first, *sorted([*own, *known, *sorted(of_training, key=meaning)[:1]], key=meaning)])
    if len(possible) <= MOST or not chosen:
        chosen |= dict.fromkeys(sorted(possible, key=meaning)[:MOST])
    return list(chosen)


def _own(runs: Runs) -> list[str]:
    """Those of `LATE` that any run has logged."""
    logged = [name for name in LATE if is_logged(name, runs.logged)]
    return list(dict.fromkeys([END, *logged])) if "final_score" in logged else logged


def _possible(runs: Runs) -> list[str]:
    """Every metric once, as its endpoint if it has one, except those of time."""
    own = _own(runs)
    others = [METRIC + key if key in ENDPOINTS else key for key in runs.logged if not is_shown_by(key, own)]
    timeless = [key for key in others if not keys.is_machine_metric(key) and not _OF_TIME.search(key)]
    return [*own, *timeless] or others


def is_shown_by(key: str, endpoints: Sequence[str]) -> bool:
    """Whether one of these endpoints or metrics measures the metric `key`."""
    return any(is_logged(name, [key]) for name in endpoints)
