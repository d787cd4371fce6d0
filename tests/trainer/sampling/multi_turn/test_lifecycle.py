"""An episode has a start, a close and one thread."""

import contextlib
import io
import pickle
import signal
import sqlite3
import subprocess
import sys
import threading
import time
from types import SimpleNamespace

import pytest

from minrl import ConfigError, ToolError, Verdict
from minrl.config import TaskConfig
from minrl.trainer.custom_code.open_episodes import OPEN_EPISODES
from minrl.trainer.custom_code.task_loading import close_task
from minrl.trainer.rewards.grading import grade_rollouts
from tests.trainer.sampling.multi_turn.test_tool_execution import ONE_CALL, first_call, raising, task_with

QUERY = "[query()]"


class Database:
    """Uses a connection in every method. SQLite raises an error if they run in different threads."""

    def __init__(self, fails_in=None):
        self.tools = [self.query]
        self.events = []
        self.fails_in = fails_in

    def use(self, episode, event):
        self.events.append(event)
        [(value,)] = episode.state["connection"].execute("select 7")
        assert event != self.fails_in
        return value

    def start_episode(self, episode):
        episode.state["connection"] = sqlite3.connect(":memory:")
        self.use(episode, "start")

    def query(self, episode) -> int:
        """Runs a query."""
        return self.use(episode, "query")

    def reply(self, problem, episode):
        self.use(episode, "reply")

    def verify(self, problem, response, episode):
        return Verdict.correct if self.use(episode, "verify") == 7 else Verdict.wrong

    def close_episode(self, episode):
        self.use(episode, "close")
        episode.state.pop("connection").close()


def count_worker_threads():
    return sum(thread.name == "minrl-custom-code" for thread in threading.enumerate())


@pytest.mark.parametrize("threaded", [None, True, False])
def test_all_code_of_an_episode_shares_one_thread(play, threaded):
    task = Database()
    if threaded is not None:
        task.threaded = threaded
    before = count_worker_threads()
    play(task, [QUERY, QUERY, "done"], "task.concurrency=3", n=8)
    assert grade_rollouts(task, [play.group])[0].all_correct
    assert task.events == [event for event in ("start", "query", "query", "reply", "verify", "close") for _ in range(8)]
    assert pickle.loads(pickle.dumps(play.group)) == play.group
    deadline = time.monotonic() + 20
    while count_worker_threads() > before:
        assert time.monotonic() < deadline
        time.sleep(0.01)


@pytest.mark.parametrize("limit", ["rollout.max_response_length=3", "task.max_turns=1"])
def test_an_episode_that_is_cut_off_is_started_and_closed(play, limit):
    task = Database()
    grade_rollouts(task, [[play(task, [QUERY], limit)]])
    assert [event for event in task.events if event != "query"] == ["start", "verify", "close"]


@pytest.mark.parametrize("event", ["start", "query", "reply", "verify", "close"])
def test_every_started_episode_is_closed_after_an_error(play, event):
    task = Database(fails_in=event)

    def play_and_grade():
        play(task, [QUERY, "done"], n=4)
        grade_rollouts(task, [play.group])

    with pytest.raises(ConfigError, match="AssertionError"):
        play_and_grade()
    assert task.events.count("close") >= task.events.count("start") > 0
    assert all(entry.owner.task is not task for entry in OPEN_EPISODES.values())


def test_episodes_are_closed_after_an_error_of_the_sampler_and_with_their_task(play):
    task = Database()
    with pytest.raises(StopIteration):
        play(task, [QUERY], n=2)
    assert task.events.count("close") == 2
    play(task, ["done"])
    close_task(task)
    assert task.events.count("close") == 3


def test_a_tool_without_a_task_class_can_close_what_it_opens(play, tmp_path, monkeypatch):
    closed = []

    def tool(episode):
        """Opens a connection."""
        connection = episode.state["connection"] = sqlite3.connect(":memory:")
        episode.on_close(lambda: closed.append(connection.close()))

    monkeypatch.chdir(tmp_path)
    (tmp_path / "query_reward.py").write_text(
        "def seven(response, episode):\n    return episode.state['connection'].execute('select 7').fetchone()[0]\n"
    )
    task = SimpleNamespace(tools=[tool])
    [group] = grade_rollouts(task, [[play(task, ONE_CALL)]], TaskConfig(reward="query_reward.py:seven"))
    assert (group.scores, len(closed)) == ((7,), 1)


