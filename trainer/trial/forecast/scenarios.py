"""What a forecast must assume: how long responses are, and how fast the sampler is.

The numbers come from public logs of other trainers. benchmarks/studies/work.md describes them and their check.
"""

import math
from dataclasses import dataclass, replace
from statistics import NormalDist

from minrl.config import TrialConfig, is_pretrained

PROMPT_TOKENS = 128  # a competition problem with its chat template
# Lengths are log-normal, and are cut off at the limit. The medians reproduce the logs' mean lengths, and the standard
# deviation of the logarithm reproduces the share of responses that are cut off.
LOG_LENGTH_STD = 0.97
NUMINA_MEDIANS = (386, 492, 644)  # Qwen2.5-Math-1.5B: its shortest batch, all batches, and its longest batch
GSM8K_MEDIAN = 122  # Qwen2-7B-Instruct
MAX_MEASURED_LIMIT = 4096  # the positions of Qwen2.5-Math. A higher limit suggests a model that reasons for longer
LENGTH_GROWTH = NUMINA_MEDIANS[2] / NUMINA_MEDIANS[1]  # of a known length, in the slow scenario
SAMPLING_SLOWDOWNS = (1.0, 1.5, 2.0)
ASSUMED_PASS_RATE = 0.5  # the share of groups whose rewards differ, which pass the filter of dynamic sampling
MIXED_SHARES = (ASSUMED_PASS_RATE, ASSUMED_PASS_RATE, 1.0)  # with partial credit, nearly all groups have an advantage


@dataclass(frozen=True, slots=True)
class MeanTokenLengths:
    """The mean lengths of a prompt and of a response, in tokens."""

    prompt: float
    response: float


@dataclass(frozen=True, slots=True)
class ForecastScenario:
    """The assumptions of one forecast.

    sampling_slowdown: the real time of sampling, divided by the calculated one
    mixed_share: the share of groups whose rewards differ, if the others need no pass
    """

    lengths: MeanTokenLengths
    sampling_slowdown: float
    mixed_share: float = ASSUMED_PASS_RATE


def build_forecast_scenarios(
    config: TrialConfig, known: MeanTokenLengths | None = None, mean_prompt: float = 0.0
) -> list[ForecastScenario]:
    """The fast, the expected and the slow scenario. With `known` lengths, all have these lengths.

    mean_prompt: a rough measure of the task's prompts. It counts if they are longer than usual ones.
    """
    usual = min(PROMPT_TOKENS, config.rollout.max_prompt_length, config.rollout.max_response_length / 2)
    prompt = max(usual, mean_prompt)
    return [
        ForecastScenario(known or MeanTokenLengths(prompt, response), slowdown, mixed)
        for response, slowdown, mixed in zip(
            _assume_response_lengths(config), SAMPLING_SLOWDOWNS, MIXED_SHARES, strict=True
        )
    ]


def assumed_token_lengths(config: TrialConfig) -> MeanTokenLengths:
    """The lengths of the expected scenario."""
    _, expected, _ = build_forecast_scenarios(config)
    return expected.lengths


def with_expected_length(config: TrialConfig, length: int | None) -> TrialConfig:
    return replace(config, rollout=replace(config.rollout, expected_response_length=length))


def describe_guessed_length(config: TrialConfig) -> str | None:
    """A warning if the limit suggests far longer responses than those of the public runs."""
    limit = config.rollout.max_response_length
    if limit <= MAX_MEASURED_LIMIT or config.rollout.expected_response_length or not is_pretrained(config.model):
        return None
    return (
        f"the forecast expects responses of {assumed_token_lengths(config).response:,.0f} tokens, although their "
        f"limit is {limit:,}. A model that thinks writes far more: set rollout.expected_response_length, or rehearse "
        "on the GPU"
    )


def _assume_response_lengths(config: TrialConfig) -> tuple[float, float, float]:
    limit = config.rollout.max_response_length
    if (mean := config.rollout.expected_response_length) is not None:
        return min(mean, limit), min(mean, limit), min(mean * LENGTH_GROWTH, limit)
    if not is_pretrained(config.model):  # a toy model, whose limit is chosen for its longest solution
        return limit / 4, limit / 2, limit
    short, expected, long = (capped_lognormal_mean(median, limit) for median in NUMINA_MEDIANS)
    trains_on_numina = "numina" in str(config.task.params.get("train")).lower()
    if trains_on_numina and limit <= MAX_MEASURED_LIMIT:
        return short, expected, long
    return capped_lognormal_mean(GSM8K_MEDIAN, limit), expected, max(long, limit / 2)


def capped_lognormal_mean(median: float, limit: int) -> float:
    """The mean of log-normal lengths with this median, after they are cut off at `limit`."""
    normal = NormalDist()
    z = math.log(limit / median) / LOG_LENGTH_STD
    complete = median * math.exp(LOG_LENGTH_STD**2 / 2) * normal.cdf(z - LOG_LENGTH_STD)
    cut_off = limit * normal.cdf(-z)
    return complete + cut_off
