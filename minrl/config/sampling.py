"""How tokens are sampled, in training and in evaluations."""

from dataclasses import dataclass, field, replace

from minrl.config.choices import GeneratorBackend
from minrl.config.schema import RolloutConfig, TrialConfig, every_rank_samples

MIN_PROBLEMS_PER_CALL = 128  # in one call of a large evaluation, at least
RESPONSES_PER_RANK = 8192  # in one call; their tokens take about 0.3 GB of the host's memory


@dataclass(frozen=True, slots=True)
class SamplingOptions:
    """Samples from softmax(logits / temperature), limited to the most likely tokens with total probability `top_p`.

    A `top_k` above 0 first limits them to so many.
    Temperature 0 takes the most likely token. Without `stops`, every response reaches its length limit, for rehearsals.
    `logprobs_of` are the ids of the problems whose responses need log-probabilities; None for all. It changes no token.
    `max_tokens` replaces the sampler's own limit on the length of responses.
    """

    temperature: float = 1.0
    top_p: float = 1.0
    stops: bool = True
    top_k: int = field(default=0, kw_only=True)
    logprobs_of: frozenset[str] | None = field(default=None, compare=False)
    max_tokens: int | None = field(default=None, compare=False)

    @property
    def is_greedy(self) -> bool:
        return self.temperature == 0


DEFAULT_SAMPLING = SamplingOptions()
GREEDY = SamplingOptions(temperature=0.0)


def train_sampling_options(config: TrialConfig) -> SamplingOptions:
    """How training samples. The policy's log-probabilities have the same temperature, and no top-p."""
    return SamplingOptions(config.rollout.temperature)


def eval_sampling_options(config: TrialConfig) -> SamplingOptions:
    """How evaluations sample: like training, unless `evaluation` has other settings."""
    temperature = config.evaluation.temperature
    return SamplingOptions(
        config.rollout.temperature if temperature is None else temperature,
        config.evaluation.top_p,
        top_k=config.evaluation.top_k,
    )


def longest_response_limit(config: TrialConfig) -> int:
    """The most tokens of any response of the trial, in training or in its planned evaluation."""
    return max(config.rollout.max_response_length, config.evaluation.max_response_length or 0)


def with_greedy_evaluation(config: TrialConfig) -> TrialConfig:
    """`config` with a final evaluation of one greedy response for each problem."""
    return replace(config, evaluation=replace(config.evaluation, temperature=0.0, top_p=1.0, top_k=0, final_k=1))


def with_cpu_sampler(rollout: RolloutConfig) -> RolloutConfig:
    """Puts the built-in sampler in the place of one that needs a GPU."""
    return replace(rollout, backend=GeneratorBackend.native, sleep=False) if rollout.traits.needs_gpu else rollout


def problems_per_sampler_call(config: TrialConfig, k: int) -> int:
    """How many problems a large evaluation samples at once, with k responses to each.

    Each call waits for its longest response. So vLLM gets enough responses to keep every rank busy.
    """
    if not every_rank_samples(config):
        return MIN_PROBLEMS_PER_CALL
    return max(MIN_PROBLEMS_PER_CALL, RESPONSES_PER_RANK * config.engine.ranks // k)
