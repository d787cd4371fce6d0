"""Checks that the sampler and the engine have the same policy.

Both calculate the log-probability of each sampled token. The engine scores samples anyway, so the comparison costs
nothing. (If the sampler's values replace the engine's, the engine scores a few samples only for this check.) For
vLLM, `trainer.sampling.vllm_weights` also compares the weights themselves.

A trial stops if the difference exceeds five times that of the untouched base model. In bfloat16, this bound also grows
with the entropy, which is why vLLM's weights are compared directly. With the built-in sampler in float32, the check
covers one response in 16.
"""

from collections.abc import Sequence

import torch

from minrl.core import keys
from minrl.core.errors import DivergedError, SyncError
from minrl.core.rollout import Rollout, Scores
from minrl.trainer.recording.checkpoint import TrialProgress

FLOAT32_TOLERANCE = 1e-4  # nats; two float32 implementations differ by about 1e-6
# In bfloat16, the base model's first samples can agree to the last bit by chance, so the floor alone is not enough.
BFLOAT16_TOLERANCE = torch.finfo(torch.bfloat16).eps
FLOOR_FACTOR = 5.0  # bfloat16 adds rounding, which the untrained base model shows
# Rounded logits move the log-probability of a token with probability p in proportion to 1 - p, so the difference grows
# with the entropy. This factor allows 0.15 at 2 nats, where SmolLM2 in emulated bfloat16 has about 0.06.
UNCERTAINTY_FACTOR = 0.2
MAX_FLOOR = 0.1  # more than rounding: vLLM has another model, or computes it differently


def check_sampler_sync(
    rollouts: Sequence[Rollout], scores: Scores, progress: TrialProgress, dtype: torch.dtype = torch.float32
) -> dict[str, float]:
    """Compares both log-probabilities on samples drawn since the last weight transfer and scored before any update.

    Returns the sync/* metrics, or nothing for a sampler without log-probabilities. The mean difference on the first
    samples, from the untrained base model, is stored as the floor. Later means must not exceed max(1e-4, 5 floors),
    or max(0.008, 5 floors, 0.2 times the mean of 1 - p) if the policy computes in the `dtype` bfloat16.
    Raises `SyncError` if they do, and `DivergedError` if the policy's log-probabilities are not finite, which also
    happens with finite weights that are too large.
    """
    if not torch.cat(list(scores.logprobs)).isfinite().all():
        raise DivergedError("the policy's log-probabilities are not finite")
    pairs = [
        (torch.tensor(rollout.logprobs), logprobs)
        for row, (rollout, logprobs) in enumerate(zip(rollouts, scores.logprobs, strict=True))
        if rollout.logprobs is not None and row not in scores.from_sampler
    ]
    if not pairs:
        return {}
    sampled, scored = (torch.cat(rows) for rows in zip(*pairs, strict=True))
    differences = (sampled - scored).abs().double()
    mean, largest = differences.mean().item(), differences.max().item()
    is_first = progress.sync_floor is None
    if progress.sync_floor is None:
        progress.sync_floor = mean
    tolerance = BFLOAT16_TOLERANCE if dtype is torch.bfloat16 else FLOAT32_TOLERANCE
    bound = MAX_FLOOR if is_first else max(tolerance, FLOOR_FACTOR * progress.sync_floor)
    if dtype is torch.bfloat16:
        # The sampler's p: tokens that it sampled from stale weights are unlikely for the engine.
        bound = max(bound, UNCERTAINTY_FACTOR * (1 - sampled.exp().mean().item()))
    if not mean <= bound:  # also true for NaN
        raise SyncError(
            f"the sampler's log-probabilities differ from the engine's by {mean:.2g} a token (bound {bound:.2g}): "
            + (
                "it computes another model than the engine"
                if is_first
                else "it does not sample from the trained weights"
            )
        )
    return {keys.SYNC_LOGPROB_DIFF_MEAN: mean, keys.SYNC_LOGPROB_DIFF_MAX: largest}
