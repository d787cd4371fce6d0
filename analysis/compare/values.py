"""The second step of a comparison: measures the selected runs, subtracts them, and checks the conditions.

A result must not rest on a value that was not measured, such as the final score of a failed run. So the differences are
computed again with other values in its place (`Alternative`). A test must hold for those, too. They do not change the
mean or its interval.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property
from itertools import compress

import numpy as np

from minrl.analysis.compare import conditions
from minrl.analysis.compare.accounts import NO_PARTNER, NOT_MEASURED, Account, left_out, notes
from minrl.analysis.compare.before_training import before_training
from minrl.analysis.compare.compared import Compared
from minrl.analysis.compare.conditions import Condition, State, failing
from minrl.analysis.compare.cost_ratio import CostRatio, measure_cost_ratio, note_large_cost
from minrl.analysis.compare.departures import departures
from minrl.analysis.compare.estimator import Alternative, Doubt, Method, Sample, Samples, two_sided
from minrl.analysis.compare.notes import Note, NoteKind
from minrl.analysis.compare.provenance import provenance
from minrl.analysis.compare.request import Options, Request
from minrl.analysis.compare.reversals import Sides, SignChange, find_sign_change, note_sign_change
from minrl.analysis.compare.same_measure import assumptions, same_measure
from minrl.analysis.compare.same_problems import few_unshared, same_problems
from minrl.analysis.compare.selection import Place, Rows, Selection, no_run_of, paired_axes, place
from minrl.analysis.measures.budget import AT_THE_END, Budget
from minrl.analysis.measures.collapses import Collapses
from minrl.analysis.measures.endpoints import LOG_RATIO, WINDOW_SHARE, Endpoint, as_stated, endpoint_of, late
from minrl.analysis.measures.ends import Ends
from minrl.analysis.measures.headlines import more_is_better
from minrl.analysis.measures.histories import Histories
from minrl.analysis.measures.metric_words import named_like
from minrl.analysis.measures.pair_endpoints import PairEndpoint
from minrl.analysis.measures.shared_steps import Measurement, at_shared_steps
from minrl.analysis.measures.statuses import Status, endings
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import MARK, Runs, imported_plan
from minrl.analysis.statistics.looks import ONE_LOOK, Looks
from minrl.analysis.statistics.means import LEAST, About, Array, Check, Estimate, estimate, subject
from minrl.analysis.statistics.rounding import are_equal_fractions, resolution_of_ties
from minrl.analysis.statistics.unpaired import are_confounded
from minrl.core.values import plural

_LAST_STEP_ALPHA = 0.01  # of the test in `_at_last_step`; low, so that noise alone rarely puts a result in doubt


@dataclass(frozen=True)
class Values:
    """The differences of one comparison.

    values: float [units]. bases, seeds: [units].
    samples: both sides, if they are not compared in pairs. `values` are then the runs of `of` minus their partners if
    all have one, and otherwise minus the mean of `against`.
    accounts: every run of the compared variants. by_run: the value of each that has one, at equal steps.
    weights: for each unit, the weight of every run in its difference, if all used runs form pairs.
    without: the same comparison without the collapsed runs, if there are any, and others remain.
    ratio: the same comparison of logarithms, for KL.
    absent, missing: if there is no unit, the variants without a finished run, and the reason as text.
    until: the last compared step, if some runs are longer. remarks: what else readers must know.
    resolution: if all pairs have the same difference, the smallest gap between their scores.
    cost: at equal steps, what `of` has spent compared with `against`.
    """

    values: Array
    bases: tuple[str, ...]
    seeds: tuple[int, ...]
    accounts: tuple[Account, ...] = ()
    alternatives: tuple[Alternative, ...] = ()
    conditions: tuple[Condition, ...] = ()
    absent: tuple[str, ...] = ()
    missing: str | None = None
    remarks: tuple[Note, ...] = ()
    by_run: Mapping[str, float] = field(default_factory=dict, repr=False, compare=False)
    weights: Sequence[Mapping[str, float]] = field(default=(), repr=False, compare=False)
    samples: Samples | None = None
    without: Values | None = None
    ratio: Values | None = None
    until: int | None = None
    resolution: float = 0.0
    cost: CostRatio | None = None

    @property
    def method(self) -> Method:
        """`Method.problems` is not decided here, because it needs further files."""
        if self.samples is not None:
            return self.samples.method
        return Method.paired if len(self.values) >= LEAST else Method.numbers

    @property
    def counts(self) -> tuple[int, int]:
        """The number of units of `of`, and of `against`."""
        if self.samples is None:
            return len(self.values), len(self.values)
        return len(self.samples.of.values), len(self.samples.against.values)

    @property
    def n(self) -> int:
        """The number of pairs, or of runs on the smaller side."""
        return min(self.counts)

    @property
    def failure(self) -> Condition | None:
        """All conditions that fail, as one. The values then allow no test."""
        return failing(self.conditions)

    @property
    def lost(self) -> tuple[str, ...]:
        """The runs that are not used, with the reasons."""
        return left_out(self.accounts)

    @property
    def notes(self) -> tuple[Note, ...]:
        """Lines about accepted conditions, all runs that are not used or not complete, and the `remarks`."""
        variants = dict.fromkeys(each.variant for each in self.accounts)
        reasons = [each.reason for each in self.conditions if each.state is State.accepted]
        accepted = [Note(NoteKind.accepted, variants, reason, "accepted") for reason in reasons]
        return (*accepted, *notes(self.accounts), *self.remarks)

    @cached_property
    def by_base(self) -> dict[str, float]:
        """The mean difference on each base model."""
        return {base: float(self.values[np.array(self.bases) == base].mean()) for base in sorted(set(self.bases))}

    def estimate(self, looks: Looks, about: About | None = None) -> Estimate:
        """The mean of at least one difference. `about` is for pairs, and defaults to what their design allows."""

        def mean(each: Values | Alternative) -> Estimate:
            if each.samples is not None:
                return each.samples.estimate(looks)
            paired = estimate(each.values, each.bases, about or subject(each.bases), looks)
            return paired.with_resolution(self.resolution)

        checks = [Check(it.doubt, mean(it), it.above, it.below, it.is_for_sign) for it in self.alternatives]
        if self.ratio is not None:
            checks.append(Check(Doubt.skew, self.ratio.estimate(looks, about), is_for_sign=True))
        return replace(mean(self), checks=tuple(checks))


def with_common_endpoint(pool: Runs, selection: Selection, request: Request, options: Options) -> Request:
    """Replaces an endpoint such as end_score by the evaluation that the compared runs have (`Ends`)."""
    ends = Ends(Histories(pool).among(selection.run_ids)) if selection.runs else Ends(Histories(pool))
    return replace(request, endpoint=ends.endpoint(request.endpoint, selection.compared(options.unpaired)))


def values_of(pool: Runs, selection: Selection, request: Request, options: Options) -> Values:
    """`of` minus `against`, in pairs or as two samples. Runs that are not selected have no influence on it."""
    if request.custom_endpoint is None and imported_plan(pool).get("stated") and isinstance(request.measured, Endpoint):
        request = replace(request, custom_endpoint=as_stated(endpoint_of(request.endpoint), pool))
    key = Values, selection, request.measured, request.budget, repr(request.at), options
    return pool.cached(key, lambda: _values_of(pool, selection, request, options))  # claims share tests


def _values_of(pool: Runs, selection: Selection, request: Request, options: Options) -> Values:
    if not selection.runs:
        missing = no_run_of(selection.absent, place(request.at))
        return Values(np.empty(0), (), (), tuple(selection.gaps(pool)), absent=selection.absent, missing=missing)
    histories = Histories(pool, options.after_stop).among(selection.run_ids)
    runs = _Subtraction(histories, selection, request, options)
    if absent := selection.absent:
        begun = sorted(set(absent) & {run.variant for run in selection.runs})
        missing = no_run_of(absent, place(request.at)) + (f"; {', '.join(begun)} not finished" if begun else "")
        return Values(np.empty(0), (), (), runs.accounts(set()), absent=absent, missing=missing)
    if not request.has_value:
        return Values(np.empty(0), (), (), missing=f"{request.measured.words} is not defined")
    values = runs.values()
    if collapsed := [each.run_id for each in values.accounts if each.collapse and each.used]:
        without = replace(runs, selection=selection.without(collapsed)).values()
        values = replace(values, without=without if without.n else None)
    if values.n and not runs.is_log and _is_kl(request.measured):
        ratio = replace(runs, is_ratio=True).values()
        values = replace(values, ratio=ratio if ratio.counts == values.counts and not ratio.failure else None)
    return values


def _is_kl(endpoint: Endpoint | PairEndpoint) -> bool:
    """KL is skewed: a few runs are far above the others, which gives a t test of differences too many stars."""
    return isinstance(endpoint, Endpoint) and bool(named_like("kl", [endpoint.key]))


@dataclass(frozen=True)
class _Subtraction:
    """The arguments that the steps of `values_of` share. is_ratio: it takes logarithms, whatever the endpoint."""

    histories: Histories
    selection: Selection
    request: Request
    options: Options
    is_ratio: bool = False

    @cached_property
    def endpoint(self) -> Endpoint:
        return self.request.of_one_run

    @property
    def is_log(self) -> bool:
        return self.is_ratio or self.request.measured.unit == LOG_RATIO

    @property
    def at_steps(self) -> bool:
        return isinstance(self.request.measured, Endpoint) and self.request.budget is XAxis.step

    def values(self) -> Values:
        """As pairs if the rule for pairs allows it, and otherwise as two samples if that is possible."""
        selection = self.selection
        first = len(self.selection.of)
        measured = self._measure(selection.pairs.values())
        differences = self._subtract(selection.pairs, measured)
        pairs = {at: selection.pairs[at] for at in differences}
        by_unit = _by_unit(differences)
        used = {run for row in pairs.values() for run in row}
        is_paired = selection.is_paired(pairs, self.options.unpaired) and not self._has_doubtful_copies(measured)
        if not is_paired and (values := self._as_samples()) is not None:
            all_paired = used == {run.run_id for run in values.accounts if run.used} and self.at_steps
            if all_paired and selection.may_pair(self.options.unpaired):
                return replace(values, **vars(by_unit), weights=_weights(pairs, first))
            return values
        if not pairs:
            accounts = self.accounts(set())
            missing = f"no seed has all of its runs with this measured: {'; '.join(left_out(accounts))}"
            return Values(np.empty(0), (), (), accounts, missing=missing)
        sides = [{at: row[part] for at, row in pairs.items()} for part in (slice(first), slice(first, None))]
        levels = [_means(side, self._numbers(measured)) for side in sides]
        resolution = 0.0
        if self.at_steps and not self.is_log:
            scores = [_by_unit(side).values for side in levels]
            resolution = resolution_of_ties(*scores)
            if are_equal_fractions(*scores):
                by_unit = replace(by_unit, values=np.full(len(by_unit.values), by_unit.values.mean()))
        artefact, sparse = self._interpolation_error(*(list(side.values()) for side in sides))
        alternatives = [*self._failed_pairs(differences), *self._unpartnered(by_unit, used)]
        if artefact:
            alternatives.append(Alternative(Doubt.interpolation, by_unit.values - artefact, by_unit.bases))
        values = Values(by_unit.values, by_unit.bases, by_unit.seeds, self.accounts(used), tuple(alternatives))
        values = replace(values, weights=_weights(pairs, first), resolution=resolution)
        return self._with_conditions(values, sides, list(pairs.values()), measured, sparse)

    def _as_samples(self) -> Values | None:
        """None if a side has no measured run, or if the runs cannot be compared without pairs."""
        if not isinstance(self.request.measured, Endpoint):
            return None
        sides: list[Rows] = [self.selection.rows(side) for side in (self.selection.of, self.selection.against)]
        measured = self._measure([_ids(*sides)])
        numbers = self._numbers(measured)
        sides = _on_common_axes([{at: row for at, row in side.items() if set(row) <= numbers.keys()} for side in sides])
        if not all(sides):
            return None
        levels = [_means(side, numbers) for side in sides]
        samples = _samples(levels, sides)
        if are_confounded(samples.of.bases, samples.against.bases):
            return None
        artefact, sparse = self._interpolation_error(*([_ids(side)] for side in sides))
        alternatives = list(self._failed_samples(levels, sides))
        if artefact:
            shifted = replace(samples, of=replace(samples.of, values=samples.of.values - artefact))
            alternatives.append(shifted.alternative(Doubt.interpolation))
        accounts = tuple(each for each in self.accounts(set(_ids(*sides))) if each.condition is not Status.not_run)
        values = Values(samples.differences, samples.of.bases, samples.of.seeds, accounts, tuple(alternatives))
        by_axes = [
            _ids(*({at: row for at, row in side.items() if at.axes == axes} for side in sides))
            for axes in dict.fromkeys(at.axes for at in sides[0])
        ]
        return self._with_conditions(replace(values, samples=samples), sides, by_axes, measured, sparse)

    def _measure(self, groups: Iterable[Sequence[str]]) -> dict[str, Measurement]:
        """The runs of each group, at the steps or the budget that all of them have."""
        if self.request.budget is XAxis.step:
            return at_shared_steps(self.histories, self.endpoint, groups)
        budget = Budget(self.histories, self.request.budget)
        levels = (budget.levels(self.endpoint, group) for group in groups)
        return {run: Measurement(value, np.empty(0)) for each in levels for run, value in each.items()}

    def _numbers(self, measured: Mapping[str, Measurement]) -> dict[str, float]:
        """The numbers that are subtracted. A value that is not above 0 has no logarithm."""
        if self.is_log:
            return {run: float(np.log(each.value)) for run, each in measured.items() if each.value > 0}
        return {run: each.value for run, each in measured.items() if not np.isnan(each.value)}

    def _subtract(self, pairs: Rows, measured: Mapping[str, Measurement]) -> dict[Place, float]:
        """The difference of each pair that has one."""
        endpoint = self.request.measured
        first = len(self.selection.of)
        numbers = self._numbers(measured)
        if isinstance(endpoint, PairEndpoint):
            values = endpoint.measure(self.histories, *([row[side] for row in pairs.values()] for side in (0, 1)))
            return {at: float(value) for at, value in zip(pairs, values, strict=True) if not np.isnan(value)}
        rows = {at: [numbers[run] for run in row] for at, row in pairs.items() if set(row) <= numbers.keys()}
        return {at: _mean(row[:first]) - _mean(row[first:]) for at, row in rows.items()}

    def _has_doubtful_copies(self, measured: Mapping[str, Measurement]) -> bool:
        """Whether the import took a result for the untrained model only by its name, and `trusts_names` is off."""
        provenances = provenance(self.histories.runs)
        copies = {each.value for run, each in measured.items() if run.endswith(MARK) and run in provenances}
        return not self.options.trusts_names and len(copies) == 1 and bool(self.histories.is_imported.all())

    def _interpolation_error(
        self, of: Sequence[Sequence[str]], against: Sequence[Sequence[str]]
    ) -> tuple[float, Condition | None]:
        """The part of the difference that interpolation causes, and a failed condition if evaluations are too rare."""
        x = self.request.compared_at
        window = AT_THE_END if isinstance(self.request.measured, PairEndpoint) else None
        if x is XAxis.step:
            return 0.0, None
        budget = Budget(self.histories, x)
        if reached := budget.too_sparse(self.endpoint, of, against, window):
            first = min(reached, key=reached.__getitem__)
            variant = next(run.variant for run in self.selection.runs if run.run_id == first)
            return 0.0, _too_sparse(variant, reached[first], x)
        artefact = budget.artefact(self.endpoint, of, against, window)
        if self.is_log and artefact:  # a small change of a logarithm is the change divided by the value
            artefact /= _mean([each.value for each in self._measure([[*of[0], *against[0]]]).values()])
        return artefact, None

    @cached_property
    def _failed(self) -> set[str]:
        return {run for run, each in endings(self.histories, self.endpoint, not self.at_steps).items() if each.failed}

    @cached_property
    def _late_ends(self) -> dict[str, float]:
        """The worst case of runs whose logs end in the late window without a sign of failure, as after a pre-emption.

        They have measured part of the result. So they count as the lowest value that any run has there, and not as 0.
        """
        histories, endpoint = self.histories, self.endpoint
        if not self.at_steps or endpoint.measure is not late or not more_is_better(endpoint):
            return {}
        logged = histories.logged(endpoint.key)
        is_late = logged.steps > (1 - WINDOW_SHARE) * histories.horizon_of(endpoint.key)[:, None]
        has_value = is_late & ~np.isnan(logged.values)
        is_cut = has_value.any(axis=1) & (histories.states == "interrupted")
        falls = Collapses(histories).falls
        cut = [run for run in compress(histories.run_ids, is_cut) if run in falls and not falls[run].is_far]
        return {run: float(logged.values[has_value].min()) for run in cut}

    def _extremes(self, numbers: Iterable[float]) -> tuple[float, float]:
        """The values that replace a failed run: the lowest and the highest of 0 and the values of all runs."""
        candidates = list(numbers)
        if not self.is_log:
            candidates.append(0.0)
        return min(candidates), max(candidates)

    def _failed_pairs(self, differences: Mapping[Place, float]) -> Iterator[Alternative]:
        """The differences again, with failed runs counted against each side in turn.

        A failed run of that side counts as the lowest value. If less can be better, a failed run of the other side
        counts as the highest. Otherwise it keeps its value: a variant that is clearly worse must not become unclear
        because its runs also fail.
        """
        selection = self.selection
        if self._failed.isdisjoint(selection.run_ids):
            return
        by_run = self._numbers(at_shared_steps(self.histories, self.endpoint, ([run] for run in selection.run_ids)))
        lowest, highest = self._extremes(by_run.values() or [0.0])
        for low, high, sign in ((selection.of, selection.against, 1), (selection.against, selection.of, -1)):
            worst = {at: sign * value for at, value in differences.items()}
            is_changed = False
            for at, row in selection.grid.items():
                lows, highs = ([row[name].run_id if name in row else "" for name in side] for side in (low, high))
                changes = {run: self._late_ends.get(run, lowest) for run in self._failed.intersection(lows)}
                if not more_is_better(self.endpoint):
                    changes |= dict.fromkeys(self._failed & set(highs), highest)
                if changes:
                    first = [changes.get(run, by_run.get(run, np.nan)) for run in lows]
                    second = [changes.get(run, by_run.get(run, np.nan)) for run in highs]
                    lead = _mean(first) - _mean(second)
                    if self.request.measured.unit != self.endpoint.unit:  # a step at which curves cross has no sides
                        lead = min(0.0, *(sign * value for value in differences.values()))
                    worst[at] = float(np.fmin(lead, worst.get(at, np.nan)))
                    is_changed = True
            if is_changed:
                by_unit = _by_unit({at: sign * value for at, value in worst.items() if not np.isnan(value)})
                yield Alternative(Doubt.failed_runs, by_unit.values, by_unit.bases, above=sign > 0, below=sign < 0)

    def _failed_samples(self, levels: Sequence[Mapping[Place, float]], sides: Sequence[Rows]) -> Iterator[Alternative]:
        """`_failed_pairs` for two samples."""
        axes = {at.axes for at in sides[0]}
        variants = (self.selection.of, self.selection.against)
        runs = [run for run in self.selection.runs if run.run_id in self._failed and run.place.axes in axes]
        failed = [[run.place for run in runs if run.variant in side] for side in variants]
        lowest, highest = self._extremes(value for side in levels for value in side.values())
        for low, high in ((0, 1), (1, 0)):
            changes = {low: lowest}
            if not more_is_better(self.endpoint):
                changes[high] = highest
            if any(failed[side] for side in changes):
                worst = [dict(levels[0]), dict(levels[1])]
                for side, value in changes.items():
                    worst[side].update(dict.fromkeys(failed[side], value))
                for run in runs:
                    if run.variant in variants[low] and run.run_id in self._late_ends:
                        worst[low][run.place] = self._late_ends[run.run_id]
                yield _samples(worst, sides).alternative(Doubt.failed_runs, above=low == 0, below=low == 1)

    def _unpartnered(self, pairs: Sample, used: set[str]) -> Iterator[Alternative]:
        """If the runs without a partner reverse the sign: the pairs' differences, shifted to the mean of all runs."""
        selection = self.selection
        is_extra = (
            run.has_ended and run.run_id not in used and run.run_id not in self._failed for run in selection.runs
        )
        if not any(is_extra) or (unpaired := self._as_samples()) is None or unpaired.samples is None:
            return
        of_all = float(unpaired.samples.differences.mean())
        of_pairs = float(pairs.values.mean())
        if of_all * of_pairs < 0:
            yield Alternative(Doubt.unpartnered, pairs.values + of_all - of_pairs, pairs.bases, is_for_sign=True)

    def accounts(self, used: set[str]) -> tuple[Account, ...]:
        """Every selected run, and every place without one."""
        histories = self.histories
        selection = self.selection
        ends = endings(histories, self.endpoint, not self.at_steps)
        provenances = provenance(histories.runs)
        thin = histories.thin(self.endpoint) if self.at_steps else frozenset()
        collapses = Collapses(histories).including(self.endpoint)
        complete = {run for run, each in ends.items() if each.status is Status.complete}
        paired = {run for row in selection.pairs.values() if set(row) <= complete for run in row}
        lengths = dict(zip(histories.run_ids, histories.length.tolist(), strict=True))
        is_other = histories.is_custom.to_numpy() | histories.is_imported.to_numpy()
        others = {run for run, flag in zip(histories.run_ids, is_other, strict=True) if flag}
        accounts = []
        for run, variant, point, at, *_ in selection.runs:
            status, step, _, gaps = ends[run]
            if run in used:
                unused = ""
            elif run not in complete:
                unused = status
            elif run in paired:
                unused = NOT_MEASURED
            else:
                unused = NO_PARTNER
            account = Account(
                run_id=run,
                variant=variant,
                point=point,
                base=selection.base_name(at.base),
                seed=at.seed,
                condition=status,
                step=step,
                unused=unused,
                gaps=gaps,
                thin=run in thin,
                length=lengths[run],
                is_planned=run not in others,
                collapse=collapses.get(run),
                reported=provenances[run].reported if run in provenances else "",
            )
            accounts.append(account)
        return (*accounts, *selection.gaps(histories.runs))

    def _with_conditions(
        self,
        values: Values,
        sides: Sequence[Rows],
        groups: Sequence[Sequence[str]],
        measured: Mapping[str, Measurement],
        sparse: Condition | None,
    ) -> Values:
        """Adds the conditions, the remarks and the value of each run."""
        complete = {each.run_id for each in values.accounts if each.used and each.condition is Status.complete}
        at_steps = {run: each for run, each in measured.items() if run in complete and self.at_steps}
        variants = self.selection.of, self.selection.against
        runs = Compared(self.histories, self.endpoint, variants, (_ids(sides[0]), _ids(sides[1])), groups, at_steps)
        unshared = few_unshared(runs)
        start = before_training(runs)
        measure = same_measure(runs)
        problems = same_problems(runs, unshared is not None)
        if start.failure is not None and failing([measure, problems]) is None:  # those would name the cause
            measure = start.failure
        checked = (
            *conditions.no_draft(runs, self.options.names_metric),
            measure,
            problems,
            sparse or (conditions.same_steps(runs) if self.at_steps else Condition(conditions.STEPS)),
            conditions.not_positive()
            if self.is_log and len(self._numbers(measured)) < len(measured)
            else conditions.one_value_each(runs),
            conditions.all_runs(is_counted=runs.are_planned),
        )
        full_length = dict(zip(self.histories.run_ids, self.histories.values(self.endpoint).tolist(), strict=True))
        trained = [each for each in values.accounts if each.used and not each.is_untrained]
        until = self._until(trained)
        alternatives = list(values.alternatives)
        if runs.is_held_out and self.at_steps and self.endpoint.measure is late:
            alternatives += self._at_last_step(values, sides, measured)
        if start.scores is not None and not self.options.accept and isinstance(self.request.measured, Endpoint):
            gains = _of_numbers(values, sides, {run: measured[run].value - at_0 for run, at_0 in start.scores.items()})
            alternatives.append(Alternative(Doubt.before_training, gains.values, gains.bases, samples=gains.samples))
        if unshared is not None and not self.options.accept:
            alternatives += [_shifted(values, sign * unshared.reach, Doubt.problems) for sign in (1, -1)]
        sign_change = self._find_sign_change(values, sides, measured)
        if sign_change is not None:
            alternatives += sign_change.extremes
        of_axes = note_sign_change(runs, sign_change, LOG_RATIO if self.is_log else self.request.measured.unit)
        cost = measure_cost_ratio(runs, until)
        of_scores = filter(None, (start.note, unshared.note if unshared else None, *assumptions(runs)))
        of_steps = self._steps_remark(trained, at_steps, until) if self.request.compared_at is XAxis.step else ()
        return replace(
            values,
            conditions=tuple(each.accepting() for each in checked) if self.options.accept else checked,
            until=until,
            alternatives=tuple(alternatives),
            cost=cost,
            remarks=(
                *of_axes,
                *note_large_cost(runs, cost),
                *of_steps,
                *of_scores,
                *departures(runs, self.request.compared_at),
            ),
            by_run=full_length | {run: each.value for run, each in measured.items() if self.at_steps},
        )

    def _find_sign_change(
        self, values: Values, sides: Sequence[Rows], measured: Mapping[str, Measurement]
    ) -> SignChange | None:
        axes = paired_axes(self.histories.runs)
        if not axes:
            return None
        if values.samples is None:
            return find_sign_change(axes, [self._subtract(self.selection.pairs, measured)], reduce_pairs)
        levels = [_means(side, self._numbers(measured)) for side in sides]
        return find_sign_change(axes, levels, lambda part: _samples(part, sides).alternative(Doubt.reversal))

    def _at_last_step(
        self, values: Values, sides: Sequence[Rows], measured: Mapping[str, Measurement]
    ) -> Iterator[Alternative]:
        """The differences at the last evaluation, if they clearly depart from the late mean, which would hide that."""
        lasts = {run: each.last for run, each in measured.items()}
        changes = {run: each.last - each.value for run, each in measured.items()}
        if np.isnan([lasts[run] for run in _ids(*sides)]).any() or not any(changes.values()):
            return
        if two_sided(_of_numbers(values, sides, changes).estimate(ONE_LOOK)) < _LAST_STEP_ALPHA:
            last = _of_numbers(values, sides, lasts)
            yield Alternative(Doubt.last_step, last.values, last.bases, samples=last.samples)

    def _until(self, trained: Sequence[Account]) -> int | None:
        histories, key = self.histories, self.endpoint.key
        by_run = dict(zip(histories.run_ids, histories.horizon_of(key).tolist(), strict=True))
        horizons = {by_run[str(each.run_id)] for each in trained}
        is_cut = len(horizons) == 1 and max(horizons) < max(each.length for each in trained)
        is_by_step = self.request.budget is XAxis.step
        return max(horizons) if is_cut and is_by_step and not histories.has_finals(key) else None

    def _steps_remark(
        self, trained: Sequence[Account], measured: Mapping[str, Measurement], until: int | None
    ) -> tuple[Note, ...]:
        """A remark if the runs have different numbers of steps, or were evaluated at different intervals."""

        def remark(label: str, text: str) -> tuple[Note]:
            return (Note(NoteKind.steps, self.selection.variants, text, label),)

        if until is not None:
            return remark(f"compared up to step {until}", "the last step at which all complete runs can be compared")
        lengths = {
            name: sorted({it.length for it in trained if it.variant == name}) for name in self.selection.variants
        }
        lengths = {name: each for name, each in lengths.items() if each}
        if len(set(map(tuple, lengths.values()))) > 1:
            both = ", ".join(f"{variant} {' or '.join(map(str, each))}" for variant, each in lengths.items())
            return remark("compared after different numbers of steps", both)
        denser = {it.variant for it in trained if it.run_id in measured and measured[str(it.run_id)].omitted}
        if denser and denser < set(lengths):
            return remark(
                "compared at the steps that both have", f"{' and '.join(sorted(denser))} was evaluated more often"
            )
        return ()


