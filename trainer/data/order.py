"""Determines the order of training problems from the trial's seed and the step. It is the same for all variants."""

import random
from collections import defaultdict
from collections.abc import Sequence
from functools import cached_property, lru_cache

from minrl.core.rollout import Problem
from minrl.core.seeds import derive_seed


class ProblemOrder:
    """Endless epochs over `problems`, each in another order. Any batch is available without those before it."""

    def __init__(self, problems: Sequence[Problem], per_step: int, seed: int) -> None:
        if len(problems) < per_step:
            raise ValueError(f"{len(problems)} training problems are fewer than rollout.prompts_per_step={per_step}")
        self.problems = problems
        self._per_step = per_step
        self._seed = seed
        # Shuffling a large dataset takes as long as a small step.
        self._epoch_order = lru_cache(maxsize=1)(self._shuffle_epoch)

    def contains(self, problem: Problem) -> bool:
        """Whether this is one of the problems, without any change."""
        return problem in self._by_id.get(problem.id, ())

    @cached_property
    def _by_id(self) -> dict[str, list[Problem]]:
        by_id = defaultdict(list)
        for problem in self.problems:
            by_id[problem.id].append(problem)
        return by_id

    def batch(self, step: int) -> list[Problem]:
        """The problems of step 1, 2, ... An epoch's incomplete last batch is left out, so no batch has duplicates."""
        return [self.problems[index] for index in self._batch_indices(step)]

    def resampling_candidates(self, step: int) -> list[Problem]:
        """All problems except those of `batch(step)`, in an order for this step. Used to replace rejected groups."""
        in_batch = set(self._batch_indices(step))
        indices = [index for index in range(len(self.problems)) if index not in in_batch]
        random.Random(derive_seed(self._seed, "further", step)).shuffle(indices)
        return [self.problems[index] for index in indices]

    def _batch_indices(self, step: int) -> list[int]:
        epoch, position = divmod(step - 1, len(self.problems) // self._per_step)
        return self._epoch_order(epoch)[position * self._per_step : (position + 1) * self._per_step]

    def _shuffle_epoch(self, epoch: int) -> list[int]:
        order = list(range(len(self.problems)))
        random.Random(derive_seed(self._seed, "epoch", epoch)).shuffle(order)
        return order
