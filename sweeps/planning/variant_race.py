"""The race of each variant of a search (`analysis.statistics.race`), in terms of its planned trials.

A value's result for a seed is the mean over the other axes, as in comparisons.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import fmean
from typing import Any

import numpy as np

from minrl.analysis.statistics.race import DIVERGED, FIRST_SEEDS, Race, run_race
from minrl.core.run_score import ACCURACY, MEAN_SCORE
from minrl.core.values import format_axis_values, parse_scalar
from minrl.records.plan import DroppedValue, Plan, PlanEntry
from minrl.records.search import FAILED, SearchResult, format_fault
from minrl.sweeps.planning.search_terms import DONE, TrialEnd, Urgency

NO_RESULT = "had no result"
TOO_SHORT = "ended earlier than the others"


@dataclass(frozen=True)
class _SearchedValue:
    """One value of each searched setting, with the ids of its trials for each seed of the plan."""

    values: dict[str, Any]
    trials: Sequence[Sequence[str]]

    def list_trials(self, num_seeds: int | None = None) -> list[str]:
        return [trial for of_seed in self.trials[:num_seeds] for trial in of_seed]


def race_variants(plan: Plan, ends: Mapping[str, TrialEnd], results: Mapping[str, SearchResult]) -> list[VariantRace]:
    return [VariantRace(plan, variant, values, ends, results) for variant, values in _group_trials(plan).items()]


def _group_trials(plan: Plan) -> dict[str, list[_SearchedValue]]:
    """The values of each variant that uses a searched setting, with numbers in ascending order."""
    grouped: dict[str, dict[str, list[PlanEntry]]] = {}
    for entry in plan["trials"]:
        if values := _select_searched(plan, entry):
            grouped.setdefault(entry["variant"], {}).setdefault(repr(values), []).append(entry)

    def build_value(entries: Sequence[PlanEntry]) -> _SearchedValue:
        trials = [[entry["trial_id"] for entry in entries if entry["seed"] == seed] for seed in plan["seeds"]]
        return _SearchedValue(_select_searched(plan, entries[0]), trials)

    def order(searched: _SearchedValue) -> list[float]:
        return [value if _is_number(value) else 0 for value in searched.values.values()]

    return {variant: sorted(map(build_value, by_value.values()), key=order) for variant, by_value in grouped.items()}


def _select_searched(plan: Plan, entry: PlanEntry) -> dict[str, Any]:
    return {key: entry["axes"][key] for key in plan["search"]["settings"] if key in entry["axes"]}


def _is_number(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool)


def _is_listed(plan: Plan, variant: str, searched: _SearchedValue) -> bool:
    """False if a number lies beyond those that the file has for the variant. A command's numbers are texts there."""
    own = plan["axes"].get(variant)
    axes = plan["axes"] | own if isinstance(own, dict) else plan["axes"]
    for key, value in searched.values.items():
        listed: list[Any] = [parse_scalar(item) if isinstance(item, str) else item for item in axes[key]]
        if all(map(_is_number, [value, *listed])) and not min(listed) <= value <= max(listed):
            return False
    return True


def _list_neighbours(values: Sequence[_SearchedValue]) -> list[list[int]]:
    """For each value, those that have the next smaller or larger number in one setting, and are equal otherwise."""
    lines: dict[str, list[tuple[float, int]]] = {}
    for index, searched in enumerate(values):
        for key, value in searched.values.items():
            if _is_number(value):
                lines.setdefault(repr((key, searched.values | {key: None})), []).append((value, index))
    neighbours: list[list[int]] = [[] for _ in values]
    for line in map(sorted, lines.values()):
        for (_, lower), (_, upper) in pairwise(line):
            neighbours[lower].append(upper)
            neighbours[upper].append(lower)
    return neighbours


def _list_short_trials(plan: Plan, results: Mapping[str, SearchResult]) -> set[str]:
    """Those of one variant that cannot be ranked, because others at the same planned length have more steps."""
    if len({result.get("step") for result in results.values()}) < 2:
        return set()
    from minrl.analysis.measures.evaluation_settings import is_training_length  # pandas is slow to import
    from minrl.analysis.measures.histories import is_shorter

    searched = {key for key in plan["search"]["settings"] if not is_training_length(key.rpartition(".")[2])}
    groups: dict[str, dict[str, int]] = {}
    for entry in plan["trials"]:
        if (result := results.get(entry["trial_id"])) is not None and "step" in result:
            planned = repr([pair for pair in entry["axes"].items() if pair[0] not in searched])
            groups.setdefault(planned, {})[entry["trial_id"]] = result["step"]
    longest = {planned: max(steps.values()) for planned, steps in groups.items()}
    return {trial for key, steps in groups.items() for trial in steps if is_shorter(steps[trial], longest[key])}


