"""Samples for evaluations with their own temperature, top-p, length limit and limit on turns."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from minrl.config import TrialConfig
from minrl.config.choices import GeneratorBackend
from minrl.config.sampling import SamplingOptions, eval_sampling_options, train_sampling_options
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Rollout
from minrl.trainer.models.eos_tokens import decode_response
from minrl.trainer.sampling import Sampler, TrainingSampler
from minrl.trainer.sampling.episodes import EpisodeSampler

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase


class _NoLogprobsSampler:
    def __init__(self, sampler: TrainingSampler, sampling: SamplingOptions) -> None:
        self._inner, self._sampling = sampler, sampling

    def sample(self, problems: Sequence[Problem], n: int, seed: int) -> list[list[Rollout]]:
        """Returns no log-probabilities, because the sampler's are not those of the policy's own distribution."""
        sampled = self._inner.sample(problems, n, seed, self._sampling)
        return [[replace(rollout, logprobs=None, entropies=None) for rollout in group] for group in sampled]


class _SamplerWithOptions:
    def __init__(self, sampler: TrainingSampler, sampling: SamplingOptions) -> None:
        self._inner = sampler
        self._sampling = sampling

    def sample(self, problems: Sequence[Problem], n: int, seed: int) -> list[list[Rollout]]:
        return self._inner.sample(problems, n, seed, self._sampling)


class _TruncatingSampler:
    """Cuts responses off. A token does not depend on later ones, so this equals sampling with the lower limit."""

    def __init__(self, sampler: Sampler, limit: int, tokenizer: PreTrainedTokenizerBase) -> None:
        self._sampler = sampler
        self._limit = limit
        self._tokenizer = tokenizer

    def sample(self, problems: Sequence[Problem], n: int, seed: int) -> list[list[Rollout]]:
        return [[self._truncate(rollout) for rollout in group] for group in self._sampler.sample(problems, n, seed)]

    def _truncate(self, rollout: Rollout) -> Rollout:
        if len(rollout.response_ids) <= self._limit:
            return rollout
        tokens = rollout.response_ids[: self._limit]
        return replace(
            rollout,
            response_ids=tokens,
            response=decode_response(self._tokenizer, tokens, ends=()),
            finish_reason="length",
            logprobs=None if rollout.logprobs is None else rollout.logprobs[: self._limit],
            entropies=None if rollout.entropies is None else rollout.entropies[: self._limit],
        )


def choose_evaluation_options(config: TrialConfig, scored: Iterable[Problem] = ()) -> SamplingOptions | None:
    """What `make_evaluation_sampler` passes to the sampler of training. None if that needs no options."""
    sampling, limit = eval_sampling_options(config), config.evaluation.max_response_length
    if limit is not None and limit > config.rollout.max_response_length:
        sampling = replace(sampling, max_tokens=limit)
    if sampling != train_sampling_options(config):
        return replace(sampling, logprobs_of=frozenset())
    if config.rollout.backend is GeneratorBackend.vllm:
        return replace(sampling, logprobs_of=frozenset(problem.id for problem in scored))
    return None if sampling.max_tokens is None else sampling


def make_evaluation_sampler(
    training_sampler: TrainingSampler,
    config: TrialConfig,
    tokenizer: PreTrainedTokenizerBase | None = None,
    scored: Iterable[Problem] = (),
) -> Sampler:
    """The sampler for evaluations.

    tokenizer: needed for `evaluation.max_response_length`.
    scored: the problems whose responses the engine will score. vLLM returns log-probabilities only for these.
    """
    sampling, limit = choose_evaluation_options(config, scored), config.evaluation.max_response_length
    if isinstance(training_sampler, EpisodeSampler):
        # An episode cannot be shortened afterwards, because its state has moved on.
        training_sampler = replace(training_sampler, limit=limit, max_turns=config.evaluation.max_turns)
    sampler: Sampler = training_sampler
    if sampling is not None and sampling == train_sampling_options(config):
        sampler = _SamplerWithOptions(training_sampler, sampling)
    elif sampling is not None:
        sampler = _NoLogprobsSampler(training_sampler, sampling)
    if limit is None or limit >= config.rollout.max_response_length:
        return sampler
    if tokenizer is None:
        raise ConfigError("this trainer does not support evaluation.max_response_length: set it to null")
    return _TruncatingSampler(sampler, limit, tokenizer)
