"""Determines the order of training problems from the trial's seed and the step. It is the same for all variants."""

from __future__ import annotations

import random
from collections.abc import Sequence
from functools import lru_cache

from minrl.core.seeds import derive
from minrl.trainer.rollout import Problem


class ProblemOrder:
    """Endless epochs over `problems`, each in another order. Any batch is available without those before it."""

    def __init__(self, problems: Sequence[Problem], per_step: int, seed: int) -> None:
        if len(problems) < per_step:
            raise ValueError(f"{len(problems)} training problems are fewer than rollout.prompts_per_step={per_step}")
        self._problems = problems
        self._per_step = per_step
        self._seed = seed
        self._order = lru_cache(maxsize=1)(self._shuffled)  # shuffling a large data set takes as long as a small step

    def batch(self, step: int) -> list[Problem]:
        """The problems of step 1, 2, ... An epoch's incomplete last batch is left out, so no batch has duplicates."""
        return [self._problems[row] for row in self._rows(step)]

    def further(self, step: int) -> list[Problem]:
        """All problems except those of `batch(step)`, in an order for this step. Used to replace rejected groups."""
        taken = set(self._rows(step))
        rows = [row for row in range(len(self._problems)) if row not in taken]
        random.Random(derive(self._seed, "further", step)).shuffle(rows)
        return [self._problems[row] for row in rows]

    def _rows(self, step: int) -> list[int]:
        epoch, position = divmod(step - 1, len(self._problems) // self._per_step)
        return self._order(epoch)[position * self._per_step : (position + 1) * self._per_step]

    def _shuffled(self, epoch: int) -> list[int]:
        order = list(range(len(self._problems)))
        random.Random(derive(self._seed, "epoch", epoch)).shuffle(order)
        return order
