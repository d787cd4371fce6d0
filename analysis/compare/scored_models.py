"""The model behind each compared score."""

from math import isfinite
from statistics import fmean
from typing import NamedTuple

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.measures.endpoints import Endpoint
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.weights import WeightsLocation, locate_weights
from minrl.analysis.runs import UNTRAINED_SUFFIX


class ScoredModel(NamedTuple):
    """A finished run's score in `endpoint`. step: its last one, as it is compared."""

    run_id: str
    point: str
    seed: int
    step: int
    score: float
    endpoint: Endpoint
    weights: WeightsLocation


def list_scored_models(comparisons: Comparisons, metric: str) -> list[ScoredModel]:
    """The finished runs that have this metric. The grid cell with the best mean is first, and in it the best run."""
    runs = comparisons.runs
    columns = map(runs.read_column, ("run_id", "variant", "point", "seed", "state"))
    lookup = comparisons.endpoints
    endpoints = {variant: lookup.define(lookup.resolve_for_variant(metric, variant)) for variant in runs.variants}
    histories = comparisons.histories
    scores = {endpoint: histories.values(endpoint).tolist() for endpoint in set(endpoints.values())}
    positions = {run_id: index for index, run_id in enumerate(histories.run_ids)}
    by_cell: dict[str, list[ScoredModel]] = {}
    for run_id, variant, point, seed, state, step in zip(*columns, runs.step_ranges[1], strict=True):
        endpoint = endpoints[variant]
        score = scores[endpoint][positions[run_id]]
        if state == "done" and isfinite(score) and not run_id.endswith(UNTRAINED_SUFFIX):
            model = ScoredModel(run_id, point, seed, int(step), score, endpoint, WeightsLocation(None))
            by_cell.setdefault(point, []).append(model)
    cells = sorted(by_cell.values(), key=lambda cell: fmean(map(_rank, cell)))
    models = [model for cell in cells for model in sorted(cell, key=_rank)]
    locations = locate_weights(runs, {model.run_id: model.endpoint.key for model in models})
    return [model._replace(weights=locations[model.run_id]) for model in models]


def _rank(model: ScoredModel) -> float:
    return model.score if infer_better_direction(model.endpoint) < 0 else -model.score


def describe_best_model(comparisons: Comparisons, metric: str) -> str | None:
    """A line on the first of `list_scored_models`; None unless its weights are at hand, and a direction is better."""
    if not comparisons.runs.are_trials:
        return None
    best = next(iter(list_scored_models(comparisons, metric)), None)
    if best is None or not infer_better_direction(best.endpoint) or not (best.weights.folder or best.weights.is_packed):
        return None
    return f"Weights of the top variant's best run: {best.weights} (all: --view weights)"
