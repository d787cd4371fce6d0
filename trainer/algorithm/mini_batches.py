"""Splits groups into mini-batches, and only then drops rejected samples.

This order gives all variants of a seed the same prompts in each update, and the same number of updates.

`trainer.shuffle_responses` cuts them by response instead, in the same way for all variants of a seed. A step function
may depart from this: `trainer.step.step_metrics` logs how, and `analysis.compare.training_notes` reports it.
"""

import random
from collections.abc import Sequence
from dataclasses import dataclass

from minrl.config import AlgorithmConfig
from minrl.core.rollout import Group, Rollout
from minrl.trainer.algorithm.advantage import GroupAdvantages, TokenAdvantages


@dataclass(frozen=True, slots=True)
class TrainingSample:
    """A kept response with its advantage. `index` is its row among all responses of the step (group by group).

    `tokens`, if given, has one advantage per token, which replaces `advantage`. `group` is the number of its group.
    """

    index: int
    rollout: Rollout
    advantage: float
    tokens: TokenAdvantages | None = None
    group: int = 0

    @property
    def num_tokens(self) -> int:
        return self.rollout.num_tokens


@dataclass(frozen=True, slots=True)
class MiniBatch:
    """The samples of one optimizer update, and the lengths of all its responses, including rejected ones.

    Samples are in the order of the groups. DPO keeps two samples of a group or none, so its samples are in pairs.
    """

    samples: tuple[TrainingSample, ...]
    all_lengths: tuple[int, ...]

    @property
    def rollouts(self) -> list[Rollout]:
        return [sample.rollout for sample in self.samples]

    @property
    def kept_lengths(self) -> tuple[int, ...]:
        return tuple(len(sample.rollout.response_ids) for sample in self.samples)


def split_into_mini_batches(
    groups: Sequence[Group], advantages: Sequence[GroupAdvantages], updates: int, shuffle_seed: int | None = None
) -> list[MiniBatch]:
    """`updates` mini-batches of consecutive groups, as even as possible, without the samples that were not kept.

    With a `shuffle_seed`, the mini-batches have as many responses as without, drawn at random from all groups.
    """
    group_numbers = [number for number, group in enumerate(groups) for _ in group.rollouts]
    update_indices = [number * updates // len(groups) for number in group_numbers]
    if shuffle_seed is not None:
        random.Random(shuffle_seed).shuffle(update_indices)
    samples: list[list[TrainingSample]] = [[] for _ in range(updates)]
    lengths: list[list[int]] = [[] for _ in range(updates)]
    rows: list[tuple[Rollout, float, bool, TokenAdvantages | None]] = []
    for group, assigned in zip(groups, advantages, strict=True):
        per_token = assigned.tokens or (None,) * len(assigned.kept)
        rows += zip(group.rollouts, assigned.advantages, assigned.kept, per_token, strict=True)
    for index, (update, (rollout, advantage, kept, tokens)) in enumerate(zip(update_indices, rows, strict=True)):
        lengths[update].append(len(rollout.response_ids))
        if kept:
            samples[update].append(TrainingSample(index, rollout, advantage, tokens, group_numbers[index]))
    return [MiniBatch(tuple(kept), tuple(all_lengths)) for kept, all_lengths in zip(samples, lengths, strict=True)]


def find_rows_with_gradient(samples: Sequence[TrainingSample], algorithm: AlgorithmConfig) -> list[int]:
    """The positions of the samples that can change an update.

    Without KL loss and entropy bonus, a sample with zero advantage adds 0 to the loss and to every gradient, unless a
    custom loss has a term without the advantage. If all samples are like that, the shortest stays. Its zero gradient
    lets the optimizer take a step with its moments and weight decay; without any gradient there would be no step.
    """
    all_rows = list(range(len(samples)))
    if algorithm.kl_loss_coef or algorithm.entropy_coeff or _learns_without_advantage(algorithm):
        return all_rows
    gradient_rows = [i for i in all_rows if samples[i].advantage or samples[i].tokens is not None]
    if gradient_rows or not samples:
        return gradient_rows
    return [min(all_rows, key=lambda i: samples[i].num_tokens)]


def _learns_without_advantage(algorithm: AlgorithmConfig) -> bool:
    if algorithm.loss is None:
        return False
    from minrl.trainer.algorithm.smoke_test import learns_without_advantage  # imported here because it brings torch

    return learns_without_advantage(algorithm)
