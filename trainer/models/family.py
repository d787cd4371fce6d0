"""What minrl's faster paths support of each type of model. Plans read it too, so it imports no PyTorch.

Any model of transformers trains without an entry here, on the general paths.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any


@dataclass(frozen=True, slots=True)
class Family:
    """The properties of a model on which a faster path, or LoRA, relies.

    Attributes:
        shares_prefixes: It uses the given positions, and passes extra arguments on to attention (`tree_attention`).
        has_plain_logits: Its logits are the head's output, so loading needs no pass to find out (`logit_transforms`).
        has_llama_layers: Its layers have Llama's norms and gated SiLU (`fused_kernels`).
        decodes_natively: They also have the attention that `trainer.sampling.decoding.network` computes.
        has_mamba_layers: peft cannot adapt their `out_proj`.
    """

    shares_prefixes: bool = False
    has_plain_logits: bool = False
    has_llama_layers: bool = False
    decodes_natively: bool = False
    has_mamba_layers: bool = False


_LIKE_LLAMA = Family(shares_prefixes=True, has_plain_logits=True, has_llama_layers=True, decodes_natively=True)
FAMILIES: Mapping[str, Family] = {
    "llama": _LIKE_LLAMA,
    "qwen2": _LIKE_LLAMA,
    "qwen3": _LIKE_LLAMA,
    "qwen3_moe": Family(shares_prefixes=True),
    "gpt2": Family(has_plain_logits=True),
    **dict.fromkeys(("nemotron_h", "falcon_h1", "falcon_mamba", "mamba", "mamba2"), Family(has_mamba_layers=True)),
}


def get_family(configuration: Mapping[str, Any]) -> Family:
    """What the model of a config.json supports."""
    family = FAMILIES.get(configuration.get("model_type", ""), Family())
    layer_types = configuration.get("layer_types")
    if "sliding_attention" in layer_types if layer_types else configuration.get("use_sliding_window"):
        family = replace(family, shares_prefixes=False, decodes_natively=False)
    if configuration.get("hidden_act", "silu") != "silu":
        family = replace(family, has_llama_layers=False, decodes_natively=False)
    return family
