"""The probe's model: a Llama of one layer with random weights, which writes about six letters and ends.

Two of its dimensions are set by hand. One is constant, and keeps the model from writing anything but letters and the
EOS token. The other marks letters, and lets a response end only after one. So each response can be found in any row.
"""

from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path

import torch
from safetensors.torch import save_file
from torch import Tensor

from minrl.core.files import write_json
from minrl.extras.audit.minrl_probe import DIGITS, FILLER, LETTERS

SPECIAL_TOKENS = ("<|endoftext|>", "<|im_end|>", "<unk>")  # scripts for Qwen often name the first two
PAD_ID, EOS_ID, UNK_ID = range(3)
VOCABULARY = (*SPECIAL_TOKENS, FILLER, *DIGITS, *LETTERS)
FIRST_DIGIT_ID, FIRST_LETTER_ID = VOCABULARY.index(DIGITS[0]), VOCABULARY.index(LETTERS[0])
HIDDEN_SIZE = 32
NUM_HEADS = 2
INTERMEDIATE_SIZE = 32
NORM_EPSILON = 1e-6
ROPE_BASE = 10_000.0
CHAT_TEMPLATE = (
    "{% for message in messages %}{{ message['role'] }}: {{ message['content'] }} {% endfor %}"
    "{% if add_generation_prompt %}assistant: {% endif %}"
)
LAYER_PREFIX = "layers.0."
Weights = Mapping[str, Tensor]


@cache
def get_initial_weights() -> Weights:
    """The model's initial weights by parameter name. The LM head has the key "head"."""
    generator = torch.Generator().manual_seed(0)

    def sample_normal(rows: int, columns: int, std: float) -> Tensor:
        return std * torch.randn(rows, columns, generator=generator)

    embedding = sample_normal(len(VOCABULARY), HIDDEN_SIZE, 1.0)
    embedding[:, 0] = 12.0
    embedding[:, 1] = -12.0
    embedding[FIRST_LETTER_ID:, 1] = 12.0
    head = sample_normal(len(VOCABULARY), HIDDEN_SIZE, 0.5)
    head[:FIRST_LETTER_ID] = 0.0
    head[:, :2] = 0.0
    head[:FIRST_LETTER_ID, 0] = -6.0
    head[EOS_ID, :2] = torch.tensor([-2.3, 2.8])
    weights = {"embed_tokens.weight": embedding, "head": head, "norm.weight": torch.ones(HIDDEN_SIZE)}
    for name in ("input_layernorm", "post_attention_layernorm"):
        weights[f"{LAYER_PREFIX}{name}.weight"] = torch.ones(HIDDEN_SIZE)
    for name in ("self_attn.q_proj", "self_attn.k_proj", "self_attn.v_proj", "mlp.gate_proj", "mlp.up_proj"):
        weights[f"{LAYER_PREFIX}{name}.weight"] = sample_normal(INTERMEDIATE_SIZE, HIDDEN_SIZE, 0.5).index_fill(
            1, torch.arange(2), 0.0
        )
    for name in ("self_attn.o_proj", "mlp.down_proj"):
        weights[f"{LAYER_PREFIX}{name}.weight"] = sample_normal(HIDDEN_SIZE, INTERMEDIATE_SIZE, 0.15).index_fill(
            0, torch.arange(2), 0.0
        )
    return weights


def write_probe_model(folder: Path) -> None:
    """Writes the model in Hugging Face's format, so that old and new releases of transformers can read it."""
    folder.mkdir()
    state_dict = {
        f"model.{name}": weight.contiguous() for name, weight in get_initial_weights().items() if name != "head"
    }
    save_file(
        {**state_dict, "lm_head.weight": get_initial_weights()["head"]}, folder / "model.safetensors", {"format": "pt"}
    )
    token_ids = {"eos_token_id": EOS_ID, "pad_token_id": PAD_ID, "bos_token_id": None}
    config = {
        "architectures": ["LlamaForCausalLM"],
        "model_type": "llama",
        "vocab_size": len(VOCABULARY),
        "hidden_size": HIDDEN_SIZE,
        "intermediate_size": INTERMEDIATE_SIZE,
        "num_hidden_layers": 1,
        "num_attention_heads": NUM_HEADS,
        "max_position_embeddings": 32_768,
        "rms_norm_eps": NORM_EPSILON,
        "rope_theta": ROPE_BASE,
        "tie_word_embeddings": False,
        "torch_dtype": "float32",
        "minrl_probe": True,
    }
    write_json(folder / "config.json", config | token_ids)
    write_json(folder / "generation_config.json", token_ids | {"do_sample": True})
    _write_tokenizer(folder)


