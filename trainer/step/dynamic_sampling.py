"""Dynamic sampling, as in DAPO (arXiv 2503.14476, section 3.2): samples other problems to replace rejected groups.

The step's own problems are the same for every variant of a seed. Metrics over all samples include only these.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass, field
from itertools import islice

from minrl.core import keys
from minrl.core.seeds import derive
from minrl.trainer.algorithm.advantage import as_rewarded, passes_filter
from minrl.trainer.config.choices import Rejected
from minrl.trainer.engines import Engine
from minrl.trainer.parts import Parts
from minrl.trainer.rollout import Group, Scores
from minrl.trainer.step.greedy import sampled_tokens, with_greedy
from minrl.trainer.tasks.verify import TrainerState, verify

Clock = Callable[[str], AbstractContextManager[None]]


@dataclass(frozen=True, slots=True)
class Resampled:
    """Groups that replace rejected ones, and the places of the rejected ones in the step.

    `tokens` counts everything that was sampled for this, including resampled groups that were rejected too.
    """

    groups: tuple[Group, ...] = ()
    places: tuple[int, ...] = ()
    tokens: int = 0
    metrics: Mapping[str, float] = field(default_factory=dict)

    def scored(self, own: Scores, engine: Engine) -> Scores:
        """`own`, the scores of the step's own groups, followed by the scores of these groups.

        The two are scored separately, so that the step's own groups have the same scores in every variant, bit for bit.
        """
        if not self.groups:
            return own
        more = engine.score([rollout for group in self.groups for rollout in group.rollouts])
        values = None if own.values is None or more.values is None else [*own.values, *more.values]
        return Scores(
            [*own.logprobs, *more.logprobs],
            [*own.entropies, *more.entropies],
            [*own.ref_logprobs, *more.ref_logprobs],
            values,
        )


def resample(step: int, groups: Sequence[Group], parts: Parts, clock: Clock) -> Resampled:
    """Samples other problems until every rejected group is replaced, or rounds or problems run out.

    Returns nothing unless algorithm.rejected=resample. `clock` adds the time to that of the step's own problems.
    """
    config, algorithm = parts.config, parts.config.algorithm
    if algorithm.rejected is not Rejected.resample:
        return Resampled()
    assert algorithm.resample_rounds is not None  # checked by `validate`

    def passes(group: Group) -> bool:  # with the seed of `assign`, which must draw the same random rewards
        return passes_filter(as_rewarded(group, algorithm, derive(config.seed, "assign", step)), algorithm)

    free = [place for place, group in enumerate(groups) if not passes(group)]
    waiting = iter(parts.order.further(step))
    tried: list[Group] = []
    found: list[Group] = []
    for attempt in range(1, algorithm.resample_rounds + 1):
        problems = list(islice(waiting, len(free) - len(found)))
        if not problems:
            break
        with clock("sample"):
            sampled = parts.generator.sample(problems, config.rollout.n, derive(config.seed, "rollout", step, attempt))
        with clock("verify"):
            answered = verify(parts.task, sampled, config.task, TrainerState(step - 1, config.trainer.steps))
        tried += answered
        found += [group for group in answered if passes(group)]
    replaced = with_greedy(step, found, parts, clock)
    return Resampled(
        groups=tuple(replaced),
        places=tuple(free[: len(found)]),
        tokens=sampled_tokens(tried) + sampled_tokens(group.greedy for group in replaced if group.greedy),
        metrics={
            keys.BATCH_FURTHER_PROMPTS: float(len(tried)),
            keys.BATCH_UNFILLED: (len(free) - len(found)) / len(groups),
        },
    )
