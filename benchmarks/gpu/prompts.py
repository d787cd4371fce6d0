"""The problems that a trial of minrl samples for in each step. The other sides get the same."""

from minrl.config import TrialConfig
from minrl.core.rollout import Problem
from minrl.trainer.custom_code.task_loading import open_task
from minrl.trainer.data.order import ProblemOrder


def list_problems_by_step(config: TrialConfig) -> dict[int, list[Problem]]:
    with open_task(config.task) as task:
        order = ProblemOrder(task.train(), config.rollout.prompts_per_step, config.seed)
    return {step: order.batch(step) for step in range(1, config.trainer.steps + 1)}
