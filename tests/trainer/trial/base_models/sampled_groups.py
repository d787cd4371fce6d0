"""Samples from a saved base model, to see what it has learned."""

from pathlib import Path

import torch

from minrl.config import TrialConfig
from minrl.core.rollout import Group
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.models.build import load_policy, load_tokenizer
from minrl.trainer.rewards.grading import grade_rollouts
from tests.hot_path import build_native


def sample_groups_by_level(config: TrialConfig, folder: Path) -> dict[str, list[Group]]:
    """Four graded responses to each held-out problem."""
    task = load_task(config.task)
    sampler = build_native(load_policy(folder, torch.float32), load_tokenizer(folder), config.rollout, torch.float32)
    by_level: dict[str, list[Group]] = {}
    for group in grade_rollouts(task, sampler.sample(task.heldout(), 4, 0), config.task):
        by_level.setdefault(group.problem.difficulty, []).append(group)
    return by_level
