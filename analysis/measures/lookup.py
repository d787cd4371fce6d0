"""Finds the endpoint or metric that the user means by a name in `--metric` or `--require`."""

from __future__ import annotations

from collections.abc import Mapping

from minrl.analysis.measures.benchmarks import MEAN, MEAN_NAME, benchmarks
from minrl.analysis.measures.endpoints import ENDPOINTS, METRIC
from minrl.analysis.measures.headlines import candidates
from minrl.analysis.measures.metric_words import WORDS, endpoint_named, is_logged
from minrl.analysis.runs import Runs, has_custom_trainer, is_imported
from minrl.core import former
from minrl.core.errors import ConfigError
from minrl.core.values import few

_LISTED = 12  # metrics in a message


def look_up(name: str, runs: Runs, names: Mapping[str, str]) -> str:
    """The endpoint or metric for `name`, or `name` itself if there is none. names: from `imported_names`.

    Besides endpoints and metrics, it finds benchmarks, their mean, and the common `WORDS`, in any letter case. Raises
    `ConfigError` if such a word fits no metric, or several.
    """
    word = name.lower()
    exact = former.metric(endpoint_named(name, runs.logged, names))
    is_common_word = (
        word in WORDS and name not in {*runs.logged, *names} and (is_imported(runs) or has_custom_trainer(runs))
    )
    if not is_common_word and (exact in ENDPOINTS or is_logged(exact, runs.logged)):
        return exact
    benchmark_metrics = benchmarks(runs)
    by_name = {
        **({MEAN_NAME: MEAN} if benchmark_metrics else {}),
        **benchmark_metrics,
        **{key: key for key in runs.logged},
        **names,
    }
    case_matches = {key for alias, key in by_name.items() if alias.lower() == word and key in runs.logged}
    if len(case_matches) == 1:
        return endpoint_named(case_matches.pop(), runs.logged, {})
    if word not in WORDS:
        return exact
    matches = candidates(word, runs)
    if len(matches) == 1:
        return matches[0]
    original_names = {key: original for original, key in names.items()}
    listing = few([original_names.get(key, key).removeprefix(METRIC) for key in matches or runs.logged], _LISTED)
    raise ConfigError(
        f"{name!r} fits {'several metrics' if matches else 'no metric'} of these runs: name one of {listing}"
    )
