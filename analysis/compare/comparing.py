"""The one path from runs to an estimated difference: `compare_runs`.

A row of `minrl compare`, a test of a claim, a requirement of the gate and a statement of `minrl literature` are each a
`Question` to it. They differ only in what they then ask of the estimate, and in how many tests they correct for.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property
from typing import Any

from minrl.analysis.compare.choice_effects import allow_for_choices, allow_for_tries
from minrl.analysis.compare.choosing import ChoiceRule, ChosenRuns, choose_runs
from minrl.analysis.compare.conditions import SAME_SETTINGS, Condition, make_acceptable_failure, make_settings_failure
from minrl.analysis.compare.endpoint_lookup import EndpointLookup
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.request import ComparisonOptions, ComparisonRequest
from minrl.analysis.compare.selection import RunSelection, check_comparable_settings, select_compared_runs
from minrl.analysis.compare.subtract import compute_unit_differences, with_common_endpoint
from minrl.analysis.compare.tries import Try, list_tries, select_counted_tries
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.runs import Runs
from minrl.analysis.runs.comparability import SettingsMismatchError
from minrl.analysis.runs.contents import list_setting_columns
from minrl.analysis.statistics.looks import ONE_LOOK, PlannedLooks
from minrl.analysis.statistics.means import InferenceScope, MeanEstimate, SensitivityCheck
from minrl.analysis.statistics.shares import ShareEstimate, estimate_share
from minrl.core.values import join_truncated


class OtherSettings(StrEnum):
    """What happens if runs differ in more than a question allows, and the user has not accepted it.

    reject: `ConfigError`. warn: a warning and a failed condition.
    withhold: a failed condition that keeps the numbers, but `ConfigError` for the runs of one variant.
    """

    ignore = "ignore"
    reject = "reject"
    warn = "warn"
    withhold = "withhold"


@dataclass(frozen=True)
class Question:
    """Asks for the mean of the variants `of` minus that of `against`.

    request: the endpoint, the budget, and the values of the axes. reference: as in `select_compared_runs`.
    may_differ: patterns of the settings in which the variants may differ.
    about: what the answer applies to; by default what the design of the runs allows.
    tries: those of the whole study, if the runs are only a part of it.
    """

    of: tuple[str, ...]
    against: tuple[str, ...]
    request: ComparisonRequest
    options: ComparisonOptions = field(default_factory=ComparisonOptions)
    choice: ChoiceRule = field(default_factory=ChoiceRule)
    reference: Mapping[str, Any] = field(default_factory=dict)
    may_differ: tuple[str, ...] = ()
    other_settings: OtherSettings = OtherSettings.reject
    looks: PlannedLooks = ONE_LOOK
    about: InferenceScope | None = None
    tries: Sequence[Try] | None = None


@dataclass(frozen=True)
class Comparison:
    """The answer to a `Question`.

    request: with the endpoint that the runs have in common. values: the difference in each unit, with the conditions.
    best_axes: the axes on which each variant is at its best value.
    """

    request: ComparisonRequest
    values: UnitDifferences
    looks: PlannedLooks = ONE_LOOK
    about: InferenceScope | None = None
    best_axes: tuple[str, ...] = ()

    @cached_property
    def estimate(self) -> MeanEstimate | None:
        """The mean difference, with all cases that a test must withstand. None without a unit."""
        if not len(self.values.values):
            return None
        estimate = self.values.estimate(self.looks, self.about)
        if self.share is None:
            return estimate
        has_lead = SensitivityCheck(Doubt.no_lead, self.share.whole, below=False, is_for_sign=True)
        return replace(estimate, checks=(*estimate.checks, has_lead))

    @cached_property
    def share(self) -> ShareEstimate | None:
        """The share of a lead, if the request asks for one."""
        if self.request.share is None or not self.values.share_ends:
            return None
        at_zero, at_one = (end.estimate(self.looks, self.about) for end in self.values.share_ends)
        return estimate_share(at_zero, self.values.estimate(self.looks, self.about), at_one, self.request.share)

    @property
    def without_collapsed(self) -> Comparison | None:
        """The same comparison without the collapsed runs, if there are any. It is never tested."""
        return None if self.values.without is None else replace(self, values=self.values.without)


def compare_runs(pool: Runs, question: Question) -> Comparison:
    """Answers the question from pooled runs. Runs of other variants have no influence on the answer."""
    chosen, selection = _select_runs(pool, question)
    settings = _check_settings(chosen.runs, selection, question, pool.axes)
    request = _choose_endpoint(chosen.runs, selection, question)
    values = compute_unit_differences(chosen.runs, selection, request, question.options)
    values = replace(values, conditions=(*values.conditions, *settings))
    values = allow_for_choices(values, chosen, selection, request)
    tries = select_counted_tries(list_tries(pool) if question.tries is None else question.tries, selection)
    values = allow_for_tries(values, tries, pool)
    best_axes = chosen.choices.axes if chosen.choices and not selection.absent else ()
    return Comparison(request, values, question.looks, question.about, best_axes)


def _select_runs(pool: Runs, question: Question) -> tuple[ChosenRuns, RunSelection]:
    """Keeps each variant's best values, and pairs their runs."""
    of, against, request = question.of, question.against, question.request
    selection = select_compared_runs(pool, of, against, request.at, question.reference)
    at = {**request.at, **selection.fixed}
    chosen = ChosenRuns(pool, pool) if at and selection.absent else choose_runs(pool, question.choice, at)
    return chosen, selection if chosen.runs is pool else select_compared_runs(chosen.runs, of, against)


def _choose_endpoint(runs: Runs, selection: RunSelection, question: Question) -> ComparisonRequest:
    request = with_common_endpoint(runs, selection, question.request, question.options)
    if request.endpoint == BENCHMARK_MEAN and (endpoints := EndpointLookup(runs, request.budget)).benchmarks:
        return replace(request, custom_endpoint=endpoints.define(BENCHMARK_MEAN))
    return request


def _check_settings(runs: Runs, selection: RunSelection, question: Question, axes: tuple[str, ...]) -> list[Condition]:
    """The failed condition of `OtherSettings`, if there is one. Variants may have different best values of `axes`."""
    rule, accept = question.other_settings, question.options.accept
    if rule is OtherSettings.ignore:
        return []
    may_differ = question.may_differ
    if rule is not OtherSettings.withhold:
        differing = check_comparable_settings(runs, selection, may_differ, accept or rule is OtherSettings.warn)
        return [make_settings_failure(differing)] if differing and not accept else []
    check_comparable_settings(runs, selection, ("*",), accept)
    chosen = [name for axis in axes if axis not in runs.axes for name in (*list_setting_columns(axis), f"{axis}.*")]
    try:
        check_comparable_settings(runs, selection, (*may_differ, *chosen), accept)
    except SettingsMismatchError as error:
        settings = join_truncated([f"{each.key} ({each.first} and {each.second})" for each in error.differences], 3)
        reason = f"the variants also differ in {settings}"
        failure = make_acceptable_failure(SAME_SETTINGS, reason, "train them with equal values", "other settings")
        return [replace(failure, keeps_numbers=True)]
    return []