def _of_numbers(values: Values, sides: Sequence[Rows], numbers: Mapping[str, float]) -> Values:
    """The same comparison of other numbers of its runs."""
    levels = [_means(side, numbers) for side in sides]
    if values.samples is not None:
        return replace(values, samples=_samples(levels, sides), alternatives=())
    by_unit = _by_unit({at: levels[0][at] - levels[1][at] for at in levels[0]})
    return replace(values, values=by_unit.values, alternatives=(), resolution=0.0)


def reduce_pairs(sides: Sides) -> Alternative:
    """The mean difference of each unit, for `find_sign_change`."""
    by_unit = _by_unit(sides[0])
    return Alternative(Doubt.reversal, by_unit.values, by_unit.bases)


def _shifted(values: Values, shift: float, doubt: Doubt) -> Alternative:
    if values.samples is None:
        return Alternative(doubt, values.values + shift, values.bases)
    of = replace(values.samples.of, values=values.samples.of.values + shift)
    return replace(values.samples, of=of).alternative(doubt)


def _ids(*sides: Rows) -> list[str]:
    return [run for side in sides for row in side.values() for run in row]


def _mean(values: Sequence[float]) -> float:
    return sum(values) / len(values)


def _means(rows: Rows, numbers: Mapping[str, float]) -> dict[Place, float]:
    return {at: _mean([numbers.get(run, np.nan) for run in row]) for at, row in rows.items()}


