"""A task with long answers, which SmolLM2-135M-Instruct learns in a few steps."""

from collections.abc import Sequence

from minrl.core.rollout import Problem, Verdict

NAMES = ("Tom", "Ada", "Ravi", "Mia", "Ken", "Zoe", "Omar", "Lena")
THINGS = ("apples", "stamps", "marbles", "books", "coins", "shells", "pencils", "cards")
HELDOUT_THINGS = ("keys", "letters", "maps", "shoes")
PROMPT = "Write a long story about {who} and the lost {what}, in one paragraph."
MIN_WORDS = 60


class Paragraphs:
    """Asks for a story in one paragraph. A correct response has no line break, and is not short."""

    def train(self) -> Sequence[Problem]:
        return _make_problems(THINGS)

    def heldout(self) -> Sequence[Problem]:
        return _make_problems(HELDOUT_THINGS)

    def verify(self, problem: Problem, response: str) -> Verdict:
        is_one_paragraph = "\n" not in response.strip()
        return Verdict.correct if is_one_paragraph and len(response.split()) >= MIN_WORDS else Verdict.wrong


def _make_problems(things: Sequence[str]) -> list[Problem]:
    return [
        Problem(f"{who}-{what}", PROMPT.format(who=who, what=what), "", "stories", "stories")
        for who in NAMES
        for what in things
    ]
