"""The word problems of ASDiv that need one operation on numbers below 100. A response is one equation."""

import random
import re
from collections.abc import Iterator
from itertools import cycle

import pandas as pd

from minrl import Problem, Verdict

HELD_OUT = 200


class Equations:
    """file: JSON Lines or Parquet, with the columns body, question and formula."""

    DATA = ("file",)

    def __init__(self, file: str) -> None:
        rows = pd.read_parquet(file) if file.endswith(".parquet") else pd.read_json(file, lines=True)
        rows = rows[rows["formula"].str.fullmatch(r"\d\d?[-+*/]\d\d?=\d+")].drop_duplicates("body")
        self.examples = []
        for number, row in rows.iterrows():
            question = f"{row['body']} {row['question']}"
            answer = row["formula"].split("=")[1]
            problem = Problem(str(number), question, answer, "asdiv", "one_step", system="Calculate.")
            self.examples.append((problem, re.sub(r"(\D)", r" \1 ", row["formula"])))
        random.Random(0).shuffle(self.examples)

    def heldout(self) -> list[Problem]:
        return [problem for problem, _ in self.examples[:HELD_OUT]]

    def train(self) -> list[Problem]:
        return [problem for problem, _ in self.examples[HELD_OUT:]]

    def supervision(self, seed: int) -> Iterator[tuple[Problem, str]]:
        training = self.examples[HELD_OUT:]
        return cycle(random.Random(seed).sample(training, len(training)))

    def verify(self, problem: Problem, response: str) -> Verdict:
        equation = re.fullmatch(r"\d+ [-+*/] \d+ = (\d+)", response.strip())
        if equation is None:
            return Verdict.unparsable
        return Verdict.correct if equation[1] == problem.answer else Verdict.wrong
