"""The two phases of a toy base: when the first one ends, and what is left of its skill after the second."""

from collections.abc import Callable
from pathlib import Path

import pytest
import torch

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.custom_code.task_protocols import DemonstratedTask
from minrl.trainer.models.build import build_character_tokenizer, load_policy, load_tokenizer
from minrl.trainer.trial.base_models import toy_training
from minrl.trainer.trial.base_models.ensure import ensure_base_model
from minrl.trainer.trial.base_models.sft_loss import token_counts
from minrl.trainer.trial.base_models.toy_training import (
    ToyOptimizer,
    _has_reached_target_loss,
    _iter_batches,
    _split_by_length,
)
from tests.hot_path import build_native
from tests.trainer.trial.base_models.sampled_groups import sample_groups_by_level

Compose = Callable[..., TrialConfig]


@pytest.mark.parametrize(
    ("losses", "enough", "learned"),
    [
        ([0.5] * 20, 0.6, True),
        ([0.5] * 20, 0.5, False),
        ([9.0] * 10 + [0.5] * 20, 0.6, True),
        ([9.0] * 10 + [0.5] * 19, 0.6, False),
        ([0.5] * 29, 0.6, False),
        ([0.5] * 10, 0.6, False),
        ([0.0] * 20, 0.0, False),
    ],
)
def test_first_phase_ends_by_the_mean_loss_of_twenty_steps(losses: list[float], enough: float, learned: bool) -> None:
    assert _has_reached_target_loss(losses, enough) is learned


@pytest.mark.parametrize(("enough", "skill_steps"), [(99.0, 20), (0.0, 35)])
def test_learning_rate_warms_up_stays_constant_and_decays_in_phase_two(
    enough: float, skill_steps: int, tiny_config: Compose, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    rates: list[float] = []
    told: list[tuple[int, int]] = []

    class Noted(ToyOptimizer):
        def step(self, lr: float) -> None:
            rates.append(lr)
            super().step(lr)

    monkeypatch.setattr(toy_training, "ToyOptimizer", Noted)
    recipe = (f"model.base.skill_loss={enough}", "model.base.skill_steps=35", "model.base.habit_steps=4")
    config = tiny_config(*recipe, "model.base.lr=0.01", "model.base.warmup_steps=5")
    ensure_base_model(config, tmp_path, lambda step, steps, loss: told.append((step, steps)))
    rising = [0.002, 0.004, 0.006, 0.008]
    assert rates == pytest.approx([*rising, *[0.01] * (skill_steps - 4), 0.01, 0.0075, 0.005, 0.0025])
    assert [step for step, _ in told] == list(range(1, skill_steps + 5))
    assert [steps for _, steps in told] == [39] * skill_steps + [skill_steps + 4] * 4


def test_a_loss_below_zero_is_refused() -> None:
    with pytest.raises(ConfigError, match=r"model\.base\.skill_loss=-0\.1 must not be negative"):
        compose(["model.base.skill_loss=-0.1"])


def test_halves_of_a_batch_are_all_of_it_with_the_longer_rows_first() -> None:
    task = load_task(compose([]).task)
    assert isinstance(task, DemonstratedTask)
    batch = next(_iter_batches(build_character_tokenizer(), task.demonstrations(0, 0.6), 9))
    longer, shorter = _split_by_length(batch)
    assert (len(longer), sorted(longer + shorter)) == (5, list(range(9)))
    assert min(token_counts(batch)[row] for row in longer) >= max(token_counts(batch)[row] for row in shorter)
    assert _split_by_length(batch[:1]) == [[0]]


@pytest.mark.release
@pytest.mark.long
def test_a_toy_of_the_preset_can_do_sums_and_answers_at_once_in_half_of_them(tmp_path: Path) -> None:
    """So that groups are mixed, and to write sums out is worth finding; after half the steps that were once needed."""
    config, steps = compose(["scale=tiny"]), list[int]()
    folder = ensure_base_model(config, tmp_path, lambda step, _, loss: steps.append(step))
    assert steps[-1] < 330
    by_level = sample_groups_by_level(config, folder)
    groups = [group for members in by_level.values() for group in members]
    assert not any(group.mixed for group in by_level["far2"] + by_level["far3"])
    assert 0.25 < sum(group.mixed for group in groups) / len(groups) < 0.42
    assert sum(group.all_correct for group in groups) / len(groups) < 0.04
    task = load_task(config.task)
    problems = [problem for problem in task.heldout() if problem.difficulty in ("sum2", "sum4")]
    generator = build_native(load_policy(folder, torch.float32), load_tokenizer(folder), config.rollout, torch.float32)
    sampled = [rollout for group in generator.sample(problems, 8, 0) for rollout in group]
    written = [rollout for rollout in sampled if not rollout.response.startswith("#")]
    assert 0.3 < len(written) / len(sampled) < 0.6
    for difficulty, least, most in (("sum2", 0.5, 0.85), ("sum4", 0.2, 0.5)):
        right = [
            task.verify(rollout.problem, rollout.response).name == "correct"
            for rollout in written
            if rollout.problem.difficulty == difficulty
        ]
        assert least < sum(right) / len(right) < most
