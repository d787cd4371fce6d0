"""Reads what the probe has recorded, and finds each sampled response in the rows that the trainer has trained on.

A *version* of the policy is the number of updates before it. A *batch* is the responses that were rewarded between two
backward passes. A *use* is one appearance of a response in a backward pass.
"""

from __future__ import annotations

import math
import re
from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from minrl.core.errors import ConfigError
from minrl.sweeps.studies.audit.minrl_probe import DIGITS, LETTERS, problem_number
from minrl.sweeps.studies.audit.model import END, FIRST_LETTER, PAD, VOCABULARY, Weights, first_weights

Event = dict[str, Any]
_RESPONSE = re.compile(f"[{LETTERS}]+")
_PROBLEM = re.compile(f"[{DIGITS}]{{3}}")
_AS_TEXT = "pe?" + "".join(VOCABULARY[3:])  # one character for each token: padding, end, unknown, and the others


@dataclass(eq=False)
class Sampled:
    """A response that got a reward. draw: the sampler's last hidden state and probabilities before that, if known."""

    problem: int
    letters: str
    is_correct: bool
    reward: float
    batch: int
    version: int
    draw: Mapping[str, Tensor] | None
    group: int = -1
    is_cut_off: bool = False
    uses: int = 0

    @property
    def tokens(self) -> list[int]:
        letters = [FIRST_LETTER + LETTERS.index(letter) for letter in self.letters]
        return letters if self.is_cut_off else [*letters, END]


@dataclass(eq=False)
class Pass:
    """One backward pass of one process. gradient: what it adds to the policy's parameters."""

    rank: int
    version: int
    gradient: Tensor


@dataclass(eq=False)
class Row:
    """One row of a forward pass: its tokens [L], and its last hidden states and their gradient [L, WIDTH]."""

    backward: Pass
    ids: list[int]
    states: Tensor
    gradient: Tensor

    @property
    def text(self) -> str:
        return "".join(_AS_TEXT[token] for token in self.ids)


@dataclass(frozen=True, eq=False)
class Use:
    """The response begins at `start` in its row. `prompt` is without padding, and names `problem`."""

    sampled: Sampled
    row: Row
    start: int
    prompt: list[int]
    problem: int | None

    def select_response(self, of_row: Tensor) -> Tensor:
        """[T, WIDTH]: the values at the positions that predict the response's tokens; zero beyond the row's end."""
        length = len(self.sampled.tokens)
        values = of_row[max(0, self.start - 1) :][:length]
        return torch.nn.functional.pad(values, (0, 0, 0, length - len(values)))


@dataclass
class Recording:
    """updates: the gradient that each gave its optimizer, before clipping. weights: those of each version.

    - parameters: the name and size of each parameter in a gradient
    - optimized: for each update, the trainable parameters in its optimizers, and whether each has a gradient
    - fingerprints: by the number of updates so far, those of the last position of all rows that any model has read
    - limit: on the length of responses, if it was hit
    """

    sampled: list[Sampled]
    passes: list[Pass]
    rows: list[Row]
    uses: list[Use]
    updates: list[Tensor]
    weights: list[Weights]
    parameters: dict[str, int]
    optimized: list[dict[str, bool]] = field(default_factory=list)
    fingerprints: dict[int, list[Tensor]] = field(default_factory=dict)
    limit: int | None = None
    dropout: float = 0.0
    has_repeated_rows: bool = False
    packages: Mapping[str, str] = field(default_factory=dict)

    @property
    def ranks(self) -> int:
        return len({each.rank for each in self.passes})


def read_events(folder: Path) -> dict[int, list[Event]]:
    """The events of each rank, in their order."""
    events = defaultdict[int, list[Event]](list)
    for file in sorted(folder.glob("*.events")):
        saved = torch.load(file, weights_only=True)
        events[saved["rank"]] += saved["events"]
    return dict(sorted(events.items()))


def of_kind(events: Mapping[int, Sequence[Event]], kind: str) -> list[Event]:
    return [event for own in events.values() for event in own if event["kind"] == kind]


def recording_of(events: Mapping[int, Sequence[Event]]) -> Recording:
    """The events must include a reward and an update. Raises `ConfigError` for a trainer that cannot be audited."""
    updates = {rank: found for rank, own in events.items() if (found := of_kind({rank: own}, "update"))}
    if any(len({number for update in own for number in update["models"]}) > 1 for own in updates.values()):
        raise ConfigError("the command trains several copies of the probe's model, and an audit needs a single one")
    count = min(map(len, updates.values()))
    first = min(updates)
    weights = {event["version"]: event["weights"] for event in of_kind({first: events[first]}, "weights")}
    recording = Recording(
        sampled=_sampled([event for event in of_kind(events, "reward") if event["version"] < count]),
        passes=[],
        rows=[],
        uses=[],
        updates=[update["gradient"].double() for update in updates[first][:count]],
        weights=[first_weights(), *(weights[version] for version in range(1, count))],
        parameters=updates[first][0]["sizes"],
        optimized=[{} for _ in range(count)],
        dropout=max((event["share"] for event in of_kind(events, "dropout")), default=0.0),
        packages={name: it for event in of_kind(events, "end") for name, it in event["packages"].items()},
    )
    for event in of_kind({first: events[first]}, "optimized"):
        if 0 <= event["update"] < count:
            recording.optimized[event["update"]] = event["has_gradient"] | recording.optimized[event["update"]]
    for event in of_kind(events, "fingerprints"):
        recording.fingerprints.setdefault(event["version"], []).append(event["states"])
    for rank, own in updates.items():
        for event in of_kind({rank: events[rank]}, "pass"):
            if event["version"] < count:
                _add_pass(recording, event, rank, own[0]["models"][0])
    recording.uses = list(_uses(recording))
    if not recording.uses:
        raise ConfigError("the command trains on none of the probe's responses: give it the prompts of the probe")
    _find_cut_off(recording)
    _leave_out_evaluations(recording)
    return recording


