"""The loss of supervised training, and its gradient. Examples are encoded like sampled responses."""

import sys
from collections.abc import Sequence
from functools import partial

import torch
from torch import Tensor
from transformers import PreTrainedModel, PreTrainedTokenizerBase

from minrl.core.notes import print_note_once
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.engines.passes import LossAndSums, Pass, pack_batch
from minrl.trainer.models.cpu_kernels import use_fast_cpu_kernels
from minrl.trainer.models.head import HeadOptions
from minrl.trainer.models.logprobs import score_tokens
from minrl.trainer.models.packing import MicroBatch
from minrl.trainer.models.prompts import encode_prompts, with_thinking_tags
from minrl.trainer.models.thinking import close_open_thinking
from minrl.trainer.sampling.multi_turn.context import EpisodeContext, start_episodes
from minrl.trainer.sampling.multi_turn.given_responses import finish_episode_with_text
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules

HEAD_OPTIONS = HeadOptions(chunk_tokens=1024)


def encode_sft_examples(tokenizer: PreTrainedTokenizerBase, examples: Sequence[tuple[Problem, str]]) -> list[Rollout]:
    """Encodes prompts exactly as for sampling. Each response ends with the end-of-sequence token.

    If the chat template opens the thinking and a response does not close it, the closing tag is put first.
    """
    prompts = encode_prompts(tokenizer, [problem for problem, _ in examples])
    if tokenizer.chat_template is not None:
        tagged = with_thinking_tags(tokenizer, [problem for problem, _ in examples], prompts)
        examples = [
            (problem, close_open_thinking(problem, text)) for problem, (_, text) in zip(tagged, examples, strict=True)
        ]
    response_ids = tokenizer([response for _, response in examples], add_special_tokens=False)["input_ids"]
    return [
        Rollout(problem, 0, tuple(prompt), (*ids, tokenizer.eos_token_id), response, "stop")
        for (problem, response), prompt, ids in zip(examples, prompts, response_ids, strict=True)
    ]


def encode_with_prefixes(rules: EpisodeRules, examples: Sequence[tuple[Problem, str]], seed: int) -> list[Rollout]:
    """Like `encode_sft_examples`, but each text continues its problem's response prefix, which is not trained on."""
    rollouts = encode_sft_examples(rules.tokenizer, examples)
    contexts = {}
    for index, (problem, text) in enumerate(examples):
        if isinstance(problem.prefix, str) and problem.prefix and text.startswith(problem.prefix):
            print_note_once(
                "examples for fine-tuning that begin with their problem's prefix are trained on as they are"
            )
        elif problem.prefix:
            contexts[index] = EpisodeContext(rules, problem, rollouts[index].prompt_ids, sys.maxsize, seed)
    with start_episodes(rules, list(contexts.values())):
        for index, context in contexts.items():
            _, text = examples[index]
            rollouts[index] = finish_episode_with_text(rules, context, text)
    close_episodes(context.episode for context in contexts.values())
    return rollouts


def token_counts(batch: Sequence[Rollout]) -> list[int]:
    """The length of each example in tokens, including its prompt."""
    return [rollout.num_tokens for rollout in batch]


def sft_forward_backward(
    model: PreTrainedModel,
    batch: Sequence[Rollout],
    micro_batches: Sequence[Sequence[int]],
    dtype: torch.dtype = torch.float32,
) -> float:
    """Adds the gradient of the mean loss over the batch's response tokens, and returns that loss, in nats.

    The rows of `batch` are processed in `micro_batches`, which changes results only by rounding.
    """
    tokens = sum(len(rollout.response_ids) for rollout in batch)

    def compute_loss(each: Pass, logprobs: Tensor, _: Tensor) -> LossAndSums:
        loss = -each.tokens.responses.pad(logprobs).sum() / tokens
        return loss, {"loss": loss}

    use_fast_cpu_kernels(dtype, model.device)
    autocast = torch.autocast(model.device.type, torch.bfloat16, enabled=dtype is torch.bfloat16)
    packed = pack_batch(model, batch, [MicroBatch(tuple(rows)) for rows in micro_batches], autocast, model.device)
    return packed.backpropagate(partial(score_tokens, model, options=HEAD_OPTIONS), compute_loss)["loss"]
