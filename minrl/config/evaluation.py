"""Settings of evaluations."""

from dataclasses import dataclass, field

from minrl.config.choices import OPERATIONAL


@dataclass
class EvaluationConfig:
    """Evaluation on held-out problems, before the first step, during training and after the last step."""

    every: int = field(default=10, metadata=OPERATIONAL)
    """Steps between evaluations. A short trial has [two more](evaluation.md#early-evaluations) near its start."""
    k: int = 4
    """Responses for each problem."""
    temperature: float | None = None
    """Sampling temperature; 0 takes the most likely token, and null the temperature of training."""
    top_p: float = 1.0
    """Sample from the most likely tokens that have this probability together; 1 for all tokens."""
    top_k: int = 0
    """Sample from so many most likely tokens, before `top_p` applies; 0 for all tokens."""
    problems: int = 128
    """Most held-out problems to use."""
    record_problems: int = field(default=8, metadata=OPERATIONAL)
    """Problems whose responses each evaluation saves, in `samples/` or `responses/`."""
    score_problems: int | None = None
    """Problems for entropy and KL, which cost more than accuracy; null for all."""
    final_k: int | None = field(default=None, metadata=OPERATIONAL)
    """Responses for each problem in a final evaluation after the last step, for precise comparisons; null for none."""
    final_problems: int | None = field(default=None, metadata=OPERATIONAL)
    """Most held-out problems in the final evaluation; null for all."""
    average_power: float | None = field(default=None, metadata=OPERATIONAL)
    """The final evaluation also measures an average of the weights over the steps. Higher is later; null for none."""
    tuning: bool = False
    """Evaluate on a part of the training problems, which is then not trained on. Such runs test nothing."""
    mean_of_sets: bool = False
    """In the overall accuracy, such as `val/all`, each benchmark has the same weight. Otherwise each problem has."""
    max_response_length: int | None = None
    """Most tokens of a response; null for `rollout.max_response_length`. It can be higher or lower."""
    max_turns: int | None = None
    """Most messages of the model in an evaluated episode; null for `task.max_turns`. It can be higher or lower."""
    last_weights_k: int | None = field(default=None, metadata=OPERATIONAL)
    """If the final evaluation has averaged weights, the last weights get at most this many responses; null for all."""
    greedy: bool = field(default=True, metadata=OPERATIONAL)
    """The final evaluation adds one greedy response for each problem, also of the base model."""


def weight_averaging_power(evaluation: EvaluationConfig) -> float | None:
    """The power with which a trial averages its weights; None if it does not, as without a final evaluation."""
    return None if evaluation.final_k is None else evaluation.average_power


def list_final_response_counts(evaluation: EvaluationConfig) -> list[int]:
    """The responses to each problem in the final evaluation: of the last weights, and of the averaged ones if any."""
    k = evaluation.final_k
    if k is None:
        return []
    return [k] if evaluation.average_power is None else [min(k, evaluation.last_weights_k or k), k]


def count_greedy_responses(evaluation: EvaluationConfig) -> int:
    """The greedy responses that a model adds for each problem: 1, or 0 if the final evaluation needs no others."""
    return int(evaluation.final_k is not None and evaluation.greedy and evaluation.temperature != 0)


def count_final_responses(evaluation: EvaluationConfig) -> int:
    """All responses that a trial's own weights give to each problem in the final evaluation."""
    return sum(list_final_response_counts(evaluation)) + count_greedy_responses(evaluation)
