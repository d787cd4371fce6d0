"""Ensures that no held-out problem is also a training problem, which would make its accuracy meaningless."""

from collections.abc import Sequence

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem


def find_leaked_problems(train: Sequence[Problem], heldout: Sequence[Problem]) -> list[Problem]:
    """The held-out problems with exactly the same messages as a training problem."""
    prompts = {problem.prompt for problem in heldout}
    train_messages = {problem.asked for problem in train if problem.prompt in prompts}
    return [problem for problem in heldout if problem.asked in train_messages]


def check_no_heldout_leak(task: str, train: Sequence[Problem], heldout: Sequence[Problem]) -> None:
    """Raises `ConfigError` if a problem of `task` is both held out and trained on."""
    leaked = find_leaked_problems(train, heldout)
    if leaked:
        remedy = "leave them out of train()"
        if len({problem.prompt for problem in heldout}) < len({problem.answer for problem in heldout}):
            remedy = "if problems differ only in what the model finds out later, give that as Problem(hidden=...)"
        raise ConfigError(
            f"{len(leaked)} of the {len(heldout)} held-out problems of task {task} are training problems too, e.g. "
            f"{leaked[0].id!r}: {remedy}"
        )
