"""majority@k: is the most frequent answer among k the right one?

Answers count as equal if the task returns equal text for them. This is stricter than the answer checker, which may
accept different texts as equal. So votes for the same answer, right or wrong, can be split, and the measure is a lower
bound if notation varies.
"""

from collections import Counter
from collections.abc import Sequence

from minrl.core.rollout import Group, Verdict
from minrl.trainer.custom_code.task_protocols import AnsweringTask
from minrl.trainer.models.thinking import with_usual_tags


def majority_vote_accuracy(task: AnsweringTask, groups: Sequence[Group]) -> float | None:
    """The share of problems whose most frequent answer is right.

    Responses without an answer do not vote. A problem without any vote is not solved. If several answers have the most
    votes, the one that was sampled first counts. None if the task does not know the form of the answers.
    """
    if not getattr(task, "reads_answers", True):
        return None
    return sum(_is_majority_correct(task, group) for group in groups) / len(groups)


def _is_majority_correct(task: AnsweringTask, group: Group) -> bool:
    answers = [task.answer(with_usual_tags(group.problem, rollout.response)) for rollout in group.rollouts]
    votes = Counter(answer for answer in answers if answer is not None)
    if not votes:
        return False
    winner, _ = votes.most_common(1)[0]  # of several, the one that was sampled first
    verdicts = [verdict for answer, verdict in zip(answers, group.verdicts, strict=True) if answer == winner]
    return Verdict.correct in verdicts
