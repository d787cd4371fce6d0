"""Calls a task's `verify` if it waits for a service, such as a judge model.

Many calls run at the same time, and they are repeated after network errors. All calls of a process share one event
loop, because an HTTP client keeps connections that belong to the loop in which it was first used. Plain functions run
in daemon threads, so a call that never returns does not keep the process alive.
"""

from __future__ import annotations

import asyncio
import http.client
import inspect
import logging
import random
import threading
import urllib.error
from collections.abc import Callable, Sequence
from functools import cache
from typing import Any

from minrl.core.errors import ServiceError
from minrl.trainer.config import TaskConfig

log = logging.getLogger(__name__)

Call = Callable[[], Any]  # returns the result, or an awaitable for it
LONGEST_PAUSE_S = 60.0
AGAIN = (408, 409, 425, 429)  # HTTP status codes below 500 after which the same request may succeed
OF_THE_NETWORK = (ConnectionError, TimeoutError, urllib.error.URLError, http.client.HTTPException)
# Class names of the same errors in requests, httpx, aiohttp, botocore and the clients of judge models.
NAMED = frozenset(
    {
        *("ConnectionError", "Timeout", "TimeoutException", "NetworkError", "RemoteProtocolError", "ProxyError"),
        *("ChunkedEncodingError", "APIConnectionError", "ClientConnectionError", "ClientPayloadError"),
    }
)


class FailedCallError(Exception):
    """Call number `place` raised `error`, and would raise it again."""

    def __init__(self, place: int, error: Exception) -> None:
        super().__init__(place, error)
        self.place, self.error = place, error


def answers(calls: Sequence[Call], config: TaskConfig) -> list[Any]:
    """The result of each call, in order. `config` limits how many run at once, their time, and their retries.

    Raises `FailedCallError` for an error in the code, and `ServiceError` for a network error that does not go away.
    """
    running = asyncio.run_coroutine_threadsafe(_all(calls, config), event_loop())
    try:
        return running.result()
    except BaseException:  # also KeyboardInterrupt, because no call may continue afterwards
        running.cancel()
        raise


def finish(call: Call) -> None:
    """Runs a function, which may be `async`, in the event loop of the calls."""

    async def run() -> None:
        if inspect.isawaitable(found := call()):
            await found

    asyncio.run_coroutine_threadsafe(run(), event_loop()).result()


@cache
def event_loop() -> asyncio.AbstractEventLoop:
    """The event loop of the calls. It has its own thread, because a notebook runs another loop in the main thread."""
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="minrl-verify", daemon=True).start()
    return loop


async def in_thread(function: Callable[..., Any], *arguments: Any) -> Any:
    """The result of a plain function. If this is cancelled, nothing waits for its thread."""
    loop = asyncio.get_running_loop()
    done: asyncio.Future[tuple[Any, Exception | None]] = loop.create_future()

    def report(value: Any, error: Exception | None) -> None:
        if not done.cancelled():
            done.set_result((value, error))

    def run() -> None:
        try:
            found = function(*arguments)
        except Exception as error:
            loop.call_soon_threadsafe(report, None, error)
        else:
            loop.call_soon_threadsafe(report, found, None)

    threading.Thread(target=run, name="minrl-verify-call", daemon=True).start()
    value, error = await done
    if error is not None:
        raise error
    return value


async def _all(calls: Sequence[Call], config: TaskConfig) -> list[Any]:
    free, warned = asyncio.Semaphore(config.concurrency), asyncio.Event()

    async def one(place: int, call: Call) -> Any:
        async with free:
            try:
                return await _persistently(call, config, warned)
            except ServiceError:
                raise
            except Exception as error:
                raise FailedCallError(place, error) from error

    try:
        async with asyncio.TaskGroup() as group:  # the first error cancels all other calls
            tasks = [group.create_task(one(place, call)) for place, call in enumerate(calls)]
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return [task.result() for task in tasks]


async def _persistently(call: Call, config: TaskConfig, warned: asyncio.Event) -> Any:
    """The result of one call, which is repeated after network errors. Only the first error of a step is logged."""
    for attempt in range(config.retries + 1):
        try:
            async with asyncio.timeout(config.timeout_s):
                found = call()
                return await found if inspect.isawaitable(found) else found
        except Exception as error:
            if not is_of_the_network(error):
                raise
            told = " ".join(f"{type(error).__name__}: {error}".split()).rstrip(": ")
            if attempt == config.retries:
                raise ServiceError(
                    f"a reward's service has failed {attempt + 1} times in a row ({told}): check the service, then run "
                    "the same command again to resume"
                ) from error
            if not warned.is_set():
                warned.set()
                log.warning("a reward's service has failed, and is called again (%s)", told)
            pause = _pause(error, attempt)
        await asyncio.sleep(pause)
    raise AssertionError("the last attempt returns or raises")


def is_of_the_network(error: Exception) -> bool:
    """Whether the same call may succeed later: after a lost connection, a timeout, or an error of the server."""
    status = status_of(error)
    if status is not None:
        return status in AGAIN or status >= 500
    return isinstance(error, OF_THE_NETWORK) or any(each.__name__ in NAMED for each in type(error).__mro__)


def status_of(error: Exception) -> int | None:
    """The HTTP status code in an error of any HTTP library; None if it has none."""
    places = (error, "status_code"), (error, "status"), (getattr(error, "response", None), "status_code")
    return next((found for place, name in places if isinstance(found := getattr(place, name, None), int)), None)


def _pause(error: Exception, attempt: int) -> float:
    """Seconds until the next attempt: as the service asks, or 0.25, 0.5, 1, ...; randomised to spread calls."""
    source = error if hasattr(error, "headers") else getattr(error, "response", None)
    try:
        asked = float(getattr(source, "headers", {})["retry-after"])
    except (KeyError, TypeError, ValueError):  # missing, or a date
        asked = 2.0 ** (attempt - 2)
    return min(asked, LONGEST_PAUSE_S) * random.SystemRandom().uniform(0.75, 1.25)
