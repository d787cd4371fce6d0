"""Very small models in the layouts of published families: their config.json, tensor names and quantization.

Norms, biases and buffers are random, too. With their initial values, a lost tensor would change no output.
"""

import copy
import json
from dataclasses import dataclass, field

from tests.small_model import TEMPLATE

TEXT = {
    "vocab_size": 128,
    "hidden_size": 64,
    "intermediate_size": 96,
    "num_hidden_layers": 2,
    "num_attention_heads": 2,
    "num_key_value_heads": 1,
    "head_dim": 32,
    "max_position_embeddings": 256,
    "bos_token_id": 1,
    "eos_token_id": 1,
    "pad_token_id": 0,
}
SLIDING = {"layer_types": ["sliding_attention", "full_attention"], "sliding_window": 8}
YARN = {"rope_type": "yarn", "factor": 4.0, "original_max_position_embeddings": 64}
LLAMA_ROPE = YARN | {"rope_type": "llama3", "low_freq_factor": 1.0, "high_freq_factor": 4.0}
EXPERTS = {"num_experts": 4, "num_experts_per_tok": 2, "moe_intermediate_size": 32}
VISION = {"hidden_size": 16, "intermediate_size": 16, "num_hidden_layers": 1, "num_attention_heads": 1, "patch_size": 2}
QWEN_IMAGES = {
    "image_token_id": 126,
    "video_token_id": 127,
    "vision_config": {
        "depth": 1,
        "hidden_size": 16,
        "intermediate_size": 16,
        "num_heads": 1,
        "out_hidden_size": 64,
        "patch_size": 2,
        "num_position_embeddings": 16,
        "deepstack_visual_indexes": [0],
    },
}
MROPE = {"rope_type": "default", "mrope_interleaved": True, "mrope_section": [6, 5, 5]}
QWEN3_5_TEXT = TEXT | {
    "layer_types": ["linear_attention", "full_attention"],
    "linear_key_head_dim": 16,
    "linear_value_head_dim": 16,
    "linear_num_key_heads": 1,
    "linear_num_value_heads": 2,
    "mtp_num_hidden_layers": 1,
    "rope_parameters": MROPE | {"mrope_section": [2, 1, 1], "rope_theta": 1e7, "partial_rotary_factor": 0.25},
}
QWEN3_5_MOE_TEXT = QWEN3_5_TEXT | EXPERTS | {"shared_expert_intermediate_size": 32}
del QWEN3_5_MOE_TEXT["intermediate_size"]
GEMMA4_TEXT = TEXT | SLIDING | {"global_head_dim": 512, "final_logit_softcapping": 30.0}
GEMMA4_VISION = VISION | {"num_key_value_heads": 1, "head_dim": 16, "position_embedding_size": 16}
GEMMA4_TOKENS = {"image_token_id": 125, "audio_token_id": 126, "video_token_id": 127}


@dataclass(frozen=True)
class Family:
    """A family's files, and what the tests require of minrl for it.

    unused: tensors in the published files that transformers does not load.
    packs: whether PyTorch's kernel for packed sequences suits it.
    """

    title: str
    architecture: str
    config: dict = field(repr=False)
    unused: tuple[str, ...] = ()
    auto_class: str = "AutoModelForCausalLM"
    has_experts: bool = False
    packs: bool = True