def _write_tokenizer(folder: Path) -> None:
    flags = {"single_word": False, "lstrip": False, "rstrip": False, "normalized": False, "special": True}
    vocabulary = {token: token_id for token_id, token in enumerate(VOCABULARY)}
    tokenizer = {
        "version": "1.0",
        "added_tokens": [{"id": token_id, "content": token, **flags} for token_id, token in enumerate(SPECIAL_TOKENS)],
        "decoder": {"type": "Fuse"},
        "model": {
            "type": "BPE",
            "vocab": vocabulary,
            "merges": [],
            "unk_token": SPECIAL_TOKENS[UNK_ID],
            "fuse_unk": True,
        },
    }
    write_json(folder / "tokenizer.json", tokenizer)
    settings = {
        "tokenizer_class": "PreTrainedTokenizerFast",
        "pad_token": SPECIAL_TOKENS[PAD_ID],
        "eos_token": SPECIAL_TOKENS[EOS_ID],
        "unk_token": SPECIAL_TOKENS[UNK_ID],
        "padding_side": "left",
        "model_input_names": ["input_ids", "attention_mask"],
        "chat_template": CHAT_TEMPLATE,
    }
    write_json(folder / "tokenizer_config.json", settings)


def get_lm_head() -> Tensor:
    """The weight of the LM head, float64 [V, hidden]. The probe never lets it change."""
    return get_initial_weights()["head"].double()


def compute_last_hidden_states(weights: Weights, ids: Tensor) -> Tensor:
    """Runs the model on right-padded `ids` [B, L], and returns the last hidden states, float64 [B, L, hidden].

    It does not use transformers, which is slow to import.
    """

    def linear(name: str, states: Tensor) -> Tensor:
        return states @ weights[f"{LAYER_PREFIX}{name}.weight"].double().T

    def rms_norm(name: str, states: Tensor) -> Tensor:
        return torch.nn.functional.rms_norm(states, (HIDDEN_SIZE,), weights[f"{name}.weight"].double(), NORM_EPSILON)

    states = weights["embed_tokens.weight"].double()[ids]
    normalized = rms_norm(f"{LAYER_PREFIX}input_layernorm", states)
    query, key, value = (
        linear(f"self_attn.{name}_proj", normalized).unflatten(-1, (NUM_HEADS, -1)).transpose(1, 2) for name in "qkv"
    )
    attended = torch.nn.functional.scaled_dot_product_attention(
        _apply_rope(query), _apply_rope(key), value, is_causal=True
    )
    states = states + linear("self_attn.o_proj", attended.transpose(1, 2).flatten(2))
    normalized = rms_norm(f"{LAYER_PREFIX}post_attention_layernorm", states)
    inner = torch.nn.functional.silu(linear("mlp.gate_proj", normalized)) * linear("mlp.up_proj", normalized)
    return rms_norm("norm", states + linear("mlp.down_proj", inner))


def compute_response_states(weights: Weights, texts: Sequence[tuple[list[int], list[int]]]) -> list[Tensor]:
    """For each pair of a prompt and a response, the last hidden states [T, hidden] that predict the response."""
    if not texts:
        return []
    rows = [torch.tensor((prompt or [PAD_ID]) + response) for prompt, response in texts]
    states = compute_last_hidden_states(weights, torch.nn.utils.rnn.pad_sequence(rows, batch_first=True))
    return [
        row[max(0, len(prompt) - 1) :][: len(response)] for row, (prompt, response) in zip(states, texts, strict=True)
    ]


def _apply_rope(heads: Tensor) -> Tensor:
    length, size = heads.shape[-2:]
    frequencies = ROPE_BASE ** -(torch.arange(0, size, 2, dtype=torch.float64) / size)
    angles = torch.arange(length)[:, None] * frequencies
    first, second = heads.chunk(2, -1)
    return torch.cat([first * angles.cos() - second * angles.sin(), second * angles.cos() + first * angles.sin()], -1)
