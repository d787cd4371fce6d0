"""Checks the types of the arguments that a step function gives to `Step`."""

from collections.abc import Iterable, Sequence
from typing import Any

from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.step.response import Response, require_finite_float


def require_list_of[Item](value: Iterable[Any], item_type: type[Item], name: str) -> list[Item]:
    items = list(value) if isinstance(value, Iterable) and not isinstance(value, str) else None
    if items is None or not all(isinstance(item, item_type) for item in items):
        wrong = value if items is None else next(item for item in items if not isinstance(item, item_type))
        is_nested = isinstance(wrong, list)
        hint = "join groups with [r for group in groups for r in group]" if is_nested else "see minrl.Step"
        verb = "be" if items is None else "contain"
        raise ConfigError(f"{name} must be a list of {name}, and not {verb} a {type(wrong).__name__}: {hint}")
    return items


def require_problems(value: Iterable[Problem]) -> list[Problem]:
    problems = require_list_of(value, Problem, "problems")
    for problem in problems:
        if not (isinstance(problem.prompt, str) and problem.prompt):
            raise ConfigError(
                f"problem {problem.id} has the prompt {problem.prompt!r}, which must be a text, and not empty"
            )
    return problems


def require_groups(value: Sequence[Sequence[Response]]) -> list[list[Response]]:
    if not isinstance(value, Sequence) or any(isinstance(item, Response) for item in value):
        raise ConfigError("groups must be a list of lists of responses, as step.sample returns it")
    return [require_list_of(group, Response, "responses") for group in value]


def require_integer(value: Any, name: str, minimum: int) -> int:
    parsed = require_finite_float(value, name)
    if parsed != int(parsed) or parsed < minimum:
        raise ConfigError(f"{name}={parsed:g} must be a whole number of at least {minimum}")
    return int(parsed)


def require_nonempty_groups(value: Sequence[Any]) -> list[list[Response]]:
    """The groups that have a response. In a flat list, each response is a group."""
    nested = [[item] if isinstance(item, Response) else item for item in value]
    return [group for group in require_groups(nested) if group]
