"""Reads what the probe has recorded, and finds each sampled response in the rows that the trainer has trained on.

A *version* of the policy is the number of updates before it. A *batch* is the responses that were rewarded between two
backward passes. A *use* is one appearance of a response in a backward pass.
"""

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
from minrl.extras.audit.minrl_probe import DIGITS, LETTERS, problem_number
from minrl.extras.audit.model import EOS_ID, FIRST_LETTER_ID, PAD_ID, VOCABULARY, Weights, get_initial_weights

ProbeEvent = dict[str, Any]
_RESPONSE_PATTERN = re.compile(f"[{LETTERS}]+")
_PROBLEM_PATTERN = re.compile(f"[{DIGITS}]{{3}}")
# One character for each token: padding, end, unknown, and the others.
_TOKEN_CHARACTERS = "pe?" + "".join(VOCABULARY[3:])


@dataclass(eq=False)
class RecordedResponse:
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
        letters = [FIRST_LETTER_ID + LETTERS.index(letter) for letter in self.letters]
        return letters if self.is_cut_off else [*letters, EOS_ID]


@dataclass(eq=False)
class BackwardPass:
    """One backward pass of one process. gradient: what it adds to the policy's parameters."""

    rank: int
    version: int
    gradient: Tensor


@dataclass(eq=False)
class ForwardRow:
    """One row of a forward pass: its tokens [L], and its last hidden states and their gradient [L, hidden]."""

    backward: BackwardPass
    ids: list[int]
    states: Tensor
    gradient: Tensor

    @property
    def text(self) -> str:
        return "".join(_TOKEN_CHARACTERS[token] for token in self.ids)


@dataclass(frozen=True, eq=False)
class ResponseUse:
    """One appearance of a response in a backward pass.

    The response begins at `start` in its row. `prompt` has no padding, and contains the number `problem`.
    """

    sampled: RecordedResponse
    row: ForwardRow
    start: int
    prompt: list[int]
    problem: int | None

    def select_response(self, row_values: Tensor) -> Tensor:
        """Selects from [L, hidden] the positions [T, hidden] that predict the response; zero beyond the row's end."""
        length = len(self.sampled.tokens)
        values = row_values[max(0, self.start - 1) :][:length]
        return torch.nn.functional.pad(values, (0, 0, 0, length - len(values)))


@dataclass
class ProbeRecording:
    """Everything that the probe has recorded in one run of a trainer.

    - updates: the gradient that each update gave its optimizer, before clipping
    - weights: the weights of each version of the policy
    - parameters: the name and size of each parameter in a gradient
    - optimized: for each update, the trainable parameters in its optimizers, and whether each has a gradient
    - fingerprints: by the number of updates so far, those of the last position of all rows that any model has read
    - limit: on the length of responses, if it was hit
    """

    sampled: list[RecordedResponse]
    passes: list[BackwardPass]
    rows: list[ForwardRow]
    uses: list[ResponseUse]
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
        return len({backward.rank for backward in self.passes})


def read_events(folder: Path) -> dict[int, list[ProbeEvent]]:
    """The events of each rank, in their order."""
    events = defaultdict[int, list[ProbeEvent]](list)
    for file in sorted(folder.glob("*.events")):
        saved = torch.load(file, weights_only=True)
        events[saved["rank"]] += saved["events"]
    return dict(sorted(events.items()))


def select_events(events: Mapping[int, Sequence[ProbeEvent]], kind: str) -> list[ProbeEvent]:
    return [event for rank_events in events.values() for event in rank_events if event["kind"] == kind]


def build_probe_recording(events: Mapping[int, Sequence[ProbeEvent]]) -> ProbeRecording:
    """Builds the recording from the events of all ranks, which must include a reward and an update.

    Raises `ConfigError` for a trainer that cannot be audited.
    """
    updates = {
        rank: rank_updates
        for rank, rank_events in events.items()
        if (rank_updates := select_events({rank: rank_events}, "update"))
    }
    if any(
        len({number for update in rank_events for number in update["models"]}) > 1 for rank_events in updates.values()
    ):
        raise ConfigError("the command trains several copies of the probe's model, and an audit needs a single one")
    num_updates = min(map(len, updates.values()))
    first_rank = min(updates)
    weights = {
        event["version"]: event["weights"] for event in select_events({first_rank: events[first_rank]}, "weights")
    }
    recording = ProbeRecording(
        sampled=_collect_responses(
            [event for event in select_events(events, "reward") if event["version"] < num_updates]
        ),
        passes=[],
        rows=[],
        uses=[],
        updates=[update["gradient"].double() for update in updates[first_rank][:num_updates]],
        weights=[get_initial_weights(), *(weights[version] for version in range(1, num_updates))],
        parameters=updates[first_rank][0]["sizes"],
        optimized=[{} for _ in range(num_updates)],
        dropout=max((event["share"] for event in select_events(events, "dropout")), default=0.0),
        packages={
            name: package_version
            for event in select_events(events, "end")
            for name, package_version in event["packages"].items()
        },
    )
    for event in select_events({first_rank: events[first_rank]}, "optimized"):
        if 0 <= event["update"] < num_updates:
            recording.optimized[event["update"]] = event["has_gradient"] | recording.optimized[event["update"]]
    for event in select_events(events, "fingerprints"):
        recording.fingerprints.setdefault(event["version"], []).append(event["states"])
    for rank, rank_events in updates.items():
        for event in select_events({rank: events[rank]}, "pass"):
            if event["version"] < num_updates:
                _add_backward_pass(recording, event, rank, rank_events[0]["models"][0])
    recording.uses = list(_locate_responses_in_rows(recording))
    if not recording.uses:
        raise ConfigError("the command trains on none of the probe's responses: give it the prompts of the probe")
    _mark_truncated_responses(recording)
    _drop_evaluation_responses(recording)
    return recording