FAMILIES = {
    "llama3": Family(
        "Llama 3",
        "LlamaForCausalLM",
        TEXT | {"rope_theta": 5e5, "rope_scaling": LLAMA_ROPE, "tie_word_embeddings": True},
    ),
    "qwen2_5": Family(
        "Qwen2.5",
        "Qwen2ForCausalLM",
        TEXT | {"rope_theta": 1e6, "sliding_window": 8, "use_sliding_window": False},
    ),
    "qwen3": Family("Qwen3", "Qwen3ForCausalLM", TEXT | {"head_dim": 64, "tie_word_embeddings": True}),
    "qwen3_moe": Family(
        "Qwen3-MoE", "Qwen3MoeForCausalLM", TEXT | EXPERTS | {"norm_topk_prob": True}, has_experts=True
    ),
    "qwen3_vl": Family(
        "Qwen3-VL, on text",
        "Qwen3VLForConditionalGeneration",
        QWEN_IMAGES | {"text_config": TEXT | {"rope_scaling": MROPE}, "tie_word_embeddings": True},
        auto_class="AutoModelForImageTextToText",
    ),
    "qwen3_5": Family(
        "Qwen3.5",
        "Qwen3_5ForConditionalGeneration",
        QWEN_IMAGES | {"text_config": QWEN3_5_TEXT | {"tie_word_embeddings": True}, "tie_word_embeddings": True},
        unused=("mtp.fc.weight",),
        packs=False,
    ),
    "qwen3_5_moe": Family(
        "Qwen3.5-MoE",
        "Qwen3_5MoeForConditionalGeneration",
        QWEN_IMAGES | {"text_config": QWEN3_5_MOE_TEXT},
        unused=("mtp.fc.weight",),
        has_experts=True,
        packs=False,
    ),
    "gemma3_text": Family("Gemma 3, 1B and below", "Gemma3ForCausalLM", TEXT | SLIDING),
    "gemma3": Family(
        "Gemma 3",
        "Gemma3ForConditionalGeneration",
        {
            "text_config": TEXT | SLIDING | {"rope_scaling": {"rope_type": "linear", "factor": 8.0}},
            "vision_config": VISION | {"image_size": 8, "vision_use_head": False},
            "mm_tokens_per_image": 4,
            "image_token_index": 127,
        },
    ),
    "gemma4": Family(
        "Gemma 4",
        "Gemma4ForConditionalGeneration",
        {
            **GEMMA4_TOKENS,
            "text_config": {
                **GEMMA4_TEXT,
                "num_hidden_layers": 3,
                "layer_types": ["sliding_attention", "full_attention", "full_attention"],
                "num_kv_shared_layers": 1,
                "hidden_size_per_layer_input": 8,
                "vocab_size_per_layer_input": 128,
            },
            "vision_config": GEMMA4_VISION | {"use_clipped_linears": True},
        },
        unused=("model.language_model.layers.2.self_attn.k_proj.weight",),
        packs=False,
    ),
    "gemma4_moe": Family(
        "Gemma 4 with experts",
        "Gemma4ForConditionalGeneration",
        {
            **GEMMA4_TOKENS,
            "text_config": {
                **GEMMA4_TEXT,
                "attention_k_eq_v": True,
                "num_global_key_value_heads": 1,
                "enable_moe_block": True,
                "num_experts": 4,
                "top_k_experts": 2,
                "moe_intermediate_size": 32,
                "hidden_size_per_layer_input": 0,
                "use_bidirectional_attention": "vision",
            },
            "vision_config": GEMMA4_VISION | {"standardize": True},
            "audio_config": None,
        },
        has_experts=True,
        packs=False,
    ),
    "olmo3": Family("OLMo 3", "Olmo3ForCausalLM", TEXT | SLIDING | {"rope_theta": 5e5, "rope_scaling": YARN}),
    "lfm2": Family(
        "LFM2",
        "Lfm2ForCausalLM",
        {key: value for key, value in TEXT.items() if key != "intermediate_size"}
        | {"block_ff_dim": 96, "block_multiple_of": 32, "block_dim": 64, "conv_dim": 64, "full_attn_idxs": [1]},
        packs=False,
    ),
    "ministral3": Family(
        "Ministral 3, in FP8",
        "Mistral3ForConditionalGeneration",
        {
            "text_config": {
                **TEXT,
                "model_type": "ministral3",
                "tie_word_embeddings": True,
                "rope_parameters": YARN | {"rope_theta": 1e6, "llama_4_scaling_beta": 0.1},
            },
            "vision_config": VISION | {"model_type": "pixtral", "head_dim": 16, "image_size": 8},
            "image_token_index": 127,
            "quantization_config": {
                "quant_method": "fp8",
                "activation_scheme": "static",
                "weight_block_size": None,
                "modules_to_not_convert": ["model.vision_tower", "model.multi_modal_projector", "lm_head"],
            },
        },
        auto_class="AutoModelForImageTextToText",
    ),
    "gpt_oss": Family(
        "gpt-oss, in MXFP4",
        "GptOssForCausalLM",
        {
            **TEXT,
            **SLIDING,
            "num_local_experts": 4,
            "num_experts_per_tok": 2,
            "rope_theta": 150000,
            "rope_scaling": YARN | {"beta_fast": 32.0, "beta_slow": 1.0, "truncate": False},
            "quantization_config": {
                "quant_method": "mxfp4",
                "modules_to_not_convert": ["model.layers.*.self_attn", "model.layers.*.mlp.router", "lm_head"],
            },
        },
        has_experts=True,
        packs=False,
    ),
}


