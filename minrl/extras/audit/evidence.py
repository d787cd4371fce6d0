"""Turns the recorded gradients into one weight for each token.

Any policy gradient is a sum over tokens of a weight times the gradient of log p, and perhaps of an entropy bonus. The
probe records the gradient of each token's last hidden state. With the model's head, least squares gives that token's
two weights, and the temperature. What remains shows whether the gradient is such a sum at all.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any

import numpy as np
import torch
from numpy.typing import NDArray
from scipy.optimize import minimize_scalar
from torch import Tensor

from minrl.extras.audit.arrays import (
    Floats,
    Ints,
    ResponseFloats,
    ResponseInts,
    TokenFloats,
    TokenInts,
    TokenMask,
    UseFloats,
    UseInts,
    UseMask,
)
from minrl.extras.audit.checks import EXTRA_TOKENS
from minrl.extras.audit.formula import Fields
from minrl.extras.audit.model import EOS_ID, FIRST_LETTER_ID, PAD_ID, compute_response_states, get_lm_head
from minrl.extras.audit.recording import BackwardPass, ProbeRecording, RecordedResponse, ResponseUse

RELATIVE_TOLERANCE = 2e-5  # share of a value by which float32 may differ from a formula
ZERO_TOLERANCE = 1e-6  # the same as a share of the largest weight, for values near zero
TEMPERATURE_GRID = np.geomspace(0.1, 4.0, 40)


@dataclass
class GradientEvidence:
    """What a run has measured. `arrays` explains the axes.

    - use, place: the token's use, and its position in the response
    - weight, entropy_weight: the objective is the sum of these times log p and the entropy
    - logprobs: by "current", "sampler", "reference" and other policies, at the trainer's temperature
    - log_ratios: for each sampled response, that of its sampler to the reference
    - remainder: the share of the gradient that the two weights do not explain
    - faults: what is shown without any formula, by part; `checks` names the findings
    - also_trained: what is trained apart from the responses, as `AggregationForm.counts` names it
    - notes: what the user should know about the run
    """

    recording: ProbeRecording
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
        """For each use, the index of its response in `recording.sampled`."""
        indices = {response: index for index, response in enumerate(self.recording.sampled)}
        return np.array([indices[use.sampled] for use in self.recording.uses])

    @cached_property
    def lengths(self) -> UseInts:
        """For each use, the number of tokens in its response."""
        return np.bincount(self.use)

    @cached_property
    def version(self) -> UseInts:
        """For each use, the update that it is in."""
        return np.array([use.row.backward.version for use in self.recording.uses])

    @cached_property
    def floor(self) -> float:
        """Weights below it count as zero."""
        return ZERO_TOLERANCE * float(max(abs(self.weight).max(), abs(self.entropy_weight).max()))

    @cached_property
    def is_off_policy(self) -> UseMask:
        """For each use, whether the policy has changed since it sampled the response."""
        is_later: UseMask = self.version > self.get_response_column("version")[self.source]
        return is_later & self.has_policy_changed

    @cached_property
    def has_policy_changed(self) -> bool:
        """False after a single update, and if all matrices that the probe would move are frozen."""
        first, *later = self.recording.weights
        return any(not torch.equal(weights[name].float(), first[name]) for weights in later for name in weights)

    @cached_property
    def correct_in_group(self) -> ResponseInts:
        """For each sampled response, the number of correct responses in its group."""
        groups: ResponseInts = self.get_response_column("group")
        counts: Ints = np.bincount(groups, self.get_response_column("is_correct")).astype(int)
        return counts[groups]

    def get_response_column(self, name: str) -> NDArray[Any]:
        """The attribute `name` of all sampled responses, as an array [responses]."""
        if name not in self._columns:
            self._columns[name] = np.array([getattr(response, name) for response in self.recording.sampled])
        return self._columns[name]

    def sum_per_use(self, values: TokenFloats | TokenMask) -> UseFloats:
        """For each use, the sum of its tokens' values."""
        return np.bincount(self.use, values, len(self.recording.uses)).astype(float, copy=False)

    def max_abs_per_use(self, values: TokenFloats) -> UseFloats:
        """For each use, the largest absolute value of its tokens."""
        return np.maximum.reduceat(abs(values), np.flatnonzero(self.place == 0))


