"""Verifiers that wait: many calls at a time, repeated after errors of the network alone."""

import asyncio
import json
import sys
import threading
import time
import urllib.error
from collections.abc import Callable, Iterator, Sequence
from email.message import Message
from types import SimpleNamespace

import httpx
import numpy as np
import pytest
import requests

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError, ServiceError
from minrl.core.rollout import Graded, Problem, Rollout, Verdict
from minrl.trainer.custom_code import concurrent_calls
from minrl.trainer.custom_code.task_loading import close_task
from minrl.trainer.rewards.grading import grade_rollouts

REQUEST = httpx.Request("POST", "http://judge/v1/chat/completions")


class Asks:
    """An `async` verifier that does what `reply` does, and counts the calls that run at a time."""

    threshold = None

    def __init__(self, reply: Callable[[str], object] = Verdict, seconds: float = 0.0) -> None:
        self.reply, self.seconds = reply, seconds
        self.now = self.most = self.calls = 0
        self.closed = False

    def train(self) -> Sequence[Problem]:
        return []

    heldout = train

    async def verify(self, problem: Problem, response: str) -> Graded:
        self.now, self.calls = self.now + 1, self.calls + 1
        self.most = max(self.most, self.now)
        try:
            await asyncio.sleep(self.seconds)
            return Graded(Verdict(self.reply(response)), 0.0)
        finally:
            self.now -= 1

    async def close(self) -> None:
        self.closed = True


class Threaded(Asks):
    """The same with a plain method."""

    threaded = True

    def verify(self, problem: Problem, response: str) -> Graded:  # type: ignore[override]
        self.now, self.calls = self.now + 1, self.calls + 1
        self.most = max(self.most, self.now)
        time.sleep(self.seconds)
        self.now -= 1
        return Graded(Verdict(self.reply(response)), 0.0)


def sampled(*texts: str) -> list[list[Rollout]]:
    problem = Problem("p0", "", "", "", "")
    return [[Rollout(problem, i, (1,), (2,), text, "stop") for i, text in enumerate(texts)]]


