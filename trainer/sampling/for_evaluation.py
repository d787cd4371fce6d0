"""Samples for evaluations with their own temperature, top-p, length limit and limit on turns."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace

from minrl.config import TrialConfig
from minrl.config.sampling import SamplingOptions, eval_sampling_options, train_sampling_options
from minrl.core.rollout import Problem
from minrl.trainer.sampling import RolloutSource, SampledGroups
from minrl.trainer.sampling.episodes import EpisodeSampler


@dataclass(frozen=True)
class _SamplerWithOptions(RolloutSource):
    sampler: RolloutSource
    options: SamplingOptions

    def sample(
        self, problems: Sequence[Problem], n: int, seed: int, sampling: SamplingOptions | None = None
    ) -> SampledGroups:
        return self.sampler.sample(problems, n, seed, sampling or self.options)


def choose_evaluation_options(config: TrialConfig, scored: Iterable[Problem] = ()) -> SamplingOptions | None:
    """What `make_evaluation_sampler` passes to the sampler of training. None if that needs no options."""
    sampling, limit = eval_sampling_options(config), config.evaluation.max_response_length
    if limit not in (None, config.rollout.max_response_length):
        sampling = replace(sampling, max_tokens=limit)
    if sampling != train_sampling_options(config):  # they would not be those of the policy's own distribution
        return replace(sampling, logprobs_of=frozenset())
    if config.rollout.traits.has_slow_logprobs:
        return replace(sampling, logprobs_of=frozenset(problem.id for problem in scored))
    return None if sampling.max_tokens is None else sampling


def make_evaluation_sampler(
    sampler: RolloutSource, config: TrialConfig, scored: Iterable[Problem] = ()
) -> RolloutSource:
    """The sampler for evaluations. scored: the problems whose responses the engine will score."""
    if isinstance(sampler, EpisodeSampler):
        sampler = replace(sampler, limit=config.evaluation.max_response_length, max_turns=config.evaluation.max_turns)
    options = choose_evaluation_options(config, scored)
    return sampler if options is None else _SamplerWithOptions(sampler, options)
