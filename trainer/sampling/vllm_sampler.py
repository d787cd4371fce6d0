"""Samples with vLLM in the trial's own process. Weights are copied in memory after every update."""

from collections.abc import Sequence
from itertools import product
from pathlib import Path

import torch
from transformers import PreTrainedTokenizerBase

from minrl.config import TrialConfig
from minrl.config.hub import must_load_from_cache
from minrl.config.sampling import SamplingOptions
from minrl.config.schema import uses_vllm_sleep
from minrl.core.rollout import Continuation, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.models.adapter_weights import NamedWeights
from minrl.trainer.models.build import load_hf_config
from minrl.trainer.models.eos_tokens import decode_response, get_eos_token_ids, read_generation_config
from minrl.trainer.models.prompt_lengths import compute_length_limits, encode_problems, get_context_length
from minrl.trainer.models.saving import resolve_model_folder
from minrl.trainer.sampling import SampledGroups, SampleRequest
from minrl.trainer.sampling.multi_turn.stopping import make_stop_check
from minrl.trainer.sampling.vllm_engine import SampledTokens, TokenRequest, VllmEngine
from minrl.trainer.sampling.vllm_limits import check_vllm_architecture, check_vllm_model_config
from minrl.trainer.sampling.vllm_reuse import release_engine, take_kept_engine
from minrl.trainer.sampling.vllm_settings import (
    EngineRequest,
    choose_engine_settings,
    describe_architecture,
    measure_gpu_memory,
)
from minrl.trainer.sampling.vllm_sizes import SamplingLoad


class VllmSampler:
    """Holds its own copy of the policy in `dtype`. `load_weights` fills it; a new engine starts with those of `base`.

    Every response has its own seed, derived from the call's seed, its problem's id and its sample index. So a response
    does not depend on the other problems in the batch, and variants with the same seed are paired response by response.

    With an `adapter_rank`, it applies LoRA adapters up to that rank without merging them (`vllm_adapters`).
    later_limit: the most tokens of a response in the evaluations that will take over its engine (`vllm_reuse`).

    With `rollout.sleep`, it has no weights after its start and after `sample`. Wrap it in `WeightReloadingSampler`.
    Raises `ConfigError` if vLLM cannot run the model.
    """

    def __init__(
        self,
        base: Path | str,
        tokenizer: PreTrainedTokenizerBase,
        config: TrialConfig,
        dtype: torch.dtype,
        prompt_tokens: int,
        adapter_rank: int = 0,
        later_limit: int = 0,
    ) -> None:
        hf_config, rollout = load_hf_config(base), config.rollout
        check_vllm_model_config(hf_config.to_dict())
        check_vllm_architecture(hf_config.architectures or ())
        self._tokenizer = tokenizer
        self._temperature = rollout.temperature
        self._sleeps = uses_vllm_sleep(config)
        self._is_kept_awake = self._keeps_cache = self._is_closed = False
        self._vocab_size = hf_config.vocab_size
        self._eos_ids = get_eos_token_ids(read_generation_config(base, hf_config), hf_config, tokenizer)
        self._length_limits = compute_length_limits(rollout, get_context_length(hf_config), str(base), prompt_tokens)
        limits = self._length_limits.raised_to(config.evaluation.max_response_length)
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
            engine = VllmEngine(settings, str(resolve_model_folder(base) if must_load_from_cache(base) else base))
        self._engine = engine
        self._sleep()  # the trainer is built next and needs the memory

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> list[list[Rollout]]:
        return self.sample_together([SampleRequest(problems, n, seed, sampling)])[0]

    def sample_together(self, requests: Sequence[SampleRequest]) -> list[SampledGroups]:
        if not any(request.problems for request in requests):  # a rank without a share
            self._sleep()
            return [[] for _ in requests]
        encoded = [encode_problems(self._tokenizer, self._length_limits, request.problems) for request in requests]
        token_requests = []
        for (_, n, seed, sampling), pairs in zip(requests, encoded, strict=True):
            options = sampling or SamplingOptions(self._temperature)
            for (problem, prompt), index in product(pairs, range(n)):
                response_seed = derive_seed(seed, problem.id + problem.draw, index)
                token_requests.append(self._build_token_request(response_seed, options, prompt, problem))
        outputs = iter(self._engine.generate(token_requests, self._keeps_cache))
        self._keeps_cache = self._is_kept_awake
        self._sleep()
        return [
            [[self._build_rollout(*pair, index, next(outputs)) for index in range(request.n)] for pair in pairs]
            for request, pairs in zip(requests, encoded, strict=True)
        ]

    def keep_awake(self, is_kept: bool) -> None:
        """Keeps the weights and the prefix cache between the calls of `sample`, until it is called with False."""
        self._is_kept_awake = is_kept
        self._keeps_cache = False
        self._sleep()

    def load_weights(self, weights: NamedWeights) -> None:
        self._engine.load_weights(weights)

    def close(self) -> None:
        """A second call does nothing."""
        if not self._is_closed:
            self._is_closed = True
            release_engine(self._engine)

    def _build_token_request(
        self, seed: int, options: SamplingOptions, prompt: Sequence[int], problem: Problem
    ) -> TokenRequest:
        needs_logprobs = options.logprobs_of is None or problem.id in options.logprobs_of
        stop_tokens = list(self._eos_ids)
        if isinstance(problem, Continuation):
            stop_tokens += [token for token in problem.stop_tokens if token < self._vocab_size]
        params = {
            "temperature": options.temperature,
            "top_p": options.top_p,
            "top_k": 0,
            "max_tokens": self._length_limits.raised_to(options.max_tokens).max_new_tokens(problem, prompt),
            "stop_token_ids": stop_tokens if options.stops else [],
            "ignore_eos": not options.stops,
            "seed": seed,
            "logprobs": 0 if needs_logprobs else None,  # 0 is only that of the sampled token
        }
        has_stop_strings = isinstance(problem, Continuation) and problem.stop_strings
        return TokenRequest(
            prompt, params, make_stop_check(self._tokenizer, problem, options) if has_stop_strings else None
        )

    def _build_rollout(self, problem: Problem, prompt: tuple[int, ...], index: int, output: SampledTokens) -> Rollout:
        return Rollout(
            problem=problem,
            sample_index=index,
            prompt_ids=prompt,
            response_ids=output.tokens,
            response=decode_response(self._tokenizer, output.tokens, self._eos_ids),
            finish_reason=output.finish_reason,
            logprobs=output.logprobs,
        )

    def _sleep(self) -> None:
        if self._sleeps and not self._is_kept_awake:
            self._engine.sleep()
