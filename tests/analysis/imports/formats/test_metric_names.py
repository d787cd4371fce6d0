"""Metrics get minrl's names only where they mean the same."""

import numpy as np
import pytest

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.metric_names import (
    add_per_token_entropy,
    list_metric_name_warnings,
    list_post_filter_results,
    map_to_minrl_metric_names,
)

VERL = {"critic/score/mean": 0.5}
LENGTH, HELD_OUT = "response_length/mean", "val/all/average_at_1"


def run(values, name="a", **settings):
    return LoggedRun(name, "", settings, {key: (np.array([1]), np.array([float(v)])) for key, v in values.items()})


def test_versions_share_a_name_unless_one_run_has_both() -> None:
    old, new = {"completion_length": 9}, {"completions/mean_length": 9}
    assert map_to_minrl_metric_names([run(old), run(new)]) == dict.fromkeys([*old, *new], LENGTH)
    assert len(map_to_minrl_metric_names([run(old), run(old | new)])) == 1


def test_tools_share_names() -> None:
    verl = run({"critic/rewards/mean": 1, LENGTH: 9, "val-core/a/acc/mean@1": 0.5, "b/accuracy": 0.5})
    trl = run({"reward": 1, "completion_length": 9, "eval_rewards/accuracy_reward": 0.5})
    assert map_to_minrl_metric_names([verl, trl]) == {
        **dict.fromkeys(["critic/rewards/mean", "reward"], "reward/mean"),
        **dict.fromkeys(["val-core/a/acc/mean@1", "eval_rewards/accuracy_reward"], HELD_OUT),
        "completion_length": LENGTH,
    }
    assert list_metric_name_warnings([verl, trl]) == []


def test_metric_with_two_meanings_is_not_translated() -> None:
    runs = [run({"rollout/reward_mean": 1, "kl": 0.1}), run({"completion_length": 9, "kl": 0.1})]
    assert ("kl" in map_to_minrl_metric_names(runs), len(list_metric_name_warnings(runs))) == (False, 1)


def test_sums_over_tokens_are_not_translated() -> None:
    ppo = run({"objective/scores": 1, "objective/kl": 9, "objective/entropy": 40})
    assert map_to_minrl_metric_names([ppo]) == {"objective/scores": "reward/mean"}


@pytest.mark.parametrize(
    ("mode", "name", "notes"), [("token-mean", "rollout", 0), ("seq-mean-token-sum", "trained", 1)]
)
def test_the_entropy_of_verl_depends_on_the_aggregation(mode, name, notes) -> None:
    values = VERL | {"actor/entropy": 0.5, "actor/entropy_loss": 0.5}
    runs = [run(values), run(values, **{"actor_rollout_ref.actor.loss_agg_mode": mode})]
    assert (map_to_minrl_metric_names(runs), len(list_metric_name_warnings(runs))) == (
        {"actor/entropy": f"{name}/entropy"},
        notes,
    )


@pytest.mark.parametrize(("first", "notes"), [(0.45, 0), (0.2, 1)])
def test_an_unknown_aggregation_shows_in_the_first_entropy(first, notes) -> None:
    assert len(list_metric_name_warnings([run(VERL | {"actor/entropy": value}) for value in (0.5, first)])) == notes


@pytest.mark.parametrize(
    ("mode", "factor", "entropy"),
    [
        ("seq-mean-token-sum", "null", 0.25),
        ("seq-mean-token-sum-norm", "16", 4),
        ("seq-mean-token-sum-norm", "null", None),  # the divisor is each batch's longest response
        ("seq-mean-token-mean", "16", None),
    ],
)
def test_the_command_line_of_verl_gives_the_entropy_per_token(mode, factor, entropy) -> None:
    arguments = [f"actor_rollout_ref.actor.{each}" for each in (f"loss_agg_mode={mode}", f"loss_scale_factor={factor}")]
    found = add_per_token_entropy(run(VERL | {"actor/entropy": 2, "response_length_non_aborted/mean": 8}), arguments)
    values = {map_to_minrl_metric_names([found]).get(key, key): each[0] for key, (_, each) in found.metrics.items()}
    assert values.get("rollout/entropy") == entropy


def test_early_verl_measures_during_the_updates() -> None:
    runs = [run(VERL | {"actor/entropy_loss": 0.5, "actor/kl_loss": 0.1})]
    assert (map_to_minrl_metric_names(runs), len(list_metric_name_warnings(runs))) == (
        {"actor/entropy_loss": "trained/entropy"},
        2,
    )


