"""What a rank does of a mini-batch: the shares of several add up to the whole, and the metrics made of their sums."""

import math
import random
from collections import Counter
from dataclasses import replace

import pytest
import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, EngineConfig, ModelConfig
from minrl.config.choices import Dtype, Objective, Ratio
from minrl.core import keys
from minrl.core.rollout import Problem, Rollout, Scores
from minrl.trainer.algorithm.advantage import TokenAdvantages
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.engines.passes import make_autocast
from minrl.trainer.engines.update_metrics import compute_actor_metrics, merge_loss_totals
from minrl.trainer.models.attention import configure_attention
from minrl.trainer.models.build import build_character_tokenizer, build_model

CPU = torch.device("cpu")
SHAPE = ModelConfig(hidden_size=32, intermediate_size=48, num_layers=1, num_heads=2)
PROBLEM = Problem("p", "", "", "set", "level")
EVERYTHING = AlgorithmConfig(clip_ratio_c=3.0, kl_loss_coef=0.2, entropy_coeff=0.1, tis_clip=1.1)
SPARING = replace(EVERYTHING, kl_loss_coef=0.0, entropy_coeff=0.0)


def rollouts() -> list[Rollout]:
    """Nine responses to four prompts; the generator's log-probabilities are drawn around those of nearly no model."""
    rng = random.Random(0)
    prompts = [tuple(rng.randrange(2, 90) for _ in range(size)) for size in (3, 1, 6, 2)]
    found = []
    for i, (prompt, size) in enumerate(zip((0, 0, 1, 1, 2, 2, 3, 3, 3), (4, 2, 9, 1, 3, 3, 5, 1, 2), strict=True)):
        logprobs = tuple(-4.6 + rng.uniform(-0.5, 0.5) for _ in range(size))
        ids = tuple(rng.randrange(2, 90) for _ in range(size))
        found.append(Rollout(PROBLEM, i, prompts[prompt], ids, "", "stop", logprobs))
    return found


@pytest.fixture(params=["padded", "behind shared prompts"])
def models(request: pytest.FixtureRequest) -> tuple[PreTrainedModel, PreTrainedModel]:
    policy, reference = (build_model(SHAPE, build_character_tokenizer(), seed) for seed in (1, 2))
    if request.param != "padded":  # as trials load them
        for model in (policy, reference):
            configure_attention(model, EngineConfig(), CPU)
    return policy, reference


def passes(rank: int = 0, ranks: int = 1) -> MicroBatchRunner:
    return MicroBatchRunner(EngineConfig(micro_batch_tokens=24), 12, CPU, rank, ranks)


def scored(models: tuple[PreTrainedModel, PreTrainedModel]) -> Scores:
    """Moved from what the policy says now, as after some updates: ratios on both sides of the clip's bounds."""
    scores, noise = passes().score(*models, rollouts())[1], torch.Generator().manual_seed(0)
    return replace(scores, logprobs=[line + 0.4 * torch.randn(line.shape, generator=noise) for line in scores.logprobs])


def mini_batch() -> MiniBatch:
    """Of the nine one was rejected, and three are worth nothing."""
    worth = {0: 1.0, 1: -1.0, 2: 0.0, 3: 0.5, 4: 0.0, 6: -0.5, 7: 2.0, 8: 0.0}
    sampled = rollouts()
    samples = tuple(TrainingSample(index, sampled[index], value) for index, value in worth.items())
    return MiniBatch(samples, tuple(len(each.response_ids) for each in sampled))


@pytest.mark.parametrize("ranks", [2, 3])
def test_ranks_score_each_response_once_and_match_a_single_rank(
    ranks: int, models: tuple[PreTrainedModel, PreTrainedModel]
) -> None:
    order, whole = passes().score(*models, rollouts())
    assert order == list(range(9))
    seen: Counter[int] = Counter()
    for rank in range(ranks):
        rows, found = passes(rank, ranks).score(*models, rollouts())
        assert rows == sorted(rows)
        seen.update(rows)
        for place, row in enumerate(rows):
            for name in ("logprobs", "entropies", "ref_logprobs"):
                line = getattr(found, name)[place]
                assert line.dtype is torch.float32
                torch.testing.assert_close(line, getattr(whole, name)[row], rtol=0, atol=1e-5)
    assert seen == Counter(range(9))


