"""Finds a metric by the name that users give it: minrl's, that of another trainer, or a common word."""

import re
from collections.abc import Collection, Mapping, Sequence

from minrl.analysis.measures.end_scores import END_SCORE, choose_main_endpoint
from minrl.analysis.measures.endpoints import ENDPOINTS, METRIC_PREFIX
from minrl.core import keys

# For each word, the first endpoint or metric that the runs have logged is used.
METRIC_ALIASES: Mapping[str, Sequence[str]] = {
    "accuracy": (END_SCORE, "accuracy_late"),
    "reward": (keys.REWARD_MEAN,),
    "entropy": ("entropy_late", keys.TRAINED_ENTROPY),
    "kl": ("kl_late", keys.ROLLOUT_KL_K3, keys.ACTOR_KL_LOSS),
    "length": (keys.RESPONSE_LENGTH_MEAN,),
}

# The words that a metric's name has if it measures this, and words that name something else.
_SYNONYMS = {"entropy": {"entropy", "ent"}, "kl": {"kl", "kld"}, "length": {"length", "lengths", "len"}}
_EXCLUDING_WORDS = {
    "std",
    "stdev",
    "sd",
    "stderr",
    "var",
    "min",
    "max",
    "coef",
    "coeff",
    "coefficient",
    "beta",
    "weight",
    "target",
    "reward",
    "rewards",
    "penalty",
    "bonus",
    "ratio",
    "prompt",
    "prompts",
    "input",
    "cross",
    "ppo",
    "mismatch",
    "pct",
    "frac",
    "fraction",
    "rate",
}
_MEAN = {"mean", "avg", "average"}
_GENERIC_WORDS = {
    *_MEAN,
    "div",
    "divergence",
    "response",
    "responses",
    "resp",
    "completion",
    "completions",
    "output",
    "gen",
    "generation",
    "token",
    "tokens",
    "train",
    "policy",
    "actor",
    "rollout",
    "objective",
}

_TIME_WORD = re.compile(
    r"(run|wall|step|train|eval|date)?time(s|rs?|stamps?|steps?)?|timings?|(milli)?seconds?|epochs?"
)
_HEADLINES = ("score", "accuracy_late", "entropy_late")


def resolve_endpoint_alias(name: str, logged: Collection[str], names: Mapping[str, str]) -> str:
    """The endpoint or metric that `name` stands for, or `name` itself if there is none."""
    if name in ENDPOINTS and name in logged and not is_logged(name, logged):
        return METRIC_PREFIX + name
    if name in ENDPOINTS or name in logged:
        return name
    if (minrl_name := names.get(name)) in logged:
        return next(
            (candidate for candidate in _HEADLINES if ENDPOINTS[candidate].uses(str(minrl_name))), str(minrl_name)
        )
    endpoint = next((candidate for candidate in METRIC_ALIASES.get(name, ()) if is_logged(candidate, logged)), name)
    return choose_main_endpoint(logged) if endpoint == END_SCORE else endpoint


def split_into_word_set(name: str) -> set[str]:
    """The words of a name in lower case: ``eval`` and ``acc`` for ``evalAcc@1``."""
    return set(re.findall(r"[a-z]+", re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name).lower()))


def is_time_metric(name: str) -> bool:
    """Whether a whole word of the name is about time: ``train_runtime``, but not ``sentiment``."""
    return any(map(_TIME_WORD.fullmatch, split_into_word_set(name)))


def find_metrics_named_like(word: str, logged: Collection[str]) -> list[str]:
    """The metrics whose names mean entropy, kl or length. Names without further qualifiers are preferred."""
    matching = [
        key
        for key in logged
        if split_into_word_set(key) & _SYNONYMS[word] and not split_into_word_set(key) & _EXCLUDING_WORDS
    ]
    if word == "length" and not matching:  # a mean number of tokens
        matching = [
            key
            for key in logged
            if split_into_word_set(key) <= _GENERIC_WORDS
            and "tokens" in split_into_word_set(key)
            and split_into_word_set(key) & _MEAN
        ]
    return [key for key in matching if split_into_word_set(key) <= _SYNONYMS[word] | _GENERIC_WORDS] or matching


def is_logged(endpoint: str, logged: Collection[str]) -> bool:
    """Whether any run has logged this metric, or the metric of this endpoint."""
    if endpoint in ENDPOINTS:
        return any(map(ENDPOINTS[endpoint].uses, logged))
    return endpoint.removeprefix(METRIC_PREFIX) in logged
