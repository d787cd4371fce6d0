"""Sums of a few numbers, written out step by step: a task that shows differences between algorithms on two CPU cores.

    prompt    12+7+5=
    response  12+7=19,19+5=24#24

The base model is trained on a mix of such answers and of immediate ones (``#24``), so that reinforcement learning can
quickly elicit the skill. Some levels have numbers that the base model never saw, and stay too hard. So every batch has
some groups that are all wrong, which are needed to see any effect of filtering.

Whether a prompt is held out depends only on its text. So no held-out problem can be in a training set, neither the base
model's nor the policy's.
"""

import math
import random
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property, lru_cache
from typing import ClassVar

from minrl.core.rollout import Problem, Verdict
from minrl.core.seeds import derive_seed
from minrl.trainer.models.thinking import text_after_thinking, with_usual_tags

HELD_OUT_ONE_IN = 8
MAX_PROBLEMS = 1_000_000
MAX_OPERANDS = 100
MAX_VALUE = 10_000_000  # for numbers in a sum, and for shares


@dataclass(frozen=True)
class Level:
    """One level of difficulty: sums of `operands` numbers from low to high, with `share` parts of the problems.

    The base model's training data leave out levels that are not `within_reach`.
    """

    operands: int
    low: int
    high: int
    share: float
    within_reach: bool = True

    def __post_init__(self) -> None:
        for name, minimum, maximum in (
            ("operands", 1, MAX_OPERANDS),
            ("low", 0, MAX_VALUE),
            ("high", self.low, MAX_VALUE),
        ):
            value = getattr(self, name)
            if type(value) is not int or not minimum <= value <= maximum:
                raise ValueError(f"a level's {name}={value} must be a whole number from {minimum} to {maximum:,}")
        if isinstance(self.share, bool) or not isinstance(self.share, int | float) or not 0 <= self.share <= MAX_VALUE:
            raise ValueError(f"a level's share={self.share} is not a valid share: write 1, or more than others have")
        if not isinstance(self.within_reach, bool):
            raise ValueError(f"a level's within_reach={self.within_reach} is neither true nor false")

    def max_distinct_sums(self, held_out: bool) -> float:
        """An upper limit for the number of different sums in a split: expected number plus six standard deviations."""
        sums: int = min((self.high - self.low + 1) ** self.operands, MAX_VALUE**2)
        share = 1 / HELD_OUT_ONE_IN
        return sums * (share if held_out else 1 - share) + 2 * math.sqrt(sums)


