"""Models that a step function can score with, next to the engine's: those of `model.others`, and a moved reference.

They are complete copies on the trial's device. `trainer.engines.deepspeed_frozen` divides the work among several ranks.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from pathlib import Path

import torch
from torch import Tensor
from transformers import PreTrainedConfig, PreTrainedModel, PreTrainedTokenizerBase

from minrl.config import TrialConfig
from minrl.config.choices import Attention, Dtype
from minrl.config.model import RESERVED_MODEL_NAMES
from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.rollout import Rollout
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.models.adapter_weights import merge_adapters
from minrl.trainer.models.attention import configure_attention, get_compute_dtype
from minrl.trainer.models.build import load_policy, load_tokenizer
from minrl.trainer.models.fused_kernels import enable_fused_kernels
from minrl.trainer.models.lora import copy_weights, load_policy_copy
from minrl.trainer.models.lora_files import load_unmerged_weights, read_saved_adapter_rank
from minrl.trainer.models.prompt_lengths import get_context_length


def load_frozen_model(path: Path, config: TrialConfig, device: torch.device, is_base: bool = False) -> PreTrainedModel:
    """Loads a model for scoring only.

    A saved policy with LoRA keeps its adapter, unless it `is_base`: the engine loads only its merged weights.
    """
    dtype = get_compute_dtype(config.engine, device)
    adapter_rank = 0 if is_base else read_saved_adapter_rank(path, dtype)
    with torch.random.fork_rng(devices=[]):  # a resumed trial loads at another moment
        model = load_policy_copy(path, dtype, adapter_rank)
    if adapter_rank:
        copy_weights(model, load_unmerged_weights(path, dtype))
    configure_attention(model, config.engine, device)
    if config.engine.fused:
        enable_fused_kernels(model)
    frozen: PreTrainedModel = model.to(device).eval().requires_grad_(False)
    return frozen


def check_context_length(name: str, hf_config: PreTrainedConfig, rollouts: Sequence[Rollout]) -> None:
    """Raises `ConfigError` if a rollout exceeds the context length of the model `name`."""
    positions = get_context_length(hf_config)
    longest = max((rollout.num_tokens for rollout in rollouts), default=0)
    if positions is not None and longest > positions:
        raise ConfigError(f"the model {name} has {positions} positions, too few for a text of {longest} tokens")


def list_scores_in_order(by_row: Mapping[int, Sequence[Tensor]]) -> tuple[list[Tensor], list[Tensor]]:
    """The log-probabilities and the entropies of all rows."""
    return [by_row[row][0] for row in sorted(by_row)], [by_row[row][1] for row in sorted(by_row)]


class FrozenModels:
    """The models that a step function can score with, but does not train.

    `others` has the folder or hub name of each model. Raises `ConfigError` for one with other tokens than the policy.
    """

    def __init__(self, config: TrialConfig, base: Path, others: Mapping[str, Path], device: torch.device) -> None:
        self._config = config
        self._base = base
        self._device = device
        self._reference_engine = config.engine
        if config.model.lora_rank and get_compute_dtype(config.engine, device) is not torch.float32:
            # A moved reference has merged weights, and autocast would round the adapter's small change away.
            self._reference_engine = replace(config.engine, dtype=Dtype.float32, attention=Attention.sdpa)
        for name, path in others.items():
            if not self.tokenizer.get_vocab().items() <= load_tokenizer(path).get_vocab().items():
                raise ConfigError(
                    f"model.others.{name}={config.model.others[name]} has another tokenizer than the policy, so it "
                    "cannot score the policy's tokens: use a model of the same family"
                )
        self._models: dict[str, PreTrainedModel] = {}
        for name, path in others.items():
            self._add(name, path)

    @cached_property
    def tokenizer(self) -> PreTrainedTokenizerBase:
        return load_tokenizer(self._base, self._config.model.template_arguments)

    def _add(self, name: str, path: Path) -> None:
        self._models[name] = load_frozen_model(path, self._config, self._device)

    # --- scoring ------------------------------------------------------------------------------------------------------

    def score(self, name: str, rollouts: Sequence[Rollout]) -> tuple[list[Tensor], list[Tensor]]:
        """Log-probabilities and entropies under this model. Raises `ConfigError` for an unknown name."""
        name = "base" if name == "reference" and not self.has_reference else name
        if name == "base" and name not in self._models:
            self._models[name] = load_frozen_model(self._base, self._config, self._device, is_base=True)
        if name not in self._models:
            known = [*RESERVED_MODEL_NAMES, *self._config.model.others]
            raise ConfigError(
                f"unknown model {name!r}{did_you_mean(str(name), known)}: add model.others.{name}=PATH, or use one of "
                f"{', '.join(known)}"
            )
        check_context_length(name, self._models[name].config, rollouts)
        engine = self._reference_engine if name == "reference" else self._config.engine
        rollout = self._config.rollout
        passes = MicroBatchRunner(engine, rollout.max_response_length, self._device, temperature=rollout.temperature)
        return list_scores_in_order(passes.score_local_rows(self._models[name], rollouts))

    # --- the reference ------------------------------------------------------------------------------------------------

    @property
    def has_reference(self) -> bool:
        """Whether the reference is no longer the base model."""
        return "reference" in self._models

    def _reference_parameters(self) -> dict[str, Tensor]:
        """The reference's parameters, tied ones once. The first call loads the model.

        They are float32, because bfloat16 would lose small shares of the policy.
        """
        if not self.has_reference:
            with torch.random.fork_rng(devices=[]):
                model = load_policy(self._base, torch.float32)
            configure_attention(model, self._reference_engine, self._device)
            self._models["reference"] = model.to(self._device).eval().requires_grad_(False)
        return dict(self._models["reference"].named_parameters())

    def reset_reference(self, weights: Iterable[tuple[str, Tensor]], mix: float) -> None:
        """Moves the reference towards the policy's `weights`; all the way with a `mix` of 1."""
        parameters = self._reference_parameters()
        for name, weight in merge_adapters(weights):
            if name in parameters:
                parameters[name].lerp_(weight.to(parameters[name]), mix)

    def state(self) -> dict[str, Tensor]:
        """Copies of the reference's weights in the host's memory; empty if it is the base model."""
        return (
            {name: weight.to("cpu", copy=True) for name, weight in self._reference_parameters().items()}
            if self.has_reference
            else {}
        )

    def load_state(self, weights: Mapping[str, Tensor]) -> None:
        if not weights:
            self._models.pop("reference", None)
            return
        for name, parameter in self._reference_parameters().items():
            parameter.copy_(weights[name])
