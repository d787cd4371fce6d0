"""Warnings about settings that are allowed but rarely intended."""

from __future__ import annotations

from minrl.trainer.config.backslashes import literal_backslash
from minrl.trainer.config.choices import Dtype
from minrl.trainer.config.machine import slow_arithmetic
from minrl.trainer.config.model import LORA_LR
from minrl.trainer.config.schema import TrialConfig, is_given

HIGH_LEARNING_RATE = 5e-5  # for all weights of a pretrained model; published runs use 1e-6 to 5e-6


def cautions(config: TrialConfig) -> list[str]:
    """One line per warning. A custom trainer gets none, because it has its own settings."""
    if config.program.command is not None:
        return []
    lines = [slow_arithmetic(config), _learning_rate(config), _rounded_fine_tuning(config)]
    for name in ("instruction", "system"):
        text = config.task.params.get(name)
        if isinstance(text, str):
            lines.append(literal_backslash(f"task.params.{name}", text))
    return [line for line in lines if line is not None]


def _learning_rate(config: TrialConfig) -> str | None:
    rate = config.optim.lr * config.optim.lr_scale
    times, usual = (LORA_LR, "1e-5 for LoRA") if config.model.lora_rank else (1, "1e-6")
    if not is_given(config.model) or rate < times * HIGH_LEARNING_RATE:
        return None
    return f"a learning rate of {rate:g} is high for a pretrained model: most published runs use optim.lr={usual}"


def _rounded_fine_tuning(config: TrialConfig) -> str | None:
    """Most models are published in bfloat16, so rounding returns a weight that has moved little to its old value."""
    narrow = (Dtype.bfloat16, Dtype.auto) if config.resources.gpus > 0 else (Dtype.bfloat16,)
    if not config.model.sft.steps or config.engine.dtype not in narrow or config.model.sft.dtype in narrow:
        return None
    return "trials use bfloat16, which can undo much of a fine-tuning in float32: set model.sft.dtype=bfloat16"
