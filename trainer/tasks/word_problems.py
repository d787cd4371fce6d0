"""Generated word problems with one or two steps, for small language models.

    prompt    Sara has 12 shells. Ben gives Sara 7 more. How many shells does Sara have now?
    response  12 + 7 = 19. The answer is 19.

A small instruction-tuned model solves hardly any of them. After fine-tuning on some solutions (`model.sft`) it solves
a part, which reinforcement learning needs. As in `trainer.tasks.arithmetic`, whether a problem is held out depends only
on its text.
"""

import operator
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import ClassVar

from minrl.core.rollout import Problem, Verdict
from minrl.core.seeds import derive_seed
from minrl.trainer.models.thinking import text_after_thinking, with_usual_tags
from minrl.trainer.rewards.answers.canonical import canonicalize_answer
from minrl.trainer.rewards.answers.last_number import extract_last_number
from minrl.trainer.tasks.arithmetic import HELD_OUT_ONE_IN, check_share, is_held_out

MAX_PROBLEMS = 100_000  # the templates give a few million
MAX_RESULT = 100
MAX_FACTOR = 12  # for numbers to multiply or divide by

NAMES = ("Anna", "Ben", "Carla", "David", "Emma", "Felix", "Grace", "Hugo", "Ines", "Jonas", "Kim", "Leo")
THINGS = ("apples", "balloons", "books", "buttons", "cards", "coins", "marbles", "pencils", "shells", "stamps")
OPERATIONS: Mapping[str, Callable[[int, int], int | Fraction]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "/": Fraction,
}

# The formula is calculated from left to right: a, b and c are the numbers in it.
TEMPLATES = (
    ("a + b", "{name} has {a} {things}. {other} gives {name} {b} more. How many {things} does {name} have now?"),
    ("a + b", "There are {a} red and {b} blue {things} in a box. How many {things} are in the box?"),
    ("a + b", "{name} found {a} {things} on Monday and {b} on Tuesday. How many {things} did {name} find?"),
    ("a + b", "{name} has {a} {things}. {other} has {b} more than {name}. How many {things} does {other} have?"),
    ("a - b", "{name} had {a} {things} and gave {b} of them to {other}. How many {things} does {name} have left?"),
    ("a - b", "{name} has {a} {things}, and {other} has {b}. How many more {things} does {name} have than {other}?"),
    ("a - b", "{name} needs {a} {things} and already has {b}. How many more {things} does {name} need?"),
    ("a - b", "A shop had {a} {things} in the morning and {b} in the evening. How many {things} did it sell?"),
    ("a * b", "{name} buys {a} boxes with {b} {things} in each. How many {things} does {name} buy?"),
    ("a * b", "Each of {a} children brings {b} {things}. How many {things} do they bring together?"),
    ("a * b", "{name} reads {a} pages a day. How many pages does {name} read in {b} days?"),
    ("a / b", "{name} shares {a} {things} equally among {b} friends. How many {things} does each friend get?"),
    ("a / b", "{name} packs {a} {things} into bags of {b}. How many bags does {name} fill?"),
    ("a / b", "{name} paid {a} dollars for {b} tickets. How many dollars did each ticket cost?"),
    ("a + b - c", "{name} had {a} {things}, bought {b} more and lost {c}. How many {things} does {name} have now?"),
    ("a - b + c", "{name} had {a} {things}, sold {b} and then found {c}. How many {things} does {name} have now?"),
    ("a - b - c", "Of {a} {things}, {name} takes {b} and {other} takes {c}. How many {things} are left?"),
    ("a * b + c", "{name} has {a} bags with {b} {things} in each, and {c} more {things}. How many are there in all?"),
    ("a * b - c", "{name} buys {a} packs of {b} {things} and gives {other} {c}. How many {things} does {name} keep?"),
    ("a + b / c", "{name} has {a} {things}, and {other} has {b}. They share all of them equally among {c} children. "
                  "How many {things} does each child get?"),
    ("a - b / c", "{name} has {a} {things}, keeps {b} and shares the others equally among {c} friends. "
                  "How many {things} does each friend get?"),
)  # fmt: skip


