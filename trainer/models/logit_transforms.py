"""What a model does to its logits after the head: Gemma limits them, Granite and Cohere scale them.

minrl calls the head itself (`trainer.models.head`), so it must do the same. Otherwise it would silently train
another distribution than the one that is sampled.
"""

from dataclasses import dataclass

import torch
from torch import Tensor, nn
from transformers import PreTrainedModel

from minrl.core.errors import ConfigError
from minrl.trainer.models.family import get_family

_ATTRIBUTE = "minrl_after_head"


@dataclass(frozen=True)
class LogitTransform:
    """logits = cap * tanh(scale * output / cap), or scale * output without a `cap`."""

    scale: float = 1.0
    cap: float | None = None

    def __call__(self, output: Tensor) -> Tensor:
        scaled = output if self.scale == 1 else output * self.scale
        return scaled if self.cap is None else torch.tanh(scaled / self.cap) * self.cap

    def at_temperature(self, temperature: float) -> LogitTransform:
        """The transform that also divides by `temperature`."""
        return LogitTransform(self.scale / temperature, None if self.cap is None else self.cap / temperature)

    def slope(self, logits: Tensor) -> Tensor | float:
        """The derivative of `logits` by the output that they came from."""
        return self.scale if self.cap is None else self.scale * (1 - (logits / self.cap) ** 2)


def get_logit_transform(head: nn.Module) -> LogitTransform:
    """What `detect_logit_transform` has found for the model with this head."""
    transform: LogitTransform = getattr(head, _ATTRIBUTE, LogitTransform())
    return transform


@torch.no_grad()
def detect_logit_transform(model: PreTrainedModel) -> None:
    """Measures how the model transforms the output of its head, and stores the result on the head.

    It takes one pass, in which the head returns known values. Raises `ConfigError` for anything but a scale and a cap.
    """
    if get_family(model.config.to_dict()).has_plain_logits:
        return
    head = model.get_output_embeddings()
    tokens = torch.zeros(1, 2, dtype=torch.long, device=model.device)
    probe_output = torch.linspace(1e-3, 60, head.weight.shape[0], device=model.device)
    head_inputs: list[Tensor] = []

    def replace_output(_: nn.Module, inputs: tuple[Tensor], output: Tensor) -> Tensor:
        head_inputs.append(inputs[0])
        return probe_output.expand(output.shape).clone()

    with head.register_forward_hook(replace_output):
        logits = model(input_ids=tokens, use_cache=False).logits[0, -1].float()
    states = model.base_model(input_ids=tokens, use_cache=False).last_hidden_state
    cap = getattr(model.config.get_text_config(), "final_logit_softcapping", None)
    transform = LogitTransform(float(f"{logits[0] / probe_output[0]:.6g}"), cap)
    is_same_input = (
        len(head_inputs) == 1 and head_inputs[0].shape == states.shape and torch.allclose(head_inputs[0], states)
    )
    if not (
        is_same_input
        and logits.shape == probe_output.shape
        and torch.allclose(transform(probe_output), logits, rtol=1e-4)
    ):
        raise ConfigError(
            f"{type(model).__name__} computes its logits in a way that minrl does not support: use another model"
        )
    setattr(head, _ATTRIBUTE, transform)
