"""Selects held-out problems if not all are used."""

from collections.abc import Sequence

from minrl.core.rollout import Problem
from minrl.core.seeds import derive_seed
from minrl.trainer.custom_code.task_protocols import CleaningTask, Task
from minrl.trainer.data.copies import find_split_copies
from minrl.trainer.data.lookalikes import hold_out_lookalikes


def select_fixed_sample(problems: Sequence[Problem], size: int | None) -> list[Problem]:
    """Selects a deterministic sample of at most `size` problems, in their order. None selects all.

    The selection depends only on the ids: each id has a random rank, and the lowest ranks are taken. So every model and
    every seed gets the same problems, whatever their order. The sample of 50 is part of the sample of 100, and a
    problem that is added to the dataset replaces at most one other.
    """
    if size is None or size >= len(problems):
        return list(problems)
    ranks = [(derive_seed(0, "problem", problem.id), index) for index, problem in enumerate(problems)]
    selected = [index for _, index in sorted(ranks)[:size]]
    return [problems[index] for index in sorted(selected)]


def select_default_heldout(problems: Sequence[Problem]) -> list[Problem]:
    """A tenth of the problems, at most 500, for evaluation if a dataset has no held-out part."""
    sample = select_fixed_sample(problems, max(1, min(500, len(problems) // 10)))
    return hold_out_lookalikes(problems, sample)


def split_train_eval(task: Task, tuning: bool = False) -> tuple[Sequence[Problem], Sequence[Problem]]:
    """The problems to train on, and those to evaluate on.

    With `tuning`, the latter are a fixed sample of the training problems, and not trained on. So settings are chosen
    without the held-out problems. They are as many as are held out, but at most a quarter of the training problems.
    """
    if not tuning:
        return task.train(), task.heldout()
    train, tuning_set, copies = split_for_tuning(task)
    return [problem for problem in train if problem.id not in copies], tuning_set


def split_for_tuning(task: Task) -> tuple[list[Problem], list[Problem], set[str]]:
    """The other training problems, the tuning set, and the ids of the former that copy one of the latter."""
    train, heldout = task.train(), task.heldout()
    tuning_set = select_fixed_sample(train, max(1, min(len(heldout), len(train) // 4)))
    if isinstance(task, CleaningTask):
        tuning_set = hold_out_lookalikes(train, tuning_set)
    tuning_prompts = {problem.asked for problem in tuning_set}
    others = [problem for problem in train if problem.asked not in tuning_prompts]
    return others, tuning_set, set(find_split_copies(others, tuning_set) if isinstance(task, CleaningTask) else ())


def list_eval_problems(task: Task, tuning: bool = False) -> Sequence[Problem]:
    """All problems that are available for evaluation. Reads the training problems only with `tuning`."""
    return split_train_eval(task, tuning)[1] if tuning else task.heldout()


def select_validation_problems(task: Task, size: int, tuning: bool = False) -> list[Problem]:
    """Selects the problems of the evaluations during training.

    These are the first `size` if the task has shuffled them, and otherwise a fixed sample. The first problems of an
    unshuffled set may be special: if it is sorted by difficulty, they are the easiest. With `tuning`, they are a sample
    of the training problems that `split_train_eval` holds out.
    """
    heldout = list_eval_problems(task, tuning)
    if not tuning and getattr(task, "heldout_is_mixed", False):
        return list(heldout[:size])
    return select_fixed_sample(heldout, size)
