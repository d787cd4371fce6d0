"""What minrl works around in verifiers."""

import asyncio

import pytest

pytestmark = pytest.mark.upstream
vf = pytest.importorskip("verifiers.v1")


def scored(task):
    from verifiers.v1.trace import AgentInfo, TraceTask

    trace = vf.Trace(task=TraceTask(type="Task", data=task.data), agent=AgentInfo(config=vf.AgentConfig()), ok=True)
    asyncio.run(task.score(trace))
    return trace


def test_plain_rewards() -> None:
    """verifiers accepts a plain function as a reward, and fails when it scores. Workaround:
    trainer/tasks/environments/verifiers_plugin.py rejects such a task.
    """

    class Plain(vf.Task):
        @vf.reward
        def right(self, trace):
            return 1.0

    with pytest.raises(vf.TaskError, match="awaitable is required"):
        scored(Plain(vf.TaskData(prompt="?")))


def test_rewards_with_runtime() -> None:
    """Without a runtime, `Task.score` leaves out the rewards that need one and reports no error. Workaround:
    trainer/tasks/environments/verifiers_plugin.py rejects such a task.
    """

    class Runs(vf.Task):
        @vf.reward
        async def right(self, trace):
            return 3.0

        @vf.reward
        async def passes(self, trace, runtime):
            return 5.0

    trace = scored(Runs(vf.TaskData(prompt="?")))
    assert trace.ok
    assert trace.reward == 3.0
