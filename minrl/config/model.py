"""Settings of the model that trials start from. The reference is generated from the text below each field."""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Any

from minrl.config.choices import OPERATIONAL, Architecture, Dtype

# Factor for LoRA on a preset's learning rate, which is for full training: "LoRA Without Regret", Schulman and Thinking
# Machines Lab, 2025.
LORA_LR_FACTOR = 10
RESERVED_MODEL_NAMES = ("policy", "base", "reference")  # the names that a step function can always score with
# A pretrained model has none of these settings: its config.json has its sizes.
TOY_SIZE_SETTINGS = (
    "hidden_size",
    "intermediate_size",
    "num_layers",
    "num_heads",
    "num_kv_heads",
    "max_positions",
    "initializer_range",
    "rope_theta",
    "tie_embeddings",
)


def parse_variant_at_step(value: object) -> tuple[str, int] | None:
    """The variant and the step of ``grpo@20``; None for any other value."""
    match = re.fullmatch(r"(.+)@([0-9]{1,9})", value) if isinstance(value, str) else None
    return None if match is None else (match[1], int(match[2]))


@dataclass
class BaseRecipe:
    """How a toy base model is trained: first on full answers, then on a mix with direct guesses.

    The first phase teaches the skill. The second trains the model to answer without intermediate steps, which
    reinforcement learning can quickly reverse.
    """

    skill_steps: int = 0
    """Most steps of the first phase."""
    skill_loss: float = 0.0
    """End the first phase once the mean loss of 20 steps is below this, in nats per token; 0 runs all steps."""
    habit_steps: int = 0
    """Steps of the second phase, in which the learning rate falls to zero."""
    direct_share: float = 0.0
    """Share of direct guesses in the second phase."""
    batch_size: int = 128
    """Examples in each step."""
    lr: float = 0.004
    """Learning rate."""
    warmup_steps: int = 50
    """Steps over which the learning rate rises from 0."""
    threads: int = 2
    """CPU threads."""


@dataclass
class SftRecipe:
    """How a given model is fine-tuned on the task's examples before reinforcement learning, with AdamW."""

    steps: int = 0
    """Steps; 0 skips the fine-tuning."""
    batch_size: int = 16
    """Examples in each step."""
    lr: float = 2e-5
    """Largest learning rate; it falls to zero after the warm-up."""
    warmup_steps: int = 10
    """Steps over which the learning rate rises from 0."""
    micro_batch_tokens: int = 2048
    """Most tokens in one forward and backward pass. Lower it to save memory."""
    dtype: Dtype = Dtype.float32
    """Precision. Use that of `engine.dtype`: bfloat16 rounds away much of what was learned in float32."""
    threads: int = 2
    """CPU threads."""


@dataclass
class ModelConfig:
    """The model: an existing one (`path`), or a toy model of the shape below, which minrl trains first.

    An existing model has the shape in its own config.json.
    """

    path: str | None = None
    """A local folder or a name on the Hugging Face Hub. `NAME@REVISION` pins a commit, a tag or a branch."""
    architecture: Architecture = Architecture.qwen2
    """Toy model: its architecture."""
    hidden_size: int = 64
    """Toy model: width of the layers."""
    intermediate_size: int = 256
    """Toy model: width inside the MLPs."""
    num_layers: int = 3
    """Toy model: layers."""
    num_heads: int = 4
    """Toy model: attention heads."""
    num_kv_heads: int | None = None
    """Toy model: heads of keys and values; null for as many as `num_heads`."""
    max_positions: int = 256
    """Toy model: most tokens of prompt and response together."""
    initializer_range: float = 0.1
    """Toy model: standard deviation of the initial weights. Narrow models need more than the usual 0.02."""
    rope_theta: float = 200.0
    """Toy model: base of the rotary embedding. Short texts need less than the usual 10,000."""
    tie_embeddings: bool = True
    """Toy model: share the weights of the input and output embeddings."""
    base_seed: int = 0
    """Seed of the toy model's weights and data, and of `sft`; null for the trial's own seed."""
    base: BaseRecipe = field(default_factory=BaseRecipe)
    sft: SftRecipe = field(default_factory=SftRecipe)
    lora_rank: int = 0
    """LoRA: rank of the adapters on all linear layers; 0 trains all weights."""
    lora_alpha: float = 32.0
    """LoRA: the adapters' output is multiplied by `lora_alpha / lora_rank`."""
    lora_merge: bool = field(default=True, metadata=OPERATIONAL)
    """LoRA: save the merged model in `policy/`, and not the adapter alone."""
    chat_template: str | None = None
    """A Jinja file, or its text, that replaces the model's chat template. The trained model is saved with it."""
    chat_template_kwargs: dict[str, Any] = field(default_factory=dict)
    """Arguments of the model's chat template: `model.chat_template_kwargs.enable_thinking=false`."""
    response_template: str | None = None
    """A JSON file that says where a response has its thinking, its answer and its tool calls. It replaces the
    tokenizer's [response template](models.md#thinking-models)."""
    others: dict[str, Any] = field(default_factory=dict)
    """Frozen models for a step function: `model.others.teacher=PATH`, or `VARIANT@STEP` for a policy of this seed."""

    @property
    def other_paths(self) -> dict[str, str]:
        """The folders and hub names in `others`, without the policies that the sweep itself trains."""
        return {name: path for name, path in self.others.items() if parse_variant_at_step(path) is None}

    @property
    def template_arguments(self) -> dict[str, Any]:
        """`chat_template_kwargs`, and the templates that replace those of the tokenizer."""
        templates = {"chat_template": self.chat_template, "response_template": self.response_template}
        return self.chat_template_kwargs | {name: text for name, text in templates.items() if text is not None}


def list_model_paths(models: Iterable[ModelConfig]) -> list[str]:
    """The folders and Hub names of the pretrained and frozen models, each once."""
    paths = (path for model in models for path in (model.path, *model.other_paths.values()))
    return list(dict.fromkeys(path for path in paths if path is not None))
