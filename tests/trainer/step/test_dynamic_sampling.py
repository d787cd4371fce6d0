"""Dynamic sampling by hand: which problems are tried for free places, what is found, and what it costs.

Two responses to each of twelve problems: those to a problem below 4 are of both kinds, any others all wrong. A response
to problem p has p + 1 tokens.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any, cast

import pytest

from minrl.core import keys
from minrl.core.seeds import derive
from minrl.trainer.algorithm.advantage import assign
from minrl.trainer.config import TrialConfig
from minrl.trainer.parts import Parts
from minrl.trainer.rollout import Group, Problem, Rollout, Verdict
from minrl.trainer.step.dynamic_sampling import Resampled, resample
from minrl.trainer.tasks.order import ProblemOrder
from minrl.trainer.tasks.verify import verify

Compose = Callable[..., TrialConfig]
PROBLEMS = [Problem(str(i), f"{i}=", "", "set", "level") for i in range(12)]
MIXED = 4


@dataclass
class Lab:
    """Task and generator at once, which remembers what it was asked."""

    asked: list[tuple[list[int], int]] = field(default_factory=list)
    phases: list[str] = field(default_factory=list)

    def sample(self, problems: Sequence[Problem], n: int, seed: int) -> list[list[Rollout]]:
        self.asked.append(([int(problem.id) for problem in problems], seed))
        return [[Rollout(p, i, (1,), (9,) * (int(p.id) + 1), str(i), "stop") for i in range(n)] for p in problems]

    def verify(self, problem: Problem, response: str) -> Verdict:
        return Verdict.correct if int(problem.id) < MIXED and response == "0" else Verdict.wrong

    @contextmanager
    def clock(self, phase: str) -> Iterator[None]:
        self.phases.append(phase)
        yield

    def resample(self, step: int, config: TrialConfig) -> tuple[list[Group], Resampled]:
        """Of the step's own groups, and what came of them."""
        order = ProblemOrder(PROBLEMS, config.rollout.prompts_per_step, config.seed)
        parts = Parts(config, cast(Any, self), order, cast(Any, self), cast(Any, None))
        groups = verify(parts.task, self.sample(order.batch(step), config.rollout.n, 0))
        self.asked.clear()
        return groups, resample(step, groups, parts, self.clock)


@pytest.fixture
def configured(tiny_config: Compose) -> Compose:
    sizes = ("rollout.prompts_per_step=4", "rollout.n=2", "trainer.updates_per_step=2")
    return lambda *overrides: tiny_config("algorithm=dapo", *sizes, *overrides)


def ids(groups: Sequence[Group]) -> list[int]:
    return [int(group.problem.id) for group in groups]


@pytest.mark.parametrize("step", range(1, 7))
def test_free_places_are_filled_in_order_by_what_the_filter_lets_pass(step: int, configured: Compose) -> None:
    """Each round tries the next of `order.further`, as many as places are free, with a seed of its own."""
    lab, config = Lab(), configured("seed=3")
    groups, found = lab.resample(step, config)
    free = [place for place, problem in enumerate(ids(groups)) if problem >= MIXED]
    waiting = ids_of_further(step, config)
    expected, tried = list[int](), 0
    for attempt in range(1, 11):
        missing = len(free) - len(expected)
        problems = waiting[tried : tried + missing]
        if not problems:
            break
        assert lab.asked[attempt - 1] == (problems, derive(3, "rollout", step, attempt))
        expected += [problem for problem in problems if problem < MIXED]
        tried += len(problems)
    assert len(lab.asked) == attempt - 1
    assert ids(found.groups) == expected
    assert found.places == tuple(free[: len(expected)])
    assert found.tokens == sum(2 * (problem + 1) for problem in waiting[:tried])
    assert found.metrics == {
        keys.BATCH_FURTHER_PROMPTS: tried,
        keys.BATCH_UNFILLED: (len(free) - len(expected)) / 4,
    }
    assert lab.phases == ["sample", "verify"] * len(lab.asked)


def ids_of_further(step: int, config: TrialConfig) -> list[int]:
    return [int(problem.id) for problem in ProblemOrder(PROBLEMS, 4, config.seed).further(step)]


@pytest.mark.long
def test_rounds_are_bounded_and_so_are_the_problems(configured: Compose) -> None:
    """Of 12 problems 4 are of use, in any order: where all are tried no more can be found."""
    for step in range(1, 10):
        one, ten = Lab(), Lab()
        groups, short = one.resample(step, configured("algorithm.resample_rounds=1"))
        _, long = ten.resample(step, configured())
        assert len(one.asked) <= 1
        assert ids(long.groups)[: len(short.groups)] == ids(short.groups)
        own = sum(problem < MIXED for problem in ids(groups))
        assert own + len(long.groups) == 4, "a full batch, for there are just enough"
        assert long.metrics[keys.BATCH_UNFILLED] == 0


def test_a_variant_that_does_not_ask_for_it_samples_nothing_more(configured: Compose) -> None:
    lab = Lab()
    dropping = configured("algorithm.rejected=drop", "algorithm.resample_rounds=null")
    assert lab.resample(1, dropping)[1] == Resampled()
    assert (lab.asked, lab.phases) == ([], [])


def test_dynamic_sampling_and_advantages_see_the_same_random_rewards(configured: Compose) -> None:
    config, replaced = configured("algorithm.random_reward=0.5"), 0
    for step in range(1, 7):
        groups, found = Lab().resample(step, config)
        credits = assign([*groups, *found.groups], config.algorithm, derive(config.seed, "assign", step))
        rejected = [place for place, credit in enumerate(credits[: len(groups)]) if not any(credit.kept)]
        assert list(found.places) == rejected[: len(found.groups)]
        assert all(min(credit.rewards) < max(credit.rewards) for credit in credits[len(groups) :])
        replaced += sum(group.all_wrong for group in found.groups)
    assert replaced > 0
