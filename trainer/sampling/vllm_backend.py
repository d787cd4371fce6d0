"""The backend that samples with vLLM, in the trial's own process. Weights are copied in memory."""

from collections.abc import Sequence
from pathlib import Path

import torch

from minrl.config import TrialConfig
from minrl.config.schema import uses_vllm_sleep
from minrl.trainer.models.adapter_weights import NamedWeights
from minrl.trainer.models.build import load_hf_config
from minrl.trainer.models.loading import describe_trained_model
from minrl.trainer.models.prompt_lengths import LengthLimits
from minrl.trainer.sampling.backend import Backend, SampledTokens, TokenRequest
from minrl.trainer.sampling.vllm_engine import VllmEngine
from minrl.trainer.sampling.vllm_limits import check_vllm_architecture
from minrl.trainer.sampling.vllm_reuse import release_engine, take_kept_engine
from minrl.trainer.sampling.vllm_settings import (
    EngineRequest,
    choose_engine_settings,
    describe_architecture,
    measure_gpu_memory,
)
from minrl.trainer.sampling.vllm_sizes import SamplingLoad


class VllmBackend(Backend):
    """Holds its own copy of the policy in `dtype`. It has the architecture of `base`, and no weights yet.

    With an `adapter_rank`, it applies LoRA adapters up to that rank without merging them (`vllm_adapters`).
    later_limit: the most tokens of a response in the evaluations that will take over its engine (`vllm_reuse`).

    With `rollout.sleep`, it discards its weights after its start and after `generate`. vLLM could keep them in the
    host's memory, but most are outdated when it wakes up. Raises `ConfigError` if vLLM cannot run the model.
    """

    def __init__(
        self,
        base: Path | str,
        config: TrialConfig,
        dtype: torch.dtype,
        limits: LengthLimits,
        prompt_tokens: int,
        adapter_rank: int = 0,
        later_limit: int = 0,
    ) -> None:
        hf_config, rollout = describe_trained_model(load_hf_config(base)), config.rollout
        check_vllm_architecture(hf_config.architectures or ())
        self._sleeps = uses_vllm_sleep(config)
        self._is_kept_awake = self._keeps_cache = self._is_closed = False
        limits = limits.raised_to(config.evaluation.max_response_length)
        request = EngineRequest(
            describe_architecture(hf_config, dtype),
            dtype,
            limits.max_sequence_length,
            adapter_rank,
            rollout.gpu_memory_utilization,
            self._sleeps,
            has_temperature=rollout.temperature != 1,
        )
        engine = take_kept_engine(request)
        if engine is None:
            load = SamplingLoad.of_trial(config, prompt_tokens, later_limit)
            wanted_length = limits.raised_to(later_limit).max_sequence_length
            settings = choose_engine_settings(request, hf_config, load, measure_gpu_memory(config), wanted_length)
            engine = VllmEngine(settings)
        self._engine = engine
        self._sleep()  # the trainer is built next and needs the memory

    def generate(self, requests: Sequence[TokenRequest]) -> list[SampledTokens]:
        answers = []
        if requests:  # a rank may have no share
            answers = self._engine.generate(requests, self._keeps_cache)
            self._keeps_cache = self._is_kept_awake
        self._sleep()
        return answers

    def load_weights(self, weights: NamedWeights) -> None:
        self._engine.load_weights(weights)

    @property
    def has_weights(self) -> bool:
        return self._engine.has_weights

    def keep_awake(self, is_kept: bool) -> None:
        self._is_kept_awake = is_kept
        self._keeps_cache = False
        self._sleep()

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            release_engine(self._engine)

    def _sleep(self) -> None:
        if self._sleeps and not self._is_kept_awake:
            self._engine.sleep()
