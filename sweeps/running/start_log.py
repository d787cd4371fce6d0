"""Shares how trials began among the runners of a sweep, and with `minrl status`. Each runner writes one file."""

import logging
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from minrl.core.errors import MachineError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import pluralize
from minrl.records.place import TrialPlace
from minrl.sweeps.running.set_aside import SetAsideSlot, StartEvent, StartHistory, StartOutcome
from minrl.sweeps.storage.presence import list_live_workers
from minrl.sweeps.storage.shared_folder import SharedFolder

STARTS_DIR = ".starts"  # in the sweep's folder, with a folder for each runner
STARTS_FILE = "starts.json"
DRIVER = "driver"  # the runner's name, if it is Ray Tune's driver
RETURN_ADVICE = "after a repair, run `minrl sweep` again, or start a new worker there"

log = logging.getLogger(__name__)


@dataclass
class RunnerStarts:
    """The events of one runner, and the slots of its GPUs."""

    events: list[StartEvent] = field(default_factory=list)
    gpu_slots: list[str] = field(default_factory=list)


class StartLog:
    """The events of all runners.

    Attributes:
        history: What follows from them, as of the last `refresh`.
        workers: The other live workers.
    """

    def __init__(self, shared: SharedFolder, runner: str = "") -> None:
        """runner: the name of the process that adds events; empty for one that only reads."""
        self.history = StartHistory()
        self.workers: dict[str, RunnerStarts] = {}
        self._shared, self._runner = shared, runner
        self._own = RunnerStarts()
        self._ended: dict[str, RunnerStarts] = {}  # their files no longer change
        self._events: list[StartEvent] = []
        if runner == DRIVER:  # no other runner is there, and each submission starts anew
            shared.remove(STARTS_DIR)

    def refresh(self) -> None:
        """Reads the events of the other runners."""
        if self._runner == DRIVER:
            return
        live = list_live_workers(self._shared)
        self.workers = {}
        for name in self._shared.list_subfolders(STARTS_DIR):
            if name in live:
                self._ended.pop(name, None)  # it was only silent
            if name != self._runner and name not in self._ended and (starts := self._read_starts(name)) is not None:
                (self.workers if name in live else self._ended)[name] = starts
        runners = {**self._ended, **self.workers, self._runner: self._own}
        events = (event for name in sorted(runners) for event in runners[name].events)
        self._events = sorted(events, key=lambda event: event.number)
        self.history = StartHistory(self._events)
        present = {slot for starts in (*self.workers.values(), self._own) for slot in starts.gpu_slots}
        ended = ((name, *starts.gpu_slots) for name, starts in self._ended.items() if name != DRIVER)
        self.history.gone = {slot for slots in ended for slot in slots} - present

    def offer_gpus(self, slots: Sequence[str]) -> None:
        """Reports that this worker has these GPUs. Those that it has not reported before get a new chance."""
        new = [slot for slot in slots if slot not in self._own.gpu_slots]
        if new or not self._own.events:
            self._own.gpu_slots += new
            self.add(StartEvent(0, StartOutcome.reset, slots=tuple(new) or (self._runner,)))

    def add(self, event: StartEvent) -> None:
        """Numbers the event, and shares it. If that fails, the next one sends it."""
        self.refresh()
        event = replace(event, number=1 + (self._events[-1].number if self._events else 0), at=time.time())
        self._own.events.append(event)
        self._events.append(event)
        self.history.add(event)
        if self._runner == DRIVER and all(own.outcome is not StartOutcome.failed for own in self._own.events):
            return  # nobody needs the file
        name = f"{STARTS_DIR}/{self._runner}/{STARTS_FILE}"
        try:
            (self._shared.path / name).parent.mkdir(parents=True, exist_ok=True)
            self._shared.write(name, asdict(self._own))
        except (MachineError, OSError) as error:
            log.warning("warning: other processes do not see where trials have failed: %s", error)

    def list_failures(self) -> list[StartEvent]:
        """The attempts that have failed before their first step, the oldest first."""
        return [event for event in self._events if event.outcome is StartOutcome.failed]

    def _read_starts(self, runner: str) -> RunnerStarts | None:
        """None if the file has not arrived, or is corrupted."""
        with suppress(OSError, ValueError, KeyError, TypeError):
            content = self._shared.read(f"{STARTS_DIR}/{runner}/{STARTS_FILE}")
            return RunnerStarts(list(map(StartEvent.from_dict, content["events"])), list(content["gpu_slots"]))
        return None


def read_start_log(shared: SharedFolder) -> StartLog:
    starts = StartLog(shared)
    starts.refresh()
    return starts


def describe_set_aside(slot: SetAsideSlot) -> str:
    trials = pluralize(slot.failures, "trial")
    error = escape_unprintable(slot.error)
    return f"set aside: {slot.place}: {trials} failed there before their first step ({error}): {RETURN_ADVICE}"


def describe_failed_starts(starts: StartLog) -> Iterator[str]:
    """Lines on what is set aside, and on other places where trials have failed that then started elsewhere."""
    set_aside = starts.history.find_set_aside()
    yield from map(describe_set_aside, set_aside.values())
    by_place: dict[TrialPlace | None, list[StartEvent]] = {}
    for event in starts.list_failures():
        if starts.history.is_confirmed(event) and set_aside.keys().isdisjoint(event.slots):
            by_place.setdefault(event.place, []).append(event)
    for place, events in by_place.items():
        trials, error = pluralize(len(events), "trial"), escape_unprintable(events[-1].error)
        yield f"{trials} started elsewhere after a failure on {place} ({error})"


def summarize_failed_starts(starts: StartLog, trials: Sequence[str]) -> dict[str, Mapping[str, Any]]:
    """For JSON: the failed starts of the trials in these folders, each with all that is set aside in the sweep."""
    set_aside = [{**asdict(slot.place), "error": slot.error} for slot in starts.history.find_set_aside().values()]
    failed: dict[str, list[dict[str, Any]]] = {trial: [] for trial in trials}
    for event in starts.list_failures():
        if event.trial in failed and event.place is not None:
            failed[event.trial].append({**asdict(event.place), "error": event.error})
    return {trial: {"failed_starts": failed[trial], "set_aside": set_aside} for trial in trials}