def _by_unit(values: Mapping[Place, float]) -> Sample:
    """The mean over the axes for each unit, sorted by base model and seed."""
    units: dict[tuple[int, int], list[float]] = {}
    for at, value in values.items():
        units.setdefault(at.unit, []).append(value)
    order = sorted(units)
    means = np.array([_mean(units[unit]) for unit in order], dtype=np.float64)
    labels = _base_labels({at.base: at.origin for at in values}, Counter(base for base, _ in order))
    return Sample(means, tuple(labels[base] for base, _ in order), tuple(seed for _, seed in order))


def _base_labels(origins: Mapping[int, int], seeds: Mapping[int, int]) -> dict[int, str]:
    """The base models that get equal weights in a mean. seeds: their number on each.

    Copies of one base model from several machines count as one, unless they have equally many seeds. Otherwise a seed
    would weigh more on a machine that has trained few.
    """
    sizes: dict[int, set[int]] = {}
    for base, origin in origins.items():
        sizes.setdefault(origin, set()).add(seeds[base])
    return {base: str(base if len(sizes[origin]) == 1 else origin) for base, origin in origins.items()}


def _weights(pairs: Rows, first: int) -> list[dict[str, float]]:
    """For each unit, the weight of every run in its difference. The weights of each side sum to 1 or -1."""
    units: dict[tuple[int, int], list[tuple[str, ...]]] = {}
    for at, row in pairs.items():
        units.setdefault(at.unit, []).append(row)
    return [
        {run: 1 / len(rows) / (first if at < first else first - len(row)) for row in rows for at, run in enumerate(row)}
        for _, rows in sorted(units.items())
    ]


def _on_common_axes(sides: Sequence[Rows]) -> list[Rows]:
    """Keeps the axis values that both sides have, and the units that have all of them. Their means are comparable."""
    common = {at.axes for at in sides[0]} & {at.axes for at in sides[1]}
    return [
        {
            at: row
            for at, row in side.items()
            if at.axes in common and all(at._replace(axes=it) in side for it in common)
        }
        for side in sides
    ]


def _samples(levels: Sequence[Mapping[Place, float]], sides: Sequence[Rows]) -> Samples:
    of, against = map(_by_unit, levels)
    is_untrained = [all(row[0].endswith(MARK) for row in side.values()) for side in sides]
    of = of.as_one(against.bases) if is_untrained[0] else of
    return Samples(of, against.as_one(of.bases) if is_untrained[1] else against)


def _too_sparse(variant: str, step: float, x: XAxis) -> Condition:
    """Advises four evaluations up to this step, so that one of them falls into the last quarter."""
    every = max(1, int(step / 4))
    often = "after every step" if every == 1 else f"at least every {plural(every, 'step')}"
    reason = f"{variant} is compared{x.at_equal} near step {step:.0f}, between distant evaluations"
    return conditions.too_sparse(reason, f"evaluate it {often} (evaluation.every={every})")
