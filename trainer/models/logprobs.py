"""One forward pass: from a batch of tokens through the layers and the head, to a number for each response token."""

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.trainer.models.collate import TokenBatch
from minrl.trainer.models.gradient_checkpointing import checkpoint_activations
from minrl.trainer.models.head import HeadOptions, score_targets
from minrl.trainer.models.tree_attention import TreeRowLayout


def score_tokens(model: PreTrainedModel, batch: TokenBatch, options: HeadOptions) -> tuple[Tensor, ...]:
    """The log-probabilities and entropies of the response tokens: float32, one response after the other."""
    return score_hidden_states(model, response_hidden_states(model, batch), batch, options)


def score_hidden_states(
    model: PreTrainedModel, hidden: Tensor, batch: TokenBatch, options: HeadOptions
) -> tuple[Tensor, ...]:
    """The second half of `score_tokens`, from the result of `response_hidden_states`."""
    return tuple(map(batch.spread, score_targets(model.get_output_embeddings(), hidden, batch.targets, options)))


def response_hidden_states(model: PreTrainedModel, batch: TokenBatch) -> Tensor:
    """[R, hidden size]: the last layer's state at the position before each of `batch.targets`."""
    arguments: dict[str, Tensor | TreeRowLayout | int] = {}
    if batch.packing is not None:
        packing = batch.packing
        arguments = {
            "position_ids": packing.position_ids,
            "cu_seq_lens_q": packing.boundaries,
            "cu_seq_lens_k": packing.boundaries,
            "max_length_q": packing.longest,
            "max_length_k": packing.longest,
        }
    elif batch.sharing is not None:
        arguments = {
            "position_ids": batch.sharing.position_ids,
            "rows": batch.sharing.rows,
            "attention_mask": batch.responses.mask.new_empty(
                1, 1, 0, 0
            ),  # a 4D mask is passed on, so that none is created
        }
    with checkpoint_activations(model):
        hidden: Tensor = model.base_model(input_ids=batch.input_ids, use_cache=False, **arguments).last_hidden_state
    # An embedding for the same reason as in `TokenBatch.spread`: a shared state may be taken several times.
    return torch.nn.functional.embedding(batch.positions, hidden.flatten(0, 1))
