"""Shows some responses on the terminal, correct and wrong ones in turn. Control characters in them are escaped."""

from collections.abc import Iterator, Sequence
from itertools import chain, zip_longest

from rich.console import Console
from rich.text import Text

from minrl.core.rollout import Group, Rollout, Verdict
from minrl.core.terminal import escape_unprintable
from minrl.trainer.evaluation.run import EvaluationPlan, EvaluationResult

MAX_TEXT_LENGTH = 600  # characters of the longest text that is shown completely
VERDICT_COLOURS = {Verdict.correct: "green", Verdict.wrong: "red"}
FINISH_REASON_LABELS = {"stop": "", "turns": ", out of turns"}  # by finish reason


def print_example_responses(console: Console, plan: EvaluationPlan, result: EvaluationResult, count: int) -> None:
    """Prints `count` responses of each model, from different problems if possible."""
    for subject, groups in zip(plan.subjects, result.groups, strict=True):
        # The named parts of the score, if the task returns any.
        score_parts = {
            id(rollout): scores
            for group in groups
            for rollout, scores in zip(group.rollouts, group.parts, strict=False)
        }
        for rollout, verdict in select_example_responses(groups, count):
            problem = rollout.problem
            finish_label = FINISH_REASON_LABELS.get(rollout.finish_reason, ", cut off")
            head = Text(f"\n{subject.name}  {problem.id} [{rollout.sample_index}]  ")
            head.append(str(verdict), VERDICT_COLOURS.get(verdict, "yellow"))
            for name, value in score_parts.get(id(rollout), {}).items():
                head.append(f"  {escape_unprintable(name)} {value:g}")
            head.append(
                f"  reference {shorten_and_escape(problem.answer)}  {len(rollout.response_ids)} tokens{finish_label}"
            )
            console.print(head)
            if problem.system is not None:
                console.print(Text(shorten_and_escape(problem.system), "dim italic"))
            for role, content in problem.turns:
                console.print(Text(shorten_and_escape(f"{role}: {content}"), "dim"))
            console.print(Text(shorten_and_escape(problem.prompt), "dim"))
            _print_turns(console, rollout)


def _print_turns(console: Console, rollout: Rollout) -> None:
    for turn in rollout.as_episode().turns:
        console.print(Text(shorten_and_escape(turn.text)))
        for call in turn.calls:
            console.print(Text(shorten_and_escape(f"{call.name or 'tool'}: {call.result}"), "dim"))
        if turn.reply is not None:
            console.print(Text(shorten_and_escape(f"task: {turn.reply}"), "dim"))


def select_example_responses(groups: Sequence[Group], count: int) -> list[tuple[Rollout, Verdict]]:
    """Selects `count` responses, alternating between correct and wrong ones while there are both.

    A problem's second response comes after all first ones.
    """
    correct, wrong = (list(_filter_by_correctness(groups, is_correct)) for is_correct in (True, False))
    interleaved = chain.from_iterable(zip_longest(correct, wrong))
    return [pair for pair in interleaved if pair is not None][:count]


def _filter_by_correctness(groups: Sequence[Group], is_correct: bool) -> Iterator[tuple[Rollout, Verdict]]:
    by_problem = [
        [
            pair
            for pair in zip(group.rollouts, group.verdicts, strict=True)
            if (pair[1] is Verdict.correct) == is_correct
        ]
        for group in groups
    ]
    for layer in zip_longest(*by_problem):
        yield from (pair for pair in layer if pair is not None)


def shorten_and_escape(text: str) -> str:
    """The start and the end of a long text. Characters that control the terminal are escaped."""
    if len(text) > MAX_TEXT_LENGTH:
        half = MAX_TEXT_LENGTH // 2
        text = f"{text[:half]} [... {len(text) - 2 * half:,} characters ...] {text[-half:]}"
    return escape_unprintable(text, but="\n")
