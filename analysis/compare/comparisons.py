"""Holds pooled runs, and asks `comparing.compare_runs` for the difference of any two of their variants."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Mapping, Sequence
from copy import copy
from dataclasses import replace
from functools import cache, partial
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.compare.best_value_notes import name_axes
from minrl.analysis.compare.choosing import ChoiceRule, choose_runs
from minrl.analysis.compare.comparing import Comparison, OtherSettings, Question, compare_runs
from minrl.analysis.compare.difference import PairedDifference, build_difference
from minrl.analysis.compare.endpoint_lookup import EndpointLookup
from minrl.analysis.compare.estimator import ComparisonMethod, get_planned_looks
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.over_problems import ProblemIntervalEstimator
from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest, HypothesisKind
from minrl.analysis.compare.tries import list_tries
from minrl.analysis.measures.benchmarks import (
    with_benchmark_mean,
)
from minrl.analysis.measures.budget import EqualBudgetCurves
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.end_scores import (
    END_SCORE,
    END_SCORE_ALIASES,
    STEADY_SCORE,
)
from minrl.analysis.measures.endpoints import (
    Endpoint,
    name_k_of_pass,
)
from minrl.analysis.measures.headlines import (
    choose_headline_endpoints,
)
from minrl.analysis.measures.histories import RunHistories
from minrl.analysis.measures.metric_aliases import is_logged
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.axis_rules import list_best_axes, list_tunable_axes
from minrl.analysis.runs.common_end import choose_common_end
from minrl.analysis.runs.comparability import list_varied_settings
from minrl.analysis.runs.earlier_ends import select_compared_ends
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.tuning import has_tuning_runs, list_tuned_variants, reject_tuning_runs
from minrl.analysis.runs.untrained import add_untrained_variant
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated

__all__ = ["Comparisons", "NoPairError", "PairedDifference", "compare_variants"]

Side = str | tuple[str, ...]  # a variant, or the mean of several
_MAX_NAMED_METRICS = 8


class NoPairError(ConfigError):
    """No seed has both variants measured at this endpoint. Another endpoint may work."""


def compare_variants(
    sources: Sequence[Runs],
    of: Side,
    against: Side,
    endpoint: str = STEADY_SCORE,
    at: Mapping[str, Any] | None = None,
    accept: bool = False,
    budget: XAxis = XAxis.step,
    unpaired: bool = False,
) -> PairedDifference:
    """Compares the variants `of` and `against` over all `sources`. `endpoint` is a name that `get_endpoint` accepts.

    A side with several variants is their mean in each seed (a contrast).

    For other trainers' runs without a held-out accuracy of minrl's, the default endpoint is their headline.

    at: keeps only runs at these values of the axes. Without it, a unit with runs at several values counts once, with
    the mean of its differences. Along a learning rate, each variant is at its best value instead.
    budget: compares each pair of runs at the largest amount of this that both have spent (`analysis.measures.budget`).
    unpaired: compares all runs as two samples, also if they form pairs.

    Raises `ConfigError` for an unknown variant or metric, and if no unit has both variants. Unless `accept` is set, it
    also raises `ConfigError` if the variants differ in a setting that none of the sweeps varies.
    """
    variants = [*list_side_variants(of), *list_side_variants(against)]
    choose_by = None if endpoint == STEADY_SCORE else endpoint
    comparisons = Comparisons(sources, variants, at, accept, budget, unpaired=unpaired, choose_by=choose_by)
    runs = comparisons.runs
    if endpoint in END_SCORE_ALIASES and not runs.has_standard_metrics and not is_logged(END_SCORE, runs.logged):
        headlines = choose_headline_endpoints(runs)
        if len(headlines) == 1:
            [endpoint] = headlines
        elif candidates := headlines or sorted(runs.logged):
            names = join_truncated(candidates, _MAX_NAMED_METRICS)
            raise ConfigError(f"these runs have no single main metric: set endpoint to one of {names}")
    return comparisons.difference(of, against, endpoint)


class Comparisons:
    """Compares any variants of the same runs. It pools the runs once, and computes each difference once.

    endpoints: finds the endpoints of `runs` by their names.
    best: the best values of the axes in `list_best_axes`; None without such axes. `runs` has only their runs.
    choices: the same, but also without such axes if values were removed from a sweep file.
    tries: the removed variants and the earlier versions of the whole study.
    """

    def __init__(
        self,
        sources: Sequence[Runs],
        variants: Collection[str] | None = None,
        at: Mapping[str, Any] | None = None,
        accept: bool = False,
        budget: XAxis = XAxis.step,
        checks: bool = True,
        unpaired: bool = False,
        warns: bool = False,
        choose_by: str | None = None,
    ) -> None:
        """Pools the runs of `sources`, and selects the variants.

        variants: all by default, also those that are only planned.
        checks: whether to reject runs that differ in more than their sweeps vary, and those of `minrl tune`.
        warns: differing settings cause a warning and a failed condition instead of an error.
        choose_by: the metric that decides best values; by default, or if no direction of it is better, the headline.
        The other arguments are those of `compare_variants`.
        """
        self._reopen: Callable[[XAxis], Comparisons] | None = None  # if another budget needs other ends
        if (end := choose_common_end(sources, variants)) is not None and end.is_lasting:
            self._reopen = partial(
                Comparisons,
                sources,
                variants,
                at,
                accept,
                checks=checks,
                unpaired=unpaired,
                warns=warns,
                choose_by=choose_by,
            )
        given = sources
        sources = select_compared_ends(sources, variants, by_step=budget is XAxis.step)
        pooled = pool_sweeps(sources, accept or warns)
        planned = [str(trial["variant"]) for trial in pooled.missing]
        runs = add_untrained_variant(slices.select_by_settings(pooled, at or {}), variants or ())
        present = list(map(str, runs.runs["variant"].unique()))
        if variants is not None:
            runs.check_variants([name for name in variants if name not in {*pooled.variants, *planned}])
            missing = tuple(trial for trial in runs.missing if trial["variant"] in variants)
            selected_variants = [name for name in present if name in variants]
            if selected_variants != present or missing != runs.missing or accept or warns:
                # A copy has no cached results, so it also repeats the warnings about accepted differences.
                runs = replace(runs.select(selected_variants or variants), known_missing=missing)
        self.sources = sources
        others = [*pooled.runs["variant"].unique(), *planned]
        self.variants = [name for name in dict.fromkeys(map(str, [*present, *others])) if name in (variants or [name])]
        self._open_all: Callable[[XAxis], Comparisons] | None = None  # if these are only some of the variants
        whole = [source.all_variants or source for source in given]
        hidden = [*others, *(name for source in whole for name in source.variants)]
        if not set(hidden) <= set(self.variants):
            all_variants = list(dict.fromkeys([*self.variants, *map(str, hidden)]))
            self._open_all = cache(
                partial(Comparisons, whole, all_variants, at, accept or warns, checks=False, choose_by=choose_by)
            )
        self.tries = list_tries(pooled.all_variants or pooled)
        self.options = ComparisonOptions(unpaired, accept or any(source.accepts_differences for source in sources))
        self.unpaired = unpaired
        self.looks = get_planned_looks(sources)
        self._pool = with_benchmark_mean(runs)
        self._by_problem = ProblemIntervalEstimator(sources, RunHistories(self._pool))  # also at values that lose
        self._may_differ = list_varied_settings(sources)
        self._other_settings = OtherSettings.warn if warns else OtherSettings.reject
        if not checks:
            self._other_settings = OtherSettings.ignore
        self.budget = self._require_logged_budget(budget)
        self._choose_runs(ChoiceRule(choose_by, budget))

    def _choose_runs(self, rule: ChoiceRule) -> None:
        self._rule = rule
        self.runs, _, self.choices = choose_runs(self._pool, rule)
        self.best = self.choices if self.choices is not None and self.choices.axes else None
        self.endpoints = EndpointLookup(self.runs, self.budget)
        self.histories = self.endpoints.histories
        self.collapses = CollapseDetector(self.histories)
        self._differences: dict[tuple[object, ...], PairedDifference] = {}  # by the arguments of `try_compare`

    def _with_rule(self, rule: ChoiceRule) -> Comparisons:
        changed = copy(self)
        changed._choose_runs(rule)
        return changed

    def with_all_variants(self) -> Comparisons:
        """The same study without the selection of variants. A verdict is corrected for all of them."""
        if self._open_all is None:
            return self
        whole = self._open_all(self.budget)
        if (whole._rule, whole.options) != (self._rule, self.options):
            whole = whole._with_rule(self._rule)
            whole.options = self.options
        return whole

    def at_all_values(self) -> Comparisons:
        """The same study with the runs at all values of its axes. A difference is then their mean."""
        return self if self.best is None else self._with_rule(self._rule._replace(axes="none"))

    def at_best_values(self) -> Comparisons:
        """The same study at the best values of all axes on which a method can be tuned."""
        if list_tunable_axes(self._pool) == (self.best.axes if self.best else ()):
            return self
        return self._with_rule(self._rule._replace(axes="tunable"))

    def at_budget(self, budget: XAxis) -> Comparisons:
        """The same runs at another budget than steps. Raises `ConfigError` if no run has logged it."""
        if self._reopen is not None:
            reopened = self._reopen(budget)
            reopened.options = self.options
            return reopened if self.best is not None else reopened.at_all_values()
        changed = copy(self)
        changed.budget = self._require_logged_budget(budget)
        changed.endpoints = EndpointLookup(self.runs, budget)
        changed._differences = {}
        return changed

    def with_options(self, **options: Any) -> Comparisons:
        """The same runs with other `ComparisonOptions`."""
        changed = copy(self)
        changed.options = replace(self.options, **options)
        changed._differences = {}
        return changed

    def _require_logged_budget(self, budget: XAxis) -> XAxis:
        if budget is not XAxis.step:
            EqualBudgetCurves(RunHistories(self._pool), budget)  # raises if no run has logged it
        return budget

    def variant_mean(self, variant: str, endpoint: str, against: str | None = None) -> float:
        """The mean of `values`, in the endpoint's unit; NaN if none was measured.

        Also NaN at another budget than steps, because each pair of runs has its own.
        """
        if self.budget is not XAxis.step:
            return float("nan")
        return float(self.values(variant, endpoint, against).mean())

    def values(self, variant: str, endpoint: str, against: str | None = None) -> pd.Series[float]:
        """The endpoint of each finished run of a variant at equal steps, by run_id; NaN if it was not measured.

        against: measures the runs at the steps of their comparison with this baseline. The baseline's own runs get the
        values that most of its comparisons use.
        """
        run_ids = self.endpoints.list_ended_run_ids(variant)
        by_run = {}
        if against is not None and self.budget is XAxis.step and not has_tuning_runs(self.runs):
            others = [variant] if variant != against else [name for name in self.variants if name != against]
            differences = [self.try_compare(name, against, endpoint) for name in others]
            by_comparison = [difference.by_run for difference in differences if difference.n]
            counts = Counter(
                tuple(np.nan_to_num([values[run] for run in run_ids], nan=np.inf)) for values in by_comparison
            )
            by_run = dict(zip(run_ids, counts.most_common(1)[0][0], strict=True)) if counts else {}
        if not by_run:
            definition = self.endpoints.define(self.endpoints.resolve_for_variant(endpoint, variant))
            by_run = dict(zip(self.histories.run_ids, self.histories.values(definition), strict=True))
        index = pd.Index(run_ids, dtype=self.runs.runs["run_id"].dtype, name="run_id")
        return pd.Series([by_run[run] for run in run_ids], index, dtype=float).replace(np.inf, np.nan)

    def difference(self, of: Side, against: Side, endpoint: str) -> PairedDifference:
        """Like `compare_variants`, but raises `NoPairError` if no unit has both variants measured."""
        difference = self.try_compare(of, against, endpoint)
        if not difference.n:
            reason = f"cannot be compared in {difference.label}: {difference.untested}"
            raise NoPairError(f"{difference.of} and {difference.against} {reason}")
        return difference

    def try_compare(
        self, of: Side, against: Side, endpoint: str, at: Mapping[str, Any] | None = None
    ) -> PairedDifference:
        """Like `difference`, but without a pair of runs it returns n = 0, with the reason in `untested`."""
        key = (
            list_side_variants(of),
            list_side_variants(against),
            self.endpoints.resolve(endpoint),
            *(at or {}).items(),
        )
        if key not in self._differences:
            self._differences[key] = self._describe_comparison(self.ask(of, against, endpoint, at))
        return self._differences[key]

    def ask(self, of: Side, against: Side, endpoint: str, at: Mapping[str, Any] | None = None) -> Comparison:
        """The answer of `compare_runs`, with the options and the budget of these comparisons."""
        sides = list_side_variants(of), list_side_variants(against)
        if overlap := [name for name in sides[0] if name in sides[1]]:
            raise ConfigError(f"{overlap[0]} is compared with itself: name two variants")
        if self._other_settings is not OtherSettings.ignore:
            reject_tuning_runs(self.runs)
        name = self.endpoints.resolve(endpoint)
        self.runs.check_variants([variant for side in sides for variant in side if variant not in self.variants])
        question = Question(
            *sides,
            ComparisonRequest(name, *sides, HypothesisKind.description, at=at or {}, budget=self.budget),
            self.options,
            self._rule,
            may_differ=self._may_differ,
            other_settings=self._other_settings,
            looks=self.looks,
            tries=self.tries,
        )
        return compare_runs(self._pool, question)

    def _describe_chosen_values(self, comparison: Comparison) -> str:
        """`PairedDifference.holds_at`."""
        if comparison.best_axes:
            return f"at their best {name_axes(comparison.best_axes)}"
        variants = comparison.request.roles
        is_tuned = any(name in list_tuned_variants(source) for source in self.sources for name in variants)
        return "at the tuned values" if is_tuned else ""

    def _describe_comparison(self, comparison: Comparison) -> PairedDifference:
        metric = comparison.request.endpoint
        # These runs may have a smaller k than others.
        definition = name_k_of_pass(self.endpoints.define(metric), comparison.request.logged_key)
        difference = build_difference(comparison, definition, self.endpoints.find_scale(metric))
        names, rest = self.runs.display_names, difference.without_collapsed
        without_collapsed = rest and replace(rest, metric=metric, display_names=names)
        difference = replace(
            difference,
            metric=metric,
            display_names=names,
            is_checked=self.collapses.is_checked,
            without_collapsed=without_collapsed,
            holds_at=self._describe_chosen_values(comparison),
        )
        return self._add_problem_interval(difference, definition)

    def _add_problem_interval(self, difference: PairedDifference, definition: Endpoint) -> PairedDifference:
        """Adds the interval over problems to the difference of two single runs."""
        runs = {run.variant: str(run.run_id) for run in difference.accounts if run.used}
        trained = sum(run.used and not run.is_untrained for run in difference.accounts)
        if (
            difference.counts != (1, 1)
            or difference.failure is not None
            or trained > 2
            or set(runs) != {difference.of, difference.against}
            or self.budget is not XAxis.step
        ):
            return difference
        interval = self._by_problem.interval(runs[difference.of], runs[difference.against], definition)
        if isinstance(interval, str):
            note = ComparisonNote(
                NoteKind.no_interval,
                [difference.of],
                f"{difference.names[0]} ({interval})",
                "no interval over problems",
            )
            return replace(difference, notes=(*difference.notes, note))
        if interval is None:
            return difference
        return replace(difference, method=ComparisonMethod.problems, over_problems=interval)

    def variant_sd(self, variant: str, endpoint: str) -> float:
        """The standard deviation of a variant's runs at equal steps; NaN with fewer than two."""
        return float(self.values(variant, endpoint).std())


def list_side_variants(side: Side) -> tuple[str, ...]:
    return (side,) if isinstance(side, str) else tuple(dict.fromkeys(side))


def select_best_runs(runs: Runs) -> Runs:
    """The runs of each variant at its best values, as `minrl compare` chooses them. All, without such axes."""
    if not list_best_axes(runs):
        return runs
    comparisons = Comparisons([runs], checks=False)
    return runs if comparisons.best is None else comparisons.runs
