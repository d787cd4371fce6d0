"""Tests custom functions on a tiny batch before a trial starts, so that mistakes are found at once."""

from __future__ import annotations

import traceback
from collections.abc import Callable, Iterable
from dataclasses import replace
from pathlib import Path
from textwrap import shorten
from typing import Any, TypeVar

import torch

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.custom import CustomFunction, advantage_function, custom_advantages, loss_function
from minrl.trainer.algorithm.custom_loss import custom_metrics, terms_of
from minrl.trainer.config import AlgorithmConfig
from minrl.trainer.rollout import Group, Problem, Rollout, Verdict

LENGTHS = (6, 4, 2, 5)
ADVANTAGES = (1.0, -1.0, 0.5, -0.5)
LONGEST = 200  # characters of an error message, because torch lists everything that it would accept
MOVED = (0.0, 0.0, 0.3, 0.3)  # deviation of log pi - log pi_old: the first two responses are on-policy

_LEARNS: dict[tuple[Callable[..., Any], str], bool] = {}  # by function and arguments: `learns_without_advantage`

_LOGGED = {value for value in vars(keys).values() if isinstance(value, str)} - {keys.ACTOR_PG_CLIPFRAC}

Found = TypeVar("Found")


def check_functions(algorithm: AlgorithmConfig, sizes: Iterable[int]) -> None:
    """Raises a one-line `ConfigError` for a custom advantage or loss that cannot be used for training.

    sizes: the group size in training, then in evaluations, whose samples have advantages too.
    """
    if algorithm.advantage is not None:
        _check_advantage(algorithm, list(dict.fromkeys(sizes)))
    if algorithm.loss is not None:
        _check_loss(loss_function(algorithm))


def _check_names(function: CustomFunction, metrics: Iterable[str]) -> None:
    for name in metrics:
        if name in _LOGGED:
            raise ConfigError(f"{function.given}: minrl logs {name} itself, so give your metric another name")


def learns_without_advantage(algorithm: AlgorithmConfig) -> bool:
    """Whether the custom loss has a gradient on responses with advantage 0. The built-in loss has none."""
    function = loss_function(algorithm)
    if function.compares_responses:
        return True
    key = (function.function, repr(function.arguments))
    if key not in _LEARNS:
        batch = _batch()
        gradient = _gradient(terms_of(function, replace(batch, advantages=torch.zeros_like(batch.mask))).loss, batch)
        _LEARNS[key] = gradient is not None and bool(gradient.any())
    return _LEARNS[key]


def _check_advantage(algorithm: AlgorithmConfig, sizes: list[int]) -> None:
    function = advantage_function(algorithm)
    for n in sizes:
        groups = [_group(correct, n) for correct in range(n + 1)]
        rewards = [[1.0] * correct + [-1.0] * (n - correct) for correct in range(n + 1)]
        greedy = [1.0 if function.needs_greedy and n == sizes[0] else None] * len(groups)
        on = f", for a group of {n}" + ("" if n == sizes[0] else " (evaluation.k), whose advantages are recorded")
        found, metrics = _tried(function, lambda: custom_advantages(groups, rewards, greedy, algorithm), on)  # noqa: B023
        _check_names(function, map(keys.batch, {name for logged in metrics for name in logged}))
        if n == sizes[0] and n > 1 and not any(map(any, found)):
            raise ConfigError(f"{function.given} gives every response the advantage 0, so nothing would be learned")


def _check_loss(function: CustomFunction) -> None:
    batch = _batch()
    terms = _tried(function, lambda: terms_of(function, batch))
    _check_names(function, map(keys.actor, custom_metrics({name: 1.0 for name in terms.totals})))
    loss = terms.loss
    on_tokens = batch.mask > 0
    if not loss[on_tokens].isfinite().all():
        raise ConfigError(f"{function.given} returned NaN or infinity on a batch of ordinary log-probabilities")
    gradient = _gradient(loss, batch)
    if gradient is None or not gradient.any():
        raise ConfigError(
            f"{function.given} has no gradient: compute it from batch.logprobs, without detach(), item() or no_grad()"
        )
    if not gradient.isfinite().all():
        raise ConfigError(f"{function.given} has a gradient of NaN or infinity, perhaps where batch.mask is 0")
    if function.compares_responses:
        return
    halves = [_tried(function, lambda: terms_of(function, _rows(batch, rows))).loss for rows in ([0, 1], [2, 3])]  # noqa: B023
    if not torch.allclose(torch.cat(halves)[on_tokens], loss[on_tokens], atol=1e-5):
        raise ConfigError(
            f"{function.given} gives a response a loss that depends on other responses: put @compares_responses (from "
            "minrl) above the function, so that it is given the whole mini-batch"
        )


def _gradient(loss: torch.Tensor, batch: LossInputs) -> torch.Tensor | None:
    if not loss.requires_grad:
        return None
    total = (loss * batch.mask).sum()
    return torch.autograd.grad(total, batch.logprobs, allow_unused=True)[0]


def _batch() -> LossInputs:
    """Four responses with ordinary log-probabilities, always the same."""
    draw = torch.Generator().manual_seed(0)
    mask = (torch.arange(max(LENGTHS)) < torch.tensor(LENGTHS)[:, None]).float()
    logprobs = -3 * torch.rand(mask.shape, generator=draw) * mask
    moved = torch.randn(mask.shape, generator=draw) * torch.tensor(MOVED)[:, None] * mask
    away = torch.randn(mask.shape, generator=draw) * 0.1 * mask
    advantages = torch.tensor(ADVANTAGES)[:, None] * mask
    return LossInputs(
        logprobs.requires_grad_(), (logprobs - moved).detach(), (logprobs - away).detach(), advantages, mask
    )


def _rows(batch: LossInputs, rows: list[int]) -> LossInputs:
    return LossInputs(*(getattr(batch, name)[rows] for name in LossInputs.__slots__))


def _group(correct: int, n: int) -> Group:
    problem = Problem("tried", "1 + 1 = ", "2", "set", "level")
    rollouts = tuple(Rollout(problem, i, (1, 2), tuple(range(3, 5 + i)), "2", "stop") for i in range(n))
    verdicts = (Verdict.correct,) * correct + (Verdict.wrong,) * (n - correct)
    return Group(problem, rollouts, verdicts, (1.0,) * correct + (0.0,) * (n - correct))


def _tried(function: CustomFunction, call: Callable[[], Found], on: str = "") -> Found:
    """The result of `call`.

    An error in the function becomes a one-line `ConfigError` with the place in the user's file.

    `on` describes the inputs if there are several kinds.
    """
    try:
        return call()
    except ConfigError:
        raise
    except Exception as error:
        file = function.function.__code__.co_filename if hasattr(function.function, "__code__") else ""
        lines = [frame.lineno for frame in traceback.extract_tb(error.__traceback__) if frame.filename == file]
        where = f" in {Path(file).name}, line {lines[-1]}" if lines else ""
        said = shorten(" ".join(str(error).split()), LONGEST, placeholder=" ...")
        raise ConfigError(f"{function.given} raised {type(error).__name__}{where}{on}: {said}") from error
