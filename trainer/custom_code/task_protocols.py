"""The methods that a task must have, and those that it may have."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Protocol, runtime_checkable

from minrl.core.rollout import Graded, Problem, Verdict
from minrl.trainer.custom_code.signatures import read_signature

EPISODE_PARAMETER = "episode"  # a parameter of custom code with this name gets the `Episode`


@runtime_checkable
class Task(Protocol):
    """Problems and their answer checker. Equal parameters must give equal problems in equal order on every machine.

    No problem of `heldout` may be in `train`. `verify` must return for any text of a response, and never raise.

    A `verify` that waits for a service can be `async`, or a plain method of a class with ``threaded = True``. It is
    then called for many responses at the same time, and again after network errors
    (`trainer.custom_code.concurrent_calls`).

    A task is multi-turn if it has a list of functions `tools`, or a method ``reply(problem, episode)``
    (`trainer.sampling.multi_turn`). `verify` then gets the text of the last turn, and the episode if it has a parameter
    `episode`.

    If `heldout` is already a random mix of sets and difficulties, the class can set ``heldout_is_mixed = True``. A
    trial that uses only some of the problems then takes the first ones. Otherwise it takes a fixed random sample
    (`trainer.data.heldout_sample`).
    """

    def train(self) -> Sequence[Problem]: ...

    def heldout(self) -> Sequence[Problem]: ...

    def verify(self, problem: Problem, response: str) -> Verdict | Graded: ...


@runtime_checkable
class GradingTask(Task, Protocol):
    """A task that returns `Graded` for every response.

    Responses with a score of at least `threshold` are correct. If `threshold` is None, `verify` decides. The score is
    logged next to the accuracy. With ``algorithm.reward=score`` it is also the reward. Whatever the reward, a group is
    all wrong if none of its responses is correct.
    """

    threshold: float | None


@runtime_checkable
class BatchVerifier(Task, Protocol):
    """A task that checks many responses at once, e.g. in its own processes, which run as long as the trial."""

    def verify_all(self, pairs: Sequence[tuple[Problem, str]]) -> Sequence[Verdict | Graded]:
        """The result of `verify` for each (problem, response), in order."""
        ...

    def close(self) -> None:
        """Called once at the end of a trial, even if nothing was verified."""
        ...


@runtime_checkable
class AnsweringTask(Task, Protocol):
    """A task that can extract the answer from a response, so that `minrl evaluate` can count votes."""

    def answer(self, response: str) -> str | None:
        """The answer, with equal text for equal answers; None if the response has none."""
        ...


@runtime_checkable
class DemonstratedTask(Task, Protocol):
    """A task that can train a toy model. For other tasks, `model.path` must name an existing model."""

    def demonstrations(self, seed: int, direct_share: float) -> Iterator[tuple[str, str]]:
        """An endless stream of (prompt, response). `direct_share` of the responses show the habit to unlearn."""
        ...


@runtime_checkable
class SupervisedTask(Task, Protocol):
    """A task with examples to fine-tune a given model (`model.sft`). They teach the form of answers, not a skill.

    If a task has only `demonstrations`, these are used, in the model's chat template.
    """

    def supervision(self, seed: int) -> Iterator[tuple[Problem, str]]:
        """An endless stream of (problem, response to learn), in an order that depends on the seed."""
        ...


@runtime_checkable
class TaskWithSolutions(Protocol):
    """A task that takes its examples for fine-tuning from a dataset."""

    def check_solutions(self, is_rewarded: bool) -> list[str]:
        """Warnings about the examples. Raises `ConfigError` if there are none."""
        ...


@runtime_checkable
class CleaningTask(Protocol):
    """A task that can leave out rows of its data files, as `MathTask` does. It does so on first use."""

    cleans_files: bool

    def data_notes(self) -> list[str]: ...

    def list_left_out_lookalikes(self) -> Mapping[str, object]: ...


@runtime_checkable
class TaskWithColumns(Protocol):
    """A task that builds its problems from the columns of datasets."""

    def describe_columns(self, is_rewarded: bool) -> tuple[list[str], list[str]]:
        """Lines on the used and unused columns, and warnings. `is_rewarded`: whether a reward function grades."""
        ...

    def list_bare_problems(self, problems: Sequence[Problem]) -> list[Problem]:
        """These problems of the task, without the template, the instruction and the system message of its settings."""
        ...


def has_parameter(function: Callable[..., Any], parameter: str) -> bool:
    """Whether a function has a parameter with this name."""
    try:
        return parameter in read_signature(function).parameters
    except ValueError:  # some built-in functions have no signature
        return False
