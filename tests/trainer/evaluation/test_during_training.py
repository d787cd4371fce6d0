from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest
import torch

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.rollout import Group
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.engines.torch_engine import TorchEngine
from minrl.trainer.evaluation.during_training import HeldoutEvaluation, _compute_accuracy_metrics, evaluate_heldout
from minrl.trainer.models.build import load_policy, load_tokenizer
from minrl.trainer.rewards.accuracy import compute_accuracy_metrics, compute_pass_at_k_curve, estimate_pass_at_k
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from tests.hot_path import build_transformers


@pytest.mark.parametrize(
    ("n", "correct", "k", "expected"),
    [
        (4, 0, 1, 0.0),
        (4, 1, 1, 0.25),
        (4, 3, 1, 0.75),
        (4, 1, 2, 0.5),  # 1 - C(3, 2) / C(4, 2) = 1 - 3 / 6
        (4, 2, 2, 5 / 6),  # 1 - 1 / 6
        (4, 3, 2, 1.0),  # two wrong ones are not there to be drawn
        (5, 2, 3, 0.9),  # 1 - C(3, 3) / C(5, 3) = 1 - 1 / 10
        (16, 4, 8, 1 - 495 / 12870),
        (4, 1, 4, 1.0),
        (4, 0, 4, 0.0),
    ],
)
def test_pass_at_k_by_hand(n: int, correct: int, k: int, expected: float) -> None:
    assert estimate_pass_at_k(n, correct, k) == pytest.approx(expected, abs=1e-12)


def test_accuracy_averages_over_problems(make_group: Callable[..., Group]) -> None:
    groups = [make_group(0), make_group(1), make_group(4)]
    assert compute_accuracy_metrics(groups, 4) == pytest.approx({"average_at_4": 5 / 12, "pass_at_4": 2 / 3})
    assert compute_accuracy_metrics(groups, 2) == pytest.approx({"average_at_2": 5 / 12, "pass_at_2": 0.5})


def test_the_curve_of_pass_at_k_has_the_powers_of_two_and_k(make_group: Callable[..., Group]) -> None:
    groups = [make_group(1), make_group(0)]
    # One correct of four: 1 - C(3, 2) / C(4, 2) = 1/2, 1 - C(3, 3) / C(4, 3) = 3/4
    assert compute_pass_at_k_curve(groups, 3) == pytest.approx({"pass_at_2": 1 / 4, "pass_at_3": 3 / 8})
    assert compute_pass_at_k_curve(groups, 4) == pytest.approx({"pass_at_2": 1 / 4, "pass_at_4": 1 / 2})


@pytest.fixture(scope="module")
def measured(tiny_config: Callable[..., TrialConfig], bases_dir: Path) -> Callable[[int | None], HeldoutEvaluation]:
    """Evaluates the base, scoring all problems or as many as are given."""
    config = tiny_config("rollout.max_tokens_in_flight=200")  # several generation batches
    base = ensure_base_model(config, bases_dir)
    policy, reference = load_policy(base, torch.float32), load_policy(base, torch.float32)
    engine = TorchEngine(policy, reference, config.engine, config.optim, 8, torch.device("cpu"))
    generator = build_transformers(policy, load_tokenizer(base), config.rollout)
    task = load_task(config.task)

    def measure(scored: int | None) -> HeldoutEvaluation:
        asked = replace(config, evaluation=replace(config.evaluation, k=4, score_problems=scored))
        return evaluate_heldout(generator, engine, task, task.heldout(), 0, asked)

    return measure


@pytest.fixture(scope="module")
def evaluation(measured: Callable[[int | None], HeldoutEvaluation]) -> HeldoutEvaluation:
    return measured(None)


def test_sets_and_levels_add_up_to_all(evaluation: HeldoutEvaluation) -> None:
    groups, metrics = evaluation.groups, evaluation.metrics
    average = keys.average_at(4)
    for name in {group.problem.split_set for group in groups}:
        members = [group for group in groups if group.problem.split_set == name]
        expected = sum(group.num_correct for group in members) / (4 * len(members))
        assert metrics[keys.val_key(name, average)] == pytest.approx(expected)
        assert metrics[keys.val_key(name, keys.pass_at(4))] == pytest.approx(
            sum(group.num_correct > 0 for group in members) / len(members)
        )
    assert metrics[keys.val_key("level_one", average)] == metrics[keys.val_key("within_reach", average)]
    assert metrics[keys.val_key("level_far2", average)] == metrics[keys.val_key("out_of_reach", average)]
    assert metrics[keys.val_key("all", average)] == pytest.approx(
        sum(group.num_correct for group in groups) / (4 * len(groups))
    )


def test_entropy_is_the_mean_over_the_tokens_of_the_set(evaluation: HeldoutEvaluation) -> None:
    rows = [
        4 * number + i
        for number, group in enumerate(evaluation.groups)
        if group.problem.split_set == "out_of_reach"
        for i in range(4)
    ]
    entropies = torch.cat([evaluation.scores.entropies[row] for row in rows])
    assert evaluation.metrics[keys.val_key("out_of_reach", "entropy")] == pytest.approx(
        entropies.mean().item(), abs=1e-6
    )
    assert evaluation.metrics[keys.val_key("all", "kl_k3")] == 0, "the policy still is the base"


def test_a_subset_that_is_scored_is_spread_evenly_and_changes_no_accuracy(
    measured: Callable[[int | None], HeldoutEvaluation], evaluation: HeldoutEvaluation
) -> None:
    some = measured(5)
    count = len(evaluation.groups)
    rows = [number * count // 5 for number in range(5)]
    assert [group.problem for group in some.scored] == [evaluation.groups[row].problem for row in rows]
    assert len(some.scores.logprobs) == 20
    entropies = torch.cat([evaluation.scores.entropies[4 * row + i] for row in rows for i in range(4)])
    assert some.metrics[keys.val_key("all", "entropy")] == pytest.approx(entropies.mean().item(), abs=1e-5)
    unequal = {key for key, value in some.metrics.items() if value != evaluation.metrics[key]}
    assert all(key.endswith(("/entropy", "/kl_k3")) for key in unequal)
    assert measured(10_000).metrics == evaluation.metrics


def test_responses_end_with_the_end_of_sequence_or_at_the_maximal_length(evaluation: HeldoutEvaluation) -> None:
    for group in evaluation.groups:
        assert [rollout.sample_index for rollout in group.rollouts] == [0, 1, 2, 3]
        for rollout in group.rollouts:
            ended = rollout.response_ids[-1] == 1  # <eos>
            assert rollout.finish_reason == ("stop" if ended else "length")
            assert 1 not in rollout.response_ids[:-1]
            assert ended or len(rollout.response_ids) == 8


def test_scores_are_reported_by_set_where_the_task_grades(make_group: Callable[..., Group]) -> None:
    graded = [
        replace(make_group(1), scores=(1.0, 0.5, 0.0, 0.0)),
        replace(make_group(0), scores=(0.25, 0.25, 0.0, 0.0)),
    ]
    assert _compute_accuracy_metrics(graded, 4)[keys.val_key("all", "score")] == pytest.approx(2 / 8)
    assert keys.val_key("all", "score") not in _compute_accuracy_metrics([make_group(1)], 4)
