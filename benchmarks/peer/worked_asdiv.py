"""ASDiv with long answers, for a model that is not fine-tuned."""

import re
from collections.abc import Sequence
from dataclasses import replace

from minrl.core.rollout import Problem, Verdict
from minrl.trainer.tasks.asdiv import AsdivTask


class WorkedAsdiv(AsdivTask):
    """Asks for a worked solution. The answer is the last number of a response."""

    def train(self) -> Sequence[Problem]:
        return list(map(_ask_for_steps, super().train()))

    def heldout(self) -> Sequence[Problem]:
        return list(map(_ask_for_steps, super().heldout()))

    def verify(self, problem: Problem, response: str) -> Verdict:
        numbers = re.findall(r"\d+", response)
        if not numbers:
            return Verdict.unparsable
        return Verdict.correct if numbers[-1] == problem.answer else Verdict.wrong


def _ask_for_steps(problem: Problem) -> Problem:
    return replace(problem, prompt=f"{problem.prompt} Explain each step.", system=None)
