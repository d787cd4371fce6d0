"""Samples from saved policies, one after the other. Those of one architecture share a vLLM engine."""

import gc
from collections.abc import Iterable, Iterator
from contextlib import closing, contextmanager

import torch

from minrl.config import TrialConfig
from minrl.config.device import pick_device
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.build import build_saved_model_sampler, read_policy_adapter_rank
from minrl.trainer.sampling.vllm_reuse import keep_vllm_running


class PolicySamplerCache:
    """Holds the sampler of at most one of the `models`, until `close`."""

    def __init__(self, models: Iterable[EvaluatedModel]) -> None:
        self._models = list(models)
        self._sampler: RolloutSource | None = None
        self._loaded: tuple[str, TrialConfig, int] | None = None  # the arguments of the last call

    def load_policy(self, model: EvaluatedModel, config: TrialConfig, prompt_tokens: int) -> RolloutSource:
        """A sampler with the weights of `model`. It is valid until the next call with other arguments."""
        if self._sampler is None or self._loaded != (model.place, config, prompt_tokens):
            self.close()
            device = pick_device(config)
            dtype = get_compute_dtype(config.engine, device)
            rank = max(read_policy_adapter_rank(each.place, each.base, dtype) for each in self._models)
            self._sampler = build_saved_model_sampler(config, model.place, device, prompt_tokens, model.base, rank)
            self._loaded = model.place, config, prompt_tokens
        return self._sampler

    def close(self) -> None:
        """Frees the sampler's memory."""
        sampler, self._sampler = self._sampler, None
        if sampler is None:
            return
        sampler.close()
        del sampler
        gc.collect()
        if torch.cuda.is_available():  # torch's cache would otherwise keep memory that the next model needs
            torch.cuda.empty_cache()


@contextmanager
def open_policy_samplers(models: Iterable[EvaluatedModel]) -> Iterator[PolicySamplerCache]:
    with keep_vllm_running(), closing(PolicySamplerCache(models)) as samplers:
        yield samplers
