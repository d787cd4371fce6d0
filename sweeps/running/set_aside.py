"""Decides where a trial that failed before its first step is tried again, and which GPUs and machines are set aside.

This is the one rule for Ray Tune and for workers. A *slot* is what may be broken: a GPU, or else the worker or node of
a trial without GPUs. An error alone does not show whose fault it is, so only a step on another slot blames this one.

- A trial that fails before its first step is tried on other slots, until it has also failed on one that worked.
- A slot is set aside if two trials fail there in a row, and these or other seeds of their variant start elsewhere.
  Other seeds are weak evidence. So until these very trials have started, the slot gets a trial now and then.
"""

import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any

from minrl.records.place import TrialPlace

FAILURES_TO_SET_ASIDE = 2  # a single one may have a passing cause, such as a download
PROBE_INTERVAL_S = 600.0  # between trials on a slot that is set aside, while that is not confirmed


class StartOutcome(StrEnum):
    """forgotten: the trial's failures no longer count. reset: nor do those of the slots, or of all without any."""

    stepped = "stepped"
    failed = "failed"
    forgotten = "forgotten"
    reset = "reset"


@dataclass(frozen=True)
class StartEvent:
    """How an attempt of a trial began.

    number: higher than that of all events that its runner had seen, because the clocks of machines differ.
    trial: the name of its folder. point: its variant with the values of the axes.
    slots: one for each GPU of `place`, or a single one. at: in seconds since the epoch.
    """

    number: int
    outcome: StartOutcome
    trial: str = ""
    point: str = ""
    slots: tuple[str, ...] = ()
    place: TrialPlace | None = None
    error: str = ""
    at: float = 0.0

    @classmethod
    def from_dict(cls, values: Mapping[str, Any]) -> StartEvent:
        place = values["place"] and TrialPlace.from_dict(values["place"])
        parsed = {"outcome": StartOutcome(values["outcome"]), "slots": tuple(values["slots"]), "place": place}
        return cls(**{**values, **parsed})


@dataclass(frozen=True)
class SetAsideSlot:
    """A slot that gets no trials. is_confirmed: the very trials that failed there have started elsewhere."""

    place: TrialPlace
    failures: int
    error: str
    is_confirmed: bool


def list_slots(place: TrialPlace, machine: str, owner: str) -> tuple[str, ...]:
    """The slots of a place. machine: what numbers its GPUs. owner: the worker or node, for a place without GPUs."""
    return tuple(f"{machine}/{place.slurm_job or ''}/{gpu}" for gpu in place.gpu_ids) or (owner,)


