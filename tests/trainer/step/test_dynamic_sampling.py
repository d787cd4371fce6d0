"""Dynamic sampling by hand: which problems are tried for free places, what is found, and what it costs.

Two responses to each of twelve problems: those to a problem below 4 are of both kinds, any others all wrong. A response
to problem p has p + 1 tokens.
"""

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, cast

import pytest
import torch

from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.rollout import Problem, Rollout, Scores, Verdict
from minrl.core.seeds import derive_seed
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.loop import begin_step
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.interface import Step

Compose = Callable[..., TrialConfig]
PROBLEMS = [Problem(str(i), f"{i}=", "", "set", "level") for i in range(12)]
MIXED = 4
AHEAD = "rollout.resample_ahead=true"


@dataclass
class Lab:
    """Task, generator and engine at once, which remembers what it was asked."""

    asked: list[tuple[list[int], int]] = field(default_factory=list)

    def sample(self, problems: Sequence[Problem], n: int, seed: int, sampling=None) -> list[list[Rollout]]:
        self.asked.append(([int(problem.id) for problem in problems], seed))
        return [[Rollout(p, i, (1,), (9,) * (int(p.id) + 1), str(i), "stop") for i in range(n)] for p in problems]

    def verify(self, problem: Problem, response: str) -> Verdict:
        return Verdict.correct if int(problem.id) < MIXED and response == "0" else Verdict.wrong

    def score(self, rollouts: Sequence[Rollout]) -> Scores:
        zeros = [torch.zeros(len(rollout.response_ids)) for rollout in rollouts]
        return Scores(zeros, zeros, zeros)

    def resample(self, number: int, config: TrialConfig) -> SimpleNamespace:
        """The step's own problems, and the groups that it trains on. `asked` then has only the further calls."""
        order = ProblemOrder(PROBLEMS, config.rollout.prompts_per_step, config.seed)
        parts = TrialComponents(config, cast(Any, self), order, cast(Any, self), cast(Any, self))
        tally = begin_step(number, parts, TrialProgress(), lambda doing: None)
        step, collector = Step(parts, tally), tally.collector
        groups = step.assign(step.sample())
        own, _ = self.asked.pop(0)
        problems = [int(group[0].problem.id) for group in groups]
        replaced = {place: problem for place, problem in enumerate(problems) if problem != own[place]}
        further = collector.tokens - sum(2 * (problem + 1) for problem in own)
        return SimpleNamespace(own=own, groups=groups, replaced=replaced, tokens=further, metrics=collector.metrics)


@pytest.fixture
def configured(tiny_config: Compose) -> Compose:
    sizes = ("rollout.prompts_per_step=4", "rollout.n=2", "trainer.updates_per_step=2")
    return lambda *overrides: tiny_config("algorithm=dapo", *sizes, *overrides)


@pytest.mark.parametrize("step", range(1, 7))
def test_rejected_groups_are_replaced_in_order_by_groups_that_pass(step: int, configured: Compose) -> None:
    """Each round tries the next of `order.resampling_candidates`, as many as places are free, with a seed of its
    own.
    """
    lab, config = Lab(), configured("seed=3")
    found = lab.resample(step, config)
    free = [place for place, problem in enumerate(found.own) if problem >= MIXED]
    waiting = ids_of_further(step, config)
    expected, tried = list[int](), 0
    for attempt in range(1, 11):
        missing = len(free) - len(expected)
        problems = waiting[tried : tried + missing]
        if not problems:
            break
        assert lab.asked[attempt - 1] == (problems, derive_seed(3, "rollout", step, attempt))
        expected += [problem for problem in problems if problem < MIXED]
        tried += len(problems)
    assert len(lab.asked) == attempt - 1
    assert found.replaced == dict(zip(free, expected, strict=False))
    assert found.tokens == sum(2 * (problem + 1) for problem in waiting[:tried])
    assert found.metrics == {
        keys.BATCH_FURTHER_PROMPTS: tried,
        keys.BATCH_UNFILLED: (len(free) - len(expected)) / 4,
    }


