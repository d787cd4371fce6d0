"""Checks the metric of a search before any trial is trained, as far as its name allows."""

import re
from collections.abc import Collection

from minrl.analysis.measures.endpoints import ENDPOINTS, get_endpoint
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.metric_aliases import METRIC_ALIASES
from minrl.core import keys
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.run_score import ACCURACY

_RESULT_WORDS = re.compile(r"greedy|mean|pass@(k|\d+)")  # they read the evaluation that gives the main result


def check_metric_name(metric: str, evaluations: Collection[str]) -> None:
    """Raises `ConfigError` for a name that minrl's trainer never logs, or whose better direction is unknown.

    Custom code may log any name within a section such as ``reward/``. Only the trained runs show whether they have it.
    """
    word = metric.lower()
    first_part = re.split("[/:]", metric)[0]
    if _RESULT_WORDS.fullmatch(word) or first_part in evaluations:
        return
    name = METRIC_ALIASES.get(word, [metric])[0]
    if name not in ENDPOINTS and ("/" not in name or name.partition("/")[0].lower() not in keys.SECTIONS):
        known = ["pass@k", "greedy", *METRIC_ALIASES, *ENDPOINTS, *evaluations]
        raise ConfigError(f"unknown metric {metric!r}{did_you_mean(metric, known)}. See docs/reference/metrics.md")
    if not infer_better_direction(get_endpoint(name, ACCURACY)):
        raise ConfigError(f"it is unknown whether higher or lower is better for {metric!r}. Name a score or a loss")
