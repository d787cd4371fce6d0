"""Checks two things that a formula takes for granted: the policy has sampled the responses, and its layers learn."""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass

import torch
from scipy.spatial import KDTree
from torch import Tensor

from minrl.extras.audit.formula import Fields
from minrl.extras.audit.minrl_probe import FINGERPRINT
from minrl.extras.audit.model import HIDDEN_SIZE, PAD_ID, compute_response_states, get_initial_weights
from minrl.extras.audit.recording import ProbeRecording, RecordedResponse, ResponseUse

STATE_TOLERANCE = 3e-4  # rounding moves a dimension of a hidden state by about 1e-6, and an update by about 0.07
MIN_LETTERS = 2  # a forward pass for scoring can also end with the state that predicts a single letter
GRADIENT_TOLERANCE = 1e-3  # as a share of the gradient's norm
LAYERS = (*(name.split(".")[-2] for name in get_initial_weights() if name != "head"), "lm_head")


@dataclass(frozen=True)
class ResponseOrigin:
    """The version of the weights that generated a response, and the version that the policy had at that time."""

    sampler_version: int
    policy_version: int


def trace_response_origins(recording: ProbeRecording) -> dict[RecordedResponse, ResponseOrigin | None]:
    """Finds the origin of each trained response; None if no version of the policy was seen to generate it.

    A sampler computes a hidden state for each token that it draws, and the probe records them all. This function
    computes those states under each version of the policy, and looks them up. So it does not matter how a script copies
    its weights, or when it calls the reward.
    """
    uses = {use.sampled: use for use in recording.uses}
    origins: dict[RecordedResponse, ResponseOrigin | None] = dict.fromkeys(uses)
    recorded = {version: KDTree(torch.cat(states).nan_to_num()) for version, states in recording.fingerprints.items()}
    for sampler_version in reversed(range(len(recording.weights))):
        pending = [
            use for sampled, use in uses.items() if origins[sampled] is None and sampled.version >= sampler_version
        ]
        for use, states in zip(pending, _compute_hidden_states(recording, pending, sampler_version), strict=True):
            fingerprints = states[: len(use.sampled.letters), FINGERPRINT].numpy()
            for policy_version in range(use.sampled.version, sampler_version - 1, -1):
                if (
                    policy_version in recorded
                    and recorded[policy_version].query(fingerprints)[0].max() < STATE_TOLERANCE
                ):
                    origins[use.sampled] = ResponseOrigin(sampler_version, policy_version)
                    break
    return origins


def _compute_hidden_states(recording: ProbeRecording, uses: Sequence[ResponseUse], version: int) -> list[Tensor]:
    return compute_response_states(recording.weights[version], [(use.prompt, use.sampled.tokens) for use in uses])


def check_sampler(origins: dict[RecordedResponse, ResponseOrigin | None]) -> Fields | None:
    """Whether the sampler had the current weights. None if the run does not show that for all trained responses."""
    by_version = defaultdict[int, list[ResponseOrigin | None]](list)
    for sampled, origin in origins.items():
        if len(sampled.letters) >= MIN_LETTERS:
            by_version[sampled.version].append(origin)
    first = by_version.pop(0, [])
    later = [origin for batch in by_version.values() for origin in batch]
    if any(origin and origin.sampler_version < origin.policy_version for origin in later):
        return {"finding": "stale"}
    if not first or not all(first):  # all copies still have the same weights, so the probe cannot follow this sampler
        return None
    if not all(map(any, by_version.values())):
        return {"finding": "other_weights"}
    return {"finding": "sound"} if all(later) and any(origin and origin.policy_version for origin in later) else None


def is_training_delayed(recording: ProbeRecording) -> bool:
    """Whether the policy is updated between sampling and the first training on those samples."""
    sampling_versions = {use.sampled.version for use in recording.uses}
    trained_at_once = {use.sampled.version for use in recording.uses if use.sampled.version == use.row.backward.version}
    return sampling_versions != trained_at_once


def check_frozen_layers(recording: ProbeRecording) -> Fields:
    """Names the layers that have no trainable parameter or adapter."""
    trainable = _list_layer_names(set(recording.parameters).union(*recording.optimized))
    frozen = [layer for layer in LAYERS if layer not in trainable]
    return {"finding": "frozen", "layers": frozen} if frozen else {"finding": "sound"}


def check_layer_gradients(recording: ProbeRecording, can_recompute: bool) -> Fields:
    """Whether each trainable layer gets its gradient in each update.

    can_recompute: the audit's own model can repeat the backward passes. Otherwise any gradient but zero passes.
    """
    optimized = _list_layer_names(set[str]().union(*recording.optimized))
    if left_out := [layer for layer in _list_layer_names(recording.parameters) if layer not in optimized]:
        return {"finding": "not_optimized", "layers": left_out}
    missing = set[str]()
    for has_gradient in recording.optimized:
        if reached := _list_layer_names(name for name in has_gradient if has_gradient[name]):
            missing |= set(optimized) - set(reached)
    if missing:
        return {"finding": "no_gradient", "layers": _list_layer_names(missing)}
    if can_recompute and (wrong := _find_wrong_gradients(recording)):
        return {"finding": "wrong_gradient", "layers": _list_layer_names(wrong)}
    return {"finding": "sound"}


def has_adapters(recording: ProbeRecording) -> bool:
    return not set(recording.parameters) <= set(get_initial_weights())


def _list_layer_names(parameters: Iterable[str]) -> list[str]:
    """The layers of these parameters. An adapter belongs to the layer that it changes."""
    words = {word for name in parameters for word in name.split(".")}
    return [layer for layer in LAYERS if layer in words]


def _find_wrong_gradients(recording: ProbeRecording) -> list[str]:
    """The parameters whose gradient does not follow from the recorded gradient of the last hidden states."""
    errors = dict.fromkeys(recording.parameters, 0.0)
    norms = dict.fromkeys(recording.parameters, 0.0)
    for version, stored in enumerate(recording.weights):
        uses = [use for use in recording.uses if use.row.backward.version == version]
        if not uses:
            continue
        weights = {name: weight.double().clone().requires_grad_() for name, weight in stored.items()}
        with torch.enable_grad():
            states = torch.cat(compute_response_states(weights, [(use.prompt, use.sampled.tokens) for use in uses]))
        state_gradients = torch.cat([use.select_response(use.row.gradient) for use in uses])
        computed = torch.autograd.grad(states, [weights[name] for name in recording.parameters], state_gradients)
        total = torch.stack([backward.gradient for backward in recording.passes if backward.version == version]).sum(0)
        recorded = torch.split(total, list(recording.parameters.values()))
        for name, expected, actual in zip(recording.parameters, computed, recorded, strict=True):
            error = expected.flatten() - actual
            if name == "embed_tokens.weight":  # transformers gives the pad token's embedding no gradient
                error.view(-1, HIDDEN_SIZE)[PAD_ID] = 0
            errors[name] += error.norm().item()
            norms[name] += expected.norm().item()
    return [name for name in errors if errors[name] > GRADIENT_TOLERANCE * norms[name]]
