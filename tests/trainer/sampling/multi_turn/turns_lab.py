"""An environment of verifiers 0.5 with a user who speaks first, a stateful tool and a stop. `fault` spoils it."""

import os

import verifiers.v1 as vf


class Notes(vf.State):
    total: int = 0


class Counter(vf.Toolset[vf.ToolsetConfig, Notes]):
    @vf.tool
    def up(self, n: int) -> str:
        """Adds to the counter."""
        while n == 99:
            pass
        self.state.total += 6 // n
        return "x" * 9000 if n == 6 else str(self.state.total)


class Goal(vf.TaskData):
    goal: int
    fault: str


class Count(vf.Task[Goal, Notes]):
    @classmethod
    def toolsets(cls, config):
        return [Counter(vf.ToolsetConfig())]

    @vf.stop
    async def too_much(self, trace: vf.Trace) -> bool:
        return trace.state.total > 10

    @vf.reward
    async def reached(self, trace: vf.Trace) -> float:
        return float(trace.state.total == self.data.goal)


class CountConfig(vf.TasksetConfig):
    fault: str = ""


class CountSet(vf.Taskset[Count, CountConfig]):
    def load(self):
        return [Count(Goal(prompt=None, goal=goal, fault=self.config.fault), self.config.task) for goal in (9, 8)]


class CountEnv(vf.SingleAgentEnv):
    async def run(self, task, agents):
        async with agents.agent.interaction(task) as talk:
            segment = await talk.turn("Count.")
            while not segment.terminated and segment.last_reply != "done":
                segment = await talk.turn(os.urandom(4).hex() if task.data.fault == "random" else "More?")
        talk.trace.record_reward("turns", talk.trace.num_turns, 0.125)
        if task.data.fault == "restarts":
            await agents.agent.run(task)


__all__ = ["CountEnv", "CountSet"]
