"""Finds the endpoint that a name stands for in some runs."""

from dataclasses import dataclass, replace
from functools import cached_property

from minrl.analysis.compare.selection import select_compared_runs
from minrl.analysis.measures.benchmarks import (
    BENCHMARK_MEAN,
    define_benchmark_mean,
    find_benchmark_metrics,
    find_final_benchmark_metrics,
)
from minrl.analysis.measures.budget import check_budget_supported
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES, EndScoreResolver, label_end_score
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
from minrl.analysis.measures.headlines import classify_metric, is_accuracy
from minrl.analysis.measures.histories import RunHistories, complete_metric_key
from minrl.analysis.measures.lookup import resolve_metric_name
from minrl.analysis.measures.metric_aliases import METRIC_ALIASES, is_logged
from minrl.analysis.measures.number_format import TINY_SCALE, compute_display_scale
from minrl.analysis.measures.outcomes import label_end_metric
from minrl.analysis.measures.pair_endpoints import PAIR_ENDPOINTS
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.run_score import Measure
from minrl.records.plan import EMPTY_PLAN


@dataclass(frozen=True, eq=False)
class EndpointLookup:
    """The endpoints of these runs, if they are compared at equal `budget`."""

    runs: Runs
    budget: XAxis = XAxis.step

    @cached_property
    def histories(self) -> RunHistories:
        return RunHistories(self.runs)

    @cached_property
    def measure(self) -> Measure:
        return choose_runs_measure(self.runs)

    @cached_property
    def benchmarks(self) -> dict[str, str]:
        """The metric by which each benchmark is compared, by its name. Empty unless there are at least two."""
        return find_final_benchmark_metrics(self.runs) if self.budget is XAxis.step else self._curves_of_benchmarks

    @cached_property
    def _curves_of_benchmarks(self) -> dict[str, str]:
        return find_benchmark_metrics(self.runs)

    def resolve(self, typed: str, variant: str | None = None) -> str:
        """The name of the endpoint or metric that a user means.

        end_score and steady_score become the evaluation that all runs have, or all runs of `variant`. If only some
        variants share a better evaluation, the name is returned unchanged, and each comparison chooses for its pair.
        """
        name = self.runs.cached((resolve_metric_name, typed), lambda: resolve_metric_name(typed, self.runs))
        if name in self._curves_of_benchmarks.values() and typed.lower() != name.lower():  # a benchmark by its name
            name = next((key for benchmark, key in self.benchmarks.items() if benchmark.lower() == typed.lower()), name)
        if self.budget is not XAxis.step and name in END_SCORE_ALIASES:
            return "score"  # the final evaluation exists only at the end of a run
        check_budget_supported(name, self.budget)
        if name not in END_SCORE_ALIASES:
            return name
        if variant is not None:
            return EndScoreResolver(self.histories).resolve(name, self.list_ended_run_ids(variant))
        return self.runs.cached((EndpointLookup.resolve, name), lambda: self._choose_common_end_score(name))

    def resolve_for_variant(self, typed: str, variant: str) -> str:
        """The name for all runs. Only if they have no evaluation in common, it is that for this variant."""
        return self.resolve(self.resolve(typed), variant)

    def _choose_common_end_score(self, name: str) -> str:
        ends, variants = EndScoreResolver(self.histories), self.runs.variants
        common = ends.resolve(name, self.list_ended_run_ids(*variants))
        others = [ids for ids in map(self.list_ended_run_ids, variants) if ids and ends.resolve(name, ids) != common]
        return name if len(others) > 1 and len(variants) > 2 else common

    def list_ended_run_ids(self, *variants: str) -> list[str]:
        return [run.run_id for run in select_compared_runs(self.runs, variants, ()).runs if run.has_ended]

    def define(self, name: str) -> Endpoint:
        """The endpoint with this resolved name. Raises `ConfigError` if there is none, and no such metric."""
        runs = self.runs
        definition = with_declared_unit(self._find_definition(name), runs)
        definition = label_end_score(name, definition, runs.all_keys, self.measure)
        key = complete_metric_key(definition.key, runs.logged)
        definition = name_k_of_pass(definition, key)
        if benchmark := next((benchmark for benchmark, metric in self.benchmarks.items() if metric == name), None):
            definition = definition.with_description(*label_end_metric(name, benchmark))
        is_final_score = runs.has_one_step or (not runs.are_trials and key in runs.logged_once)
        if is_final_score and definition.curve_words != definition.label:  # it has no early and late steps
            definition = definition.with_description("", definition.subject)
        elif definition.when == LATE and not (definition.is_late or definition.shown_as):
            definition = replace(definition, shown_as=definition.subject)
        return with_benchmark_name(definition, runs.display_names)

    def _find_definition(self, name: str) -> Endpoint:
        runs = self.runs
        if name == BENCHMARK_MEAN and (parts := tuple(self.benchmarks.values())):
            description = label_end_metric(parts[0], f"mean of {len(parts)} benchmarks")
            return define_benchmark_mean(parts, self.measure).with_description(*description)
        if name in ENDPOINTS or is_logged(name, runs.logged):
            return get_endpoint(name, self.measure)
        if name in PAIR_ENDPOINTS:
            raise ConfigError(f"{name!r} has no value for a single run: test it in a claims file")
        if name in (runs.plan or EMPTY_PLAN).get("evaluations", {}):
            raise ConfigError(
                f"the evaluation {name!r} has failed or not run, so no trial has a result: "
                f"`minrl status {runs.sweep}` shows why"
            )
        known_names = [*ENDPOINTS, *runs.logged, *METRIC_ALIASES, *runs.declared.names, *self.benchmarks]
        hint = f"{did_you_mean(name, known_names, most=3)}; endpoints: {', '.join(ENDPOINTS)}"
        raise ConfigError(f"{name!r} is neither an endpoint nor a metric of these runs{hint}")

    def find_scale(self, name: str) -> float:
        """The size of the endpoint's values, for `format_metric_value`. All benchmarks have the same."""
        return self.runs.cached((EndpointLookup.find_scale, name, self.budget), lambda: self._compute_scale(name))

    def _compute_scale(self, name: str) -> float:
        definition = self.define(name)
        if definition.is_share or definition.unit == LOG_RATIO:
            return 1.0
        is_benchmark = name in (BENCHMARK_MEAN, *self.benchmarks.values())
        same_scale = list(map(self.define, self.benchmarks.values())) if is_benchmark else [definition]
        values = [value for related in same_scale for value in self.histories.values(related).tolist()]
        is_score = not definition.is_mean_score and (is_benchmark or is_accuracy(classify_metric(definition.key)))
        scale = compute_display_scale(values, is_score)
        return 1.0 if definition.unit and scale >= TINY_SCALE else scale
