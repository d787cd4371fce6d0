"""Turns the recorded gradients into one weight for each token.

Any policy gradient is a sum over tokens of a weight times the gradient of log p, and perhaps of an entropy bonus. The
probe records the gradient of each token's last hidden state. With the model's head, least squares gives that token's
two weights, and the temperature. What remains shows whether the gradient is such a sum at all.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from scipy.optimize import minimize_scalar
from torch import Tensor

from minrl.sweeps.studies.audit.arrays import (
    Floats,
    ResponseFloats,
    ResponseInts,
    TokenFloats,
    TokenInts,
    TokenMask,
    UseFloats,
    UseInts,
    UseMask,
)
from minrl.sweeps.studies.audit.checks import EXTRA_TOKENS
from minrl.sweeps.studies.audit.formula import Fields
from minrl.sweeps.studies.audit.model import END, FIRST_LETTER, PAD, compute_response_states, head
from minrl.sweeps.studies.audit.recording import Pass, Recording, Sampled, Use

EXACT = 2e-5  # share of a value by which float32 may differ from a formula
FLOOR = 1e-6  # the same as a share of the largest weight, for values near zero
TEMPERATURES = np.geomspace(0.1, 4.0, 40)


@dataclass
class Evidence:
    """What a run has measured. `arrays` explains the axes.

    - use, place: the token's use, and its place in the response
    - weight, entropy_weight: the objective is the sum of these times log p and the entropy
    - logprobs: by "current", "sampler", "reference" and other policies, at the trainer's temperature
    - log_ratios: for each sampled response, that of its sampler to the reference
    - remainder: the share of the gradient that the two weights do not explain
    - faults: what is shown without any formula, by part; `checks` names the findings
    - also_trained: what is trained apart from the responses, as `Average.counts` names it
    - notes: what the user should know about the run
    """

    recording: Recording
    use: TokenInts
    place: TokenInts
    weight: TokenFloats
    entropy_weight: TokenFloats
    entropy: TokenFloats
    logprobs: dict[str, TokenFloats]
    log_ratios: ResponseFloats
    temperature: float
    sampling_temperature: float | None
    remainder: float
    faults: dict[str, Fields] = field(default_factory=dict)
    also_trained: str | None = None
    notes: list[str] = field(default_factory=list)
    _columns: dict[str, NDArray[Any]] = field(default_factory=dict)

    @property
    def is_shifted(self) -> bool:
        """Whether logits are paired with the wrong tokens. The weights then mean nothing."""
        return self.faults.get("tokens", {}).get("finding") == "shifted"

    @cached_property
    def source(self) -> UseInts:
        """For each use, the place of its response in `recording.sampled`."""
        places = {each: place for place, each in enumerate(self.recording.sampled)}
        return np.array([places[use.sampled] for use in self.recording.uses])

    @cached_property
    def lengths(self) -> UseInts:
        """For each use, the tokens of its response."""
        return np.bincount(self.use)

    @cached_property
    def version(self) -> UseInts:
        """For each use, the update that it is in."""
        return np.array([use.row.backward.version for use in self.recording.uses])

    @cached_property
    def floor(self) -> float:
        """Weights below it count as zero."""
        return FLOOR * float(max(abs(self.weight).max(), abs(self.entropy_weight).max()))

    @cached_property
    def is_off_policy(self) -> UseMask:
        """For each use, whether the policy has changed since it sampled the response."""
        is_later: UseMask = self.version > self.of_sampled("version")[self.source]
        return is_later & self.has_policy_changed

    @cached_property
    def has_policy_changed(self) -> bool:
        """False after a single update, and if all matrices that the probe would move are frozen."""
        first, *later = self.recording.weights
        return any(not torch.equal(weights[name].float(), first[name]) for weights in later for name in weights)

    @cached_property
    def correct_in_group(self) -> ResponseInts:
        """For each sampled response, the number of correct responses in its group."""
        groups: ResponseInts = self.of_sampled("group")
        return np.bincount(groups, self.of_sampled("is_correct")).astype(int)[groups]

    def of_sampled(self, name: str) -> NDArray[Any]:
        """For each sampled response, this attribute."""
        if name not in self._columns:
            self._columns[name] = np.array([getattr(each, name) for each in self.recording.sampled])
        return self._columns[name]

    def sums(self, values: TokenFloats | TokenMask) -> UseFloats:
        """For each use, the sum of its tokens' values."""
        return np.bincount(self.use, values, len(self.recording.uses)).astype(float, copy=False)

    def largest(self, values: TokenFloats) -> UseFloats:
        """For each use, the largest absolute value of its tokens."""
        return np.maximum.reduceat(abs(values), np.flatnonzero(self.place == 0))


