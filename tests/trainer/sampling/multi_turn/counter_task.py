"""A task with a stateful tool, which a model of one layer learns in seconds: call `up` once or twice, then answer."""

import random

from minrl import Problem, ToolError, Verdict


def up(n: int, episode) -> int:
    """Adds to the episode's counter, and returns its last digit.

    Args:
        n: What to add.
    """
    if n == 0:
        raise ToolError("no")
    episode.state["total"] = episode.state.get("total", episode.rng.randrange(10)) + n
    return episode.state["total"] % 10


class Counter:
    tools = (up,)

    def train(self):
        return [Problem(str(n), f"{n}=", "", "all", "easy") for n in range(10, 74)]

    def heldout(self):
        return [Problem(str(n), f"{n}=", "", "all", "easy") for n in range(80, 86)]

    def reply(self, problem, episode):
        return None if episode.turns[-1].text.startswith("#") else "?"

    def verify(self, problem, response, episode):
        is_right = "total" in episode.state and response == f"#{episode.state['total'] % 10}"
        return Verdict.correct if is_right else Verdict.wrong

    def demonstrations(self, seed, direct_share):
        rng = random.Random(seed)
        while True:
            text, result = f"{rng.randrange(10, 99)}=", rng.randrange(10)
            for _ in range(rng.choice((0, 1, 1, 1, 2))):
                call, result = f"[up({rng.randrange(10)})]", rng.randrange(10)
                yield text, call
                text += f"{call}<eos>[{result}]"
            yield text, f"#{result}"


def by_turn(step):
    """Credit by turn, and a branch from the middle of an episode."""
    from dataclasses import replace

    groups = step.sample()
    longest = max(groups[0], key=lambda response: len(response.tokens))
    groups += step.sample([replace(longest.problem, prefix=longest.tokens[:-2])], n=2)
    step.assign(groups)
    for group in groups:
        for response in group:
            response.advantage = response.advantage * 0.5**response.turn
    step.update(groups)
