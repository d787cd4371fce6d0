"""Gradients of verl's, TRL's and Minimal-RL's own losses, and those of the settings that stand for them here.

other_trainers.npz holds two random batches, 6 groups of 4 responses up to 12 tokens long (in x00 with extreme ratios),
and the gradients with respect to the log-probabilities that verl 0.9.1, TRL 1.16.0 and RLHFlow/Minimal-RL gave on them.
other_trainers.json names the settings.
"""

import json
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch

from minrl.config import AlgorithmConfig
from minrl.config.compose import compose
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.algorithm.loss import loss_aggregation_weights
from minrl.trainer.algorithm.mini_batches import split_into_mini_batches
from minrl.trainer.algorithm.smoke_test import check_custom_functions
from minrl.trainer.engines.policy_loss import compute_policy_loss

HERE = Path(__file__).parent
ROWS: dict[str, dict[str, Any]] = json.loads((HERE / "other_trainers.json").read_text())
LONGEST = 16  # the limit that loss_agg_mode=constant divides by


@cache
def numbers() -> dict[str, np.ndarray[Any, Any]]:
    with np.load(HERE / "other_trainers.npz") as found:
        return dict(found)


@cache
def groups(batch: str) -> list[Group]:
    problem = Problem("p", "", "", "set", "level")
    lengths, right = (numbers()[f"{batch}_{name}"].reshape(-1, 4) for name in ("length", "right"))
    return [
        Group(
            problem,
            tuple(Rollout(problem, i, (1,), tuple(range(length)), "", "stop") for i, length in enumerate(sizes)),
            tuple(Verdict.correct if each else Verdict.wrong for each in verdicts),
        )
        for sizes, verdicts in zip(lengths, right, strict=True)
    ]


def gradient(algorithm: AlgorithmConfig, batch: str) -> torch.Tensor:
    """Of the whole loss with respect to the log-probabilities of all responses' tokens, one after the other."""
    logprobs, old, references, sampler, entropies = (
        torch.tensor(numbers()[f"{batch}_{name}"]) for name in ("logp", "old", "ref", "sampler", "ent")
    )
    logprobs.requires_grad_()
    mask = torch.arange(logprobs.shape[1]) < torch.tensor(numbers()[f"{batch}_length"])[:, None]
    [mini] = split_into_mini_batches(groups(batch), compute_advantages(groups(batch), algorithm, seed=0), updates=1)
    rows = [sample.index for sample in mini.samples]
    advantages = torch.tensor([sample.advantage for sample in mini.samples]).double()
    weights = torch.tensor(loss_aggregation_weights(mini.kept_lengths, mini.all_lengths, algorithm, LONGEST)).double()
    kept = mask[rows].double()
    inputs = LossInputs(
        logprobs[rows], old[rows], references[rows], advantages[:, None] * kept, kept, sampler[rows], entropies[rows]
    )
    compute_policy_loss(inputs, {"weights": weights[:, None] * kept}, algorithm)[0].backward()
    assert logprobs.grad is not None
    return logprobs.grad[mask]


def difference(found: torch.Tensor, row: str, batch: str) -> float:
    """The largest one, as a share of the largest gradient."""
    expected = torch.tensor(numbers()[f"{row}_{batch}"]).double()
    return float((found - expected).abs().max() / expected.abs().max())


@pytest.mark.parametrize("row", sorted(set(ROWS) - {"verl.loss_clip_cov"}))
def test_settings_give_the_gradient_of_the_other_trainer(row: str) -> None:
    algorithm = compose(ROWS[row]["settings"]).algorithm
    for batch in ROWS[row]["batches"]:
        assert difference(gradient(algorithm, batch), row, batch) < 1e-6, batch


@pytest.mark.parametrize("preset", ["cispo", "sapo", "dppo", "kl_cov", "clip_cov", "gmpo", "opo", "remax"])
def test_a_preset_of_a_custom_function_passes_the_check_before_a_trial(preset: str) -> None:
    check_custom_functions(compose([f"algorithm={preset}"]).algorithm, (4, 1))


def test_clip_cov_gives_the_gradient_of_one_of_its_random_choices(monkeypatch: pytest.MonkeyPatch) -> None:
    row = "verl.loss_clip_cov"
    algorithm = compose(ROWS[row]["settings"]).algorithm
    for batch in ROWS[row]["batches"]:
        found = []
        for choice in range(9):
            monkeypatch.setattr(torch, "randperm", lambda n, first=choice: torch.arange(n).roll(-first))
            found.append(difference(gradient(algorithm, batch), row, batch))
        assert min(found) < 1e-6, batch
    assert max(found) > 1e-3  # the last batch has several candidates