def set_alarm_handler():
    signal.signal(signal.SIGALRM, signal.getsignal(signal.SIGALRM))


def test_grading_that_sets_an_alarm_runs_in_the_main_thread(play):
    class WithAlarm(Database):
        def verify(self, problem, response, episode):
            try:
                set_alarm_handler()
            except ValueError:
                return Verdict.wrong
            return Verdict.correct

    task = WithAlarm()
    assert grade_rollouts(task, [[play(task, [QUERY, "done"])]])[0].all_correct


@pytest.mark.parametrize("fault", ["alarm", "connection", "output"])
def test_code_that_fails_in_a_thread_names_the_setting_that_helps(play, fault):
    connection = sqlite3.connect(":memory:")
    both_capture = threading.Barrier(2, timeout=20)

    def query():
        try:
            connection.execute("select 7")
        except sqlite3.Error as error:
            raise ToolError(str(error)) from None

    def capture():
        with contextlib.redirect_stdout(io.StringIO()):
            if threading.current_thread() is not threading.main_thread():
                both_capture.wait()

    stdout = sys.stdout
    task = task_with({"alarm": set_alarm_handler, "connection": query, "output": capture}[fault])
    with pytest.raises(ConfigError, match="threaded = False"):
        play(task, ONE_CALL, "task.tool_errors=reply", n=2)
    assert sys.stdout is stdout
    task.threaded = False
    assert first_call(play(task, ONE_CALL, n=2)).error is None


def test_the_text_of_a_thread_error_cannot_end_a_trial(play):
    text = "signal only works in main thread"
    assert first_call(play(task_with(raising(ToolError(text))), ONE_CALL)).error == "rejected"
    play(task_with(lambda: text), ONE_CALL, n=2)
    assert ["threaded = False" in line for line in play.warnings] == [True]


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        pass


def compute_in_child():
    subprocess.run([sys.executable, "-IS", "-c", "import time\nwhile time.process_time() < 0.08: pass"], check=True)


@pytest.mark.parametrize("work", [lambda: compute(0.05), compute_in_child], ids=["thread", "process"])
def test_waiting_for_other_episodes_is_not_a_tools_time(play, work):
    all_began = threading.Barrier(32, timeout=20)
    play(task_with(lambda: (all_began.wait(), work())), ONE_CALL, "task.tool_timeout_s=1", n=32)
    assert {first_call(rollout).error for rollout in play.group} == {None}


def test_tools_that_compute_for_too_long_time_out(play):
    released = threading.Event()

    def spin():
        while not released.is_set():
            pass

    try:
        play(task_with(spin), ONE_CALL, "task.tool_timeout_s=0.05", n=2)
    finally:
        released.set()
    assert {first_call(rollout).error for rollout in play.group} == {"timed_out"}


def test_an_episode_keeps_its_thread_after_a_slow_call(play):
    class Slow(Database):
        def query(self, episode) -> int:
            """Is slow at first."""
            time.sleep(1 if len(episode.turns) == 1 else 0)
            return self.use(episode, "query")

    rollout = play(Slow(), [QUERY, QUERY, "done"], "task.tool_timeout_s=0.2")
    assert [turn.calls[0].error for turn in rollout.episode.turns[:2]] == ["timed_out", None]


def test_a_tools_own_timeout_is_no_network_error(play):
    with pytest.raises(ConfigError, match=r"tool\(\) raised TimeoutError"):
        play(task_with(raising(TimeoutError("too slow"))), ONE_CALL)


def test_no_call_runs_after_the_episode_has_ended(play):
    def submit(episode):
        """Ends the episode."""
        episode.end()

    rollout = play(SimpleNamespace(tools=[submit]), ['<tool_call>{"name": "submit"}</tool_call>' * 2], model="json")
    assert [call.error for call in rollout.episode.turns[0].calls] == [None, "rejected"]