def evidence_of(recording: Recording) -> Evidence:
    uses = recording.uses
    faults, notes = dict[str, Fields](), list[str]()
    factors = _factors(recording, faults, notes)
    states, gradients = (
        torch.cat([use.select_response(getattr(use.row, it)) for use in uses]) for it in ("states", "gradient")
    )
    lengths = [len(use.sampled.tokens) for use in uses]
    targets = torch.tensor([token for use in uses for token in use.sampled.tokens])
    objective = (
        -gradients
        * torch.tensor([factors[use.row.backward] for use in uses]).repeat_interleave(torch.tensor(lengths))[:, None]
    )
    split = _best_split(states, objective, targets)
    others = list[str]()
    if split.remainder > EXACT and (shift := _shift(uses, states, objective)) is not None:
        faults["tokens"] = {"finding": "shifted", "direction": shift}
    elif others := _other_tokens(recording):
        faults["tokens"] = {"finding": "extra", "kinds": others}
    if any(use.problem != use.sampled.problem for use in uses):
        faults["prompts"] = {"finding": "mixed_up"}
    if recording.has_repeated_rows:
        notes.append(
            "The same rows run twice with a gradient in one backward pass. Are the old log-probabilities detached?"
        )
    groups = {each.group for each in recording.sampled}
    if len({(each.group, each.letters) for each in recording.sampled}) == len(groups) < len(recording.sampled):
        notes.append("All responses of a group are the same. Does the script decode greedily?")
    if recording.dropout:
        notes.append(
            f"The probe has switched off a dropout of {recording.dropout:g}, which would make the gradient random."
        )
    scorer = _Scorer(recording, states, targets, split.temperature, faults)
    return Evidence(
        recording,
        use=np.repeat(np.arange(len(uses)), lengths),
        place=np.concatenate([np.arange(length) for length in lengths]),
        weight=split.weight.numpy(),
        entropy_weight=split.entropy_weight.numpy(),
        entropy=split.entropy.numpy(),
        logprobs=scorer.logprobs(),
        log_ratios=scorer.log_ratios(),
        temperature=split.temperature,
        sampling_temperature=_sampling_temperature(uses, notes),
        remainder=split.remainder,
        faults=faults,
        also_trained=_as_counted(others),
        notes=notes,
    )


# --- from backward passes to updates ----------------------------------------------------------------------------------


def _factors(recording: Recording, faults: dict[str, Fields], notes: list[str]) -> dict[Pass, float]:
    """The factor with which each backward pass enters its update. Several processes usually give their mean."""
    factors: dict[Pass, float] = {}
    fitted = []
    for version, gradient in enumerate(recording.updates):
        own = [each for each in recording.passes if each.version == version]
        total = torch.stack([each.gradient for each in own]).sum(0)
        factor = 1 / recording.ranks
        if total.any() or gradient.any():
            [found], is_exact = _combination([total], gradient)
            if is_exact:
                factor = found
                fitted.append(found)
            else:
                faults.setdefault("accumulation", {"finding": _accumulation(recording, version)})
        factors |= dict.fromkeys(own, factor)
    if "accumulation" not in faults and fitted and np.ptp(fitted) > 1e-3 * max(map(abs, fitted)):
        notes.append(
            "The trainer rescales each gradient after its backward passes. The audit counts that as a part of the loss."
        )
    return factors


def _combination(parts: Sequence[Tensor], target: Tensor) -> tuple[list[float], bool]:
    """The factors with which `parts` come nearest to `target`, and whether they reach it."""
    matrix = torch.stack(list(parts), 1)
    factors = torch.linalg.lstsq(matrix, target[:, None], driver="gelsd").solution[:, 0]
    return factors.tolist(), bool((matrix @ factors - target).norm() <= EXACT * target.norm())


def _accumulation(recording: Recording, version: int) -> str:
    """How the gradient of an update differs from the sum of its backward passes, as a key of `FINDINGS`."""
    passes = [each for each in recording.passes if each.version <= version and each.gradient.any()]
    found, is_exact = (
        _combination([each.gradient for each in passes], recording.updates[version]) if passes else ([], False)
    )
    if not is_exact:
        return "changed"
    least = 1e-3 * max(map(abs, found))
    used = [each for each, factor in zip(passes, found, strict=True) if abs(factor) > least]
    own = [each for each in passes if each.version == version]
    if any(each.version < version for each in used):
        return "not_cleared"
    if {each.rank for each in used} != {each.rank for each in own}:
        return "not_shared"
    if len(used) < len(own):
        return "discarded"
    return "rescaled"