class StartHistory:
    """What follows from the events of a sweep, which are added in their order.

    Attributes:
        gone: Slots of workers that have ended. They are no evidence that a variant still starts.
    """

    def __init__(self, events: Iterable[StartEvent] = ()) -> None:
        self.gone: Collection[str] = ()
        self._slot_failures: dict[str, list[StartEvent]] = defaultdict(list)  # since the slot's last step
        self._trial_failures: dict[str, list[StartEvent]] = defaultdict(list)  # since the trial's last step
        self._started_points: dict[str, set[str]] = defaultdict(set)  # by slot
        self._broken_trials: set[str] = set()
        self._confirmed: set[StartEvent] = set()  # failures of trials that have then started elsewhere
        for event in events:
            self.add(event)

    def add(self, event: StartEvent) -> None:
        if event.outcome is StartOutcome.failed:
            if self._trial_failures[event.trial] and all(map(self._is_working, event.slots)):
                self._broken_trials.add(event.trial)
            self._trial_failures[event.trial].append(event)
            for slot in event.slots:
                self._slot_failures[slot].append(event)
            return
        if event.outcome is StartOutcome.reset and not event.slots:
            for known in (self._slot_failures, self._trial_failures, self._started_points, self._broken_trials):
                known.clear()
        failures = self._trial_failures.pop(event.trial, [])
        self._broken_trials.discard(event.trial)
        for slot in event.slots:
            self._slot_failures.pop(slot, None)
        if event.outcome is StartOutcome.stepped:
            self._confirmed.update(failures)
            for slot in event.slots:
                self._started_points[slot].add(event.point)

    def has_failed(self, trial: str) -> bool:
        """Whether the trial's last attempt has failed before its first step."""
        return bool(self._trial_failures.get(trial))

    def is_suspect(self, slot: str) -> bool:
        """Whether the last trial that began on the slot has failed before its first step."""
        return bool(self._slot_failures.get(slot))

    def is_confirmed(self, failure: StartEvent) -> bool:
        """Whether the trial has started elsewhere after this failure."""
        return failure in self._confirmed

    def list_failed_slots(self, trial: str) -> set[str]:
        """The slots that the trial has failed on, and all suspect ones. No other slot is ever left out of a choice."""
        tried = {slot for event in self._trial_failures.get(trial, ()) for slot in event.slots}
        return tried | set(filter(self.is_suspect, self._slot_failures))

    def find_set_aside(self) -> dict[str, SetAsideSlot]:
        """The slots that get no trials."""
        found = {}
        for slot, failures in self._slot_failures.items():
            blaming = {event.trial: event for event in failures if self._blames_slots(event)}
            if len(blaming) >= FAILURES_TO_SET_ASIDE:
                last = list(blaming.values())[-1]
                is_confirmed = len(self._confirmed.intersection(blaming.values())) >= FAILURES_TO_SET_ASIDE
                if is_confirmed or time.time() - failures[-1].at < PROBE_INTERVAL_S:
                    found[slot] = SetAsideSlot(_narrow_place(last, slot), len(blaming), last.error, is_confirmed)
        return found

    def choose_slots(self, slots: Sequence[str], count: int) -> list[str]:
        """Those of `slots` that a new trial may get, the best first. It needs `count`, and never waits for a repair."""
        usable = self._list_usable(slots)
        return usable if len(usable) >= count else list(slots)

    def choose_retry_slots(self, trial: str, slots: Sequence[str], count: int) -> list[str]:
        """The same for a trial that has failed before its first step. Empty if it is not to be tried on these."""
        if not self.has_failed(trial) or trial in self._broken_trials:
            return []
        failures, usable = self._trial_failures[trial], self._list_usable(slots)
        tried = {slot for event in failures for slot in event.slots}
        others = [slot for slot in usable if slot not in tried and self._may_start(failures[0].point, slot)]
        if len(others) >= count:
            return sorted(others, key=lambda slot: not self._is_working(slot))
        if count == 1 or len(usable) < count:
            return []
        # Too few GPUs are left for a whole new set. So leave out some that were part of every failure.
        common = set.intersection(*(set(event.slots) for event in failures))
        ranked = sorted(usable, key=lambda slot: (slot in common, not self._started_points.get(slot)))
        return [] if common <= set(ranked[:count]) else ranked[:count]

    def _list_usable(self, slots: Sequence[str]) -> list[str]:
        set_aside = self.find_set_aside()
        usable = (slot for slot in slots if slot not in set_aside)
        return sorted(usable, key=lambda slot: len(self._slot_failures.get(slot, ())))

    def _is_working(self, slot: str) -> bool:
        return bool(self._started_points.get(slot)) and not self.is_suspect(slot)

    def _may_start(self, point: str, slot: str) -> bool:
        """False if the variant has only ever failed on the slot. So a broken one does not try each seed everywhere."""
        has_failed = any(event.point == point for event in self._slot_failures.get(slot, ()))
        return not has_failed or point in self._started_points.get(slot, ())

    def _blames_slots(self, failure: StartEvent) -> bool:
        if failure in self._confirmed:
            return True
        return self._trial_failures.get(failure.trial) == [failure] and any(
            failure.point in points and self._is_working(slot) and slot not in self.gone
            for slot, points in self._started_points.items()
        )


def _narrow_place(event: StartEvent, slot: str) -> TrialPlace:
    """The event's place with only the GPU of this slot."""
    assert event.place is not None
    only = slice(index := event.slots.index(slot), index + 1)
    return replace(event.place, gpus=event.place.gpus[only], gpu_ids=event.place.gpu_ids[only])