@dataclass(frozen=True)
class WordProblemsTask:
    """Word problems about whole numbers up to `largest`. `seed` determines the problems; the trial's seed does not.

    Without `final_sentence`, solutions end after their last equation, which saves a third of their tokens.
    With `most_steps` = 1, problems need only one operation, except for the share `out_of_reach` of the training
    problems and the share `heldout_out_of_reach` of the held-out ones, which need two. Neither share changes the
    solutions to fine-tune on.
    """

    train_problems: int
    heldout_problems: int
    largest: int = 50
    seed: int = 0
    final_sentence: bool = True
    most_steps: int = 2
    out_of_reach: float | None = None
    heldout_out_of_reach: float | None = None

    heldout_is_mixed: ClassVar[bool] = True
    NOT_IN_THE_BASE: ClassVar[tuple[str, ...]] = ("out_of_reach", "heldout_out_of_reach")

    def __post_init__(self) -> None:
        for name, minimum, maximum in (
            ("train_problems", 1, MAX_PROBLEMS),
            ("heldout_problems", 1, MAX_PROBLEMS // HELD_OUT_ONE_IN),
            ("largest", 10, MAX_RESULT),
            ("most_steps", 1, 2),
        ):
            value = getattr(self, name)
            if type(value) is not int or not minimum <= value <= maximum:
                raise ValueError(f"{name}={value} must be a whole number from {minimum} to {maximum:,}")
        if type(self.final_sentence) is not bool:
            raise ValueError(f"final_sentence={self.final_sentence} must be true or false")
        for name in ("out_of_reach", "heldout_out_of_reach"):
            check_share(name, share := getattr(self, name))
            if share and self.most_steps != 1:
                raise ValueError(f"{name}={share} adds problems with two operations: set most_steps=1")

    def train(self) -> Sequence[Problem]:
        return self._mixed("train", self.train_problems, self.out_of_reach or 0)

    def heldout(self) -> Sequence[Problem]:
        return self._mixed("heldout", self.heldout_problems, self.heldout_out_of_reach or 0)

    def supervision(self, seed: int) -> Iterator[tuple[Problem, str]]:
        """Other problems than those of `train` and `heldout`, with their solutions."""
        trained = {problem.id for problem in self._first("train", self.train_problems, held_out=False)}
        for problem, solution in self._problems(seed, held_out=False):
            if problem.id not in trained:
                yield problem, solution

    def verify(self, problem: Problem, response: str) -> Verdict:
        """Compares the last number of the response with the answer."""
        answer = self.answer(with_usual_tags(problem, response))
        if answer is None:
            return Verdict.unparsable
        return Verdict.correct if answer == problem.answer else Verdict.wrong

    def answer(self, response: str) -> str | None:
        """The last number, in one spelling."""
        number = extract_last_number(text_after_thinking(response) or "")
        return canonicalize_answer(number) if number else None

    def _mixed(self, split: str, count: int, share: float) -> Sequence[Problem]:
        """`count` problems, with `share` out of reach. These are spread evenly, so that the first ones have it, too."""
        held_out, num_hard = split == "heldout", round(count * share)
        usual = iter(self._first(split, count - num_hard, held_out))
        harder = iter(self._first(f"{split} out of reach", num_hard, held_out, operations=(2,)))
        return [
            next(harder if (index + 1) * num_hard // count > index * num_hard // count else usual)
            for index in range(count)
        ]

    def _first(self, split: str, count: int, held_out: bool, operations: Sequence[int] = ()) -> Sequence[Problem]:
        """The first `count` different problems."""
        by_id: dict[str, Problem] = {}
        for problem, _ in self._problems(derive_seed(self.seed, "word problems", split), held_out, operations):
            if len(by_id) == count:
                break
            by_id.setdefault(problem.id, problem)
        return list(by_id.values())

    def _problems(self, seed: int, held_out: bool, operations: Sequence[int] = ()) -> Iterator[tuple[Problem, str]]:
        """An endless stream of problems with their solutions. `operations` replaces the range up to `most_steps`."""
        rng = random.Random(seed)
        allowed = operations or range(1, self.most_steps + 1)
        templates = [(formula, text) for formula, text in TEMPLATES if _count_operations(formula) in allowed]
        while True:
            formula, text = rng.choice(templates)
            numbers, steps = _sample_numbers_and_steps(rng, formula, self.largest)
            name, other = rng.sample(NAMES, 2)
            prompt = text.format(name=name, other=other, things=rng.choice(THINGS), **numbers)
            if is_held_out(prompt) == held_out:
                difficulty = "one_step" if len(steps) == 1 else "two_steps"
                answer = steps[-1].rpartition(" ")[2]
                sentences = [*steps, f"The answer is {answer}"] if self.final_sentence else steps
                yield Problem(prompt, prompt, answer, "generated", difficulty, chat=True), f"{'. '.join(sentences)}."


def _count_operations(formula: str) -> int:
    return sum(part in OPERATIONS for part in formula.split())


def _sample_numbers_and_steps(rng: random.Random, formula: str, largest: int) -> tuple[dict[str, int], list[str]]:
    """Random numbers for which every step of the formula has a positive whole result, and these steps."""
    while True:
        numbers = {letter: rng.randint(2, largest) for letter in formula if letter.isalpha()}
        steps = compute_solution_steps(formula, numbers)
        if steps:
            return numbers, steps


def compute_solution_steps(formula: str, numbers: dict[str, int]) -> list[str] | None:
    """The steps of a formula, as in ``["12 + 7 = 19", "19 - 4 = 15"]``; None if one has no suitable result."""
    first, *rest = formula.split()
    total, steps = numbers[first], []
    for sign, letter in zip(rest[::2], rest[1::2], strict=True):
        number = numbers[letter]
        result = OPERATIONS[sign](total, number)
        if result != int(result) or not 0 < result <= MAX_RESULT or (sign in "*/" and number > MAX_FACTOR):
            return None
        steps.append(f"{total} {sign} {number} = {int(result)}")
        total = int(result)
    return steps
