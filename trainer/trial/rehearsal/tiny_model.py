"""Builds a very small model that stands in for a real one, with its architecture, tokenizer and positions."""

from pathlib import Path

import torch
from transformers import AutoModelForCausalLM, PreTrainedConfig, PreTrainedModel, PreTrainedTokenizerBase

from minrl.config import ModelConfig
from minrl.config.choices import Architecture
from minrl.config.pretrained import HUB_NAMES
from minrl.core.errors import MissingError
from minrl.trainer.data.check import find_model_files
from minrl.trainer.models.build import build_hf_config, load_hf_config, load_tokenizer
from minrl.trainer.models.eos_tokens import get_eos_token_ids, read_generation_config
from minrl.trainer.models.prompt_lengths import get_context_length
from minrl.trainer.models.saving import copy_base_model_files, save_model
from minrl.trainer.trial.forecast.shapes import read_decoder_shape

FALLBACK_TOKENIZER = HUB_NAMES["smollm2_135m"]
LAYERS, HEADS, HEAD_SIZE = 2, 2, 32  # vLLM supports no smaller heads
WIDTH = HEADS * HEAD_SIZE
TINY_SIZES = {
    "hidden_size": WIDTH,
    "intermediate_size": 2 * WIDTH,
    "num_hidden_layers": LAYERS,
    "num_attention_heads": HEADS,
    "num_key_value_heads": 1,
    "head_dim": HEAD_SIZE,
}
SHRINKABLE = ("llama", "mistral", "qwen2", "qwen3")  # the types of models whose size depends only on `TINY_SIZES`
TRAINING_STEPS = 60


def write_tiny_stand_in_model(model: ModelConfig, folder: Path) -> list[str]:
    """Writes the stand-in of a given model to `folder`. Returns what it lacks of that model, besides the weights.

    If the model's files are not available, it is a Llama or a Qwen2 with SmolLM2's tokenizer. Raises `MissingError` if
    that is not available either.
    """
    differences = []
    real_files = find_model_files(model)
    files = real_files or find_model_files(ModelConfig(FALLBACK_TOKENIZER))
    if files is None:
        raise MissingError(f"the tokenizer of {model.path} is not available: download it, or set model.path=FOLDER")
    tokenizer, real_config = load_tokenizer(files), load_hf_config(files)
    eos_ids = get_eos_token_ids(read_generation_config(files, real_config), real_config, tokenizer)
    if real_files is None:
        differences.append(
            f"the tokenizer and chat template of {model.path}, which are not available here (SmolLM2's were used)"
        )
        toy = ModelConfig(architecture=model.architecture, max_positions=read_decoder_shape(model).max_positions)
        shape = build_hf_config(toy, len(tokenizer))
    elif real_config.model_type in SHRINKABLE:
        shape = real_config
    else:
        differences.append(f"the architecture of {model.path}, {real_config.model_type} (a Llama was used)")
        llama = ModelConfig(architecture=Architecture.llama, max_positions=get_context_length(real_config) or 2**17)
        shape = build_hf_config(llama, len(tokenizer))
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(0)
        stand_in = AutoModelForCausalLM.from_config(_shrink_model_config(shape, eos_ids), dtype=torch.float32)
        _train_to_answer(stand_in, tokenizer, eos_ids[0])
    folder.mkdir(parents=True)
    copy_base_model_files(files, folder)
    generation = folder / "generation_config.json"
    original_generation = generation.read_bytes() if generation.is_file() else None
    save_model(stand_in, folder)
    if original_generation is not None:
        generation.write_bytes(original_generation)
    return differences


def _shrink_model_config(shape: PreTrainedConfig, eos_ids: tuple[int, ...]) -> PreTrainedConfig:
    content = shape.to_dict() | TINY_SIZES | {"eos_token_id": list(eos_ids), "initializer_range": 0.02}
    content.pop("quantization_config", None)
    if content.get("layer_types"):
        content["layer_types"] = [content["layer_types"][0], content["layer_types"][-1]]
    return type(shape).from_dict(content)


def _train_to_answer(model: PreTrainedModel, tokenizer: PreTrainedTokenizerBase, eos_id: int) -> None:
    """Teaches the model to box a digit and stop. With random weights, every response would reach the length limit."""
    answers = [
        [*tokenizer.encode(f"It is \\boxed{{{digit}}}", add_special_tokens=False), eos_id] for digit in range(10)
    ]
    targets = torch.tensor([answer for answer in answers if len(answer) == len(answers[0])])
    optimizer = torch.optim.Adam(model.parameters(), lr=0.01)
    for step in range(TRAINING_STEPS):
        prompts = torch.randint(len(tokenizer), (len(targets), 1 + step))
        inputs = torch.cat([prompts, targets[:, :-1]], dim=1)
        logits = model(input_ids=inputs, logits_to_keep=targets.shape[1]).logits
        torch.nn.functional.cross_entropy(logits.flatten(0, 1), targets.flatten()).backward()
        optimizer.step()
        optimizer.zero_grad()