@dataclass(frozen=True)
class ArithmeticTask:
    """Generated sums. `levels` maps a level's name to its `Level` (or its fields), and `seed` determines the problems.

    They do not depend on the trial's seed: trials differ only in the order of problems. `out_of_reach` is the share of
    the training problems from levels that are not `within_reach`. It changes neither the held-out problems nor the base
    model. Without it, the levels' shares apply.
    """

    levels: Mapping[str, Mapping[str, object] | Level]
    train_problems: int
    heldout_problems: int
    seed: int = 0
    out_of_reach: float | None = None

    heldout_is_mixed: ClassVar[bool] = True
    NOT_IN_THE_BASE: ClassVar[tuple[str, ...]] = ("out_of_reach",)

    def __post_init__(self) -> None:
        for name in ("train_problems", "heldout_problems", "seed"):
            if not isinstance(getattr(self, name), int):
                raise ValueError(f"{name}={getattr(self, name)} is not a whole number")
        if not isinstance(self.levels, Mapping) or not all(
            isinstance(level, Mapping | Level) for level in self.levels.values()
        ):
            raise ValueError("levels must map names to levels, e.g. levels.sum2.operands=2")
        if not any(level.within_reach and level.share for level in self._levels.values()):
            raise ValueError("no level is within_reach: a base model would have nothing to learn from")
        check_share("out_of_reach", self.out_of_reach)
        if self.out_of_reach and not self._parts(within_reach=False):
            raise ValueError(f"out_of_reach={self.out_of_reach} needs a level with within_reach=false and a share")
        for split, count in (("train", self.train_problems), ("heldout", self.heldout_problems)):
            if not 0 < count <= MAX_PROBLEMS:
                raise ValueError(f"{split}_problems={count} must be above 0, and at most {MAX_PROBLEMS:,}")
            for name, level, wanted in self._shares(split, count):
                if wanted > level.max_distinct_sums(held_out=split == "heldout"):
                    # Searching for them would take forever.
                    raise ValueError(_describe_too_few_problems(name, wanted, split))

    @cached_property
    def _levels(self) -> dict[str, Level]:
        return {
            name: level if isinstance(level, Level) else Level(**level)  # type: ignore[arg-type]
            for name, level in self.levels.items()
        }

    def _shares(self, split: str, count: int) -> Iterator[tuple[str, Level, int]]:
        """Each level with its name, and its number of problems out of `count`."""
        total = sum(level.share for level in self._levels.values())
        for name, level in self._levels.items():
            if split == "train" and self.out_of_reach is not None and level.share:
                reach_share = 1 - self.out_of_reach if level.within_reach else self.out_of_reach
                yield name, level, round(count * reach_share * level.share / self._parts(level.within_reach))
            else:
                yield name, level, round(count * level.share / total)

    def _parts(self, within_reach: bool) -> float:
        """The sum of the shares of the levels within reach, or of the others."""
        return sum(level.share for level in self._levels.values() if level.within_reach == within_reach)

    def train(self) -> Sequence[Problem]:
        return self._draw("train", self.train_problems, held_out=False)

    def heldout(self) -> Sequence[Problem]:
        return self._draw("heldout", self.heldout_problems, held_out=True)

    def demonstrations(self, seed: int, direct_share: float) -> Iterator[tuple[str, str]]:
        """An endless stream of (prompt, response) for the base model.

        `direct_share` of the responses skip the steps.
        """
        for numbers, is_direct in self._sums_to_show(seed, direct_share):
            yield format_sum_prompt(numbers), f"#{sum(numbers)}" if is_direct else format_sum_solution(numbers)

    def _sums_to_show(self, seed: int, direct_share: float) -> Iterator[tuple[tuple[int, ...], bool]]:
        """Endless sums within reach that are not held out, each with whether its answer comes at once."""
        rng = random.Random(derive_seed(seed, "demonstrations"))
        levels = {name: level for name, level in self._levels.items() if level.within_reach}
        names = list(levels)
        shares = [level.share for level in levels.values()]
        while True:
            numbers = _sample_operands(rng, levels[rng.choices(names, shares)[0]])
            direct = rng.random() < direct_share
            if not is_held_out(format_sum_prompt(numbers)):
                yield numbers, direct

    def verify(self, problem: Problem, response: str) -> Verdict:
        """Compares the text after the last ``#`` with the answer.

        Without a number there, the response is unparsable.
        """
        answer = self.answer(with_usual_tags(problem, response))
        if answer is None:
            return Verdict.unparsable
        return Verdict.correct if answer == problem.answer else Verdict.wrong

    def answer(self, response: str) -> str | None:
        """The number after the last ``#``."""
        _, mark, answer = (text_after_thinking(response) or "").rpartition("#")
        return answer if mark and answer.isascii() and answer.isdigit() else None

    def _draw(self, split: str, count: int, held_out: bool) -> Sequence[Problem]:
        """`count` different problems, divided among the levels, in mixed order."""
        problems: list[Problem] = []
        for name, level, wanted in self._shares(split, count):
            sums = _draw_distinct_sums(level, wanted, held_out, derive_seed(self.seed, "arithmetic", split, name))
            if len(sums) < wanted:
                raise ValueError(_describe_too_few_problems(name, wanted, split))
            problems += [_build_problem(name, level, numbers) for numbers in sums]
        random.Random(derive_seed(self.seed, "arithmetic", split)).shuffle(problems)
        return problems


@lru_cache(maxsize=32)  # the checks of a sweep and each of its trials ask for the same sums
def _draw_distinct_sums(level: Level, count: int, held_out: bool, seed: int) -> tuple[tuple[int, ...], ...]:
    """The operands of `count` different sums of one split, or of fewer if it finds no more."""
    rng = random.Random(seed)
    by_prompt: dict[str, tuple[int, ...]] = {}
    for _ in range(200 * count):
        if len(by_prompt) == count:
            break
        numbers = _sample_operands(rng, level)
        prompt = format_sum_prompt(numbers)
        if is_held_out(prompt) == held_out:
            by_prompt[prompt] = numbers
    return tuple(by_prompt.values())


def check_share(name: str, share: object) -> None:
    """Raises `ValueError` unless `share` is None or a number from 0 to 1."""
    if share is not None and (isinstance(share, bool) or not isinstance(share, int | float) or not 0 <= share <= 1):
        raise ValueError(f"{name}={share} must be a share from 0 to 1, such as 0.5")


def _describe_too_few_problems(level: str, wanted: int, split: str) -> str:
    return f"task level {level} has fewer than {wanted} {split} problems: lower its share or widen its range"


def format_sum_prompt(numbers: Sequence[int]) -> str:
    return "+".join(map(str, numbers)) + "="


def format_sum_solution(numbers: Sequence[int]) -> str:
    """The response to (12, 7, 5) is ``12+7=19,19+5=24#24``."""
    steps, total = [], numbers[0]
    for number in numbers[1:]:
        steps.append(f"{total}+{number}={total + number}")
        total += number
    return ",".join(steps) + f"#{total}"


def _sample_operands(rng: random.Random, level: Level) -> tuple[int, ...]:
    return tuple(rng.randint(level.low, level.high) for _ in range(level.operands))


def is_held_out(prompt: str) -> bool:
    """Whether a problem with this text is held out, whatever the task's seed."""
    return derive_seed(0, "held out", prompt) % HELD_OUT_ONE_IN == 0


def _build_problem(name: str, level: Level, numbers: Sequence[int]) -> Problem:
    prompt = format_sum_prompt(numbers)
    return Problem(
        id=prompt.rstrip("="),
        prompt=prompt,
        answer=str(sum(numbers)),
        split_set="within_reach" if level.within_reach else "out_of_reach",
        difficulty=name,
    )