def extract_gradient_evidence(recording: ProbeRecording) -> GradientEvidence:
    uses = recording.uses
    faults: dict[str, Fields] = {}
    notes: list[str] = []
    factors = _fit_backward_pass_factors(recording, faults, notes)
    states = torch.cat([use.select_response(use.row.states) for use in uses])  # [tokens, hidden]
    gradients = torch.cat([use.select_response(use.row.gradient) for use in uses])
    lengths = [len(use.sampled.tokens) for use in uses]
    targets = torch.tensor([token for use in uses for token in use.sampled.tokens])
    use_factors = torch.tensor([factors[use.row.backward] for use in uses])
    token_factors = use_factors.repeat_interleave(torch.tensor(lengths))
    objective = -gradients * token_factors[:, None]
    decomposition = _find_best_decomposition(states, objective, targets)
    extra_tokens = list[str]()
    if (
        decomposition.remainder > RELATIVE_TOLERANCE
        and (shift := _detect_label_shift(uses, states, objective)) is not None
    ):
        faults["tokens"] = {"finding": "shifted", "direction": shift}
    elif extra_tokens := _find_extra_trained_tokens(recording):
        faults["tokens"] = {"finding": "extra", "kinds": extra_tokens}
    if any(use.problem != use.sampled.problem for use in uses):
        faults["prompts"] = {"finding": "mixed_up"}
    if recording.has_repeated_rows:
        notes.append(
            "The same rows run twice with a gradient in one backward pass. Are the old log-probabilities detached?"
        )
    groups = {response.group for response in recording.sampled}
    if (
        len({(response.group, response.letters) for response in recording.sampled})
        == len(groups)
        < len(recording.sampled)
    ):
        notes.append("All responses of a group are the same. Does the script decode greedily?")
    if recording.dropout:
        notes.append(
            f"The probe has switched off a dropout of {recording.dropout:g}, which would make the gradient random."
        )
    scorer = _PolicyVersionScorer(recording, states, targets, decomposition.temperature, faults)
    return GradientEvidence(
        recording,
        use=np.repeat(np.arange(len(uses)), lengths),
        place=np.concatenate([np.arange(length) for length in lengths]),
        weight=decomposition.weight.numpy(),
        entropy_weight=decomposition.entropy_weight.numpy(),
        entropy=decomposition.entropy.numpy(),
        logprobs=scorer.compute_logprobs(),
        log_ratios=scorer.compute_log_ratios(),
        temperature=decomposition.temperature,
        sampling_temperature=_infer_sampling_temperature(uses, notes),
        remainder=decomposition.remainder,
        faults=faults,
        also_trained=_classify_extra_tokens(extra_tokens),
        notes=notes,
    )


# --- from backward passes to updates ----------------------------------------------------------------------------------


def _fit_backward_pass_factors(
    recording: ProbeRecording, faults: dict[str, Fields], notes: list[str]
) -> dict[BackwardPass, float]:
    """The factor with which each backward pass enters its update. Several processes usually give their mean."""
    factors: dict[BackwardPass, float] = {}
    fitted = []
    for version, gradient in enumerate(recording.updates):
        passes = [backward for backward in recording.passes if backward.version == version]
        total = torch.stack([backward.gradient for backward in passes]).sum(0)
        factor = 1 / recording.ranks
        if total.any() or gradient.any():
            [coefficient], is_exact = _fit_linear_combination([total], gradient)
            if is_exact:
                factor = coefficient
                fitted.append(coefficient)
            else:
                faults.setdefault("accumulation", {"finding": _diagnose_accumulation(recording, version)})
        factors |= dict.fromkeys(passes, factor)
    if "accumulation" not in faults and fitted and np.ptp(fitted) > 1e-3 * max(map(abs, fitted)):
        notes.append(
            "The trainer rescales each gradient after its backward passes. The audit counts that as a part of the loss."
        )
    return factors


