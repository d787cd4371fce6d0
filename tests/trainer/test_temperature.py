"""Sampling at another temperature: sampler and trainer use one distribution, and evaluations have their own."""

import copy
from dataclasses import replace

import pytest
import torch
from torch import Tensor
from transformers import PreTrainedModel
from transformers.generation.logits_process import TemperatureLogitsWarper, TopPLogitsWarper

from minrl.config import EngineConfig, ModelConfig, OptimConfig, RolloutConfig
from minrl.config.compose import compose
from minrl.config.sampling import GREEDY, SamplingOptions
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.mini_batches import split_into_mini_batches
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.sampling import RolloutSource
from minrl.trainer.sampling.decoding.draw import shape_logits
from minrl.trainer.sampling.for_evaluation import make_evaluation_sampler
from tests.hot_path import build_native, build_transformers

SHAPE = ModelConfig(hidden_size=32, intermediate_size=48, num_layers=1, num_heads=2, initializer_range=0.15)
PROBLEMS = [Problem(f"p{i}", f"{i}+{i}=", "", "set", "level") for i in range(4)]
T = 0.6


def model(seed: int = 1) -> PreTrainedModel:
    return build_model(SHAPE, build_character_tokenizer(), seed).eval()


def generator(kind, policy: PreTrainedModel) -> RolloutSource:
    config = RolloutConfig(max_response_length=12, temperature=T)
    return kind(policy, build_character_tokenizer(), config)


@torch.no_grad()
def independent(policy: PreTrainedModel, rollout: Rollout, temperature: float = T) -> Tensor:
    """Log-probabilities of a response by transformers' own forward pass and a plain softmax."""
    ids = torch.tensor([[*rollout.prompt_ids, *rollout.response_ids]])
    logits = policy(ids).logits[0, len(rollout.prompt_ids) - 1 : -1].double() / temperature
    return logits.log_softmax(-1).gather(-1, torch.tensor(rollout.response_ids)[:, None])[:, 0]


@pytest.mark.parametrize("kind", [build_native, build_transformers])
def test_the_first_update_has_a_ratio_of_1_and_log_probabilities_of_the_sampled_distribution(
    kind,
) -> None:
    policy, reference = model(), model(seed=2)
    untrained = copy.deepcopy(policy)
    sampled = generator(kind, policy).sample(PROBLEMS, 4, seed=3)
    rollouts = [rollout for group in sampled for rollout in group]
    engine = TorchEngine(
        *(policy, reference, EngineConfig(), OptimConfig(), 12, torch.device("cpu")),
        temperature=T,
    )
    scores = engine.score(rollouts)
    for row, rollout in enumerate(rollouts):
        expected = independent(untrained, rollout)
        assert scores.logprobs[row].tolist() == pytest.approx(expected.tolist(), abs=1e-5)
        assert scores.ref_logprobs[row].tolist() == pytest.approx(independent(reference, rollout).tolist(), abs=1e-5)
        if rollout.logprobs is not None:
            assert rollout.logprobs == pytest.approx(expected.tolist(), abs=1e-5)
            assert rollout.logprobs != pytest.approx(independent(untrained, rollout, 1.0).tolist(), abs=0.01)

    algorithm = compose(["algorithm=grpo"]).algorithm
    verdicts = (Verdict.correct, Verdict.wrong, Verdict.wrong, Verdict.correct)
    groups = [Group(group[0].problem, tuple(group), verdicts) for group in sampled]
    [mini] = split_into_mini_batches(groups, compute_advantages(groups, algorithm, seed=0), updates=1)
    metrics = engine.update(mini, scores, algorithm, 1e-3)
    assert metrics[keys.ACTOR_RATIO_MAX] == pytest.approx(1, abs=1e-5)
    assert metrics[keys.ACTOR_RATIO_MIN] == pytest.approx(1, abs=1e-5)
    assert metrics[keys.ACTOR_GRAD_NORM] > 0


def test_a_lower_temperature_sharpens_what_is_drawn() -> None:
    """A hundred draws of a first token at temperature 0.25: shares follow softmax(logits / 0.25)."""
    policy, config = model(), RolloutConfig(max_response_length=1, temperature=0.25)
    [group] = build_native(policy, build_character_tokenizer(), config, torch.float32).sample(
        PROBLEMS[:1], 2000, seed=0
    )
    with torch.no_grad():
        expected = (policy(torch.tensor([group[0].prompt_ids])).logits[0, -1] / 0.25).softmax(-1)
    drawn = torch.tensor([rollout.response_ids[0] for rollout in group]).bincount(minlength=len(expected)) / 2000
    assert expected.max() > 0.1
    assert (drawn - expected).abs().max().item() < 0.04


