"""What samples tokens: requests in, tokens and log-probabilities out. A backend knows no problems and no text.

`tests/trainer/sampling/test_backends.py` has the contract that each one keeps.
"""

from abc import ABC, abstractmethod
from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple

from transformers import PreTrainedModel

from minrl.config.sampling import DEFAULT_SAMPLING, SamplingOptions
from minrl.trainer.models.adapter_weights import NamedWeights
from minrl.trainer.models.lora import copy_weights
from minrl.trainer.sampling.multi_turn.stopping import StopCheck


@dataclass(frozen=True, slots=True)
class TokenRequest:
    """One response to sample: at most `limit` tokens after `prompt`, with random numbers from `seed` alone.

    Attributes:
        sampling: Only its temperature, top-k and top-p count.
        stop_tokens: Each ends the response, and is its last token.
        stop_check: Can also end it, after any token.
        needs_logprobs: If not, a backend for which they cost time leaves them out.
        wants_entropies: A backend returns them only if it computes exactly what the engine would.
    """

    prompt: tuple[int, ...]
    seed: int
    limit: int
    sampling: SamplingOptions = DEFAULT_SAMPLING
    stop_tokens: frozenset[int] = frozenset()
    stop_check: StopCheck | None = None
    needs_logprobs: bool = True
    wants_entropies: bool = False

    def is_stopped_by(self, tokens: Sequence[int]) -> bool:
        """Whether the last of the tokens sampled so far ends the response."""
        return tokens[-1] in self.stop_tokens or (self.stop_check is not None and self.stop_check(tokens))


class SampledTokens(NamedTuple):
    """The answer to a `TokenRequest`. is_stopped: it has ended by its stop rule, and was not cut off at its limit."""

    tokens: tuple[int, ...]
    logprobs: tuple[float, ...] | None
    is_stopped: bool
    entropies: tuple[float, ...] | None = None


class Backend(ABC):
    """Samples tokens from one model."""

    @abstractmethod
    def generate(self, requests: Sequence[TokenRequest]) -> list[SampledTokens]:
        """An answer for each request, in order. There may be none."""

    @abstractmethod
    def load_weights(self, weights: NamedWeights) -> None:
        """Takes the policy's weights: in layer order, and tied ones under each of their names."""

    @property
    def has_weights(self) -> bool:
        """False if it has discarded them, so that `load_weights` must come before `generate`."""
        return True

    def keep_awake(self, is_kept: bool) -> None:  # noqa: B027
        """As in `RolloutSource`."""

    def close(self) -> None:  # noqa: B027
        """A second call does nothing."""


class ModelBackend(Backend):
    """Samples from a model of transformers. If that is the engine's own (`is_shared`), it copies no weights.

    max_tokens: the most tokens that it holds at once, with prompts and padding. A longer response is sampled alone.
    """

    def __init__(self, model: PreTrainedModel, max_tokens: int, is_shared: bool = True) -> None:
        self._model = model
        self._max_tokens = max_tokens
        self._is_shared = is_shared

    def load_weights(self, weights: NamedWeights) -> None:
        if not self._is_shared:
            copy_weights(self._model, weights)
