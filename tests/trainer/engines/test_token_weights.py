"""The tokens' weights, compared with each preset's formula, which is differentiated here by hand."""

import math
from dataclasses import replace

import pytest
import torch

from minrl.config import EngineConfig
from minrl.config.compose import compose
from minrl.config.preset_files import PRESETS_DIR
from minrl.core import keys
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.forward_backward import MicroBatchRunner
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.step.weight_metrics import WeightSummary
from tests.trainer.engines.test_forward_backward import CPU, SHAPE, mini_batch, passes, rollouts, scored

PRESETS = sorted(file.stem for file in (PRESETS_DIR / "algorithm").glob("*.yaml"))
MAX_LENGTH = 12


@pytest.fixture(scope="module")
def models():
    return tuple(build_model(SHAPE, build_character_tokenizer(), seed) for seed in (1, 2))


def read_weights(policy, batch, scores, algorithm, tokens=4096, ranks=1):
    weights, current = {}, passes().score_local_rows(policy, batch.rollouts)
    for rank in range(ranks):
        config = EngineConfig(micro_batch_tokens=tokens)
        runner = MicroBatchRunner(config, MAX_LENGTH, CPU, rank, ranks, gather=lambda _: [current])
        runner.forward_backward(policy, batch, scores, algorithm, lambda loss: (ranks * loss).backward())
        weights |= runner.token_weights.read()
    return weights


def compute_share(algorithm, batch, length):
    lengths = batch.all_lengths if algorithm.denominator == "all" else batch.kept_lengths
    return (
        1
        / {
            "token_mean": sum(lengths),
            "seq_mean_token_mean": len(lengths) * length,
            "seq_mean_token_sum": len(lengths),
            "constant": len(lengths) * MAX_LENGTH,
        }[algorithm.loss_agg_mode]
    )


def compute_policy_slopes(algorithm, advantage, new, old):
    """Minus the derivative of the sum of a response's policy terms, for each token."""
    method = (algorithm.loss or "").removesuffix(":loss").rpartition(".")[2]
    low, high = (
        math.inf if bound is None else bound for bound in (algorithm.clip_ratio_low, algorithm.clip_ratio_high)
    )
    ratios = [math.exp(now - before) for now, before in zip(new, old, strict=True)]
    if method == "cispo":
        return [advantage * min(ratio, 1 + high) for ratio in ratios]
    if method == "kl_cov":
        return [advantage * ratio for ratio in ratios]
    if method == "sapo":
        gates = [1 / (1 + math.exp(-(1.0 if advantage > 0 else 1.05) * (ratio - 1))) for ratio in ratios]
        return [4 * gate * (1 - gate) * ratio * advantage for gate, ratio in zip(gates, ratios, strict=True)]
    if method == "dppo":
        moves = [math.copysign(1, advantage) * (math.exp(a) - math.exp(b)) for a, b in zip(new, old, strict=True)]
        return [advantage * ratio * (move <= high) for ratio, move in zip(ratios, moves, strict=True)]
    if method == "gmpo":
        logs = [min(math.log(ratio), high) if advantage > 0 else max(math.log(ratio), -low) for ratio in ratios]
        return [advantage * math.exp(sum(logs) / len(logs)) * (log not in (high, -low)) for log in logs]
    assert method in ("", "clip_cov")
    if algorithm.ratio == "none":
        return [advantage] * len(ratios)
    return [advantage * ratio * (ratio <= 1 + high if advantage > 0 else ratio >= 1 - low) for ratio in ratios]


def compute_weights(algorithm, batch, scores, current):
    rows = []
    for sample in batch.samples:
        new, old, base = (each[sample.index].tolist() for each in (current, scores.logprobs, scores.ref_logprobs))
        slopes = compute_policy_slopes(algorithm, sample.advantage, new, old)
        kl_slopes = [algorithm.kl_loss_coef * (1 - math.exp(b - a)) for a, b in zip(new, base, strict=True)]
        share = compute_share(algorithm, batch, len(new))
        rows.append([share * (slope - kl) for slope, kl in zip(slopes, kl_slopes, strict=True)])
    covariances = compute_covariances(batch, current)
    if "kl_cov" in (algorithm.loss or ""):  # the token with the largest covariance gets the penalty
        row, at = max(covariances, key=covariances.get)
        index = batch.samples[row].index
        rows[row][at] -= math.copysign(1, current[index][at] - scores.logprobs[index][at]) / len(covariances)
    if "clip_cov" in (algorithm.loss or ""):  # one of the candidates loses its weight, and this batch has only one
        [(row, at)] = [(row, at) for (row, at), value in covariances.items() if 1 < value < 5 and rows[row][at]]
        rows[row][at] = 0.0
    return rows


def compute_covariances(batch, current):
    tokens = {
        (row, at): (sample.advantage, logprob)
        for row, sample in enumerate(batch.samples)
        for at, logprob in enumerate(current[sample.index].tolist())
    }
    means = [sum(values) / len(values) for values in zip(*tokens.values(), strict=True)]
    return {place: (advantage - means[0]) * (logprob - means[1]) for place, (advantage, logprob) in tokens.items()}


