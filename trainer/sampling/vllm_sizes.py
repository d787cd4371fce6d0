"""How much of a GPU vLLM needs, and how it divides its share. Trials and forecasts use these same numbers.

vLLM could measure the free memory and take it all. But that costs time at its start, and it fails if another trial on
the GPU frees memory meanwhile. So the size of its cache is always calculated.
"""

import math
from dataclasses import dataclass
from typing import Self

from minrl.config import TrialConfig
from minrl.config.sampling import longest_response_limit

# Responses that run at once: vLLM's defaults below an H100 and from there on, and half of the 8,192 tokens that it
# processes at once, which also have to include new prompts. The number is part of the key of its compiled code.
MIN_RUNNING, USUAL_RUNNING, MAX_RUNNING = 256, 1024, 4096
EFFICIENT_RUNNING = 512  # with more, a token hardly gets cheaper
MIN_FULL_RESPONSES = 8  # the smallest useful cache holds this many responses of full length
MEAN_CACHED_SHARE = 1 / 4  # of the length limit: a running response is half written, and ends at about half the limit
EVALUATION_CACHED_SHARE = 2 * MEAN_CACHED_SHARE  # there, a new response replaces each one that ends
RECURRENT_SHARE = 0.5  # of a GPU, for a model with recurrent layers, whose states these numbers do not count

GRAPH_BYTES = 2**29  # CUDA graphs, and the buffers of the scheduler
PASS_VALUES = 16_384 * 20  # of a pass over new prompts: its tokens, times their values in units of the hidden size
BYTES_PER_LOGIT = 12  # the model's output, and two copies in float32


@dataclass(frozen=True, slots=True)
class ModelBytes:
    """What a model takes in vLLM.

    fixed: weights, activations and graphs. response: the logits of a running response. token: one token in the cache.
    """

    fixed: float
    response: float
    token: float

    @classmethod
    def from_sizes(cls, parameters: int, hidden_size: int, vocab_size: int, cached_values: int, width: int) -> Self:
        """cached_values: the keys and values of one token in all layers. width: the bytes of a value."""
        fixed = (parameters + PASS_VALUES * hidden_size) * width + GRAPH_BYTES
        return cls(fixed, BYTES_PER_LOGIT * vocab_size, cached_values * width)

    def count_total(self, running: int, cached_tokens: float) -> float:
        return self.fixed + running * self.response + cached_tokens * self.token


@dataclass(frozen=True, slots=True)
class SamplingLoad:
    """What one rank samples.

    responses: those of a step. step_tokens, longest_tokens: the most tokens of a prompt with its response, in a step
    and in any evaluation.
    """

    responses: int
    step_tokens: int
    longest_tokens: int

    @classmethod
    def of_trial(cls, config: TrialConfig, prompt_tokens: int, later_limit: int = 0) -> Self:
        """later_limit: the most tokens of a response in the named evaluations that follow the training."""
        rollout = config.rollout
        responses = math.ceil(rollout.prompts_per_step / config.engine.ranks) * rollout.n
        longest = max(longest_response_limit(config), later_limit)
        return cls(responses, prompt_tokens + rollout.max_response_length, prompt_tokens + longest)

    @property
    def wanted_running(self) -> int:
        """All responses of a step, and more for evaluations."""
        return min(MAX_RUNNING, max(USUAL_RUNNING, round_up_to_power_of_two(self.responses)))


@dataclass(frozen=True, slots=True)
class VllmNeeds:
    """Bytes of a GPU.

    least: vLLM works with these, but slowly. usual: it is fast with responses of usual lengths.
    step: a whole step runs at once, even if all responses reach the limit. full: evaluations run at full speed, too.
    """

    least: float
    usual: float
    step: float
    full: float

    def fit_into(self, room: float) -> float:
        return max(self.least, min(self.full, room))


@dataclass(frozen=True, slots=True)
class VllmLayout:
    """How vLLM divides its share. max_running: its `max_num_seqs`. cache_bytes may be negative."""

    max_running: int
    cache_bytes: int


def compute_vllm_needs(model: ModelBytes, load: SamplingLoad) -> VllmNeeds:
    running = load.wanted_running
    least_tokens = max(MIN_FULL_RESPONSES * load.step_tokens, 2 * load.longest_tokens)
    step_tokens = max(least_tokens, min(load.responses, running) * load.step_tokens)
    usual_tokens = min(load.responses, EFFICIENT_RUNNING) * MEAN_CACHED_SHARE * load.step_tokens
    full_tokens = max(step_tokens, running * EVALUATION_CACHED_SHARE * load.longest_tokens)
    return VllmNeeds(
        model.count_total(MIN_RUNNING, least_tokens),
        model.count_total(EFFICIENT_RUNNING, max(least_tokens, usual_tokens)),
        model.count_total(running, step_tokens),
        model.count_total(running, full_tokens),
    )


def divide_vllm_memory(model: ModelBytes, load: SamplingLoad, memory: float, is_recurrent: bool = False) -> VllmLayout:
    """Each running response takes its logits from the cache. So no more run than the cache holds.

    A recurrent layer needs a block of the cache for each response, and vLLM does not start if it has too few.
    """
    running = MIN_RUNNING if is_recurrent else load.wanted_running
    while running > MIN_RUNNING:
        cached_tokens = max(running * MEAN_CACHED_SHARE * load.step_tokens, 2 * load.longest_tokens)
        if model.count_total(running, cached_tokens) <= memory:
            break
        running //= 2
    return VllmLayout(running, int(memory - model.count_total(running, 0)))


def round_up_to_power_of_two(number: int) -> int:
    return 1 << (number - 1).bit_length()