def write_family(family, folder):
    """Writes the model in bfloat16, with a tokenizer of characters. Returns `folder`."""
    import torch
    import transformers
    from safetensors.torch import load_file, save_file

    from minrl.trainer.models.build import build_character_tokenizer

    model_class = getattr(transformers, family.architecture)
    settings = copy.deepcopy(family.config)
    quantization = settings.pop("quantization_config", {}).get("quant_method")
    torch.manual_seed(0)
    model = model_class(model_class.config_class(**settings))
    for tensor in model.state_dict().values():
        tensor.uniform_(0.2, 0.8) if tensor.dim() < 2 else tensor.normal_(std=0.05)
    model.bfloat16().save_pretrained(folder)
    tensors = load_file(folder / "model.safetensors") | {name: torch.rand(4, 4) for name in family.unused}
    quantize = {"fp8": _quantize_fp8, "mxfp4": _quantize_mxfp4, None: dict.items}[quantization]
    save_file(dict(quantize(tensors)), folder / "model.safetensors", {"format": "pt"})
    header = {"architectures": [family.architecture], "model_type": model.config.model_type, "dtype": "bfloat16"}
    (folder / "config.json").write_text(json.dumps(header | family.config, indent=2))
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = TEMPLATE
    tokenizer.save_pretrained(folder)
    return folder


def _quantize_fp8(tensors):
    import torch

    for name, tensor in tensors.items():
        if "language_model" in name and name.endswith("_proj.weight"):
            yield name, (tensor * 64).to(torch.float8_e4m3fn)
            yield f"{name}_scale_inv", torch.tensor(1 / 64).bfloat16()
            yield name.replace(".weight", ".activation_scale"), torch.tensor(1.0).bfloat16()
        else:
            yield name, tensor


def _quantize_mxfp4(tensors):
    """Experts get new random values: 32 of them share 16 bytes and one exponent."""
    import torch

    for name, tensor in tensors.items():
        if tensor.dim() == 3:
            experts, inputs, outputs = tensor.shape
            yield f"{name}_blocks", torch.randint(256, (experts, outputs, inputs // 32, 16), dtype=torch.uint8)
            yield f"{name}_scales", torch.randint(120, 123, (experts, outputs, inputs // 32), dtype=torch.uint8)
        else:
            yield name, tensor


def load_as_user(family, folder):
    """With transformers alone, in float32. No tensor may be missing or unexpected."""
    import torch
    import transformers

    auto_class = getattr(transformers, family.auto_class)
    model, report = auto_class.from_pretrained(folder, dtype=torch.float32, output_loading_info=True)
    assert not any(report.values()), report
    return model.float()  # dequantized weights are bfloat16


def load_declared_class(folder):
    """With the class that config.json names, in float32."""
    import torch
    import transformers

    [name] = json.loads((folder / "config.json").read_text())["architectures"]
    return getattr(transformers, name).from_pretrained(folder, dtype=torch.float32).float()


def logprob_gap(first, second):
    """The largest difference of two models' log-probabilities, over the whole vocabulary."""
    import torch

    tokens = torch.arange(2, 98, 3).view(2, -1)
    with torch.no_grad():
        ours, theirs = (model(input_ids=tokens).logits.log_softmax(-1) for model in (first, second))
    return (ours - theirs).abs().max().item()


def update_once(engine, lr):
    """One update on responses that are longer than the sliding window."""
    from minrl.config import AlgorithmConfig
    from minrl.core.rollout import Problem, Rollout
    from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample

    problem, lengths = Problem("p", "p", "1", "set", "easy"), (12, 3, 9)
    rollouts = [Rollout(problem, n, (5, 6), tuple(range(5 * n, 6 * n)), "", "stop") for n in lengths]
    samples = tuple(TrainingSample(index, rollout, (-1.0) ** index) for index, rollout in enumerate(rollouts))
    engine.update(MiniBatch(samples, lengths), engine.score(rollouts), AlgorithmConfig(), lr)