# --- from hidden states to weights ------------------------------------------------------------------------------------


@dataclass(frozen=True)
class _Split:
    temperature: float
    weight: Tensor
    entropy_weight: Tensor
    entropy: Tensor
    remainder: float


def _split(states: Tensor, gradient: Tensor, targets: Tensor, temperature: float, of_entropy: float | None) -> _Split:
    """Each token's gradient as that of its log p, and of the entropy at the temperature `of_entropy`, if given."""
    logits = states @ head().T
    directions = [(head()[targets] - (logits / temperature).softmax(-1) @ head()) / temperature]
    logprobs = (logits / (of_entropy or temperature)).log_softmax(-1)
    entropy = -(logprobs.exp() * logprobs).sum(-1)
    if of_entropy is not None:
        directions.append(-(logprobs.exp() * (logprobs + entropy[:, None])) @ head() / of_entropy)
    basis = torch.stack(directions, -1)
    products = basis.mT @ basis + 1e-14 * torch.eye(len(directions))
    weights = torch.linalg.solve(products, basis.mT @ gradient[..., None])
    remainder = ((basis @ weights)[..., 0] - gradient).norm() / gradient.norm().clamp(min=1e-300)
    entropy_weight = torch.zeros_like(entropy) if of_entropy is None else weights[:, 1, 0]
    return _Split(temperature, weights[:, 0, 0], entropy_weight, entropy, remainder.item())


def _best_split(states: Tensor, gradient: Tensor, targets: Tensor) -> _Split:
    """The first that is exact: without an entropy bonus, with one, or with one at temperature 1."""
    some = gradient.any(-1).nonzero()[:400, 0]

    def fitted(has_entropy: bool, fixed: float | None) -> _Split:
        def split(temperature: float, rows: Any) -> _Split:
            of_entropy = (fixed or temperature) if has_entropy else None
            return _split(states[rows], gradient[rows], targets[rows], temperature, of_entropy)

        def remainder(temperature: float) -> float:
            return split(temperature, some).remainder

        near = min([1.0, *TEMPERATURES], key=remainder)
        best = minimize_scalar(remainder, bounds=(near / 1.1, near * 1.1), method="bounded", options={"xatol": 1e-8}).x
        # An entropy term also absorbs a small error in the temperature, so the roundest one that fits is taken.
        rounded = [float(round(best, digits)) for digits in (1, 2, 3, 6)]
        return split(min(rounded, key=lambda each: max(remainder(each), FLOOR)), slice(None))

    if not len(some):
        return _split(states, gradient, targets, 1.0, None)
    plain = fitted(False, None)
    if plain.remainder <= FLOOR:
        return plain
    for fixed in (None, 1.0):
        split = fitted(True, fixed)
        if split.remainder <= min(EXACT, plain.remainder / 3):
            return split
    return plain


def _shift(uses: Sequence[Use], states: Tensor, gradient: Tensor) -> str | None:
    """Whether the trainer pairs logits with the tokens "before" or "after" their own; None if neither fits."""
    for name, offset in (("before", -1), ("after", 1)):
        targets = []
        for use in uses:
            ids = [*use.row.ids, *[PAD] * (len(use.sampled.tokens) + 1)]
            targets += ids[max(0, use.start + offset) :][: len(use.sampled.tokens)]
        if _best_split(states, gradient, torch.tensor(targets)).remainder <= EXACT:
            return name
    return None


def _other_tokens(recording: Recording) -> list[str]:
    """What gets a gradient apart from the responses."""
    least = FLOOR * max(row.gradient.norm(dim=-1).max().item() for row in recording.rows)
    outside = {row: row.gradient.norm(dim=-1) > least for row in recording.rows}
    for use in recording.uses:
        outside[use.row][max(0, use.start - 1) : use.start - 1 + len(use.sampled.tokens)] = False
    found = set()
    for row, is_trained in outside.items():
        for place in is_trained.nonzero()[:, 0].tolist():
            target = row.ids[place + 1] if place + 1 < len(row.ids) else PAD
            if target >= FIRST_LETTER:
                found.add("after_end")
            else:
                found.add("padding" if target in (PAD, END) else "prompt")
    return [kind for kind in EXTRA_TOKENS if kind in found]


def _as_counted(others: Sequence[str]) -> str | None:
    if "prompt" in others:
        return "prompt" if len(others) == 1 else "row"
    return "padding" if others else None


