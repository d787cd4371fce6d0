"""How tokens are sampled, in training and in evaluations."""

from __future__ import annotations

from dataclasses import dataclass

from minrl.trainer.config.schema import TrialConfig


@dataclass(frozen=True, slots=True)
class Sampling:
    """Samples from softmax(logits / temperature), limited to the most likely tokens with total probability `top_p`.

    Temperature 0 takes the most likely token. Without `stops`, every response reaches its length limit, for rehearsals.
    """

    temperature: float = 1.0
    top_p: float = 1.0
    stops: bool = True

    @property
    def is_greedy(self) -> bool:
        return self.temperature == 0


PLAIN = Sampling()
GREEDY = Sampling(temperature=0.0)


def training_sampling(config: TrialConfig) -> Sampling:
    """For training samples. The policy's log-probabilities have the same temperature, and no top-p."""
    return Sampling(config.rollout.temperature)


def evaluation_sampling(config: TrialConfig) -> Sampling:
    """For evaluations: as in training, unless `evaluation` has other settings."""
    own = config.evaluation.temperature
    return Sampling(config.rollout.temperature if own is None else own, config.evaluation.top_p)
