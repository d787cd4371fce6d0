"""Requests that share their batches get the responses that each would get alone."""

from dataclasses import replace
from types import SimpleNamespace

import pytest
import torch
from transformers import TopKLogitsWarper, TopPLogitsWarper

from minrl.config import ModelConfig, RolloutConfig
from minrl.config.sampling import GREEDY, SamplingOptions
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.sampling import SampleRequest
from minrl.trainer.sampling.distributed import DistributedSampler
from minrl.trainer.sampling.shared_batches import SharedBatches
from minrl.trainer.trial.rank_worker import RankWorker
from tests import hot_path

SHAPE = ModelConfig(hidden_size=32, intermediate_size=48, num_layers=1, num_heads=4, num_kv_heads=2, max_positions=64)
ROLLOUT = RolloutConfig(max_response_length=8)
SUMS = [Problem(f"p{i}", "+".join("7" * (1 + i)) + "=", "", "sums", "") for i in range(3)]
PRODUCTS = [Problem(f"p{i}", f"{i}*123456789=", "", "products", "") for i in range(2)]  # with the ids of the sums
REQUESTS = [
    SampleRequest(SUMS, 3, 1),
    SampleRequest(SUMS, 1, 1, GREEDY),
    SampleRequest([], 2, 1),
    SampleRequest(PRODUCTS, 2, 2, SamplingOptions(0.7, 0.8)),
    SampleRequest(PRODUCTS, 2, 3, SamplingOptions(max_tokens=12)),
]


@pytest.fixture(scope="module")
def policy():
    model = build_model(replace(SHAPE, initializer_range=0.15), build_character_tokenizer(), seed=1).eval()
    model.generation_config.eos_token_id = [1, *range(9, 17)]
    return model


def build_native(policy, rollout=ROLLOUT):
    return hot_path.build_native(policy, build_character_tokenizer(), rollout)


def build_transformers(policy, rollout=ROLLOUT):
    return hot_path.build_transformers(policy, build_character_tokenizer(), rollout)


def build_two_ranks(policy, rollout):
    ranks = [RankWorker(None, build_native(policy, rollout), None, SimpleNamespace(rank=i, ranks=2)) for i in range(2)]

    def call(method, *arguments):
        return [getattr(rank, method)(*arguments) for rank in ranks]

    return DistributedSampler(SimpleNamespace(call=call, served=ranks[0]))


def describe(groups):
    return [[(r.problem, r.sample_index, r.response_ids, r.finish_reason) for r in group] for group in groups]


@pytest.mark.parametrize("in_flight", [100, 10_000])
@pytest.mark.parametrize("build", [build_native, build_transformers, build_two_ranks])
def test_a_response_does_not_depend_on_the_other_requests(policy, build, in_flight):
    sampler = build(policy, replace(ROLLOUT, max_tokens_in_flight=in_flight))
    alone = [describe(sampler.sample(*request)) for request in REQUESTS]
    assert list(map(describe, sampler.sample_together(REQUESTS))) == alone
    assert list(map(describe, sampler.sample_together(REQUESTS[::-1]))) == alone[::-1]


@pytest.mark.parametrize(("in_flight", "rows"), [(10_000, [16, 4]), (200, [10, 6, 4])])
def test_generate_gets_as_many_rows_as_fit(policy, monkeypatch, in_flight, rows):
    seen, generate = [], policy.generate
    monkeypatch.setattr(policy, "generate", lambda **named: seen.append(len(named["input_ids"])) or generate(**named))
    build_transformers(policy, replace(ROLLOUT, max_tokens_in_flight=in_flight)).sample_together(REQUESTS)
    assert seen == rows


@pytest.mark.parametrize("top_k", [0, 12])
def test_top_k_top_p_and_temperature_keep_the_tokens_that_generate_keeps(policy, top_k):
    [group] = build_transformers(policy).sample(SUMS[:1], 2000, 5, SamplingOptions(0.7, 0.3, top_k=top_k, max_tokens=1))
    prompt = torch.tensor([group[0].prompt_ids])
    logits = TopKLogitsWarper(top_k or 10**6)(prompt, policy(prompt).logits[:, -1] / 0.7)
    [kept] = TopPLogitsWarper(0.3)(prompt, logits).isfinite()
    assert {rollout.response_ids[0] for rollout in group} == set(kept.nonzero()[:, 0].tolist())


def share(policy, monkeypatch, requests, max_waiting=100):
    """Each request is that of one evaluation. Also returns the number of requests in each call of the sampler."""
    sampler, calls = build_native(policy), []
    together = sampler.sample_together
    monkeypatch.setattr(sampler, "sample_together", lambda batch: calls.append(len(batch)) or together(batch))
    shared = SharedBatches(sampler, max_waiting)
    for request in requests:
        shared.expect([request])
    return shared, calls


@pytest.mark.parametrize(("max_waiting", "expected"), [(100, [4, 1]), (3, [3, 1, 1])])
def test_later_requests_join_if_they_have_the_same_limit_and_room_to_wait(policy, monkeypatch, max_waiting, expected):
    shared, calls = share(policy, monkeypatch, REQUESTS, max_waiting)
    for request in REQUESTS:
        assert describe(shared.sample(*request)) == describe(build_native(policy).sample(*request))
    assert calls == expected


def test_only_the_faulty_request_fails(policy, monkeypatch):
    too_long = SampleRequest([Problem("long", "1" * 60, "", "long", "")], 1, 0)
    first, last = REQUESTS[:2]
    shared, _ = share(policy, monkeypatch, [first, too_long, last])
    assert describe(shared.sample(*first)) == describe(build_native(policy).sample(*first))
    with pytest.raises(ConfigError, match="problem long"):
        shared.sample(*too_long)
    assert describe(shared.sample(*last)) == describe(build_native(policy).sample(*last))
