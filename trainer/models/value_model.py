"""PPO's value model: a copy of the base model whose head returns one number instead of a distribution.

The head starts at zero. So the advantages of the first step are the rewards themselves, and no seed is needed.
`trainer.algorithm.gae` shows how the values are used.
"""

import torch
from torch import Tensor, nn
from transformers import PreTrainedModel

from minrl.trainer.models.collate import TokenBatch
from minrl.trainer.models.logprobs import response_hidden_states


class Critic(nn.Module):
    """A copy of the base model with a value head. It takes over `model`, and drops its language-model head."""

    def __init__(self, model: PreTrainedModel) -> None:
        super().__init__()
        self.backbone = model.base_model
        self.head = nn.Linear(self.backbone.config.get_text_config(decoder=True).hidden_size, 1)
        nn.init.zeros_(self.head.weight)
        nn.init.zeros_(self.head.bias)

    def forward(self, batch: TokenBatch) -> tuple[Tensor]:
        """The value before each response token: float32, one response after the other."""
        states = response_hidden_states(self.backbone, batch)
        with torch.autocast(states.device.type, enabled=False):  # values differ by less than bfloat16 can represent
            values = self.head(states.float()).squeeze(-1)
        return (batch.spread(values),)
