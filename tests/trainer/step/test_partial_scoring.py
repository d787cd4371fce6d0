"""`rollout.score_problems` leaves out passes. It changes no gradient, and measures one sample in all variants."""

from contextlib import contextmanager
from dataclasses import replace

import pytest
import torch

from minrl.config.required_passes import uses_partial_scoring
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Scoring
from minrl.trainer.loop import train_step
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.trial.build import build_components, close_components
from tests.trainer.forked_ranks import ForkedLauncher
from tests.trainer.step.test_guarantees import resumed
from tests.trainer.trial.test_run import numbers, policy, run

SPARING, SCORE_ALL = "rollout.score_problems=2", "rollout.score_problems=null"
# With plain SGD, the change of the weights is the gradient. This sampler returns no scores, like vLLM.
PLAIN = ("optim.optimizer=sgd", "optim.lr=0.05", "optim.weight_decay=0", "rollout=transformers")
TWO_RANKS = ("engine=deepspeed", "engine.zero_stage=3", "engine.ranks=2", "rollout=transformers")
NO_KL = "algorithm.kl_loss_coef=0"


@contextmanager
def built(config, base):
    parts = build_components(config, base, ForkedLauncher())
    try:
        yield parts
    finally:
        close_components(parts)


def weights(parts):
    return torch.cat([weight.detach().flatten().clone() for _, weight in parts.engine.weights()])


def two_steps(config, base):
    """The change of the weights, and the last metrics. In the second step, the policy differs from the reference."""
    with built(config, base) as parts:
        before, progress = weights(parts), TrialProgress()
        metrics = [train_step(number, parts, progress, lambda doing: None) for number in (1, 2)]
        return weights(parts) - before, metrics[-1]


@pytest.mark.parametrize(
    "settings",
    [
        ["algorithm=grpo", "algorithm.kl_loss_coef=0.5"],
        ["algorithm=grpo", NO_KL, "trainer.updates_per_step=1"],
        ["algorithm=grpo", NO_KL, "algorithm.ratio=sequence"],
        ["algorithm=raft"],
        ["algorithm=raftpp", "trainer.updates_per_step=4"],
        ["algorithm=reinforce_rej", "trainer.shuffle_responses=true"],
        ["algorithm=dapo"],
        ["algorithm=dpo"],
        ["algorithm=grpo", "model.lora_rank=4", "optim.lr=0.05"],
        ["algorithm=grpo", NO_KL, "rollout=native", "algorithm.tis_clip=2"],
        ["algorithm=grpo", "rollout=native", "engine.dtype=bfloat16", "algorithm.tis_clip=2"],
    ],
    ids=" ".join,
)
def test_the_updates_are_those_with_all_scores(settings, tiny_config, base):
    config = tiny_config(*PLAIN, *settings, SPARING)
    assert uses_partial_scoring(config)
    expected, all_metrics = two_steps(tiny_config(*PLAIN, *settings, SCORE_ALL), base)
    found, metrics = two_steps(config, base)
    tolerance = 0.05 if "engine.dtype=bfloat16" in settings else 1e-4
    assert expected.norm() > 0
    assert (found - expected).norm() <= tolerance * expected.norm()
    for key in metrics.keys() & all_metrics.keys():
        if key.startswith(("actor/", "trained/", "batch/", "reward/")) and tolerance < 0.01:
            assert metrics[key] == pytest.approx(all_metrics[key], rel=1e-3, abs=1e-5), key


@pytest.mark.deepspeed
def test_two_ranks_take_the_same_updates(tiny_config, base):
    settings = ("algorithm=raftpp", *TWO_RANKS)
    _, expected = two_steps(tiny_config(*settings, SCORE_ALL), base)
    _, found = two_steps(tiny_config(*settings, SPARING), base)
    for key in (keys.ACTOR_GRAD_NORM, keys.ACTOR_KL_LOSS, keys.ACTOR_PG_LOSS):
        assert found[key] == pytest.approx(expected[key], rel=1e-2)
    _, alone = two_steps(tiny_config("algorithm=raftpp", "rollout=transformers", SPARING), base)
    for key in (keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K3, keys.ROLLOUT_KL_K3_ERROR):
        assert found[key] == pytest.approx(alone[key], rel=1e-2), "one rank measures the same sample"


def scored_responses(config, base):
    """How many responses each model has scored in a step, and the step's metrics."""
    counts = {Scoring.policy: 0, Scoring.reference: 0}
    with built(config, base) as parts:
        score = parts.engine.score

        def counted(rollouts, models=Scoring.both):
            for model in models:
                counts[model] += len(rollouts)
            return score(rollouts, models)

        parts.engine.score = counted
        return counts, train_step(1, parts, TrialProgress(), lambda doing: None)


def test_one_update_without_a_kl_loss_scores_only_the_sample(tiny_config, base):
    config = tiny_config(*PLAIN, "algorithm=grpo", NO_KL, "trainer.updates_per_step=1", SPARING)
    counts, metrics = scored_responses(config, base)
    assert counts == {Scoring.policy: 16, Scoring.reference: 16}
    assert keys.ACTOR_KL_LOSS not in metrics, "it was not measured, so it is not 0"
    assert metrics[keys.ACTOR_RATIO_MAX] == pytest.approx(1, abs=1e-4)


def test_rejected_responses_need_no_pass(tiny_config, base):
    counts, metrics = scored_responses(tiny_config(*PLAIN, "algorithm=raftpp", SPARING), base)
    kept = round(32 * metrics[keys.BATCH_KEPT])
    assert 0 < kept < 24
    assert kept <= counts[Scoring.reference] <= kept + 16
    assert counts[Scoring.policy] < counts[Scoring.reference]


