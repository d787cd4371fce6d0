"""Samples from saved policies, one after the other. Adapters of one base model share a sampler."""

import gc
from dataclasses import dataclass, replace
from pathlib import Path

import torch

from minrl.config import TrialConfig
from minrl.config.device import pick_device
from minrl.config.evaluation import EvaluationConfig
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.lora import iter_policy_weights, load_policy_copy
from minrl.trainer.models.lora_files import load_adapted_weights, read_saved_adapter_rank, read_separate_adapter_rank
from minrl.trainer.sampling import TrainingSampler
from minrl.trainer.sampling.build import build_sampler, build_saved_model_sampler


@dataclass(frozen=True)
class _SamplerSettings:
    """What a sampler cannot change after its start, besides the rank of its adapters."""

    model: Path
    config: TrialConfig
    prompt_tokens: int


class PolicySamplerCache:
    """Holds at most one sampler, until `close`."""

    def __init__(self) -> None:
        self._sampler: TrainingSampler | None = None
        self._settings: _SamplerSettings | None = None  # None unless the sampler can take another adapter
        self._loaded: tuple[str, TrialConfig, int] | None = None  # the arguments of the last call
        self._rank = 0

    def load_policy(self, model: EvaluatedModel, config: TrialConfig, prompt_tokens: int) -> TrainingSampler:
        """A sampler with the weights of `model`. It is valid until the next call with other arguments."""
        if self._sampler is not None and self._loaded == (model.place, config, prompt_tokens):
            return self._sampler
        self._loaded = None
        device = pick_device(config)
        dtype = get_compute_dtype(config.engine, device)
        # One sampler serves evaluations of any size and temperature.
        fixed_config = replace(config, evaluation=EvaluationConfig())
        settings = _SamplerSettings(Path(model.full_model).resolve(), fixed_config, prompt_tokens)
        if model.base is not None:
            rank = read_separate_adapter_rank(Path(model.place), dtype)
            if self._sampler is None or (settings, rank) != (self._settings, self._rank):
                self.close()
                with_rank = replace(config, model=replace(config.model, lora_rank=rank))
                self._sampler = build_sampler(with_rank, model.base, None, device, prompt_tokens)
                self._settings, self._rank = settings, rank
            self._sampler.load_weights(load_adapted_weights(Path(model.place), model.base, dtype))
        elif self._sampler and settings == self._settings and not read_saved_adapter_rank(model.place, dtype):
            # This is the base model itself. New adapters change no output.
            self._sampler.load_weights(iter_policy_weights(load_policy_copy(model.place, dtype, self._rank)))
        else:
            self.close()
            self._sampler = build_saved_model_sampler(config, model.place, device, prompt_tokens)
        self._loaded = model.place, config, prompt_tokens
        return self._sampler

    def close(self) -> None:
        """Frees the sampler's memory."""
        if self._sampler is None:
            return
        self._sampler.close()
        self._sampler = self._settings = None
        gc.collect()
        if torch.cuda.is_available():  # torch's cache would otherwise keep memory that a second model's vLLM needs
            torch.cuda.empty_cache()
