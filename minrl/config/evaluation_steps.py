"""After which steps a trial evaluates its policy."""

from minrl.config.schema import TrialConfig
from minrl.core.keys import LATE_SHARE

MIN_SPLIT_INTERVAL = 10  # steps; with a shorter `evaluation.every`, more evaluations would cost too much
MAX_SPLIT_INTERVALS = 6  # with as many intervals, a quarter of the steps has enough evaluations without early ones


def is_evaluated_after(step: int, config: TrialConfig) -> bool:
    return step == config.trainer.steps or step % config.evaluation.every == 0 or step in list_early_steps(config)


def list_early_steps(config: TrialConfig) -> list[int]:
    """The middles of the first two intervals, if the trial has few intervals.

    At equal tokens, a costly variant is compared at an early step, which needs evaluations near it. A trial with stop
    rules has none, because they would change where it stops. None is late, because it would change the trial's result.
    """
    every, trainer = config.evaluation.every, config.trainer
    if every < MIN_SPLIT_INTERVAL or trainer.steps >= MAX_SPLIT_INTERVALS * every:
        return []
    if trainer.stop_at or trainer.stop_below:
        return []
    return [step for step in (every // 2, 3 * every // 2) if step <= (1 - LATE_SHARE) * trainer.steps]