def _fit_linear_combination(parts: Sequence[Tensor], target: Tensor) -> tuple[list[float], bool]:
    """The factors with which `parts` come nearest to `target`, and whether they reach it."""
    matrix = torch.stack(list(parts), 1)
    factors = torch.linalg.lstsq(matrix, target[:, None], driver="gelsd").solution[:, 0]
    return factors.tolist(), bool((matrix @ factors - target).norm() <= RELATIVE_TOLERANCE * target.norm())


def _diagnose_accumulation(recording: ProbeRecording, version: int) -> str:
    """How the gradient of an update differs from the sum of its backward passes, as a key of `FINDINGS`."""
    passes = [backward for backward in recording.passes if backward.version <= version and backward.gradient.any()]
    if not passes:
        return "changed"
    factors, is_exact = _fit_linear_combination([backward.gradient for backward in passes], recording.updates[version])
    if not is_exact:
        return "changed"
    threshold = 1e-3 * max(map(abs, factors))
    used = [backward for backward, factor in zip(passes, factors, strict=True) if abs(factor) > threshold]
    update_passes = [backward for backward in passes if backward.version == version]
    if any(backward.version < version for backward in used):
        return "not_cleared"
    if {backward.rank for backward in used} != {backward.rank for backward in update_passes}:
        return "not_shared"
    if len(used) < len(update_passes):
        return "discarded"
    return "rescaled"


# --- from hidden states to weights ------------------------------------------------------------------------------------


@dataclass(frozen=True)
class _GradientDecomposition:
    temperature: float
    weight: Tensor
    entropy_weight: Tensor
    entropy: Tensor
    remainder: float


def _decompose_gradient(
    states: Tensor, gradient: Tensor, targets: Tensor, temperature: float, entropy_temperature: float | None
) -> _GradientDecomposition:
    """Fits each token's gradient as a weighted sum of the gradients of its log p and of the entropy.

    Args:
        states: The last hidden states, [tokens, hidden].
        gradient: The objective's gradient with respect to `states`, [tokens, hidden].
        targets: The ids of the predicted tokens, [tokens].
        entropy_temperature: The temperature of the entropy; None for a fit without an entropy term.
    """
    logits = states @ get_lm_head().T
    directions = [(get_lm_head()[targets] - (logits / temperature).softmax(-1) @ get_lm_head()) / temperature]
    logprobs = (logits / (entropy_temperature or temperature)).log_softmax(-1)
    entropy = -(logprobs.exp() * logprobs).sum(-1)
    if entropy_temperature is not None:
        directions.append(-(logprobs.exp() * (logprobs + entropy[:, None])) @ get_lm_head() / entropy_temperature)
    basis = torch.stack(directions, -1)
    products = basis.mT @ basis + 1e-14 * torch.eye(len(directions))
    weights = torch.linalg.solve(products, basis.mT @ gradient[..., None])
    remainder = ((basis @ weights)[..., 0] - gradient).norm() / gradient.norm().clamp(min=1e-300)
    entropy_weight = torch.zeros_like(entropy) if entropy_temperature is None else weights[:, 1, 0]
    return _GradientDecomposition(temperature, weights[:, 0, 0], entropy_weight, entropy, remainder.item())