@pytest.mark.parametrize(
    ("score", "least", "name"), [(0.4, 0, HELD_OUT), (-0.2, -1, "val/all/score"), (0.4, 0.1, "val/all/score")]
)
def test_a_test_score_may_be_a_reward(score, least, name) -> None:
    runs = [run(VERL | {"val/test_score/openai/gsm8k": score, "critic/score/min": least})]
    assert (list(map_to_minrl_metric_names(runs).values()), len(list_metric_name_warnings(runs))) == (
        [name],
        name == HELD_OUT,
    )


def test_rloo_logs_k1() -> None:
    rloo, grpo = run({"kl": 0.1}, normalize_advantages="false"), run({"kl": 0.1}, "rloo", loss_type="dapo")
    assert (map_to_minrl_metric_names([rloo]), map_to_minrl_metric_names([grpo])) == (
        {"kl": "rollout/kl_k1"},
        {"kl": "rollout/kl_k3"},
    )
    assert map_to_minrl_metric_names([rloo, grpo]) == {}
    studies = [[grpo], [rloo, grpo], [run({"kl": -0.1})], [run({"kl": 0.1}, "rloo-s0")]]
    assert [len(list_metric_name_warnings(runs)) for runs in studies] == [0, 1, 1, 1]


@pytest.mark.parametrize("turns", [1, 2])
def test_tokens_of_a_turn_are_the_length_only_with_one_turn(turns) -> None:
    names = map_to_minrl_metric_names(
        [run({"env/all/ac_tokens_per_turn": 9, "env/all/turns_per_episode": turns, "test/env/all/correct": 1})]
    )
    assert set(names.values()) == {HELD_OUT, *[LENGTH] * (turns == 1)}


@pytest.mark.parametrize(
    ("logged", "name"),
    [
        ({"critic/rewards/mean": 0.5}, "critic/rewards/mean"),
        ({"critic/rewards/mean": 0.4}, "critic/score/mean"),
        ({"critic/rewards/mean": 0.5, "actor/reward_kl_penalty": 0}, "critic/score/mean"),
    ],
)
def test_the_reward_is_that_before_the_kl_penalty(logged, name) -> None:
    assert map_to_minrl_metric_names([run(VERL | {"critic/rewards/mean": 0.5}), run(VERL | logged)]) == {
        name: "reward/mean"
    }


@pytest.mark.parametrize(
    ("reward", "least", "name", "notes"),
    [(0.3, 0.1, "val/all/score", 1), (0.3, 0, HELD_OUT, 1), (0.4, 0.1, HELD_OUT, 0)],
)
def test_an_acc_that_copies_the_reward_may_have_partial_credit(reward, least, name, notes) -> None:
    runs = [run(VERL | {"val-core/a/acc/mean@1": 0.3, "val-aux/a/reward/mean@1": reward, "critic/score/min": least})]
    assert (map_to_minrl_metric_names(runs), len(list_metric_name_warnings(runs))) == (
        {"val-core/a/acc/mean@1": name},
        notes,
    )


@pytest.mark.parametrize(
    ("key", "logged", "settings"),
    [
        ("env/all/correct", {}, {"remove_constant_reward_groups": "true"}),
        ("rollout/reward_mean", {"dynamic_filtering_pass_rate": 40}, {}),
        ("critic/rewards/mean", {"training/filter_groups/evicted_samples": 3}, {}),
        ("critic/rewards/mean", {}, {"algorithm.filter_groups.enable": "True"}),
    ],
)
def test_results_after_a_filter_keep_their_names(key, logged, settings) -> None:
    plain = run({key: 0.3, "accuracy": 0.3})
    runs = [plain, run({key: 0.5, "accuracy": 0.3} | logged, **settings)]
    assert key in map_to_minrl_metric_names([plain])
    assert (map_to_minrl_metric_names(runs), list_post_filter_results(runs)) == ({"accuracy": HELD_OUT}, [key])
    assert ["after a filter" in note for note in list_metric_name_warnings(runs)] == [True]


@pytest.mark.parametrize("is_binary", [True, False])
def test_all_wrong_groups_need_rewards_of_0_or_1(is_binary) -> None:
    penalty, agent = 0 if is_binary else 0.1, "train/agg/all/math"
    tinker = {"env/all/by_group/frac_all_bad": 0.2, "env/all/correct": 0.5, "env/all/reward/total": 0.5 - penalty}
    prime = {"solved_none": 0.2, "reward/mean": 0.5, "reward/min": penalty, "reward/max": 1}
    for values in (tinker, {f"{agent}/{key}": value for key, value in prime.items()}):
        assert ("group/all_wrong_frac" in map_to_minrl_metric_names([run(values)]).values()) == is_binary
