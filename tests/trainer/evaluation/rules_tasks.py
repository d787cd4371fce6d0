"""Tasks with the same problems and different episode rules."""

from dataclasses import replace

from minrl import Problem, Verdict


def add(a: int, b: int = 1) -> int:
    """Adds two numbers.

    Args:
        a: The first.
        b: The second.
    """
    return a + b


class Plain:
    def train(self):
        return [Problem("0", "Q0", "7", "own", "easy")]

    def heldout(self):
        return [Problem(str(n), f"Q{n}", "7", "own", "easy") for n in (1, 2)]

    def verify(self, problem, response):
        return Verdict.wrong


class WithTool(Plain):
    def __init__(self, has_tool=True):
        self.tools = [add] if has_tool else []


class Game(Plain):
    def start_episode(self, episode):
        episode.state["is_open"] = True

    def close_episode(self, episode):
        episode.state["is_open"] = False

    def reply(self, problem, episode):
        return "again"

    def verify(self, problem, response, episode):
        return Verdict.correct if episode.state["is_open"] and len(episode.turns) == 3 else Verdict.wrong


class Secret(Game):
    def heldout(self):
        return [replace(problem, hidden="word") for problem in super().heldout()]


class ById(Plain):
    def reply(self, problem, episode):
        return {"1": "a", "2": "b"}[problem.id]


class Remote(Plain):
    has_turns = True
    tool_schemas = ()

    def continue_all(self, episodes): ...
