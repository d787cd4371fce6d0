"""Checks the metric of a tuning before any trial is trained, as far as its name allows."""

import re

from minrl.analysis.measures.endpoints import ENDPOINTS, get_endpoint
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.metric_aliases import METRIC_ALIASES
from minrl.core import keys
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.run_score import ACCURACY
from minrl.sweeps.file.spec import SweepSpec

_RESULT_WORDS = re.compile(r"greedy|mean|pass@(k|\d+)")  # they read the evaluation that gives the main result


def make_no_direction_error(metric: str) -> ConfigError:
    return ConfigError(f"--metric {metric}: it is unknown whether higher or lower is better. Name a score or a loss")


def check_tuning_metric(metric: str, spec: SweepSpec) -> None:
    """Raises `ConfigError` for a name that minrl's trainer never logs, or whose better direction is unknown.

    Custom code may log any name within a section such as ``reward/``, and a custom trainer any name at all. Only the
    trained runs show whether they have it.
    """
    word = metric.lower()
    first_part = re.split("[/:]", metric)[0]
    if spec.program is not None or _RESULT_WORDS.fullmatch(word) or first_part in spec.evaluations:
        return
    name = METRIC_ALIASES.get(word, [metric])[0]
    if name not in ENDPOINTS and ("/" not in name or name.partition("/")[0].lower() not in keys.SECTIONS):
        known = ["pass@k", "greedy", *METRIC_ALIASES, *ENDPOINTS, *spec.evaluations]
        raise ConfigError(
            f"--metric {metric}: unknown metric{did_you_mean(metric, known)}. See docs/reference/metrics.md"
        )
    if not infer_better_direction(get_endpoint(name, ACCURACY)):
        raise make_no_direction_error(metric)
