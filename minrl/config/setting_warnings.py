"""Warnings about settings that are allowed but rarely intended."""

from minrl.config.backslashes import describe_literal_backslash
from minrl.config.choices import Dtype, Reward
from minrl.config.machine import describe_slow_bfloat16
from minrl.config.reward_choice import needs_negative_rewards
from minrl.config.schema import TrialConfig

NO_PENALTY = "with rewards of 1 and 0, Reinforce with a filter penalises no wrong response, unlike the paper's methods"


def list_setting_warnings(config: TrialConfig, trains_here: bool = True) -> list[str]:
    """One line per warning."""
    lines = [
        describe_slow_bfloat16(config) if trains_here else None,
        _sft_dtype_warning(config),
        _no_penalty_warning(config),
    ]
    for name in ("instruction", "system"):
        text = config.task.params.get(name)
        if isinstance(text, str):
            lines.append(describe_literal_backslash(f"task.params.{name}", text))
    return [line for line in lines if line is not None]


def _no_penalty_warning(config: TrialConfig) -> str | None:
    algorithm = config.algorithm
    if algorithm.loss or algorithm.step or algorithm.keep_all_wrong:
        return None
    if needs_negative_rewards(algorithm) and algorithm.reward is Reward.zero_one:
        return f"{NO_PENALTY}: set algorithm.reward=pm1, as released/reinforce_rej_pm1 does"
    return None


def _sft_dtype_warning(config: TrialConfig) -> str | None:
    """A warning if SFT runs in float32 and the trials in bfloat16.

    Most models are published in bfloat16, so rounding returns a weight that has moved little to its old value.
    """
    bfloat16_dtypes = (Dtype.bfloat16, Dtype.auto) if config.resources.gpus > 0 else (Dtype.bfloat16,)
    if (
        not config.model.sft.steps
        or config.engine.dtype not in bfloat16_dtypes
        or config.model.sft.dtype in bfloat16_dtypes
    ):
        return None
    return "trials use bfloat16, which can undo much of a fine-tuning in float32: set model.sft.dtype=bfloat16"
