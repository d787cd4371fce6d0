"""Lets the answer checker work while the GPU samples or scores.

The checker runs in other processes, so a thread that waits for it does not slow the main one. Custom code is never
moved to a thread: it may use signals, the global random generators or the GPU.
"""

from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial

from minrl.config import TrialConfig
from minrl.trainer.custom_code.loading import list_reward_and_tool_names

CHECKED_TASKS = ("math", "data")  # which use the answer checker


def grades_in_background(config: TrialConfig) -> bool:
    """Whether grading overlaps with other work. On a CPU, that work needs the same cores."""
    uses_only_checker = config.task.name in CHECKED_TASKS and not list_reward_and_tool_names(config.task)
    return uses_only_checker and config.resources.gpus > 0


def grade_during[Grades, Result](
    grade: Callable[[], Grades], work: Callable[[], Result], config: TrialConfig
) -> tuple[Grades, Result]:
    """The results of both functions. `work` runs in this thread, and after `grade` if they cannot overlap."""
    if not grades_in_background(config):
        return grade(), work()
    with ThreadPoolExecutor(1, "grading") as executor:
        grading = executor.submit(grade)
        result = work()
        return grading.result(), result


def grade_each_batch[Result, Grades](
    grade: Callable[[Result], Grades], batches: Iterable[Result], config: TrialConfig
) -> Iterator[Grades]:
    """The grades of each batch. If they can overlap, the lazy `batches` samples the next one meanwhile."""
    remaining = iter(batches)
    if not grades_in_background(config):
        yield from map(grade, remaining)
        return
    batch = next(remaining, None)
    while batch is not None:
        grades, batch = grade_during(partial(grade, batch), partial(next, remaining, None), config)
        yield grades