class _Scorer:
    """Log-probabilities of the responses under each version of the policy, from what the trainer's model has read."""

    def __init__(
        self, recording: Recording, states: Tensor, targets: Tensor, temperature: float, faults: dict[str, Fields]
    ) -> None:
        self._recording = recording
        self._states = states
        self._targets = targets
        gradients = [use.select_response(use.row.gradient) for use in recording.uses]
        self._is_trained = torch.cat(gradients).any(-1)  # TRL hides masked responses from the attention, too
        self._temperature = temperature
        uses = recording.uses
        self._contexts = [use.prompt for use in uses]
        if self._reproduces_states():
            return
        self._contexts = [use.row.ids[: use.start] for use in uses]
        if self._reproduces_states():
            faults["context"] = {"finding": "whole_row"}
        else:
            self._contexts = [use.prompt for use in uses]
            faults["context"] = {"finding": "other_logits"}

    def _reproduces_states(self) -> bool:
        computed = self._states_under([use.row.backward.version for use in self._recording.uses])
        return bool(((computed - self._states)[self._is_trained].abs() < 1e-3).all())

    def logprobs(self) -> dict[str, TokenFloats]:
        uses = self._recording.uses
        versions = sorted({each.version for each in self._recording.sampled})
        earlier = dict(zip(versions, [0, *versions], strict=False))
        sampler = self._states_under([use.sampled.version for use in uses])
        reference = self._states_under([0] * len(uses))
        found = {
            "current": self._at(self._states, self._temperature),
            "sampler": self._at(sampler, self._temperature),
            "reference": self._at(reference, self._temperature),
            "previous sampler": self._at(
                self._states_under([earlier[it.sampled.version] for it in uses]), self._temperature
            ),
        }
        if self._temperature != 1:
            found["sampler at temperature 1"] = self._at(sampler, 1.0)
            found["reference at temperature 1"] = self._at(reference, 1.0)
        return found

    def _at(self, states: Tensor, temperature: float) -> TokenFloats:
        return _logprobs(states, self._targets, temperature)

    def log_ratios(self) -> ResponseFloats:
        """For each sampled response, that of its sampler to the reference. One without a use has its group's prompt."""
        sampled, uses = self._recording.sampled, self._recording.uses
        of_group = {use.sampled.group: self._contexts[place] for place, use in enumerate(uses)}
        contexts = [of_group.get(each.group, []) for each in sampled]
        targets = torch.tensor([token for each in sampled for token in each.tokens])
        sampler, reference = (
            _logprobs(self._states_of(sampled, contexts, versions), targets, self._temperature)
            for versions in ([each.version for each in sampled], [0] * len(sampled))
        )
        owners = np.repeat(np.arange(len(sampled)), [len(each.tokens) for each in sampled])
        return np.bincount(owners, sampler - reference).astype(float)

    def _states_under(self, versions: Sequence[int]) -> Tensor:
        """The states that predict the tokens of each use, under its entry of `versions`."""
        return self._states_of([use.sampled for use in self._recording.uses], self._contexts, versions)

    def _states_of(self, sampled: Sequence[Sampled], contexts: Sequence[list[int]], versions: Sequence[int]) -> Tensor:
        found = dict[int, Tensor]()
        for version in set(versions):
            places = [place for place, each in enumerate(versions) if each == version]
            texts = [(contexts[place], sampled[place].tokens) for place in places]
            found.update(zip(places, compute_response_states(self._recording.weights[version], texts), strict=True))
        return torch.cat([found[place] for place in range(len(sampled))])


def _logprobs(states: Tensor, targets: Tensor, temperature: float) -> Floats:
    return (states @ head().T / temperature).log_softmax(-1).gather(-1, targets[:, None])[:, 0].numpy()


def _sampling_temperature(uses: Sequence[Use], notes: list[str]) -> float | None:
    """From the probabilities that the sampler gave to `torch.multinomial`; None if it did not call that."""
    draws = {id(use.sampled.draw): use.sampled.draw for use in uses if use.sampled.draw is not None}
    found, is_truncated = [], False
    for draw in draws.values():
        probabilities = draw["probabilities"].double()
        if len(probabilities) != len(head()):
            continue
        is_truncated |= not probabilities[FIRST_LETTER:].all()
        likely = probabilities > 1e-6
        if likely.sum() >= 3:
            logits, logprobs = (head() @ draw["state"].double())[likely].numpy(), probabilities[likely].log().numpy()
            slope, offset = np.polyfit(logits, logprobs, 1)
            found.append(round(1 / slope, 3) if np.allclose(slope * logits + offset, logprobs, atol=1e-3) else None)
    if is_truncated:
        notes.append("The sampler leaves out unlikely tokens, as top-p and top-k do. minrl samples from all of them.")
    values = set(found)
    return float(found[0]) if len(values) == 1 and found[0] is not None else None
