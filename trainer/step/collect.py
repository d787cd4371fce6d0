"""Collects what a step trains on: responses that are sampled, checked and scored before the step's first update.

With ``rollout.refresh_every=k``, the samples of k steps are drawn at once by the current policy, and used one step
after the other. So those of the last step are k - 1 steps old. Old log-probabilities are those of the policy that
sampled, so the importance ratio shows how far the trained policy has moved. With k = null, all samples come from the
base model: offline training.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from minrl.core.seeds import derive
from minrl.trainer.config import TrialConfig
from minrl.trainer.parts import Parts
from minrl.trainer.record.checkpoint import TrialProgress
from minrl.trainer.rollout import Group, Scores
from minrl.trainer.step.dynamic_sampling import Clock, Resampled, resample
from minrl.trainer.step.greedy import sampled_tokens, with_greedy
from minrl.trainer.step.sync_check import check_sync
from minrl.trainer.tasks.verify import TrainerState, verify


@dataclass(frozen=True, slots=True)
class Collected:
    """The samples of one step. `groups` are those of the step's own problems, and `own` their scores.

    `resampled` groups replace rejected ones. `scores` are `own`, followed by the scores of the resampled groups.
    """

    groups: list[Group]
    own: Scores
    resampled: Resampled
    scores: Scores
    synced: Mapping[str, float]

    @property
    def tokens(self) -> int:
        """The number of tokens sampled for this step."""
        return sampled_tokens(self.groups) + self.resampled.tokens


def collect(step: int, parts: Parts, progress: TrialProgress, clock: Clock) -> Collected:
    """The samples of `step`. If they do not exist yet, those of all steps until the next refresh are drawn."""
    if step not in parts.ahead:
        parts.ahead.clear()
        end = min(step + refresh_interval(parts.config), parts.config.trainer.steps + 1)
        parts.ahead.update({each: _draw(each, parts, progress, clock) for each in range(step, max(end, step + 1))})
    found: Collected = parts.ahead.pop(step)
    return found


def refresh_interval(config: TrialConfig) -> int:
    """The number of steps between two refreshes of the policy that samples."""
    return config.rollout.refresh_every or config.trainer.steps


def _draw(step: int, parts: Parts, progress: TrialProgress, clock: Clock) -> Collected:
    with clock("sample"):
        problems = parts.order.batch(step)  # equal for all variants of a seed
        sampled = parts.generator.sample(problems, parts.config.rollout.n, derive(parts.config.seed, "rollout", step))
    with clock("verify"):
        groups = verify(parts.task, sampled, parts.config.task, TrainerState(step - 1, parts.config.trainer.steps))
    groups = with_greedy(step, groups, parts, clock)
    resampled = resample(step, groups, parts, clock)
    with clock("score"):  # log-probabilities (and values) of all samples, before any update
        rollouts = [rollout for group in groups for rollout in group.rollouts]
        own = parts.engine.score(rollouts)
        synced = check_sync(rollouts, own, progress, parts.dtype)  # the generator must sample from the trained policy
        return Collected(groups, own, resampled, resampled.scored(own, parts.engine), synced)
