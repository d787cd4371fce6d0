"""Tools that are slow, crash or hang. None of them gives a wrong answer without notice."""

import asyncio
import sys
import threading
from types import SimpleNamespace

import pytest

from minrl import ConfigError, MachineError, ToolError
from minrl.config.compose import compose
from minrl.trainer.custom_code.permission import check_task_code_allowed
from tests.ids import compute_ids

ONE_CALL = ["[tool()]", "done"]


def task_with(body):
    def tool():
        """Does something."""
        return body()

    return SimpleNamespace(tools=[tool])


def first_call(rollout):
    return rollout.episode.turns[0].calls[0]


def raising(error):
    def body():
        raise error

    return body


def test_the_tools_of_all_episodes_run_at_the_same_time(play):
    barrier = threading.Barrier(8, timeout=20)
    play(task_with(barrier.wait), ONE_CALL, n=8)
    assert {first_call(each).result for each in play.group} == set("01234567")


def test_async_tools_run_at_the_same_time(play):
    barrier = asyncio.Barrier(8)

    async def tool():
        """Waits for the others."""
        return await barrier.wait()

    play(SimpleNamespace(tools=[tool]), ONE_CALL, "task.timeout_s=20", n=8)
    assert len({first_call(each).result for each in play.group}) == 8


def test_a_tool_error_is_a_message(play):
    call = first_call(play(task_with(raising(ToolError("too large"))), ONE_CALL))
    assert (call.error, play.warnings) == ("rejected", [])
    assert "too large" in play.policy.contexts[1]


@pytest.mark.parametrize("body", [lambda: 1 / 0, lambda: sys.exit(0)])
def test_a_crash_ends_the_trial_or_is_counted_with_a_warning(play, body):
    with pytest.raises(ConfigError, match=r"tool\(\) raised .* problem 'p', test_tool_execution.py line"):
        play(task_with(body), ONE_CALL)
    play(task_with(body), ONE_CALL, "task.tool_errors=reply", n=3)
    assert [first_call(each).error for each in play.group] == ["crashed"] * 3
    assert len(play.warnings) == 1


def test_a_hang_ends_the_trial_or_is_counted_with_a_warning(play):
    released = threading.Event()
    try:
        with pytest.raises(MachineError, match=r"tool\(\) has not returned"):
            play(task_with(released.wait), ONE_CALL, "task.timeout_s=0.05", "task.tool_errors=reply")
        rollout = play(task_with(released.wait), ONE_CALL, "task.tool_timeout_s=0.05")
        assert (first_call(rollout).error, rollout.response, len(play.warnings)) == ("timed_out", "done", 1)
        with pytest.raises(MachineError, match="reply has not returned"):
            play(SimpleNamespace(reply=lambda problem, episode: released.wait()), ["x"], "task.timeout_s=0.05")
    finally:
        released.set()


def test_after_a_network_error_only_that_call_is_repeated(play):
    calls = []

    def body():
        calls.append(len(calls))
        if len(calls) == 2:
            raise ConnectionError
        return calls[-1]

    call = '<tool_call>{"name": "tool", "arguments": {}}</tool_call>'
    rollout = play(task_with(body), [call * 2, "done"], model="json")
    assert [each.result for each in rollout.episode.turns[0].calls] == ["0", "2"]


@pytest.mark.parametrize(
    ("reply", "cause"), [(lambda problem, episode: 3, "returned 3"), (lambda problem, episode: {}[1], "KeyError")]
)
def test_a_faulty_reply_ends_the_trial(play, reply, cause):
    with pytest.raises(ConfigError, match=cause):
        play(SimpleNamespace(reply=reply), ["x"], "task.tool_errors=reply")


def test_a_tool_needs_a_description(play):
    def vague(x):
        """Something."""

    with pytest.raises(ConfigError, match="tool vague cannot be described"):
        play(SimpleNamespace(tools=[vague]), ["x"])


TOOL = '''
def double(n: int) -> int:
    """Doubles.

    Args:
        n: A number.
    """
    return 2 * n
'''
TASK = """
from my_tools import double
class Mine:
    def __init__(self):
        self.tools = [double]
    def train(self): ...
    def heldout(self): ...
    def verify(self, problem, response): ...
"""


@pytest.mark.parametrize("named", [["task.tools=my_tools.py:double"], ["task=own", "task.name=my_task:Mine"]])
def test_the_code_and_the_description_of_a_tool_are_in_the_id(tmp_path, monkeypatch, named):
    from minrl.trainer.trial.code_reloading import reload_edited_modules

    monkeypatch.chdir(tmp_path)
    (tmp_path / "my_task.py").write_text(TASK)
    ids = []
    for text in (TOOL, TOOL + "# a comment\n", TOOL.replace("2 * n", "n + n + 0"), TOOL.replace("Doubles", "Twice")):
        (tmp_path / "my_tools.py").write_text(text)
        reload_edited_modules(compose(named))
        ids.append(compute_ids(compose(named)).trial)
    assert ids[0] == ids[1]
    assert len(set(ids)) == 3


def test_a_file_needs_permission_to_name_a_tool():
    with pytest.raises(ConfigError, match="--allow-code"):
        check_task_code_allowed(compose(["task.tools=shutil:rmtree"]).task, allowed=())
