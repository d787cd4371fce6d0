"""Sums that the toy model can only get right with a calculator: the smallest task with a tool.

    prompt  123+456+78=
    turn 1  [add(123,456)]    result  [579]
    turn 2  [add(579,78)]     result  [657]
    turn 3  #657

The base model is trained on a mix of such episodes and of guesses without the tool, which it cannot get right. So
reinforcement learning elicits the calls. Levels and held-out problems are as in `trainer.tasks.arithmetic`.
"""

import random
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any, ClassVar

from minrl.core.seeds import derive_seed
from minrl.trainer.tasks.arithmetic import ArithmeticTask, format_sum_prompt

END_OF_TURN = "<eos>"  # of the toy tokenizer


def add(a: int, b: int) -> int:
    """Adds two numbers.

    Args:
        a: The first number.
        b: The second number.
    """
    return a + b


@dataclass(frozen=True)
class CalculatorTask(ArithmeticTask):
    """Generated sums, with the parameters of `ArithmeticTask`."""

    tools: ClassVar[tuple[Any, ...]] = (add,)
    threaded: ClassVar[bool] = False  # starting a thread would take longer than the sum

    def demonstrations(self, seed: int, direct_share: float) -> Iterator[tuple[str, str]]:
        """One example for each turn, whose prompt has the earlier turns.

        `direct_share` of the first turns are guesses, and half that share of the later ones.
        """
        rng = random.Random(derive_seed(seed, "guesses"))
        for numbers, is_direct in self._sums_to_show(seed, direct_share):
            text = format_sum_prompt(numbers)
            total, *rest = numbers
            while rest and not is_direct:
                number = rest.pop(0)
                call = f"[add({total},{number})]"
                yield text, call
                total += number
                text += f"{call}{END_OF_TURN}[{total}]"
                is_direct = rng.random() < direct_share / 2
            yield text, f"#{sum(numbers)}"
