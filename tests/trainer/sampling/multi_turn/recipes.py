"""Small recipes in the forms of TRL's games and SQL agent, and of Search-R1."""

import re


class Ladder:
    def __init__(self, stride=1):
        self.stride = stride

    def reset(self, episode, **columns):
        self.height = columns.get("start", episode.rng.randrange(1000))
        return f" At {self.height}."

    def climb(self, rungs: int) -> str:
        """Climbs the ladder.

        Args:
            rungs: How far.
        """
        self.height += rungs * self.stride
        return f"At {self.height}."


class ScoredLadder(Ladder):
    async def reset(self, start):
        self.height = start

    def get_reward(self):
        return self.height


class GymLadder(Ladder):
    def reset(self):
        return "At 0.", {}


def height(environments):
    return [ladder.height for ladder in environments]


class Library:
    def reset(self, page):
        self.page = page

    def reply(self, episode):
        text = episode.turns[-1].text
        if "</a>" in text:
            return None
        return self.page if "</find>" in text else "Write <a>it</a>."


def match_after_example(solution_str, ground_truth):
    accepted = ground_truth["target"]
    answers = re.findall("<a>(.*?)</a>", solution_str)[1:]
    return bool(answers) and answers[-1] in accepted


def select() -> list[tuple]:
    """Selects all rows."""
    return [("a", 1), ("b", 2)]


def count_rows(completions, **columns):
    return [sum(len(turn["content"]) for turn in turns if turn["role"] == "tool") for turns in completions]


def partial_credit(completions, answer, **columns):
    return [0.6 if turns[-1]["content"] == right else -1.0 for turns, right in zip(completions, answer, strict=True)]
