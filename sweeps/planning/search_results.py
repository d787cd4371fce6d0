"""Measures a finished trial for a search, by the number that `minrl compare` chooses best values with.

Each trial is measured alone, so that its result does not depend on which others have finished.
"""

from math import isfinite
from pathlib import Path

from minrl.analysis.compare.choosing import choose_deciding_endpoint
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.measures.headlines import MetricCategory, classify_metric, infer_better_direction
from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.load import load_trials
from minrl.analysis.runs.stores.folders import warn_once
from minrl.core.errors import ConfigError
from minrl.records.search import SearchResult

_NO_RESULT_RANK = max(MetricCategory) + 1


def measure_trial_folder(folder: Path, metric: str | None, version: str) -> SearchResult:
    return measure_trial(load_trials([folder], ALL_KEYS), metric, version)


def measure_trial(runs: Runs | None, metric: str | None, version: str) -> SearchResult:
    """The result of the one trial in `runs`, by `metric` or else by the main result. Warns if it has none."""
    try:
        return _measure_run(runs, metric, version)
    except ConfigError as error:
        warn_once(f"the search cannot rank a trial: {error}")
        return {"version": version, "gain": None, "is_share": False, "rank": _NO_RESULT_RANK}


def _measure_run(runs: Runs | None, metric: str | None, version: str) -> SearchResult:
    if runs is None:
        raise ConfigError("it has logged no metric")
    comparisons = Comparisons([runs], checks=False)
    name = choose_deciding_endpoint(comparisons.endpoints) if metric is None else comparisons.endpoints.resolve(metric)
    if name is None:
        raise ConfigError("it has no accuracy or reward. Name a metric with the key search_by")
    endpoint = comparisons.endpoints.define(comparisons.endpoints.resolve(name, runs.variants[0]))
    direction, [value] = infer_better_direction(endpoint), comparisons.histories.values(endpoint)
    if not direction:
        raise ConfigError(f"it is unknown whether higher or lower {endpoint.label} is better. Name a score or a loss")
    if not isfinite(value):
        raise ConfigError(f"it has no {endpoint.label} at its end")
    rank = int(classify_metric(name))
    gain = direction * float(value)
    result: SearchResult = {"version": version, "gain": gain, "is_share": endpoint.is_share, "rank": rank}
    if comparisons.histories.sets_own_length.all():
        result["step"] = int(comparisons.histories.last.iloc[0])
    return result
