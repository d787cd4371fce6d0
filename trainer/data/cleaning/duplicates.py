"""Finds the rows of a set that are the same problem.

A space, a capital letter or a superscript can be the point of a question. So rows are the same problem only if the
model gets exactly the same text. `trainer.data.copies` has the wider rule for held-out questions.
"""

from collections.abc import Iterable

from minrl.trainer.data.prepared import PreparedProblem


def join_messages(problem: PreparedProblem) -> str:
    """The question after all earlier messages, as one text."""
    system = [] if problem.system is None else [("system", problem.system)]
    return "".join(f"{role}\0{content}\0" for role, content in (*system, *problem.turns)) + problem.prompt


def group_duplicates(problems: Iterable[PreparedProblem]) -> list[list[PreparedProblem]]:
    """The copies of each question, in the order of the first copies."""
    groups: dict[str, list[PreparedProblem]] = {}
    for problem in problems:
        groups.setdefault(join_messages(problem), []).append(problem)
    return list(groups.values())
