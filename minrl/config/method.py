"""Checks the settings of other models, of the optimizer, and of the start from another trial."""

from collections.abc import Iterator

from minrl.config.choices import OPTIMIZERS, EngineBackend
from minrl.config.model import RESERVED_MODEL_NAMES, parse_variant_at_step
from minrl.config.schema import TrialConfig
from minrl.core.errors import did_you_mean


def find_method_setting_errors(config: TrialConfig) -> Iterator[str]:
    """Yields one message for each error in the optimizer, `trainer.start_from` and `model.others`."""
    optimizer, start = config.optim.optimizer, config.trainer.start_from
    if optimizer not in OPTIMIZERS and ":" not in optimizer:
        yield (
            f"unknown optim.optimizer={optimizer}{did_you_mean(optimizer.lower(), OPTIMIZERS)}: write one of "
            f"{', '.join(OPTIMIZERS)}, or module:function"
        )
    if optimizer != "adamw" and config.engine.backend is EngineBackend.deepspeed:
        yield (
            f"optim.optimizer={optimizer} is not supported with DeepSpeed, whose shards and checkpoints are AdamW's: "
            "set engine=torch, or optim.optimizer=adamw"
        )
    for name in config.optim.optimizer_params.keys() & {"lr", "weight_decay", "beta1", "beta2"}:
        yield f"optim.optimizer_params.{name} would hide a setting: write optim.{name}"
    if start is not None and parse_variant_at_step(start) is None:
        yield f"trainer.start_from={start} must name a variant and one of its steps, as in grpo@20"
    for name, path in config.model.others.items():
        if name in RESERVED_MODEL_NAMES:
            yield f"model.others.{name}: a step function has a model of this name already, so choose another"
        if not isinstance(path, str) or not path:
            yield f"model.others.{name}={path} must be a folder, a name on the Hugging Face Hub, or VARIANT@STEP"
        if config.algorithm.step is None:
            yield f"model.others.{name} has no effect: only a function in algorithm.step can use it, so set that, too"