def test_all_variants_measure_the_same_sample(tiny_config, base, module):
    module("reads", "def method(step):\n    groups = step.assign(step.sample())\n    step.update(groups)\n"
           "    step.log(shortest=min(len(each.ref_logprobs) for group in groups for each in group))")  # fmt: skip
    variants = ("algorithm=grpo", "algorithm=raftpp", "algorithm=dapo", "algorithm=ppo", "algorithm.step=reads:method")
    found = [scored_responses(tiny_config("rollout=transformers", variant, SPARING), base)[1] for variant in variants]
    for key in (keys.ROLLOUT_ENTROPY, keys.ROLLOUT_ENTROPY_ERROR):
        assert [metrics[key] for metrics in found] == pytest.approx([found[0][key]] * 5, rel=1e-4)
    assert found[-1]["method/shortest"] >= 1, "a step function has all scores"
    of_all = scored_responses(tiny_config("rollout=transformers", SCORE_ALL), base)[1]
    assert of_all[keys.ROLLOUT_ENTROPY] != pytest.approx(found[0][keys.ROLLOUT_ENTROPY], rel=1e-4)
    assert keys.ROLLOUT_ENTROPY_ERROR not in of_all


def test_a_trial_with_both_savings_resumes_to_the_same_bytes(tiny_config, bases_dir, tmp_path):
    config = tiny_config("algorithm=dapo", "trainer.steps=5", SPARING, "rollout.resample_ahead=true")
    whole, parts = run(config, tmp_path / "whole", bases_dir), resumed(config, tmp_path / "parts", bases_dir)
    assert (numbers(parts), policy(parts)) == (numbers(whole), policy(whole))


def test_old_samples_get_all_scores(tiny_config):
    config = tiny_config(SPARING)
    assert not uses_partial_scoring(replace(config, rollout=replace(config.rollout, refresh_every=2)))


@pytest.mark.parametrize("value", ["0", "-0.5", "1.0", "2.5", "half", "true"])
def test_a_sample_that_is_neither_is_rejected(value, tiny_config):
    with pytest.raises(ConfigError, match="score_problems"):
        tiny_config(f"rollout.score_problems={value}")


def test_by_default_the_base_model_scores_16_responses_and_entropy_is_exact(tiny_config, base):
    settings = ("rollout=native", "algorithm=grpo", NO_KL)
    counts, metrics = scored_responses(tiny_config(*settings), base)
    assert counts == {Scoring.policy: 16, Scoring.reference: 16}, "the policy scores them to check the sampler"
    _, of_all = scored_responses(tiny_config(*settings, SCORE_ALL), base)
    assert metrics[keys.ROLLOUT_ENTROPY] == pytest.approx(of_all[keys.ROLLOUT_ENTROPY], rel=1e-5)
    assert metrics[keys.ROLLOUT_ENTROPY_ERROR] == 0


READS_REFERENCE = """
import copy, dataclasses, pickle

def method(step):
    groups = step.sample()
    step.update(step.assign(groups))
    step.log(reference=sum({read}.ref_logprobs.sum().item() for group in groups for response in group))
"""


@pytest.mark.parametrize(
    "read",
    ["response", "copy.deepcopy(response)", "dataclasses.replace(response)", "pickle.loads(pickle.dumps(response))"],
)
def test_a_step_function_that_reads_the_reference_after_an_update_gets_it(read, tiny_config, base, module):
    module("reads", READS_REFERENCE.format(read=read))
    settings = ("algorithm.step=reads:method", NO_KL, "optim.lr=0.01")
    counts, metrics = scored_responses(tiny_config(*settings), base)
    _, expected = scored_responses(tiny_config(*settings, SCORE_ALL), base)
    assert metrics["method/reference"] == pytest.approx(expected["method/reference"], rel=1e-5)
    assert counts[Scoring.reference] == 32


def test_a_step_function_that_does_not_read_the_reference_does_not_pay_for_it(tiny_config, base, module):
    module("plain", "def method(step):\n    step.update(step.assign(step.sample()))\n")
    settings = (*PLAIN, "algorithm.step=plain:method", NO_KL)
    assert scored_responses(tiny_config(*settings), base)[0][Scoring.reference] == 16
    (found, _), (expected, _) = (two_steps(tiny_config(*settings, *more), base) for more in ((), (SCORE_ALL,)))
    assert (found - expected).norm() <= 1e-4 * expected.norm()


@pytest.mark.parametrize(
    "settings", [["algorithm=grpo"], ["algorithm=raftpp"], ["algorithm=reinforce", NO_KL]], ids=" ".join
)
def test_a_step_function_that_repeats_the_built_in_step_gives_the_same_bits(settings, tiny_config, base, module):
    module("plain", "def method(step):\n    step.update(step.assign(step.sample()))\n")
    expected, expected_metrics = two_steps(tiny_config("rollout=native", *settings), base)
    found, metrics = two_steps(tiny_config("rollout=native", "algorithm.step=plain:method", *settings), base)
    assert torch.equal(found, expected)
    for key in (keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K1, keys.ACTOR_GRAD_NORM):
        assert metrics[key] == expected_metrics[key]


def test_a_kl_penalty_that_only_a_call_asks_for_covers_all_responses(tiny_config, base, module):
    module("penalized", "def method(step):\n    step.update(step.assign(step.sample(), kl_reward_coef=0.5))\n")
    settings = (*PLAIN, "algorithm.step=penalized:method", NO_KL)
    (_, found), (_, expected) = (two_steps(tiny_config(*settings, *more), base) for more in ((), (SCORE_ALL,)))
    assert expected[keys.REWARD_KL_PENALTY] != 0
    assert found[keys.REWARD_KL_PENALTY] == pytest.approx(expected[keys.REWARD_KL_PENALTY], rel=1e-2)