def _find_best_decomposition(states: Tensor, gradient: Tensor, targets: Tensor) -> _GradientDecomposition:
    """Returns the first exact decomposition: without an entropy bonus, with one, or with one at temperature 1."""
    sample_rows = gradient.any(-1).nonzero()[:400, 0]

    def fit_temperature(has_entropy: bool, fixed: float | None) -> _GradientDecomposition:
        def decompose(temperature: float, rows: Any) -> _GradientDecomposition:
            entropy_temperature = (fixed or temperature) if has_entropy else None
            return _decompose_gradient(states[rows], gradient[rows], targets[rows], temperature, entropy_temperature)

        def compute_residual(temperature: float) -> float:
            return decompose(temperature, sample_rows).remainder

        coarse = min([1.0, *TEMPERATURE_GRID], key=compute_residual)
        best = minimize_scalar(
            compute_residual, bounds=(coarse / 1.1, coarse * 1.1), method="bounded", options={"xatol": 1e-8}
        ).x
        # An entropy term also absorbs a small error in the temperature, so the roundest one that fits is taken.
        rounded = [float(round(best, digits)) for digits in (1, 2, 3, 6)]
        return decompose(
            min(rounded, key=lambda candidate: max(compute_residual(candidate), ZERO_TOLERANCE)), slice(None)
        )

    if not len(sample_rows):
        return _decompose_gradient(states, gradient, targets, 1.0, None)
    without_entropy = fit_temperature(False, None)
    if without_entropy.remainder <= ZERO_TOLERANCE:
        return without_entropy
    for fixed in (None, 1.0):
        with_entropy = fit_temperature(True, fixed)
        if with_entropy.remainder <= min(RELATIVE_TOLERANCE, without_entropy.remainder / 3):
            return with_entropy
    return without_entropy


def _detect_label_shift(uses: Sequence[ResponseUse], states: Tensor, gradient: Tensor) -> str | None:
    """Whether the trainer pairs logits with the tokens "before" or "after" their own; None if neither fits."""
    for name, offset in (("before", -1), ("after", 1)):
        targets = []
        for use in uses:
            ids = [*use.row.ids, *[PAD_ID] * (len(use.sampled.tokens) + 1)]
            targets += ids[max(0, use.start + offset) :][: len(use.sampled.tokens)]
        if _find_best_decomposition(states, gradient, torch.tensor(targets)).remainder <= RELATIVE_TOLERANCE:
            return name
    return None


def _find_extra_trained_tokens(recording: ProbeRecording) -> list[str]:
    """What gets a gradient apart from the responses."""
    threshold = ZERO_TOLERANCE * max(row.gradient.norm(dim=-1).max().item() for row in recording.rows)
    outside = {row: row.gradient.norm(dim=-1) > threshold for row in recording.rows}
    for use in recording.uses:
        outside[use.row][max(0, use.start - 1) : use.start - 1 + len(use.sampled.tokens)] = False
    kinds = set()
    for row, is_trained in outside.items():
        for position in is_trained.nonzero()[:, 0].tolist():
            target = row.ids[position + 1] if position + 1 < len(row.ids) else PAD_ID
            if target >= FIRST_LETTER_ID:
                kinds.add("after_end")
            else:
                kinds.add("padding" if target in (PAD_ID, EOS_ID) else "prompt")
    return [kind for kind in EXTRA_TOKENS if kind in kinds]


def _classify_extra_tokens(extra_tokens: Sequence[str]) -> str | None:
    if "prompt" in extra_tokens:
        return "prompt" if len(extra_tokens) == 1 else "row"
    return "padding" if extra_tokens else None


