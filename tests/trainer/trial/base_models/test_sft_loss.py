"""What supervision learns from."""

import pytest
import torch
from transformers import PreTrainedModel

from minrl.config import ModelConfig
from minrl.config.choices import Architecture
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.trial.base_models.sft_loss import encode_sft_examples, sft_forward_backward, token_counts

TOKENIZER = build_character_tokenizer()
SAID = (("1+2=", "1+2=3#3"), ("12+7=", "#19"), ("4+5+6=", "4+5=9,9+6=15#15"), ("9=", "#9"), ("30+1=", "#31"))


@pytest.fixture
def model() -> PreTrainedModel:
    return build_model(ModelConfig(None, Architecture.llama, 32, 48, 2, 2), TOKENIZER, seed=0)


def _batch() -> list[Rollout]:
    return encode_sft_examples(TOKENIZER, [(Problem(prompt, prompt, "", "", ""), said) for prompt, said in SAID])


def test_an_example_is_its_prompt_and_a_response_that_ends() -> None:
    for rollout, (prompt, said) in zip(_batch(), SAID, strict=True):
        assert TOKENIZER.decode(rollout.prompt_ids) == prompt
        assert TOKENIZER.decode(rollout.response_ids) == f"{said}<eos>"
    assert token_counts(_batch()) == [len(prompt) + len(said) + 1 for prompt, said in SAID]


def test_the_loss_is_the_mean_over_response_tokens_of_whatever_row(model: PreTrainedModel) -> None:
    batch = _batch()
    longest = max(token_counts(batch))
    ids = torch.full((len(batch), longest), TOKENIZER.pad_token_id)
    labels = torch.full_like(ids, -100)
    for row, rollout in enumerate(batch):
        begin, end = len(rollout.prompt_ids), token_counts(batch)[row]
        ids[row, :end] = torch.tensor(rollout.prompt_ids + rollout.response_ids)
        labels[row, begin:end] = torch.tensor(rollout.response_ids)
    loss = model(input_ids=ids, labels=labels).loss
    loss.backward()
    wanted = [parameter.grad.clone() for parameter in model.parameters() if parameter.grad is not None]
    model.zero_grad()
    assert sft_forward_backward(model, batch, [range(len(batch))]) == pytest.approx(loss.item(), rel=1e-5)
    for parameter, gradient in zip(model.parameters(), wanted, strict=True):
        torch.testing.assert_close(parameter.grad, gradient, rtol=1e-4, atol=1e-6)


def test_micro_batching_does_not_change_the_gradient(model: PreTrainedModel) -> None:
    batch, losses, gradients = _batch(), [], []
    for passes in ([[0, 1, 2, 3, 4]], [[2, 0], [4, 1, 3]], [[0], [1], [2], [3], [4]]):
        model.zero_grad()
        losses.append(sft_forward_backward(model, batch, passes))
        gradients.append([parameter.grad.clone() for parameter in model.parameters() if parameter.grad is not None])
    assert losses[1:] == pytest.approx([losses[0]] * 2)
    for gradient in gradients[1:]:
        torch.testing.assert_close(gradient, gradients[0])
