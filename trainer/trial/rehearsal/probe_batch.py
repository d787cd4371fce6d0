"""Builds the batch on which the engine and the plain model compute a gradient. Each part of an update matters in it."""

import random
from collections.abc import Sequence
from dataclasses import dataclass, replace
from itertools import cycle, islice

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig, TrialConfig
from minrl.config.choices import Ratio
from minrl.core.rollout import Inserted, Rollout
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample

GROUPS_PER_RANK, GROUP_SIZE = 4, 3
PROMPT_TOKENS = 32
RESPONSE_TOKENS = ((20, 32), (10, 18), (4, 8))  # the range of lengths for each response of a group
SHARED_TOKENS = 3  # at the beginning of a group's first two responses
# Both ends are clipped. No value is so near to a bound that rounding could move it across.
LOG_RATIOS = (-1.0, -0.2, -0.2, 0.0, 0.0, 0.2, 0.2, 0.9)
CLIP_LOW, CLIP_HIGH = 0.45, 0.7
REGULARIZER_WEIGHT = 0.7  # at their usual weights, the KL loss and the entropy bonus would be smaller than rounding


@dataclass(frozen=True)
class ProbeBatch:
    """A mini-batch with its loss.

    log_ratios, reference_log_ratios: [T] for each response. The old policy's and the reference's log-probabilities are
    set so far below the model's own.
    """

    mini: MiniBatch
    algorithm: AlgorithmConfig
    log_ratios: Sequence[Tensor]
    reference_log_ratios: Sequence[Tensor]

    @property
    def rollouts(self) -> list[Rollout]:
        return [sample.rollout for sample in self.mini.samples]

    def scale_loss(self, factor: float) -> ProbeBatch:
        samples = tuple(replace(sample, advantage=factor * sample.advantage) for sample in self.mini.samples)
        algorithm = replace(
            self.algorithm,
            kl_loss_coef=factor * self.algorithm.kl_loss_coef,
            entropy_coeff=factor * self.algorithm.entropy_coeff,
        )
        return replace(self, mini=replace(self.mini, samples=samples), algorithm=algorithm)


def build_probe_batch(sampled: Sequence[Rollout], eos: int, config: TrialConfig, seed: int = 0) -> ProbeBatch:
    """Cuts short prompts and responses from the text of `sampled`.

    The sampled responses themselves would not do: if the model is sure of them, their gradient is mostly rounding.
    """
    rng = random.Random(seed)
    groups = GROUPS_PER_RANK * config.engine.ranks + 1
    rollouts = [
        rollout for group_index in range(groups) for rollout in _build_probe_group(sampled, group_index, eos, rng)
    ]
    advantages = [(-1) ** index * rng.uniform(0.5, 1.5) for index in range(len(rollouts))]
    advantages[GROUP_SIZE + 1] = 0.0
    lengths = [len(rollout.response_ids) for rollout in rollouts]
    samples = tuple(TrainingSample(index, rollout, advantages[index]) for index, rollout in enumerate(rollouts))
    rejected_lengths = lengths[::2]
    return ProbeBatch(
        MiniBatch(samples, (*lengths, *rejected_lengths)),
        _choose_loss(config.algorithm),
        log_ratios=[torch.tensor(rng.choices(LOG_RATIOS, k=length)) for length in lengths],
        reference_log_ratios=[torch.tensor([rng.uniform(-1, 1) for _ in range(length)]) for length in lengths],
    )


def _build_probe_group(sampled: Sequence[Rollout], group_index: int, eos: int, rng: random.Random) -> list[Rollout]:
    """A response that is cut off, one that begins like it, and a short one with inserted tokens."""
    text = [token for rollout in sampled for token in (*rollout.prompt_ids[-PROMPT_TOKENS:], *rollout.response_ids)]

    def cut_tokens(count: int) -> tuple[int, ...]:
        start = rng.randrange(len(text))
        return tuple(islice(cycle(text), start, start + count))

    source = sampled[group_index % len(sampled)]
    prompt = source.prompt_ids[: PROMPT_TOKENS // 4] + cut_tokens(rng.randint(4, 3 * PROMPT_TOKENS // 4))
    long, middle, short = (cut_tokens(rng.randint(*lengths)) for lengths in RESPONSE_TOKENS)
    return [
        Rollout(source.problem, 0, prompt, long, "", "length"),
        Rollout(source.problem, 1, prompt, (*long[:SHARED_TOKENS], *middle, eos), "", "stop"),
        Rollout(source.problem, 2, prompt, (*short, eos), "", "stop", inserted=(Inserted(2, cut_tokens(3), 1),)),
    ]


def _choose_loss(algorithm: AlgorithmConfig) -> AlgorithmConfig:
    """The clipped policy loss, with the trial's aggregation. It has a KL loss and an entropy bonus if the trial has."""
    return AlgorithmConfig(
        ratio=Ratio.none if algorithm.ratio is Ratio.none else Ratio.token,
        clip_ratio_low=CLIP_LOW,
        clip_ratio_high=CLIP_HIGH,
        loss_agg_mode=algorithm.loss_agg_mode,
        denominator=algorithm.denominator,
        kl_loss_coef=REGULARIZER_WEIGHT if algorithm.kl_loss_coef else 0.0,
        entropy_coeff=REGULARIZER_WEIGHT if algorithm.entropy_coeff > 0 else 0.0,
    )
