"""CISPO of MiniMax-M1 (arXiv 2506.13585, equations 4 and 5): clips the weight of a token's gradient, not its loss.

Unlike PPO's clip, this keeps a gradient for every token. The paper clips only from above (clip_ratio_low is null), and
does not give the bound. The preset uses a ratio of 5, as ScaleRL does (arXiv 2510.13786).
"""

from torch import Tensor

from minrl.trainer.algorithm import LossInputs


def loss(
    batch: LossInputs, clip_ratio_low: float | None, clip_ratio_high: float | None
) -> tuple[Tensor, dict[str, Tensor]]:
    """-clip(ratio).detach() * A * log π"""
    ratio = (batch.logprobs - batch.old_logprobs).detach().exp()
    lowest = 0.0 if clip_ratio_low is None else 1 - clip_ratio_low
    weight = ratio.clamp(lowest, None if clip_ratio_high is None else 1 + clip_ratio_high)
    return -weight * batch.advantages * batch.logprobs, {"pg_clipfrac": (weight != ratio).float()}