class _PolicyVersionScorer:
    """Log-probabilities of the responses under each version of the policy, from what the trainer's model has read."""

    def __init__(
        self, recording: ProbeRecording, states: Tensor, targets: Tensor, temperature: float, faults: dict[str, Fields]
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
        computed = self._compute_use_states([use.row.backward.version for use in self._recording.uses])
        return bool(((computed - self._states)[self._is_trained].abs() < 1e-3).all())

    def compute_logprobs(self) -> dict[str, TokenFloats]:
        uses = self._recording.uses
        versions = sorted({response.version for response in self._recording.sampled})
        earlier = dict(zip(versions, [0, *versions], strict=False))
        sampler = self._compute_use_states([use.sampled.version for use in uses])
        reference = self._compute_use_states([0] * len(uses))
        by_policy = {
            "current": self._score_targets(self._states, self._temperature),
            "sampler": self._score_targets(sampler, self._temperature),
            "reference": self._score_targets(reference, self._temperature),
            "previous sampler": self._score_targets(
                self._compute_use_states([earlier[use.sampled.version] for use in uses]), self._temperature
            ),
        }
        if self._temperature != 1:
            by_policy["sampler at temperature 1"] = self._score_targets(sampler, 1.0)
            by_policy["reference at temperature 1"] = self._score_targets(reference, 1.0)
        return by_policy

    def _score_targets(self, states: Tensor, temperature: float) -> TokenFloats:
        return _compute_token_logprobs(states, self._targets, temperature)

    def compute_log_ratios(self) -> ResponseFloats:
        """Each response's log-ratio of its sampler to the reference. An untrained one gets its group's prompt."""
        sampled, uses = self._recording.sampled, self._recording.uses
        group_contexts = {use.sampled.group: self._contexts[index] for index, use in enumerate(uses)}
        contexts = [group_contexts.get(response.group, []) for response in sampled]
        targets = torch.tensor([token for response in sampled for token in response.tokens])
        sampler, reference = (
            _compute_token_logprobs(
                self._compute_hidden_states(sampled, contexts, versions), targets, self._temperature
            )
            for versions in ([response.version for response in sampled], [0] * len(sampled))
        )
        owners = np.repeat(np.arange(len(sampled)), [len(response.tokens) for response in sampled])
        return np.bincount(owners, sampler - reference).astype(float)

    def _compute_use_states(self, versions: Sequence[int]) -> Tensor:
        """The states that predict the tokens of each use, under its entry of `versions`."""
        return self._compute_hidden_states([use.sampled for use in self._recording.uses], self._contexts, versions)

    def _compute_hidden_states(
        self, sampled: Sequence[RecordedResponse], contexts: Sequence[list[int]], versions: Sequence[int]
    ) -> Tensor:
        states = dict[int, Tensor]()
        for version in set(versions):
            indices = [index for index, response_version in enumerate(versions) if response_version == version]
            texts = [(contexts[index], sampled[index].tokens) for index in indices]
            states.update(zip(indices, compute_response_states(self._recording.weights[version], texts), strict=True))
        return torch.cat([states[index] for index in range(len(sampled))])


def _compute_token_logprobs(states: Tensor, targets: Tensor, temperature: float) -> Floats:
    return (states @ get_lm_head().T / temperature).log_softmax(-1).gather(-1, targets[:, None])[:, 0].numpy()


def _infer_sampling_temperature(uses: Sequence[ResponseUse], notes: list[str]) -> float | None:
    """Infers the temperature from what the sampler passed to `torch.multinomial`; None if it did not call that."""
    draws = {id(use.sampled.draw): use.sampled.draw for use in uses if use.sampled.draw is not None}
    temperatures = []
    is_truncated = False
    for draw in draws.values():
        probabilities = draw["probabilities"].double()
        if len(probabilities) != len(get_lm_head()):
            continue
        is_truncated |= not probabilities[FIRST_LETTER_ID:].all()
        likely = probabilities > 1e-6
        if likely.sum() >= 3:
            logits = (get_lm_head() @ draw["state"].double())[likely].numpy()
            logprobs = probabilities[likely].log().numpy()
            slope, offset = np.polyfit(logits, logprobs, 1)
            temperatures.append(
                round(1 / slope, 3) if np.allclose(slope * logits + offset, logprobs, atol=1e-3) else None
            )
    if is_truncated:
        notes.append("The sampler leaves out unlikely tokens, as top-p and top-k do. minrl samples from all of them.")
    values = set(temperatures)
    return float(temperatures[0]) if len(values) == 1 and temperatures[0] is not None else None
