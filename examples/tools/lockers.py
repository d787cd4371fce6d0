"""A task with a tool: find out the number in a locker, which only the tool knows."""

import random

from minrl import Problem, ToolError, Verdict


def look(locker: str, episode) -> str:
    """Opens a locker, and returns the number in it.

    Args:
        locker: The two letters on its door.
    """
    if locker + "?" != episode.problem.prompt:
        raise ToolError("locked")
    episode.state["opened"] = True
    return episode.problem.hidden


class Lockers:
    tools = (look,)

    def train(self):
        return [self._problem(random.Random(n)) for n in range(256)]

    def heldout(self):
        return [self._problem(random.Random(n)) for n in range(1000, 1048)]

    def verify(self, problem, response, episode):
        is_right = response == f"#{problem.hidden}" and "opened" in episode.state
        return Verdict.correct if is_right else Verdict.wrong

    def demonstrations(self, seed, direct_share):  # only for the toy model
        rng = random.Random(seed)
        while True:
            problem = self._problem(rng)
            context = problem.prompt
            if rng.random() < direct_share:  # one bad habit: a guess
                yield context, f"#{rng.randrange(100, 1000)}"
                continue
            if rng.random() < 0.5:  # another: the wrong locker first
                yield context, "[look('zz')]"
                context += "[look('zz')]<eos>[Error: locked]"
            call = f"[look('{problem.prompt[:2]}')]"
            yield context, call
            yield f"{context}{call}<eos>[{problem.hidden}]", f"#{problem.hidden}"

    def _problem(self, rng):
        locker = "".join(rng.choices("abcdefghijklmnop", k=2))
        number = str(rng.randrange(100, 1000))
        name, prompt = locker + number, f"{locker}?"
        return Problem(name, prompt, number, "lockers", "easy", hidden=number)
