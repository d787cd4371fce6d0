"""Checks names of metrics before anything has run."""

import re

from minrl.core import keys
from minrl.core.errors import did_you_mean

LENGTH_KEYS_BY_VERDICT = (keys.RESPONSE_LENGTH_CORRECT, keys.RESPONSE_LENGTH_WRONG)  # each has /mean, /p10 and /p90
_ANY_K = re.compile(r"(average|pass)_at_\d*")


def describe_unknown_metric(metric: str, k: int | None = None) -> str | None:
    """An error for a metric that no trial logs, as in ``no trial logs 'x' (did you mean 'y'?)``; else None.

    Names of held-out sets are not checked, because tasks choose them. `k` is the number of samples per problem. Without
    it, any number is accepted, and so is a name that ends in ``_at_``, which means all of them.
    """
    section, _, rest = metric.partition("/")
    split_set, _, measure = rest.rpartition("/")
    if section not in ("val", "final") or not split_set:
        if metric.startswith((keys.reward_key(keys.PART), keys.group_varied_key(keys.PART))):
            return None
        known = list_training_metrics()
        return None if metric in known else f"no trial logs {metric!r}{did_you_mean(metric, known)}"
    measures = [
        keys.average_at(k or 1),
        *map(keys.pass_at, keys.pass_at_k_values(k or 2)),
        "entropy",
        "kl_k3",
        keys.SCORE,
    ]
    if measure in measures or measure.startswith(keys.PART) or (k is None and _ANY_K.fullmatch(measure)):
        return None
    return f"no trial logs {metric!r}{did_you_mean(metric, [f'{section}/{split_set}/{name}' for name in measures])}"


def list_training_metrics() -> list[str]:
    """All metrics except those of held-out sets."""
    metric_keys = [
        value for name, value in vars(keys).items() if name.isupper() and isinstance(value, str) and "/" in value
    ]
    lengths = [f"{key}/{name}" for key in LENGTH_KEYS_BY_VERDICT for name in ("mean", "p10", "p90")]
    return [
        *(key for key in metric_keys if key not in LENGTH_KEYS_BY_VERDICT),
        *lengths,
        *map(keys.timing_key, keys.PHASES),
    ]