def _add_pass(recording: Recording, event: Event, rank: int, policy: int) -> None:
    """Forward passes of a reference are left out. Those of the policy on the same rows count as one."""
    if policy not in event["gradients"]:
        return
    backward = Pass(rank, event["version"], event["gradients"][policy].double())
    recording.passes.append(backward)
    forwards: dict[object, Event] = {}
    for forward in event["forwards"]:
        if forward["model"] != policy:
            continue
        ids = forward["ids"]
        key = repr(ids.tolist()) if len(ids) > 1 else id(forward)  # single rows are often equal by chance
        if key in forwards:
            forwards[key] = {**forward, "gradient": forward["gradient"] + forwards[key]["gradient"]}
            recording.has_repeated_rows = True
        else:
            forwards[key] = forward
    for forward in forwards.values():
        for ids, states, gradient in zip(forward["ids"], forward["states"], forward["gradient"], strict=True):
            recording.rows.append(Row(backward, ids.tolist(), states.double(), gradient.double()))


def _sampled(rewards: Sequence[Event]) -> list[Sampled]:
    """The responses with their groups. One that a script has rewarded several times counts once."""
    names = ("problem", "letters", "is_correct", "reward", "batch", "version", "draw")
    times = Counter((event["batch"], event["problem"], event["letters"]) for event in rewards)
    repeats = math.gcd(*times.values())
    seen = Counter[object]()
    groups = defaultdict[object, list[Sampled]](list)
    for event in sorted(rewards, key=lambda event: event["batch"]):
        key = event["batch"], event["problem"], event["letters"]
        seen[key] += 1
        if seen[key] <= times[key] // repeats:
            groups[key[:2]].append(Sampled(*(event[name] for name in names)))
    if not groups:
        raise ConfigError(
            "the command calls probe.reward only after its last update: call it for each training response"
        )
    usual = Counter(map(len, groups.values())).most_common(1)[0][0]
    number = 0
    for members in groups.values():
        size = usual if len(members) % usual == 0 else len(members)  # a batch may have a problem twice
        for place, each in enumerate(members):
            each.group = number + place // size
        number += len(members) // size
    return [each for members in groups.values() for each in members]


def _uses(recording: Recording) -> Iterator[Use]:
    by_start = defaultdict[str, list[Sampled]](list)
    for each in recording.sampled:
        by_start[each.letters[:1]].append(each)
    for row in recording.rows:
        text, previous_end = row.text, 0
        for found in _RESPONSE.finditer(text):
            before = text[previous_end : found.start()]
            problem = _PROBLEM.findall(before)
            if not problem and previous_end:  # the sampler went on after the end token
                continue
            prompt = row.ids[
                previous_end + len(before) - len(before.lstrip("pe")) : previous_end + len(before.rstrip("pe"))
            ]
            number = problem_number(problem[-1]) if problem else None
            sampled = _source(by_start[found[0][0]], found[0], number, row.backward.version)
            sampled.uses += 1
            yield Use(sampled, row, found.start(), prompt, number)
            previous_end = found.end()


def _source(candidates: Sequence[Sampled], letters: str, problem: int | None, version: int) -> Sampled:
    """The response that a row has. The row may lack its last tokens, and a faulty one may have another prompt."""
    fitting = [each for each in candidates if each.version <= version and each.letters.startswith(letters)]
    if not fitting:
        raise ConfigError(
            "the command trains on a response that probe.reward has not seen: call it with the decoded text of each "
            "response, in the process that trains"
        )
    return min(fitting, key=lambda it: (it.problem != problem, len(it.letters), -it.batch, it.uses))


def _find_cut_off(recording: Recording) -> None:
    """A reward sees no end token. So the longest responses count as cut off, unless all their rows show one."""
    longest = max(len(each.letters) for each in recording.sampled)
    drops_last_token = any(row.gradient[-1].any() and row.ids[-1] != PAD for row in recording.rows)

    def shows_end(use: Use) -> bool:
        after = use.start + len(use.sampled.letters)
        if use.row.text[use.start : after] != use.sampled.letters:
            return False
        return use.row.ids[after : after + 1] == [END] or (drops_last_token and use.row.ids[after:][:1] in ([], [PAD]))

    longest_uses = [use for use in recording.uses if len(use.sampled.letters) == longest]
    longest_ones = [each for each in recording.sampled if len(each.letters) == longest]
    if longest_uses and all(map(shows_end, longest_uses)):  # all, because some scripts pad with the end token
        return
    if len(longest_ones) > 1 or (longest_uses and any(map(shows_end, recording.uses))):
        recording.limit = longest
        for each in longest_ones:
            each.is_cut_off = True


def _leave_out_evaluations(recording: Recording) -> None:
    """A group that was never trained on, and has another size than all trained ones, is from an evaluation."""
    sizes = Counter(each.group for each in recording.sampled)
    trained = {sizes[each.group] for each in recording.sampled if each.uses}
    recording.sampled = [each for each in recording.sampled if sizes[each.group] in trained]
