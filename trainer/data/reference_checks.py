"""Finds datasets whose references a model can give without solving anything, or cannot know. Pure."""

import re
from collections import Counter
from collections.abc import Sequence
from string import digits

from minrl.trainer.data.column_detection import MIN_MATCHING_SHARE
from minrl.trainer.data.columns import MIN_ROWS, SAMPLE_ROWS
from minrl.trainer.data.prepared import PreparedProblem

_NUMBER = re.compile(r"-?[\d.,/]+")
_LETTERED = re.compile(r"\bA[).:].*\bB[).:]", re.DOTALL)
_CHOICES = re.compile(r"\bA\s?[).:].*\bB\s?[).:]|\b(?:options|choices|which of)\b|\d,? or -?\d", re.I | re.DOTALL)


def check_reference_answers(problems: Sequence[PreparedProblem], source: str) -> list[str]:
    """Returns warnings if the references of a sample are constant, mislabelled, or given in the questions."""
    sample = problems[:: len(problems) // SAMPLE_ROWS + 1]
    if len(sample) < MIN_ROWS:
        return []
    references = {problem.answer for problem in sample}
    if len(references) == 1 and re.fullmatch("[A-Z]", sample[0].answer):
        return [f"{source}: the reference is always {sample[0].answer}, so a model can learn that: shuffle the choices"]
    if references <= set(digits) and all(_LETTERED.search(problem.prompt) for problem in sample):
        return [
            f"{source}: the choices have letters, but the references are numbers such as {sample[0].answer}. To grade "
            "letters, set task.params.choices (or --choices) to the column of the choices, or to [A,B,C,D]"
        ]
    stating = [problem for problem in sample if _find_words_before(problem.answer, problem.prompt)]
    if len(stating) < MIN_MATCHING_SHARE * len(sample) or not _reveals_references(stating):
        return []
    return [
        f"{source}: {len(stating) / len(sample):.0%} of the questions state their own reference, such as "
        f"{stating[0].answer!r} in {stating[0].id}, so the answer checker rewards copying it. Use another column for "
        "the answer, or task=data with a reward function (task.reward)"
    ]


def _reveals_references(problems: Sequence[PreparedProblem]) -> bool:
    """Whether the references stand out. Choices and passages contain their references, too, but among other text."""
    references = list(dict.fromkeys(problem.answer for problem in problems))
    others = dict(zip(references, references[1:] + references[:1], strict=True))
    if sum(bool(_find_words_before(others[row.answer], row.prompt)) for row in problems) > len(problems) / 2:
        return False  # as in "yes or no?"
    words = Counter(word for row in problems for word in _find_words_before(row.answer, row.prompt))
    numbers = sum(bool(_NUMBER.fullmatch(row.answer)) and not _CHOICES.search(row.prompt) for row in problems)
    return max(numbers, *words.values()) >= MIN_MATCHING_SHARE * len(problems)


def _find_words_before(reference: str, question: str) -> set[str]:
    """The word before each place where the question has the reference."""
    if reference not in question:
        return set()
    matches = re.finditer(rf"(?<![A-Za-z\d])(?<!\d\.){re.escape(reference)}(?![A-Za-z\d]|\.\d)", question)
    return {"".join(re.findall(r"\w+", question[: match.start()][-40:])[-1:]) for match in matches}