@pytest.mark.parametrize("ranks", [1, 2, 3, 5])
@pytest.mark.parametrize("algorithm", [EVERYTHING, SPARING, replace(EVERYTHING, ratio=Ratio.sequence)])
def test_losses_gradients_and_sums_of_all_ranks_are_those_of_the_whole(
    algorithm: AlgorithmConfig, ranks: int, models: tuple[PreTrainedModel, PreTrainedModel]
) -> None:
    policy, scores = models[0], scored(models)
    taken = Counter[int]()

    def differentiated(config: EngineConfig, count: int) -> tuple[float, dict[str, float], Tensor]:
        policy.zero_grad()
        losses, shares = list[float](), list[dict[str, float]]()
        for rank in range(count):

            def backward(loss: Tensor, rank: int = rank) -> None:
                loss.backward()
                losses.append(loss.item())
                taken[rank] += 1

            part = MicroBatchRunner(config, 12, CPU, rank, count)
            shares.append(part.forward_backward(policy, mini_batch(), scores, algorithm, backward))
        gradient = torch.cat([p.grad.flatten() for p in policy.parameters() if p.grad is not None])
        return sum(losses), merge_loss_totals(shares), gradient

    loss, sums, gradient = differentiated(EngineConfig(), 1)
    taken.clear()
    found, parts, gradients = differentiated(EngineConfig(micro_batch_tokens=24), ranks)
    assert len(taken) == ranks
    assert len(set(taken.values())) == 1, "all ranks take equally many passes"
    assert found == pytest.approx(loss, rel=1e-4, abs=1e-6)
    assert parts == pytest.approx(sums, rel=1e-4, abs=1e-6)
    assert sums["lowest"] < 0 < sums["highest"]
    torch.testing.assert_close(gradients, gradient, rtol=1e-4, atol=1e-6)
    terms = algorithm.kl_loss_coef * sums["kl"] - algorithm.entropy_coeff * sums["entropy"]
    assert loss == pytest.approx(sums["policy"] + terms, rel=1e-5), "KL costs, entropy pays"
    assert sums["tokens"] == 27, "of the samples that were kept, whether they ran or not"
    assert sums["passed"] == (27 if algorithm is not SPARING else 13)


@pytest.mark.parametrize("ratio", Ratio)
def test_the_gradient_is_that_of_finite_differences(
    ratio: Ratio, models: tuple[PreTrainedModel, PreTrainedModel]
) -> None:
    """Along the gradient itself the loss rises by its length: KL loss and entropy bonus included, and no clip.

    Weights are three times the usual, for next to a uniform distribution the entropy has no slope.
    """
    with torch.no_grad():
        for parameter in models[0].parameters():
            parameter *= 3
    policy, scores, losses = models[0], scored(models), list[float]()
    algorithm = AlgorithmConfig(
        ratio=ratio, clip_ratio_low=None, clip_ratio_high=None, kl_loss_coef=0.5, entropy_coeff=5.0
    )

    def backward(loss: Tensor) -> None:
        loss.backward()
        losses.append(loss.item())

    MicroBatchRunner(EngineConfig(), 12, CPU).forward_backward(policy, mini_batch(), scores, algorithm, backward)
    gradients = {name: p.grad.clone() for name, p in policy.named_parameters() if p.grad is not None}
    length = math.sqrt(sum(gradient.square().sum().item() for gradient in gradients.values()))
    for move in (0.001, -0.002):  # to either side of where it stood
        with torch.no_grad():
            for name, parameter in policy.named_parameters():
                parameter += move / length * gradients[name]
        MicroBatchRunner(EngineConfig(), 12, CPU).forward_backward(policy, mini_batch(), scores, algorithm, backward)
    assert (losses[1] - losses[2]) / 0.002 == pytest.approx(length, rel=0.01)


def test_two_of_seventeen_responses_with_sampler_scores_are_rescored(
    models: tuple[PreTrainedModel, PreTrainedModel],
) -> None:
    """One in sixteen, and one of each further sixteen that have begun."""
    told = [replace(each, entropies=each.logprobs) for each in (rollouts() * 2)[:17]]
    assert MicroBatchRunner(EngineConfig(), 12, CPU).score(*models, told)[1].from_sampler == frozenset(range(2, 17))


def test_response_advantages_are_broadcast_in_a_batch_with_token_advantages(
    models: tuple[PreTrainedModel, PreTrainedModel],
) -> None:
    """Constant ones, said token by token for every other sample, change nothing, whoever shares a micro-batch."""
    policy, scores, plain = models[0], scored(models), mini_batch()
    spelled = [
        replace(
            sample,
            advantage=9.0,  # not used
            tokens=TokenAdvantages(torch.full((len(sample.rollout.response_ids),), sample.advantage)),
        )
        for sample in plain.samples[::2]
    ]
    mixed = replace(plain, samples=tuple(sorted([*spelled, *plain.samples[1::2]], key=lambda sample: sample.index)))
    found = []
    for mini in (plain, mixed):
        policy.zero_grad()
        sums = passes().forward_backward(policy, mini, scores, EVERYTHING, lambda loss: loss.backward())
        found.append((sums, torch.cat([p.grad.flatten() for p in policy.parameters() if p.grad is not None])))
    assert found[0][0] == found[1][0]
    assert torch.equal(found[0][1], found[1][1])