def compute_dpo_weights(algorithm, batch, scores, current):
    rows = []
    for pair in zip(batch.samples[::2], batch.samples[1::2], strict=True):
        gains = [one.advantage * (current[one.index] - scores.ref_logprobs[one.index]).sum().item() for one in pair]
        slope = algorithm.dpo_beta / (1 + math.exp(algorithm.dpo_beta * sum(gains))) / (len(batch.samples) / 2)
        rows += [[one.advantage * slope] * len(one.rollout.response_ids) for one in pair]
    return rows


@pytest.mark.parametrize("preset", PRESETS)
def test_each_preset_has_the_weights_of_its_formula_however_it_is_split(preset, models):
    algorithm = compose([f"algorithm={preset}"]).algorithm
    batch, scores, current = mini_batch(), scored(models), passes().score(*models, rollouts())[1].logprobs
    if preset == "dpo":
        pairs = [replace(sample, advantage=(-1.0) ** row) for row, sample in enumerate(batch.samples)]
        batch = replace(batch, samples=tuple(pairs))
    expected = (compute_dpo_weights if preset == "dpo" else compute_weights)(algorithm, batch, scores, current)
    for tokens, ranks in ((4096, 1), (24, 2)):
        weights = read_weights(models[0], batch, scores, algorithm, tokens, ranks)
        for row, values in enumerate(expected):
            found = weights[row].values.tolist() if row in weights else [0.0] * len(values)
            assert found == pytest.approx(values, rel=1e-3, abs=1e-7)


def summarize(models, *overrides):
    algorithm = compose(["algorithm=grpo", *overrides]).algorithm
    batch = mini_batch()
    right = {sample.index for sample in batch.samples if sample.advantage > 0}
    summary = WeightSummary(lambda rollout: rollout.sample_index in right)
    summary.add(batch, read_weights(models[0], batch, scored(models), algorithm))
    return summary.compute_metrics()


def wrong_sign(batch):
    return batch.advantages * batch.logprobs


def test_a_wrong_sign_shows_in_the_sums(models):
    # Without a ratio, each of the 8 responses has the weight advantage / 8.
    expected = dict(zip(keys.WEIGHT_SUMS, (3.5 / 8, 0, 0, 1.5 / 8), strict=True))
    right = summarize(models, "algorithm=rgra", "algorithm.kl_loss_coef=0")
    assert {key: right[key] for key in expected} == pytest.approx(expected)
    wrong = summarize(models, f"algorithm.loss={__name__}:wrong_sign", "algorithm.kl_loss_coef=0")
    assert [wrong[key] for key in expected] == pytest.approx([0, 3.5 / 8, 1.5 / 8, 0])


def test_the_kl_loss_does_not_hide_clipped_tokens(models):
    batch, old, current = mini_batch(), scored(models).logprobs, passes().score(*models, rollouts())[1].logprobs
    clipped = 0
    for sample in batch.samples:
        ratio = (current[sample.index] - old[sample.index]).exp()
        clipped += int(((ratio > 1.2) * (sample.advantage > 0) + (ratio < 0.8) * (sample.advantage < 0)).sum())
    metrics = summarize(models, "algorithm.kl_loss_coef=0.1")
    assert clipped > 0
    assert metrics[keys.WEIGHT_BLOCKED] == pytest.approx(clipped / 13)
    assert metrics[keys.WEIGHT_NONE] == pytest.approx(1 - (13 - clipped) / 30)
    assert summarize(models, "algorithm=rgra")[keys.WEIGHT_BLOCKED] == 0


@pytest.mark.parametrize(("mode", "expected"), [("token_mean", 1), ("seq_mean_token_mean", 2 / 9)])
def test_a_length_bias_shows_in_the_ratio(mode, expected, models):
    overrides = ["algorithm=rgra", "algorithm.kl_loss_coef=0", f"algorithm.loss_agg_mode={mode}"]
    short, long = rollouts()[1:3]
    batch = MiniBatch((TrainingSample(1, short, 1.0), TrainingSample(2, long, -3.0)), (2, 9))
    summary = WeightSummary(lambda rollout: True)
    summary.add(batch, read_weights(models[0], batch, scored(models), compose(overrides).algorithm))
    assert summary.compute_metrics()[keys.WEIGHT_LONG_TO_SHORT] == pytest.approx(expected)


def test_the_weights_give_the_gradient_of_the_update(models):
    policy, batch, scores = models[0], mini_batch(), scored(models)
    policy.zero_grad()
    weights = read_weights(policy, batch, scores, compose(["algorithm=grpo"]).algorithm)
    expected = [parameter.grad.clone() for parameter in policy.parameters()]
    policy.zero_grad()
    for row, sample in enumerate(batch.samples):
        prompt, response = sample.rollout.prompt_ids, sample.rollout.response_ids
        logits = policy(torch.tensor([[*prompt, *response]])).logits[0, len(prompt) - 1 : -1]
        (-torch.tensor(weights[row].values) @ logits.log_softmax(-1)[range(len(response)), response]).backward()
    torch.testing.assert_close([parameter.grad for parameter in policy.parameters()], expected, rtol=1e-3, atol=1e-6)
