"""Chooses the runs that stand for each variant: along a learning rate, those of its best value."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Literal, NamedTuple

from minrl.analysis.compare.best_values import BestValues, choose_best_values, keep_best_runs
from minrl.analysis.compare.endpoint_lookup import EndpointLookup
from minrl.analysis.compare.former_cells import has_tried_cells
from minrl.analysis.compare.rivals import Scores, measure_scores
from minrl.analysis.measures.headlines import choose_headline_endpoints, infer_better_direction
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.axis_rules import BEST, list_best_axes, list_tunable_axes
from minrl.analysis.runs.searches import list_searches
from minrl.analysis.runs.tuning import has_tuning_runs


class ChoiceRule(NamedTuple):
    """How each variant's values are chosen.

    by: the metric that decides; by default, or if no direction of it is better, the headline.
    axes: those of `list_best_axes` or of `list_tunable_axes`. With none, a difference is the mean over all values.
    """

    by: str | None = None
    budget: XAxis = XAxis.step
    axes: Literal["best", "tunable", "none"] = "best"


class ChosenRuns(NamedTuple):
    """runs: those that stand for their variants. candidates: those among which they were chosen.

    choices: None if there was nothing to choose. They have no axes if values were only removed from a sweep file.
    """

    runs: Runs
    candidates: Runs
    choices: BestValues | None = None


def choose_runs(pool: Runs, rule: ChoiceRule, at: Mapping[str, Any] | None = None) -> ChosenRuns:
    """The best values among the runs with the settings `at`. If these leave no choice, all runs are returned.

    Runs of `minrl tune` are never tested, and are shown at all values.
    """
    if rule.axes == "none" or has_tuning_runs(pool):
        return ChosenRuns(pool, pool)
    candidates = pool
    if at:
        if not (set(_list_axes(pool, rule)) - at.keys() or BEST in at.values() or has_tried_cells(pool)):
            return ChosenRuns(pool, pool)
        candidates = pool.cached((choose_runs, repr(at)), lambda: slices.select_by_settings(pool, at))
    endpoints, axes = EndpointLookup(candidates, rule.budget), _list_axes(candidates, rule)
    if not (axes or has_tried_cells(candidates)) or (name := choose_deciding_endpoint(endpoints, rule.by)) is None:
        return ChosenRuns(candidates, candidates)

    def choose() -> tuple[Runs | None, BestValues]:
        best = _add_search_endpoint(endpoints, _choose_values(endpoints, axes, name))
        return keep_best_runs(candidates, best) if axes else None, best

    kept, best = candidates.cached((BestValues, axes, name, rule.budget), choose)
    return ChosenRuns(kept or candidates, candidates, best)


def _list_axes(runs: Runs, rule: ChoiceRule) -> tuple[str, ...]:
    list_axes = list_tunable_axes if rule.axes == "tunable" else list_best_axes
    return runs.cached(list_axes, partial(list_axes, runs))


def choose_deciding_endpoint(endpoints: EndpointLookup, asked: str | None = None) -> str | None:
    """The endpoint by which best values are chosen; None if the runs have none with a better direction."""
    searched_by = [search["by"] for search in list_searches(endpoints.runs)]
    candidates = filter(None, [asked, *searched_by, *choose_headline_endpoints(endpoints.runs)[:1]])
    names = map(endpoints.resolve, candidates)
    return next((name for name in names if infer_better_direction(endpoints.define(name))), None)


def find_best_values(endpoints: EndpointLookup, axes: Sequence[str]) -> BestValues | None:
    """Each variant's best values of these axes; None without a deciding endpoint."""
    name = choose_deciding_endpoint(endpoints)
    return None if name is None else _choose_values(endpoints, axes, name)


def _choose_values(endpoints: EndpointLookup, axes: Sequence[str], name: str) -> BestValues:
    return choose_best_values(endpoints.runs, axes, partial(_measure_variant, endpoints, name))


def _measure_variant(endpoints: EndpointLookup, typed: str, variant: str) -> Scores:
    name = endpoints.resolve_for_variant(typed, variant)
    return measure_scores(endpoints.runs, name, endpoints.define(name))


def _add_search_endpoint(endpoints: EndpointLookup, best: BestValues) -> BestValues:
    variant = next((name for name, choice in best.by_variant.items() if choice.rivals.dropped), None)
    if variant is None or (name := choose_deciding_endpoint(endpoints)) is None:
        return best
    searched = _measure_variant(endpoints, name, variant)
    headlines = choose_headline_endpoints(endpoints.runs)[:1]
    main = [endpoints.define(endpoints.resolve_for_variant(headline, variant)) for headline in headlines]
    unsearched = tuple(endpoint for endpoint in (best.endpoint, *main) if not searched.has_endpoint(endpoint))
    return replace(best, searched_by=searched.endpoint, unsearched=unsearched)
