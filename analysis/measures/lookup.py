"""Finds the endpoint or metric that the user means by a name in `--metric` or `--require`."""

from __future__ import annotations

from collections.abc import Mapping

from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, MEAN_NAME, find_benchmark_metrics
from minrl.analysis.measures.endpoints import ENDPOINTS, METRIC_PREFIX
from minrl.analysis.measures.headlines import find_metrics_for_word
from minrl.analysis.measures.metric_aliases import METRIC_ALIASES, is_logged, resolve_endpoint_alias
from minrl.analysis.runs import Runs, has_custom_trainer, is_imported
from minrl.core import former
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated

_MAX_LISTED = 12  # metrics in a message


def resolve_metric_name(name: str, runs: Runs, names: Mapping[str, str]) -> str:
    """The endpoint or metric for `name`, or `name` itself if there is none. names: from `map_imported_metric_names`.

    Besides endpoints and metrics, it finds benchmarks, their mean, and the common `METRIC_ALIASES`, in any letter case.
    Raises `ConfigError` if such a word fits no metric, or several.
    """
    word = name.lower()
    exact = former.current_metric_name(resolve_endpoint_alias(name, runs.logged, names))
    is_common_word = (
        word in METRIC_ALIASES
        and name not in {*runs.logged, *names}
        and (is_imported(runs) or has_custom_trainer(runs))
    )
    if not is_common_word and (exact in ENDPOINTS or is_logged(exact, runs.logged)):
        return exact
    benchmark_metrics = find_benchmark_metrics(runs)
    by_name = {
        **({MEAN_NAME: BENCHMARK_MEAN} if benchmark_metrics else {}),
        **benchmark_metrics,
        **{key: key for key in runs.logged},
        **names,
    }
    case_matches = {key for alias, key in by_name.items() if alias.lower() == word and key in runs.logged}
    if len(case_matches) == 1:
        return resolve_endpoint_alias(case_matches.pop(), runs.logged, {})
    if word not in METRIC_ALIASES:
        return exact
    matches = find_metrics_for_word(word, runs)
    if len(matches) == 1:
        return matches[0]
    original_names = {key: original for original, key in names.items()}
    listing = join_truncated(
        [original_names.get(key, key).removeprefix(METRIC_PREFIX) for key in matches or runs.logged], _MAX_LISTED
    )
    raise ConfigError(
        f"{name!r} fits {'several metrics' if matches else 'no metric'} of these runs: name one of {listing}"
    )