@pytest.fixture
def no_pauses(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(concurrent_calls, "_retry_delay", lambda error, attempt: 0.0)


def replies(*found: object) -> Callable[[str], object]:
    """Raises or returns one after the other."""
    left: Iterator[object] = iter(found)

    def reply(response: str) -> object:
        each = next(left)
        if isinstance(each, Exception):
            raise each
        return each

    return reply


@pytest.mark.parametrize("kind", [Asks, Threaded])
def test_calls_run_at_the_same_time_and_answers_keep_their_order(kind: type[Asks]) -> None:
    texts = ["correct", "wrong", "unparsable", "timed_out"] * 10
    task = kind(seconds=0.02)
    (group,) = grade_rollouts(task, sampled(*texts))
    assert [str(verdict) for verdict in group.verdicts] == texts
    assert task.most > 1


def test_no_more_calls_run_at_a_time_than_are_allowed() -> None:
    task = Asks(seconds=0.001)
    grade_rollouts(task, sampled(*["correct"] * 20), TaskConfig(concurrency=3))
    assert (task.most, task.calls) == (3, 20)


@pytest.mark.usefixtures("no_pauses")
@pytest.mark.parametrize("kind", [Asks, Threaded])
def test_a_call_is_repeated_after_errors_of_the_network(kind: type[Asks]) -> None:
    busy = httpx.HTTPStatusError("busy", request=REQUEST, response=httpx.Response(429))
    task = kind(replies(ConnectionResetError("gone"), busy, "correct"))
    (group,) = grade_rollouts(task, sampled("x"))
    assert (group.verdicts, task.calls) == ((Verdict.correct,), 3)


@pytest.mark.usefixtures("no_pauses")
def test_a_service_that_stays_away_ends_the_trial_and_says_how_to_resume() -> None:
    task = Asks(replies(*[httpx.ConnectError("All connection attempts failed")] * 3))
    with pytest.raises(ServiceError) as error:
        grade_rollouts(task, sampled("x"), TaskConfig(retries=2))
    assert str(error.value) == (
        "the service of a reward or tool has failed 3 times in a row (ConnectError: All connection attempts failed): "
        "check the "
        "service, then run the same command again to resume"
    )


@pytest.mark.usefixtures("no_pauses")
@pytest.mark.parametrize("kind", [Asks, Threaded])
def test_a_call_without_an_answer_in_time_is_repeated(kind: type[Asks]) -> None:
    task = kind(seconds=0.2)
    with pytest.raises(ServiceError, match=r"2 times in a row \(TimeoutError\)"):
        grade_rollouts(task, sampled("correct"), TaskConfig(timeout_s=0.01, retries=1))


@pytest.mark.parametrize("kind", [Asks, Threaded])
def test_an_error_of_the_code_is_not_repeated_and_cancels_the_other_calls(kind: type[Asks]) -> None:
    task = kind(lambda text: {}[text])
    with pytest.raises(ConfigError, match=r"\.verify raised KeyError \('x'\) at problem 'p0', test_concurrent_calls"):
        grade_rollouts(task, sampled("x"))
    assert task.calls == 1


def test_a_wrong_key_is_reported_as_the_services_answer() -> None:
    unauthorized = httpx.HTTPStatusError("401 Unauthorized", request=REQUEST, response=httpx.Response(401))
    with pytest.raises(ConfigError, match=r"401 Unauthorized.*: check the service's address, its key and what"):
        grade_rollouts(Asks(replies(unauthorized)), sampled("x"))


def test_a_client_stays_in_one_event_loop_over_steps_and_is_closed_there() -> None:
    loops = set()

    class Client(Asks):
        async def verify(self, problem: Problem, response: str) -> Graded:
            loops.add(asyncio.get_running_loop())
            return await super().verify(problem, response)

        async def close(self) -> None:
            loops.add(asyncio.get_running_loop())
            await super().close()

    task = Client()
    for _ in range(2):
        grade_rollouts(task, sampled("correct"))
    close_task(task)
    assert (len(loops), task.closed) == (1, True)


def test_nothing_keeps_a_process_alive_whose_call_never_returns() -> None:
    grade_rollouts(task := Threaded(seconds=0.0), sampled("correct"))
    assert task.calls == 1
    assert all(each.daemon for each in threading.enumerate() if each.name.startswith("minrl-verify"))


@pytest.mark.parametrize(
    ("error", "again"),
    [
        (requests.ConnectionError("refused"), True),
        (requests.ReadTimeout("slow"), True),
        (requests.HTTPError("busy", response=SimpleNamespace(status_code=503)), True),  # type: ignore[arg-type]
        (requests.HTTPError("not found", response=SimpleNamespace(status_code=404)), False),  # type: ignore[arg-type]
        (requests.exceptions.MissingSchema("no http://"), False),
        (urllib.error.HTTPError("http://judge", 500, "", Message(), None), True),
        (urllib.error.HTTPError("http://judge", 400, "", Message(), None), False),
        (urllib.error.URLError("refused"), True),
        (httpx.ReadTimeout("slow"), True),
        (httpx.RemoteProtocolError("disconnected"), True),
        (httpx.UnsupportedProtocol("no http://"), False),
        (FileNotFoundError("labels.csv"), False),
        (ValueError("no number"), False),
    ],
)
def test_which_errors_are_retryable(error: Exception, again: bool) -> None:
    assert concurrent_calls.is_retryable_error(error) is again


def test_backoff_grows_unless_the_service_sends_retry_after() -> None:
    pauses = [concurrent_calls._retry_delay(ConnectionError(), attempt) for attempt in (0, 5, 10)]
    assert [1 <= pause / usual <= 1.25 for pause, usual in zip(pauses, (0.25, 8, 60), strict=True)] == [True] * 3
    limited = httpx.HTTPStatusError("", request=REQUEST, response=httpx.Response(429, headers={"Retry-After": "20"}))
    assert 20 <= concurrent_calls._retry_delay(limited, 0) <= 25


def test_calls_run_in_the_callers_thread_even_if_it_runs_another_loop() -> None:
    task = Asks(lambda text: text if threading.current_thread() is threading.main_thread() else "wrong")

    async def cell() -> Sequence[Verdict]:
        return grade_rollouts(task, sampled("correct"))[0].verdicts

    assert asyncio.run(cell()) == (Verdict.correct,)


@pytest.mark.parametrize("kind", [Asks, Threaded])
def test_an_exit_is_an_error_of_the_code(kind: type[Asks]) -> None:
    with pytest.raises(ConfigError, match=r"\.verify raised SystemExit \(x\) at problem 'p0'"):
        grade_rollouts(kind(sys.exit), sampled("x"))


def test_scores_of_numpy_become_floats() -> None:
    class Scores(Asks):
        async def verify(self, problem: Problem, response: str) -> Graded:
            return Graded(Verdict.wrong, np.float32(0.5), {"right": np.bool_(True)})  # type: ignore[arg-type,dict-item]

    [group] = grade_rollouts(Scores(), sampled("x"))
    assert json.dumps([group.scores, group.parts]) == '[[0.5], [{"right": 1.0}]]'