def ids_of_further(step: int, config: TrialConfig) -> list[int]:
    return [int(problem.id) for problem in ProblemOrder(PROBLEMS, 4, config.seed).resampling_candidates(step)]


@pytest.mark.long
def test_rounds_are_bounded_and_so_are_the_problems(configured: Compose) -> None:
    """Of 12 problems 4 are of use, in any order: where all are tried no more can be found."""
    for step in range(1, 10):
        one, ten = Lab(), Lab()
        short = one.resample(step, configured("algorithm.resample_rounds=1"))
        long = ten.resample(step, configured())
        assert len(one.asked) <= 1
        assert short.replaced.items() <= long.replaced.items()
        own = sum(problem < MIXED for problem in long.own)
        assert own + len(long.replaced) == 4, "a full batch, for there are just enough"
        assert long.metrics[keys.BATCH_UNFILLED] == 0


def test_without_dynamic_sampling_no_extra_problem_is_sampled(configured: Compose) -> None:
    lab = Lab()
    dropping = configured("algorithm.rejected=drop", "algorithm.resample_rounds=null")
    found = lab.resample(1, dropping)
    assert (found.replaced, found.tokens, found.metrics, lab.asked) == ({}, 0, {}, [])


def test_dynamic_sampling_and_advantages_see_the_same_random_rewards(configured: Compose) -> None:
    config, replaced = configured("algorithm.random_reward=0.5"), 0
    for step in range(1, 7):
        found = Lab().resample(step, config)
        rejected = [group for group in found.groups if all(each.advantage is None for each in group)]
        assert len(rejected) == 4 * found.metrics[keys.BATCH_UNFILLED]
        assert all({each.reward for each in found.groups[place]} == {-1, 1} for place in found.replaced)
        replaced += sum(problem >= MIXED for problem in found.replaced.values())
    assert replaced > 0


# --- asking ahead -----------------------------------------------------------------------------------------------------


@dataclass
class Coin(Lab):
    """Each problem passes the filter with this probability."""

    rate: float = 0.5

    def sample(self, problems, n, seed, sampling=None):
        self.asked.append(([int(problem.id) for problem in problems], seed))
        return [[Rollout(p, i, (1,), (9,), str(i), "stop") for i in range(n)] for p in problems]

    def verify(self, problem, response):
        passes = random.Random(problem.id).random() < self.rate
        return Verdict.correct if passes and response == "0" else Verdict.wrong


def calls_and_problems(rate, config, steps):
    """The calls and the problems of an average step, and the problems that each step trains on."""
    lab, progress, trained = Coin(rate=rate), TrialProgress(), []
    order = ProblemOrder([Problem(str(i), f"{i}=", "", "set", "level") for i in range(2000)], 64, config.seed)
    parts = TrialComponents(config, cast(Any, lab), order, cast(Any, lab), cast(Any, lab))
    for number in range(1, steps + 1):
        tally = begin_step(number, parts, progress, lambda doing: None)
        trained.append([group[0].problem.id for group in Step(parts, tally).sample()])
        assert tally.collector.responses == 2 * (64 + tally.collector.metrics[keys.BATCH_FURTHER_PROMPTS])
    return len(lab.asked) / steps, sum(len(problems) for problems, _ in lab.asked) / steps, trained


def test_asking_ahead_trains_on_the_same_problems_with_at_most_two_calls(tiny_config):
    settings = ("algorithm=dapo", "rollout.prompts_per_step=64", "rollout.n=2", "algorithm.resample_rounds=30")
    calls, problems, expected = calls_and_problems(0.5, tiny_config(*settings), 30)
    assert calls > 6
    calls_ahead, problems_ahead, trained = calls_and_problems(0.5, tiny_config(*settings, AHEAD), 30)
    assert trained == expected
    assert calls_ahead < 1.8
    assert problems < problems_ahead < 1.15 * problems


def test_asking_ahead_is_bounded_if_no_group_passes(tiny_config):
    settings = ("algorithm=dapo", "rollout.prompts_per_step=64", "rollout.n=2", "algorithm.resample_rounds=3", AHEAD)
    _, problems, _ = calls_and_problems(0.0, tiny_config(*settings), 3)
    assert problems == 64 + 3 * 64