class VariantRace:
    """The race of one variant, in terms of its trials."""

    def __init__(
        self,
        plan: Plan,
        variant: str,
        values: Sequence[_SearchedValue],
        ends: Mapping[str, TrialEnd],
        results: Mapping[str, SearchResult],
    ) -> None:
        self._variant, self._values, self._seeds, self._ends = variant, values, plan["seeds"], ends
        self._results = {trial: results[trial] for value in values for trial in value.list_trials() if trial in results}
        self._best_rank = min((result["rank"] for result in self._results.values()), default=0)
        self._too_short = _list_short_trials(plan, self._results)
        self._neighbours = _list_neighbours(values)
        gains = [[self._average(trials, index) for index, trials in enumerate(value.trials)] for value in values]
        listed = [index for index, value in enumerate(values) if _is_listed(plan, variant, value)]
        self._race: Race = run_race(np.array(gains), listed, self._neighbours)

    def _find_fault(self, trial: str, seed_index: int) -> str | None:
        """Why the trial puts its value out of the race.

        A failure may be the machine's, and is tried again. In the first seeds, the race continues without its value
        until then, because too high a learning rate can crash a trainer. Later, the race waits.
        """
        if trial in self._results:
            if self._results[trial]["rank"] > self._best_rank:
                return NO_RESULT
            return TOO_SHORT if trial in self._too_short else None
        state = self._ends[trial].state if trial in self._ends else DONE
        return None if state == DONE or (state == FAILED and seed_index >= FIRST_SEEDS) else state

    def _average(self, trials: Sequence[str], seed_index: int) -> float:
        """If no trial has a result, all are equal, and nothing is dropped."""
        if any(self._find_fault(trial, seed_index) for trial in trials):
            return DIVERGED
        return fmean((self._results[trial]["gain"] or 0.0) if trial in self._results else np.nan for trial in trials)

    def _list_asked_trials(self) -> set[str]:
        counts = self._race.num_seeds.items()
        return {trial for index, num_seeds in counts for trial in self._values[index].list_trials(num_seeds)}

    def _list_certain_trials(self) -> set[str]:
        first = (self._values[index].list_trials(FIRST_SEEDS) for index in self._race.left)
        return self._list_asked_trials().union(*first)

    def rank_trials(self) -> dict[str, Urgency]:
        urgencies: dict[str, Urgency] = {}
        for place, index in enumerate(self._race.left):
            urgency = Urgency.of_other_value if place else Urgency.of_best_value
            urgencies |= dict.fromkeys(self._values[index].list_trials(), urgency)
        return urgencies | dict.fromkeys(self._list_certain_trials(), Urgency.needed)

    def list_fewest_trials(self) -> set[str]:
        winners = (self._values[index].list_trials() for index in self._race.left)
        cheapest = min(winners, key=lambda trials: len(set(trials) - self._ends.keys()), default=[])
        return self._list_certain_trials().union(cheapest)

    def list_most_trials(self) -> set[str]:
        reachable = list(self._race.left)
        if not self._race.is_finished:
            for index in reachable:  # it grows
                known = {*reachable, *self._race.num_seeds}
                reachable += [other for other in self._neighbours[index] if other not in known]
        return self._list_asked_trials().union(*(self._values[index].list_trials() for index in reachable))

    def list_dropped_values(self) -> Iterator[DroppedValue]:
        for index, drop in sorted(self._race.dropped.items()):
            value, num_seeds = self._values[index], self._race.num_seeds[index]
            last_trials = value.trials[num_seeds - 1]
            if drop.leader is None:
                fault = next(filter(None, (self._find_fault(trial, num_seeds - 1) for trial in last_trials)))
                reason = format_fault(self._seeds[num_seeds - 1], fault)
            else:
                measure = ACCURACY if self._results[last_trials[0]]["is_share"] else MEAN_SCORE
                leader = ", ".join(format_axis_values(self._values[drop.leader].values))
                reason = f"{measure.format_gap(drop.gap)} behind {leader}"
            yield {"variant": self._variant, "values": value.values, "num_seeds": num_seeds, "reason": reason}
