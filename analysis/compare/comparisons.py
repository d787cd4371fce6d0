"""Compares any two variants as a claim does, with the strongest method that their runs allow.

`Comparisons.try_compare` takes three steps. It selects the runs (`RunSelection`), subtracts their values
(`UnitDifferences`), and estimates the mean (`PairedDifference`).

The selection has the one rule for pairs. Runs that it does not select have no influence. A test of a mean over an axis
must withstand a reversal along it (`reversals`). Along a learning rate, each variant keeps only the runs of its best
value (`best_values`), and the luck in this choice is subtracted (`choice_effects`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping, Sequence
from copy import copy
from dataclasses import replace
from functools import cached_property, partial
from itertools import groupby
from typing import Any

import numpy as np
import pandas as pd

from minrl.analysis.compare.best_value_notes import list_choice_notes, name_axes
from minrl.analysis.compare.best_values import BestValues, choose_best_values, keep_best_runs
from minrl.analysis.compare.choice_effects import add_choice_effects
from minrl.analysis.compare.conditions import make_settings_failure
from minrl.analysis.compare.difference import PairedDifference, estimate_difference
from minrl.analysis.compare.estimator import ComparisonMethod, get_planned_looks
from minrl.analysis.compare.former_cells import has_tried_cells
from minrl.analysis.compare.interval_width import WidthAnalyzer, WidthBreakdown
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.over_problems import ProblemIntervalEstimator
from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest, HypothesisKind
from minrl.analysis.compare.rivals import Scores, measure_scores
from minrl.analysis.compare.selection import RunSelection, check_comparable_settings, select_compared_runs
from minrl.analysis.compare.subtract import compute_unit_differences, with_common_endpoint
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.benchmarks import (
    BENCHMARK_MEAN,
    define_benchmark_mean,
    find_benchmark_metrics,
    find_final_benchmark_metrics,
    find_untrained_variant,
    with_benchmark_mean,
)
from minrl.analysis.measures.budget import EqualBudgetCurves, check_budget_supported
from minrl.analysis.measures.collapses import CollapseDetector
from minrl.analysis.measures.cost import estimate_training_seconds
from minrl.analysis.measures.end_scores import (
    END_SCORE,
    END_SCORE_ALIASES,
    STEADY_SCORE,
    EndScoreResolver,
    label_end_score,
)
from minrl.analysis.measures.endpoints import (
    ENDPOINTS,
    LATE,
    LOG_RATIO,
    Endpoint,
    choose_runs_measure,
    get_endpoint,
    name_k_of_pass,
    with_benchmark_name,
    with_declared_unit,
)
from minrl.analysis.measures.headlines import (
    choose_headline_endpoints,
    classify_metric,
    infer_better_direction,
    is_accuracy,
)
from minrl.analysis.measures.histories import RunHistories, complete_metric_key
from minrl.analysis.measures.lookup import resolve_metric_name
from minrl.analysis.measures.metric_aliases import METRIC_ALIASES, is_logged
from minrl.analysis.measures.number_format import TINY_SCALE, compute_display_scale
from minrl.analysis.measures.outcomes import label_end_metric
from minrl.analysis.measures.pair_endpoints import PAIR_ENDPOINTS
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs, slices
from minrl.analysis.runs.axis_rules import list_best_axes, list_tunable_axes
from minrl.analysis.runs.comparability import list_varied_settings
from minrl.analysis.runs.earlier_ends import select_compared_ends
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.searches import list_searches
from minrl.analysis.runs.tuning import has_tuning_runs, list_tuned_variants, reject_tuning_runs
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT, add_untrained_variant
from minrl.core.errors import ConfigError, did_you_mean
from minrl.records.plan import EMPTY_PLAN

__all__ = ["Comparisons", "NoPairError", "PairedDifference", "compare_variants"]

Side = str | tuple[str, ...]  # a variant, or the mean of several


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
    if (
        endpoint in END_SCORE_ALIASES
        and not runs.has_standard_metrics
        and not is_logged(END_SCORE, runs.logged)
        and len(headline_names := choose_headline_endpoints(runs)) == 1
    ):
        [endpoint] = headline_names
    return comparisons.difference(of, against, endpoint)


class Comparisons:
    """Compares any variants of the same runs. It pools the runs once, and computes each difference once.

    best: the best values of the axes in `list_best_axes`; None without such axes. `runs` has only their runs.
    choices: the same, but also without such axes if values were removed from a sweep file.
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
        sources = select_compared_ends(sources, variants)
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
        runs = with_benchmark_mean(runs)
        self.sources = sources
        self._use_runs(runs)
        self.measure = choose_runs_measure(runs)
        self._checks = checks
        others = [*pooled.runs["variant"].unique(), *planned]
        self.variants = [name for name in dict.fromkeys(map(str, [*present, *others])) if name in (variants or [name])]
        self._warns = accept or warns
        self.options = ComparisonOptions(unpaired, accept or any(source.accepts_differences for source in sources))
        self.unpaired = unpaired
        self.budget = self._require_logged_budget(budget)
        self.looks = get_planned_looks(sources)
        self._varied_settings = list_varied_settings(sources)
        self._widths = WidthAnalyzer(sources)
        self._resolved_names: dict[str, str] = {}
        self._choose_by = choose_by
        self._all_runs = runs
        self._keep_best_values(list_best_axes(runs))

    def _use_runs(self, runs: Runs, choices: BestValues | None = None) -> None:
        self.runs, self.choices = runs, choices
        self.best = choices if choices is not None and choices.axes else None
        self.histories = RunHistories(runs)
        self.collapses = CollapseDetector(self.histories)
        self._by_problem = ProblemIntervalEstimator(self.sources, self.histories)
        self._seconds: dict[str, float] = {}
        self._differences: dict[tuple[object, ...], PairedDifference] = {}  # by the arguments of `try_compare`

    def _keep_best_values(self, axes: tuple[str, ...]) -> None:
        """Runs of `minrl tune` are never tested, and are shown at all values."""
        runs = self.runs
        if not (axes or has_tried_cells(runs)) or has_tuning_runs(runs):
            return
        if (endpoint := self.choose_deciding_endpoint()) is None:
            return

        def select() -> tuple[Runs | None, BestValues]:
            best = self._add_search_endpoint(choose_best_values(runs, axes, partial(self._measure_scores, endpoint)))
            return keep_best_runs(runs, best) if axes else None, best

        kept, best = runs.cached((BestValues, axes, endpoint, self.budget), select)
        self._use_runs(kept or runs, best)

    def _add_search_endpoint(self, best: BestValues) -> BestValues:
        variant = next((name for name, choice in best.by_variant.items() if choice.rivals.dropped), None)
        if variant is None or (name := self._choose_directed_endpoint([])) is None:
            return best
        searched = self._measure_scores(name, variant)
        main = [self._get_variant_endpoint(name, variant) for name in choose_headline_endpoints(self.runs)[:1]]
        unsearched = tuple(endpoint for endpoint in (best.endpoint, *main) if not searched.has_endpoint(endpoint))
        return replace(best, searched_by=searched.endpoint, unsearched=unsearched)

    def choose_deciding_endpoint(self) -> str | None:
        """The endpoint by which best values are chosen; None if the runs have none with a better direction."""
        return self._choose_directed_endpoint([] if self._choose_by is None else [self._choose_by])

    def _choose_directed_endpoint(self, asked: Sequence[str]) -> str | None:
        named = list(asked)
        named += [search["by"] for search in list_searches(self.runs) if search["by"] is not None]
        candidates = map(self.resolve_endpoint, [*named, *choose_headline_endpoints(self.runs)[:1]])
        return next((name for name in candidates if infer_better_direction(self.get_endpoint_definition(name))), None)

    def _get_variant_endpoint(self, endpoint: str, variant: str) -> Endpoint:
        return self.get_endpoint_definition(self.resolve_endpoint(self.resolve_endpoint(endpoint), variant))

    def _measure_scores(self, endpoint: str, variant: str) -> Scores:
        name = self.resolve_endpoint(self.resolve_endpoint(endpoint), variant)
        return measure_scores(self.runs, name, self.get_endpoint_definition(name))

    def find_best_values(self, axes: Sequence[str]) -> BestValues | None:
        """Each variant's best values of these axes, among all of its runs; None without a deciding endpoint."""
        everything = self.at_all_values()
        if (endpoint := everything.choose_deciding_endpoint()) is None:
            return None
        return choose_best_values(everything.runs, axes, partial(everything._measure_scores, endpoint))

    def at_all_values(self) -> Comparisons:
        """The same study with the runs at all values of its axes. A difference is then their mean."""
        if self.best is None:
            return self
        changed = copy(self)
        changed._use_runs(self._all_runs)
        return changed

    def at_best_values(self) -> Comparisons:
        """The same study at the best values of all axes on which a method can be tuned."""
        axes = list_tunable_axes(self._all_runs)
        if axes == (self.best.axes if self.best else ()):
            return self
        changed = copy(self.at_all_values())
        changed._keep_best_values(axes)
        return changed

    def at_budget(self, budget: XAxis) -> Comparisons:
        """The same runs at another budget than steps. Raises `ConfigError` if no run has logged it."""
        changed = copy(self)
        changed.budget = self._require_logged_budget(budget)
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
            EqualBudgetCurves(self.histories, budget)  # raises if no run has logged it
        return budget

    @property
    def benchmarks(self) -> dict[str, str]:
        """The metric by which each benchmark is compared, by its name. Empty unless there are at least two."""
        return self._benchmarks[0 if self.budget is XAxis.step else 1]

    @cached_property
    def _benchmarks(self) -> tuple[dict[str, str], dict[str, str]]:
        """The metrics of the benchmarks after training, and those during training."""
        return find_final_benchmark_metrics(self.runs), find_benchmark_metrics(self.runs)

    def display_scale(self, endpoint: str) -> float:
        """The size of the endpoint's values, for `analysis.measures.number_format.format_metric_value`.

        All benchmarks have the same.
        """
        return self.runs.cached(
            (Comparisons.display_scale, endpoint, self.budget), lambda: self._compute_display_scale(endpoint)
        )

    def _compute_display_scale(self, endpoint: str) -> float:
        definition = self.get_endpoint_definition(endpoint)
        if definition.is_share or definition.unit == LOG_RATIO:
            return 1.0
        is_benchmark = endpoint in (BENCHMARK_MEAN, *self.benchmarks.values())
        same_scale = list(map(self.get_endpoint_definition, self.benchmarks.values())) if is_benchmark else [definition]
        values = [value for related in same_scale for value in self.histories.values(related).tolist()]
        is_score = not definition.is_mean_score and (is_benchmark or is_accuracy(classify_metric(definition.key)))
        scale = compute_display_scale(values, is_score)
        return 1.0 if definition.unit and scale >= TINY_SCALE else scale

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
        run_ids = self._list_ended_run_ids(variant)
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
            definition = self._get_variant_endpoint(endpoint, variant)
            by_run = dict(zip(self.histories.run_ids, self.histories.values(definition), strict=True))
        index = pd.Index(run_ids, dtype=self.runs.runs["run_id"].dtype, name="run_id")
        return pd.Series([by_run[run] for run in run_ids], index, dtype=float).replace(np.inf, np.nan)

    def resolve_endpoint(self, name: str, variant: str | None = None) -> str:
        """The endpoint or metric that `name` stands for.

        end_score and steady_score become the evaluation that all runs have, or all runs of `variant`. If only some
        variants share a better evaluation, the name is returned unchanged, and `try_compare` chooses for each pair.
        """
        if name not in self._resolved_names:
            self._resolved_names[name] = resolve_metric_name(name, self.runs)
        typed = name
        name = self._resolved_names[typed]
        if name in self._benchmarks[1].values() and typed.lower() != name.lower():  # a benchmark by its name
            name = next(
                (self.benchmarks[benchmark] for benchmark in self.benchmarks if benchmark.lower() == typed.lower()),
                name,
            )
        if self.budget is not XAxis.step and name in END_SCORE_ALIASES:
            return "score"  # the final evaluation exists only at the end of a run
        check_budget_supported(name, self.budget)
        if name not in END_SCORE_ALIASES:
            return name
        if variant is not None:
            return EndScoreResolver(self.histories).resolve(name, self._list_ended_run_ids(variant))
        return self.runs.cached((Comparisons.resolve_endpoint, name), lambda: self._choose_common_end_score(name))

    def _choose_common_end_score(self, name: str) -> str:
        ends = EndScoreResolver(self.histories)
        common = ends.resolve(name, self._list_ended_run_ids(None))
        variants = self.runs.variants
        others = [
            variant
            for variant in variants
            if self._list_ended_run_ids(variant) and ends.resolve(name, self._list_ended_run_ids(variant)) != common
        ]
        return name if len(others) > 1 and len(variants) > 2 else common

    def _list_ended_run_ids(self, variant: str | None) -> list[str]:
        """The ids of the runs that have ended, of this variant or of all."""
        selected_variants = self.runs.variants if variant is None else [variant]
        return [run.run_id for run in select_compared_runs(self.runs, selected_variants, ()).runs if run.has_ended]

    def get_endpoint_definition(self, endpoint: str) -> Endpoint:
        """The endpoint with this name. Raises `ConfigError` if there is none, and no such metric."""
        return with_benchmark_name(self._define_endpoint(endpoint), self.runs.display_names)

    def _define_endpoint(self, endpoint: str) -> Endpoint:
        runs = self.runs
        is_mean = endpoint == BENCHMARK_MEAN and bool(self.benchmarks)
        if endpoint not in ENDPOINTS and not is_logged(endpoint, runs.logged) and not is_mean:
            if endpoint in PAIR_ENDPOINTS:
                raise ConfigError(f"{endpoint!r} has no value for a single run: test it in a claims file")
            if endpoint in (runs.plan or EMPTY_PLAN).get("evaluations", {}):
                raise ConfigError(
                    f"the evaluation {endpoint!r} has failed or not run, so no trial has a result: "
                    f"`minrl status {runs.sweep}` shows why"
                )
            known_names = [*ENDPOINTS, *runs.logged, *METRIC_ALIASES, *runs.declared.names, *self.benchmarks]
            suggestion = did_you_mean(endpoint, known_names, most=3)
            hint = f"{suggestion}; endpoints: {', '.join(ENDPOINTS)}"
            raise ConfigError(f"{endpoint!r} is neither an endpoint nor a metric of these runs{hint}")
        definition = self._build_benchmark_mean() if is_mean else get_endpoint(endpoint, self.measure)
        definition = label_end_score(endpoint, with_declared_unit(definition, runs), runs.all_keys, self.measure)
        definition = name_k_of_pass(definition, complete_metric_key(definition.key, runs.logged))
        if name := next((name for name, key in self.benchmarks.items() if key == endpoint), None):
            definition = definition.with_description(*label_end_metric(endpoint, name))
        is_final_score = runs.has_one_step or (
            not runs.are_trials and complete_metric_key(definition.key, runs.logged) in runs.logged_once
        )
        if is_final_score and definition.curve_words != definition.label:  # it has no early and late steps
            return definition.with_description("", definition.subject)
        if definition.when == LATE and not (definition.is_late or definition.shown_as):
            return replace(definition, shown_as=definition.subject)
        return definition

    def _build_benchmark_mean(self) -> Endpoint:
        parts = tuple(self.benchmarks.values())
        description = label_end_metric(parts[0], f"mean of {len(parts)} benchmarks")
        return define_benchmark_mean(parts, self.measure).with_description(*description)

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
        if overlap := [name for name in list_side_variants(of) if name in list_side_variants(against)]:
            raise ConfigError(f"{overlap[0]} is compared with itself: name two variants")
        if self._checks:
            reject_tuning_runs(self.runs)
        if self.best is not None and not set(at or ()).isdisjoint(self.best.axes):
            return self.at_all_values().try_compare(of, against, endpoint, at)
        key = (
            list_side_variants(of),
            list_side_variants(against),
            self.resolve_endpoint(endpoint),
            *(at or {}).items(),
        )
        if key not in self._differences:
            selection = self._select_runs(of, against, at)
            request, values = self._subtract_runs(selection, endpoint, at)
            self._differences[key] = self._estimate_mean(request, values)
        return self._differences[key]

    def _select_runs(self, of: Side, against: Side, at: Mapping[str, Any] | None = None) -> RunSelection:
        sides = list_side_variants(of), list_side_variants(against)
        self.runs.check_variants([name for side in sides for name in side if name not in self.variants])
        return select_compared_runs(self.runs, *sides, at)

    def _subtract_runs(
        self, selection: RunSelection, endpoint: str, at: Mapping[str, Any] | None = None
    ) -> tuple[ComparisonRequest, UnitDifferences]:
        sides = selection.of, selection.against
        differing = []
        if self._checks:
            differing = check_comparable_settings(self.runs, selection, self._varied_settings, self._warns)
        request = ComparisonRequest(
            self.resolve_endpoint(endpoint), *sides, HypothesisKind.description, at=at or {}, budget=self.budget
        )
        request = with_common_endpoint(self.runs, selection, request, self.options)
        if request.endpoint == BENCHMARK_MEAN:
            request = replace(request, custom_endpoint=self.get_endpoint_definition(BENCHMARK_MEAN))
        values = compute_unit_differences(self.runs, selection, request, self.options)
        if differing and not self.options.accept:
            values = replace(values, conditions=(*values.conditions, make_settings_failure(differing)))
        return request, self.allow_for_choice(selection, request, values)

    def allow_for_choice(
        self, selection: RunSelection, request: ComparisonRequest, values: UnitDifferences
    ) -> UnitDifferences:
        """Adds the luck in the choice of each variant's values, and the notes on these."""
        if self.choices is None or not values.n:
            return values
        # The step at which two curves cross has no value for one side.
        if request.measured.unit == request.of_one_run.unit:
            scores = measure_scores(self._all_runs, request.endpoint, request.of_one_run)
            values = add_choice_effects(values, self.choices, selection, scores, request.share)
        untrained = (UNTRAINED_VARIANT, find_untrained_variant(self.runs))
        trained = [name for name in self.runs.variants if name not in untrained]
        notes = list_choice_notes(self.choices, trained, selection.variants, self.runs.display_names)
        return replace(values, remarks=(*values.remarks, *notes))

    def _describe_chosen_values(self, variants: Collection[str]) -> str:
        """`PairedDifference.holds_at` for these variants."""
        if self.best is not None:
            return f"at their best {name_axes(self.best.axes)}"
        is_tuned = any(name in list_tuned_variants(source) for source in self.sources for name in variants)
        return "at the tuned values" if is_tuned else ""

    def _estimate_mean(self, request: ComparisonRequest, values: UnitDifferences) -> PairedDifference:
        metric = request.endpoint
        definition, scale = self.get_endpoint_definition(metric), self.display_scale(metric)
        definition = name_k_of_pass(definition, request.logged_key)  # these runs may have a smaller k than others
        sides = request.of, request.against
        difference = estimate_difference(*sides, definition, self.budget, values, self.looks, scale)
        names, rest = self.runs.display_names, difference.without_collapsed
        without_collapsed = rest and replace(rest, metric=metric, display_names=names)
        difference = replace(
            difference,
            metric=metric,
            display_names=names,
            is_checked=self.collapses.is_checked,
            without_collapsed=without_collapsed,
            holds_at=self._describe_chosen_values(request.roles),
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

    def seconds_per_seed(self, *variants: str) -> float | None:
        """The time of one more seed of these variants together; None if it is not known for all of them."""
        for name in set(variants) - set(self._seconds):
            sources = [source for source in self.sources if name in source.variants]
            run_ids = select_compared_runs(self.runs, [name], ()).run_ids
            self._seconds[name] = estimate_training_seconds(sources[0], [name], run_ids) if sources else 0.0
        trained = [name for name in variants if name != UNTRAINED_VARIANT]
        return sum(map(self._seconds.__getitem__, variants)) if all(map(self._seconds.get, trained)) else None

    def describe_evaluation_noise(self, of: Collection[str], against: str) -> str | None:
        """How much a more precise evaluation would narrow the intervals of held-out accuracy.

        of: the variants that are compared with `against`. None if it would help little, or if the evaluations are not
        recorded.
        """
        if self.budget is not XAxis.step:
            return None
        requests_and_values = (self._subtract_runs(self._select_runs(variant, against), STEADY_SCORE) for variant in of)
        for endpoint, group in groupby(requests_and_values, lambda pair: pair[0].endpoint):
            self._widths.read(endpoint, [values for _, values in group])
        return self._widths.advice([self.width(variant, against) for variant in of], [*of, against])

    def width(self, of: str, against: str) -> WidthBreakdown | None:
        """What causes the width of the interval of held-out accuracy; None if this is not recorded."""
        request, values = self._subtract_runs(self._select_runs(of, against), STEADY_SCORE)
        return self._widths.decompose(request.endpoint, values)


def list_side_variants(side: Side) -> tuple[str, ...]:
    return (side,) if isinstance(side, str) else tuple(dict.fromkeys(side))


def select_best_runs(runs: Runs) -> Runs:
    """The runs of each variant at its best values, as `minrl compare` chooses them. All, without such axes."""
    if not list_best_axes(runs):
        return runs
    comparisons = Comparisons([runs], checks=False)
    return runs if comparisons.best is None else comparisons.runs
