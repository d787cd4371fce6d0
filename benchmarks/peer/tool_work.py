"""A task with a search tool, and a model whose weights make it call the tool with any sampler."""

import json
import random
from collections.abc import Sequence
from pathlib import Path

import torch
from transformers import LlamaConfig, LlamaForCausalLM, PreTrainedModel

from benchmarks.peer.work import Coin
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer

MAX_TURN_WORDS, CHOICES = 64, 4
# Each word, call and answer is one token. After a word of WORDS[k], the model writes k more words.
WORDS = [[f"<{remaining}.{choice}>" for choice in range(CHOICES)] for remaining in range(MAX_TURN_WORDS)]
CALLS = [f"<tool_call>{json.dumps({'name': 'search', 'arguments': {'page': i}})}</tool_call>" for i in range(CHOICES)]
ANSWERS = [f"<answer {i}>" for i in range(CHOICES)]
RESULT_WORDS = [f"<r{i}>" for i in range(64)]
LOGIT = 22.0  # of the tokens that the script allows. The others have about 0.
CHAT_TEMPLATE = (
    "{% for t in tools or [] %}{{ t.function.name }}: {{ t.function.description }}{% endfor %}"
    "{% for m in messages %}<|im_start|>{{ m.role }}\n{{ m.content }}"
    "{% for c in m.tool_calls or [] %}<tool_call>{{ c.function | tojson }}</tool_call>{% endfor %}<|im_end|>\n"
    "{% endfor %}{% if add_generation_prompt %}<|im_start|>assistant\n{% endif %}"
)


def draw_words(rng: random.Random, count: int) -> str:
    return "".join(rng.choices(RESULT_WORDS, k=count))


def search(page: int) -> str:
    """Reads a page.

    Args:
        page: The number of the page.
    """
    return draw_words(random.Random(page), 16)


class SearchTask(Coin):
    """Prompts of 16 random words, with verdicts from a checksum of the last turn."""

    tools = (search,)

    def train(self) -> Sequence[Problem]:
        return [Problem(str(i), draw_words(random.Random(i), 16), "", "coin", "coin") for i in range(self._problems)]


def write_scripted_model(
    folder: Path, lengths: Sequence[int], call_share: float, width: int = 256, layers: int = 4
) -> PreTrainedModel:
    """Saves a model whose turns have one of `lengths` random words, then a call or an answer, then the EOS token.

    The first coordinates of an embedding hold the token's state in the script. No layer writes to them, and the head
    maps each state to its next tokens. All other weights are random. `call_share` is rounded to quarters.
    """
    tokenizer = build_character_tokenizer()
    tokenizer.add_special_tokens({"additional_special_tokens": ["<|im_start|>"], "eos_token": "<|im_end|>"})
    tokenizer.add_tokens([*(word for words in WORDS for word in words), *CALLS, *ANSWERS, *RESULT_WORDS])
    tokenizer.chat_template = CHAT_TEMPLATE
    tokenizer.save_pretrained(folder)
    calls = round(call_share * CHOICES)
    endings = CALLS[:calls] + ANSWERS[calls:]
    transitions = [
        (list(tokenizer.get_vocab()), [word for length in lengths for word in WORDS[length - 1]]),
        *zip(WORDS, [endings, *WORDS[:-1]], strict=True),
        (endings, [tokenizer.eos_token]),
    ]
    shape = LlamaConfig(
        vocab_size=len(tokenizer),
        hidden_size=width,
        intermediate_size=4 * width,
        num_hidden_layers=layers,
        num_attention_heads=width // 32,
        max_position_embeddings=4096,
        bos_token_id=None,
        eos_token_id=tokenizer.eos_token_id,
        pad_token_id=tokenizer.pad_token_id,
    )
    torch.manual_seed(0)
    model = LlamaForCausalLM(shape).requires_grad_(False)
    embedding, head, states = model.model.embed_tokens.weight, model.lm_head.weight, len(transitions)
    head[:, :states] = 0
    for state, (tokens, next_tokens) in enumerate(transitions):
        embedding[tokenizer.convert_tokens_to_ids(tokens), :states] = width**0.5 * torch.eye(states)[state]
        head[tokenizer.convert_tokens_to_ids(next_tokens), state] = LOGIT / width**0.5
    for layer in model.model.layers:
        layer.self_attn.o_proj.weight[:states] = 0
        layer.mlp.down_proj.weight[:states] = 0
    model.save_pretrained(folder)
    return model