def test_a_pair_stays_together_and_in_its_order(models: tuple[PreTrainedModel, PreTrainedModel]) -> None:
    pairs = tuple(replace(sample, advantage=(-1.0) ** row) for row, sample in enumerate(mini_batch().samples))
    found = passes().local_micro_batches(
        models[0], replace(mini_batch(), samples=pairs), AlgorithmConfig(objective=Objective.dpo, dpo_beta=0.1)
    )
    assert all(micro.counts for micro in found)
    rows = [micro.rows for micro in found]
    assert sorted(row for each in rows for row in each) == list(range(8))
    assert all(second == first + 1 for each in rows for first, second in zip(each[::2], each[1::2], strict=True))
    assert len(rows) == 4, "padded, no two pairs of 14, 20, 18 and 8 tokens fit into 24"


def test_totals_that_are_not_finite_stay_so() -> None:
    """The engine ends the trial as diverged: an exact sum would raise for infinities of both signs."""
    found = merge_loss_totals([{"kl": math.inf, "highest": 0.5}, {"kl": -math.inf, "lowest": -1.0}])
    assert math.isnan(found.pop("kl"))
    assert found == {"highest": 0.5, "lowest": -1.0}


TOTALS = {
    **{"policy": 0.5, "kl": 0.25, "entropy": 0.75, "old_minus_new": 3.0, "clipped": 4.0, "tokens": 16.0},
    **{"highest": math.log(3), "lowest": math.log(0.5)},
    **{"passed": 12.0, "truncated": 2.0, "won": 3.0, "pairs": 4.0, "margin": 6.0},
}


def test_metrics_of_an_update_by_hand() -> None:
    plain = {
        keys.ACTOR_KL_LOSS: 0.25,
        keys.TRAINED_ENTROPY: 0.75,
        keys.ACTOR_PPO_KL: 0.25,
        keys.ACTOR_RATIO_MAX: pytest.approx(3),
        keys.ACTOR_RATIO_MIN: pytest.approx(0.5),
        keys.ACTOR_GRAD_NORM: 7.0,
        keys.ACTOR_LR: 0.1,
    }
    surrogate = {keys.ACTOR_PG_LOSS: 0.5, **plain}
    unbounded = AlgorithmConfig(clip_ratio_low=None, clip_ratio_high=None)
    assert compute_actor_metrics(TOTALS, 7.0, 0.1, unbounded) == surrogate
    clipped = {**surrogate, keys.ACTOR_PG_CLIPFRAC: 0.25}
    assert compute_actor_metrics(TOTALS, 7.0, 0.1, AlgorithmConfig()) == clipped
    corrected = {**clipped, keys.ACTOR_TIS_CLIPFRAC: 0.125}
    assert compute_actor_metrics(TOTALS, 7.0, 0.1, AlgorithmConfig(tis_clip=2.0)) == corrected
    preference = {**plain, keys.ACTOR_DPO_LOSS: 0.5, keys.ACTOR_DPO_ACCURACY: 0.75, keys.ACTOR_DPO_MARGIN: 1.5}
    dpo = replace(unbounded, objective=Objective.dpo, dpo_beta=0.1)
    assert compute_actor_metrics(TOTALS, 7.0, 0.1, dpo) == preference


@pytest.mark.parametrize(("dtype", "halved"), [(Dtype.auto, False), (Dtype.float32, False), (Dtype.bfloat16, True)])
def test_a_processor_computes_in_bfloat16_where_it_is_asked_to(dtype: Dtype, halved: bool) -> None:
    with make_autocast(EngineConfig(dtype=dtype), CPU):
        assert (torch.ones(1, 1) @ torch.ones(1, 1)).dtype is (torch.bfloat16 if halved else torch.float32)


@pytest.mark.filterwarnings("ignore:CUDA is not available")
def test_a_gpu_computes_in_bfloat16_and_not_in_torchs_float16() -> None:
    assert make_autocast(EngineConfig(), torch.device("cuda")).fast_dtype is torch.bfloat16


@pytest.mark.parametrize("temperature", [0.5, 1.0, 2.0])
def test_policy_and_reference_are_scored_at_the_temperature(
    temperature: float, models: tuple[PreTrainedModel, PreTrainedModel]
) -> None:
    rollout = rollouts()[0]
    _, scores = MicroBatchRunner(EngineConfig(), 12, CPU, temperature=temperature).score(*models, [rollout])
    ids, length = torch.tensor([rollout.prompt_ids + rollout.response_ids]), len(rollout.response_ids)
    for model, [found] in zip(models, (scores.logprobs, scores.ref_logprobs), strict=True):
        logprobs = (model(ids).logits[0, -length - 1 : -1] / temperature).log_softmax(-1)
        torch.testing.assert_close(found, logprobs[range(length), rollout.response_ids], rtol=0, atol=1e-5)
