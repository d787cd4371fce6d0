"""Turns the values of reward functions into verdicts, and detects when the default rule for that is a guess.

With guessed verdicts, the result is the mean score, and a method that needs verdicts does not train.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from minrl.config import AlgorithmConfig, TaskConfig
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Graded, Group, Verdict
from minrl.trainer.algorithm.advantage import depends_on_verdicts

MAX_LISTED_VALUES = 10


@dataclass(frozen=True, slots=True)
class RewardGrade:
    """What the reward functions have returned for one response.

    - `graded`: None if all of them have abstained
    - `values`: the unweighted score of each function, by name
    - `deciding_name`, `deciding_value`: what is compared with `task.correct_from`
    """

    graded: Graded | None
    values: Mapping[str, float | None]
    deciding_name: str
    deciding_value: float | None


def decide_verdict(value: float | None, threshold: float) -> Verdict:
    if value is None:
        return Verdict.unparsable
    # 0.7 + 0.2 + 0.1 is below 1, and float32 rounds 0.9 down.
    return Verdict.correct if value >= threshold - 1e-7 * abs(threshold) else Verdict.wrong


def explain_guessed_verdicts(grades: Sequence[RewardGrade], config: TaskConfig) -> str:
    """Why the default threshold may not separate right from wrong answers; "" if these grades give no reason.

    The default needs no confirmation for two values with the threshold between them.
    """
    if config.threshold_confirmed or config.correct_from != TaskConfig.correct_from:
        return ""
    values = list_distinct_values(grade.deciding_value for grade in grades)
    if len(values) > len({decide_verdict(value, config.correct_from) for value in values}):
        return f"{grades[0].deciding_name} has the values {format_values(values)}"
    for grade in grades:  # a sum has only two values, too, as long as the model earns only the reward for its format
        is_correct = decide_verdict(grade.deciding_value, config.correct_from) is Verdict.correct
        if is_correct and grade.deciding_name == keys.SCORE and len(grade.values) > 1:
            weights = config.reward_weights or [1.0] * len(grade.values)
            for weight, (name, value) in zip(weights, grade.values.items(), strict=True):
                if weight > 0 and value is not None and value <= 0:
                    return f"a response counts as correct although {name} gave it {value:g}"
    return ""


def reject_guessed_verdicts(groups: Iterable[Group], algorithm: AlgorithmConfig) -> None:
    """Raises `ConfigError` if the rule for "correct" is a guess, and the algorithm needs it."""
    if not depends_on_verdicts(algorithm) or algorithm.random_reward is not None:
        return
    for group in groups:
        if group.guess_reason:
            raise ConfigError(
                f"{group.guess_reason}, but the algorithm needs to know which responses are correct. "
                "Set task.correct_from to the lowest score of a right answer. With several rewards, also set "
                "task.correct_by to the one that checks the answer. For scores without right answers, use a method "
                "that trains on scores, such as grpo"
            )


def list_distinct_values(values: Iterable[float | None]) -> list[float]:
    """The sorted numbers, without differences that come from rounding."""
    return sorted({round(value, 6) for value in values if value is not None})


def format_values(values: Collection[float]) -> str:
    if len(values) > MAX_LISTED_VALUES:
        return f"{min(values):g} to {max(values):g} ({len(values)} different ones)"
    return ", ".join(f"{value:g}" for value in values)