@pytest.mark.parametrize(("temperature", "top_p"), [(0.6, 0.95), (1.0, 0.5), (2.0, 0.1), (1.0, 1e-6)])
def test_top_p_keeps_the_tokens_that_transformers_keeps(temperature: float, top_p: float) -> None:
    logits = 3 * torch.randn(50, 300, generator=torch.Generator().manual_seed(0))
    found = shape_logits(logits, SamplingOptions(temperature, top_p))
    ids = torch.zeros(50, 1, dtype=torch.long)
    expected = TopPLogitsWarper(top_p)(ids, TemperatureLogitsWarper(temperature)(ids, logits))
    assert torch.equal(found.isfinite(), expected.isfinite())
    assert torch.allclose(found.softmax(-1), expected.softmax(-1))


@pytest.mark.parametrize("kind", [build_native, build_transformers])
def test_an_evaluation_has_its_own_temperature(
    kind,
) -> None:
    policy = model()
    trained = generator(kind, policy)
    own = ["evaluation.temperature=0", "evaluation.k=1", "evaluation.final_k=null"]
    greedy = make_evaluation_sampler(trained, compose([f"rollout.temperature={T}", *own])).sample(PROBLEMS, 1, seed=0)
    assert greedy == make_evaluation_sampler(trained, compose([*own])).sample(PROBLEMS, 1, seed=5), (
        "no random number is used"
    )
    for [rollout] in greedy:
        assert rollout.logprobs is None, "they would be of another distribution than the trainer's"
        with torch.no_grad():
            logits = policy(torch.tensor([[*rollout.prompt_ids, *rollout.response_ids]])).logits[0]
        assert logits.argmax(-1)[len(rollout.prompt_ids) - 1 : -1].tolist() == list(rollout.response_ids)
    assert make_evaluation_sampler(trained, compose([f"rollout.temperature={T}"])) is trained
    assert [replace(each, logprobs=None) for [each] in trained.sample(PROBLEMS, 1, 0, GREEDY)] == [e for [e] in greedy]


@pytest.mark.parametrize(
    ("settings", "says"),
    [
        (["rollout.temperature=0"], "rollout.temperature=0.0 must be above 0"),
        (["evaluation.temperature=-1"], "evaluation.temperature -1.0 must not be negative"),
        (["evaluation.top_p=0"], "evaluation.top_p 0.0 must be above 0 and at most 1"),
        (["evaluation.temperature=0"], "gives the same response each time: set evaluation.k=1 and"),
    ],
)
def test_sampling_without_a_meaning_is_rejected(settings: list[str], says: str) -> None:
    with pytest.raises(ConfigError, match=says):
        compose(settings)


def test_an_evaluations_length_limit_equals_sampling_with_that_limit():
    policy, tokenizer = model(), build_character_tokenizer()
    config = compose([f"rollout.temperature={T}", "rollout.max_response_length=12", "evaluation.max_response_length=5"])
    short = build_native(policy, tokenizer, RolloutConfig(max_response_length=5, temperature=T), torch.float32)

    def responses(sampler):
        return [
            (it.response, it.finish_reason, len(it.logprobs))
            for group in sampler.sample(PROBLEMS, 16, 3)
            for it in group
        ]

    assert responses(make_evaluation_sampler(generator(build_native, policy), config)) == responses(short)
    assert {reason for _, reason, _ in responses(short)} == {"stop", "length"}


@pytest.mark.parametrize("backend", [build_native, build_transformers])
def test_an_evaluation_may_have_longer_responses_than_training(backend):
    policy, tokenizer = model(), build_character_tokenizer()
    config = compose([f"rollout.temperature={T}", "rollout.max_response_length=2", "evaluation.max_response_length=12"])
    trained = backend(policy, tokenizer, config.rollout)
    longer = backend(policy, tokenizer, RolloutConfig(max_response_length=12, temperature=T))

    def responses(sampler):
        return [rollout.response_ids for group in sampler.sample(PROBLEMS, 16, 3) for rollout in group]

    assert responses(make_evaluation_sampler(trained, config)) == responses(longer)
    assert max(map(len, responses(longer))) > 2 == max(map(len, responses(trained)))