def _add_backward_pass(recording: ProbeRecording, event: ProbeEvent, rank: int, policy: int) -> None:
    """Adds a backward pass and its rows. It skips a reference's forward passes, and merges repeated rows."""
    if policy not in event["gradients"]:
        return
    backward = BackwardPass(rank, event["version"], event["gradients"][policy].double())
    recording.passes.append(backward)
    forwards: dict[object, ProbeEvent] = {}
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
            recording.rows.append(ForwardRow(backward, ids.tolist(), states.double(), gradient.double()))


def _collect_responses(rewards: Sequence[ProbeEvent]) -> list[RecordedResponse]:
    """The responses with their groups. One that a script has rewarded several times counts once."""
    names = ("problem", "letters", "is_correct", "reward", "batch", "version", "draw")
    reward_counts = Counter((event["batch"], event["problem"], event["letters"]) for event in rewards)
    repeats = math.gcd(*reward_counts.values())
    seen = Counter[object]()
    groups = defaultdict[object, list[RecordedResponse]](list)
    for event in sorted(rewards, key=lambda event: event["batch"]):
        key = event["batch"], event["problem"], event["letters"]
        seen[key] += 1
        if seen[key] <= reward_counts[key] // repeats:
            groups[key[:2]].append(RecordedResponse(*(event[name] for name in names)))
    if not groups:
        raise ConfigError(
            "the command calls probe.reward only after its last update: call it for each training response"
        )
    usual_size = Counter(map(len, groups.values())).most_common(1)[0][0]
    next_group = 0
    for members in groups.values():
        size = usual_size if len(members) % usual_size == 0 else len(members)  # a batch may have a problem twice
        for index, response in enumerate(members):
            response.group = next_group + index // size
        next_group += len(members) // size
    return [response for members in groups.values() for response in members]


def _locate_responses_in_rows(recording: ProbeRecording) -> Iterator[ResponseUse]:
    by_start = defaultdict[str, list[RecordedResponse]](list)
    for response in recording.sampled:
        by_start[response.letters[:1]].append(response)
    for row in recording.rows:
        text = row.text
        previous_end = 0
        for match in _RESPONSE_PATTERN.finditer(text):
            before = text[previous_end : match.start()]
            problem = _PROBLEM_PATTERN.findall(before)
            if not problem and previous_end:  # the sampler continued after the EOS token
                continue
            prompt_start = previous_end + len(before) - len(before.lstrip("pe"))  # after padding and EOS tokens
            prompt_end = previous_end + len(before.rstrip("pe"))
            prompt = row.ids[prompt_start:prompt_end]
            number = problem_number(problem[-1]) if problem else None
            sampled = _match_sampled_response(by_start[match[0][0]], match[0], number, row.backward.version)
            sampled.uses += 1
            yield ResponseUse(sampled, row, match.start(), prompt, number)
            previous_end = match.end()


def _match_sampled_response(
    candidates: Sequence[RecordedResponse], letters: str, problem: int | None, version: int
) -> RecordedResponse:
    """The response that a row has. The row may lack its last tokens, and a faulty one may have another prompt."""
    fitting = [
        response for response in candidates if response.version <= version and response.letters.startswith(letters)
    ]
    if not fitting:
        raise ConfigError(
            "the command trains on a response that probe.reward has not seen: call it with the decoded text of each "
            "response, in the process that trains"
        )
    return min(
        fitting,
        key=lambda response: (response.problem != problem, len(response.letters), -response.batch, response.uses),
    )


def _mark_truncated_responses(recording: ProbeRecording) -> None:
    """Marks the longest responses as cut off, unless all their rows have an EOS token. Rewards never see that token."""
    max_length = max(len(response.letters) for response in recording.sampled)
    drops_last_token = any(row.gradient[-1].any() and row.ids[-1] != PAD_ID for row in recording.rows)

    def ends_with_eos(use: ResponseUse) -> bool:
        after = use.start + len(use.sampled.letters)
        if use.row.text[use.start : after] != use.sampled.letters:
            return False
        return use.row.ids[after : after + 1] == [EOS_ID] or (
            drops_last_token and use.row.ids[after:][:1] in ([], [PAD_ID])
        )

    longest_uses = [use for use in recording.uses if len(use.sampled.letters) == max_length]
    longest_responses = [response for response in recording.sampled if len(response.letters) == max_length]
    if longest_uses and all(map(ends_with_eos, longest_uses)):  # all, because some scripts pad with the EOS token
        return
    if len(longest_responses) > 1 or (longest_uses and any(map(ends_with_eos, recording.uses))):
        recording.limit = max_length
        for response in longest_responses:
            response.is_cut_off = True


def _drop_evaluation_responses(recording: ProbeRecording) -> None:
    """A group that was never trained on, and has another size than all trained ones, is from an evaluation."""
    sizes = Counter(response.group for response in recording.sampled)
    trained = {sizes[response.group] for response in recording.sampled if response.uses}
    recording.sampled = [response for response in recording.sampled if sizes[response.group] in trained]
