"""The contract of `Backend`, for each of them, and what `Sampler` adds. The reference is a plain forward pass."""

import math
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import pytest
import torch

from minrl.config import ModelConfig, RolloutConfig, TrialConfig
from minrl.config.sampling import GREEDY, SamplingOptions
from minrl.core.errors import ConfigError, DivergedError
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.models.lora import iter_policy_weights
from minrl.trainer.models.prompt_lengths import LengthLimits
from minrl.trainer.sampling.backend import Backend, SampledTokens, TokenRequest
from minrl.trainer.sampling.sampler import Sampler
from tests.hot_path import build_native, build_transformers, build_vllm

SHAPE = ModelConfig(hidden_size=64, intermediate_size=64, num_layers=1, num_heads=2, initializer_range=0.1)
ROLLOUT = RolloutConfig(max_response_length=8, max_prompt_length=16, temperature=0.7)
REQUESTS = [
    TokenRequest((5, 6, 7), seed=1, limit=6, sampling=SamplingOptions(0.7)),
    TokenRequest((5, 6, 7), seed=2, limit=6, sampling=SamplingOptions(0.7)),
    TokenRequest((9,), seed=1, limit=3),
    TokenRequest((8, 8, 8, 8, 4), seed=3, limit=6),
]
PROBLEM = Problem("p", "1+2=", "3", "", "")


def build_random_model(seed):
    return build_model(SHAPE, build_character_tokenizer(), seed).eval()


@pytest.fixture(scope="module", params=["native", "transformers", pytest.param("vllm", marks=pytest.mark.vllm)])
def started(request, tmp_path_factory):
    model, tokenizer, folder = build_random_model(0), build_character_tokenizer(), tmp_path_factory.mktemp("model")
    if request.param == "vllm":
        model.save_pretrained(folder)
        tokenizer.save_pretrained(folder)
        sampler = build_vllm(folder, TrialConfig(rollout=ROLLOUT), 8)
    else:
        build = build_native if request.param == "native" else build_transformers
        sampler = build(model, tokenizer, ROLLOUT, shared=False)
    with closing(sampler):
        yield sampler.backend


@pytest.fixture
def model():
    return build_random_model(1)


@pytest.fixture
def backend(started, model):
    """It has started with other weights than these."""
    started.load_weights(iter_policy_weights(model))
    return started


@torch.no_grad()
def compute_logits(model, request, answer):
    return model(torch.tensor([request.prompt + answer.tokens])).logits[0, len(request.prompt) - 1 : -1]


def test_logprobs_are_those_of_the_loaded_weights_at_each_temperature(backend, model):
    for request, answer in zip(REQUESTS, backend.generate(REQUESTS), strict=True):
        logprobs = (compute_logits(model, request, answer) / request.sampling.temperature).log_softmax(-1)
        assert (len(answer.tokens), answer.is_stopped) == (request.limit, False)
        assert answer.logprobs == pytest.approx(logprobs[range(request.limit), answer.tokens].tolist(), abs=1e-4)


def test_a_response_depends_on_its_seed_and_on_no_other_request(backend):
    together = [answer.tokens for answer in backend.generate(REQUESTS)]
    assert together == [backend.generate([request])[0].tokens for request in REQUESTS]
    assert together[0] != together[1]
    assert backend.generate([]) == []


def test_greedy_and_a_small_top_p_or_top_k_take_the_most_likely_token(backend, model):
    samplings = GREEDY, SamplingOptions(top_p=1e-6), SamplingOptions(top_k=1)
    requests = [replace(REQUESTS[0], sampling=sampling) for sampling in samplings]
    for request, answer in zip(requests, backend.generate(requests), strict=True):
        assert list(answer.tokens) == compute_logits(model, request, answer).argmax(-1).tolist()


@pytest.mark.parametrize("length", [3, 6])
def test_a_stop_token_or_a_check_ends_only_its_own_response(backend, length):
    request = REQUESTS[0]
    [whole] = backend.generate([request])
    by_token = replace(request, stop_tokens=frozenset([whole.tokens[length - 1]]))
    by_check = replace(request, stop_check=lambda tokens: len(tokens) == length)
    first = whole.tokens.index(whole.tokens[length - 1]) + 1
    found = [(answer.tokens, answer.is_stopped) for answer in backend.generate([by_token, request, by_check])]
    assert found == [(whole.tokens[:first], True), (whole.tokens, False), (whole.tokens[:length], True)]


def test_both_local_backends_draw_the_same_tokens(model):
    samplers = (build(model, build_character_tokenizer(), ROLLOUT) for build in (build_native, build_transformers))
    native, other = ([answer.tokens for answer in sampler.backend.generate(REQUESTS)] for sampler in samplers)
    assert native == other


@pytest.mark.parametrize("build", [build_native, build_transformers])
def test_logits_that_are_not_finite_end_the_trial(model, build):
    model.model.norm.weight.data.fill_(math.nan)
    with pytest.raises(DivergedError, match="not finite"):
        build(model, build_character_tokenizer(), ROLLOUT).sample([PROBLEM], 1, 0)


class RecordingBackend(Backend):
    def __init__(self, sleeps):
        self.loaded, self._sleeps, self._has_weights, self._is_kept = [], sleeps, False, False

    def generate(self, requests):
        assert self._has_weights
        self._has_weights = self._is_kept or not self._sleeps
        return [SampledTokens((1,), (0.0,), True) for _ in requests]

    def load_weights(self, weights):
        self.loaded.append(weights)
        self._has_weights = True

    @property
    def has_weights(self):
        return self._has_weights

    def keep_awake(self, is_kept):
        self._is_kept = is_kept


def follow_policy(sleeps):
    policy = SimpleNamespace(version=0, weights=lambda: policy.version)
    sampler = Sampler(RecordingBackend(sleeps), build_character_tokenizer(), [1], LengthLimits(8, "8", 4, None))
    sampler.follow(policy)
    return sampler, policy


@pytest.mark.parametrize(
    ("sleeps", "is_kept_awake", "expected"), [(False, False, [0, 2]), (True, False, [0, 0, 2]), (True, True, [0, 2])]
)
def test_a_backend_gets_weights_only_if_it_lacks_the_newest(sleeps, is_kept_awake, expected):
    sampler, policy = follow_policy(sleeps)
    sampler.keep_awake(is_kept_awake)
    for policy.version in (0, 0, 2):
        sampler.sample([PROBLEM], 1, 0)
    assert sampler.backend.loaded == expected


def test_a_rank_without_problems_or_with_a_faulty_one_stays_in_step_with_the_others():
    """All ranks gather sharded weights together, so all must need them in the same calls."""
    sampler, _ = follow_policy(sleeps=True)
    sampler.sample([], 1, 0)
    with pytest.raises(ConfigError):
        sampler.sample([replace(PROBLEM, prompt="1" * 9)], 1, 0)
    assert (sampler.backend.loaded, sampler.backend.has_weights) == ([0, 0], False)
