"""How the kinds of sampler differ, for code that plans or checks a trial. Only `trainer.sampling` needs the kind."""

from collections.abc import Mapping
from dataclasses import dataclass

from minrl.config.choices import GeneratorBackend


@dataclass(frozen=True, slots=True)
class SamplerTraits:
    """One kind of sampler.

    Attributes:
        needs_gpu: Without one, the built-in sampler can take its place in evaluations and rehearsals.
        reserves_memory: At its start, it takes a fixed share of the GPU for its cache and its own copy of the weights.
            Others take memory only while they sample, up to `rollout.max_tokens_in_flight`.
        starts_slowly: It compiles, so a job keeps it for its evaluations.
        samples_on_all_ranks: Otherwise only rank 0 samples.
        has_slow_logprobs: They take time, so it is asked only for those that are read.
        libraries: The packages whose versions can change its responses, besides those that every trial uses.
    """

    needs_gpu: bool = False
    reserves_memory: bool = False
    starts_slowly: bool = False
    samples_on_all_ranks: bool = False
    has_slow_logprobs: bool = False
    libraries: tuple[str, ...] = ()


SAMPLER_TRAITS: Mapping[GeneratorBackend, SamplerTraits] = {
    GeneratorBackend.native: SamplerTraits(),
    GeneratorBackend.transformers: SamplerTraits(),
    GeneratorBackend.vllm: SamplerTraits(
        needs_gpu=True,
        reserves_memory=True,
        starts_slowly=True,
        samples_on_all_ranks=True,
        has_slow_logprobs=True,
        libraries=("vllm",),
    ),
}
