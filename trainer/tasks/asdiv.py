"""The word problems of ASDiv that need one operation on numbers below 100. A response is one equation.

ASDiv is by Miao, Liang and Su (2020), under CC BY-NC 4.0. minrl does not include it.
"""

import random
import re
from collections.abc import Iterator, Sequence
from itertools import cycle
from pathlib import Path

from minrl.core.errors import ConfigError, MissingError
from minrl.core.files import parse_user_path
from minrl.core.rollout import Problem, Verdict
from minrl.core.tables import open_table

HELDOUT_PROBLEMS = 200
COLUMNS = ("body", "question", "formula")
OPERATIONS = {"+": "addition", "-": "subtraction", "*": "multiplication", "/": "division"}
SOURCE = "evaluation/data/asdiv/test.jsonl of the GitHub repository QwenLM/Qwen2.5-Math"


class AsdivTask:
    """file: a copy of ASDiv, with the columns body, question and formula.

    by_operation: a problem's level is its arithmetic operation, so that evaluations log the accuracy of each.
    """

    DATA = ("file",)

    def __init__(self, file: str = "asdiv.jsonl", by_operation: bool = False) -> None:
        examples = _read_examples(parse_user_path(file, "task.params.file"), by_operation)
        if len(examples) <= HELDOUT_PROBLEMS:
            raise ConfigError(
                f"{file} has {len(examples)} problems with one operation, and must have over {HELDOUT_PROBLEMS}: "
                f"use {SOURCE}"
            )
        random.Random(0).shuffle(examples)
        self._heldout = examples[:HELDOUT_PROBLEMS]
        self._training = examples[HELDOUT_PROBLEMS:]

    def train(self) -> Sequence[Problem]:
        return [problem for problem, _ in self._training]

    def heldout(self) -> Sequence[Problem]:
        return [problem for problem, _ in self._heldout]

    def supervision(self, seed: int) -> Iterator[tuple[Problem, str]]:
        """The training problems with their equations, such as "7 + 2 = 9"."""
        return cycle(random.Random(seed).sample(self._training, len(self._training)))

    def verify(self, problem: Problem, response: str) -> Verdict:
        """Compares the right side of the equation with the answer."""
        equation = re.fullmatch(r"\d+ [-+*/] \d+ = (\d+)", response.strip())
        if equation is None:
            return Verdict.unparsable
        return Verdict.correct if equation[1] == problem.answer else Verdict.wrong


def _read_examples(path: Path, by_operation: bool) -> list[tuple[Problem, str]]:
    """The first suitable problem of each story, with its equation. So no story is both trained on and held out."""
    if not path.exists():
        raise MissingError(f"{path} not found: save {SOURCE} under this name")
    table = open_table(path)
    if missing := [column for column in COLUMNS if column not in table.columns]:
        raise ConfigError(f"{path} has no column {missing[0]!r}: use {SOURCE}")
    by_story: dict[str, tuple[Problem, str]] = {}
    for index, (_, row) in enumerate(table.rows()):
        story, question, formula = (str(row.get(column) or "") for column in COLUMNS)
        if parsed := re.fullmatch(r"(\d\d?)([-+*/])(\d\d?)(=)(\d+)", formula):
            level = OPERATIONS[parsed[2]] if by_operation else "one_step"
            problem = Problem(str(index), f"{story} {question}", parsed[5], "asdiv", level, system="Calculate.")
            by_story.setdefault(story, (problem, " ".join(parsed.groups())))
    return list(by_story.values())
