"""Calls custom code that may wait for a service: tools, and a reward function or `verify` with a judge model.

Many calls run at the same time, and they are repeated after network errors. All calls of a process share one event
loop, because an HTTP client keeps connections that belong to the loop in which it was first used. The loop runs in the
caller's thread, because time limits that use signals, such as Math-Verify's, work only in the main thread. Plain
functions run in daemon threads, so a call that never returns does not keep the process alive.
"""

import asyncio
import http.client
import inspect
import logging
import random
import urllib.error
from collections.abc import Callable, Coroutine, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from functools import cache, partial
from typing import Any

from minrl.config import TaskConfig
from minrl.core.errors import ServiceError
from minrl.core.rollout import Episode
from minrl.trainer.custom_code.hangs import interrupt_hangs
from minrl.trainer.custom_code.loading import is_custom_code_failure
from minrl.trainer.custom_code.open_episodes import WorkerThread, grade_in_episode_thread

log = logging.getLogger(__name__)

Call = Callable[[], Any]  # returns the result, or an awaitable for it
Arguments = tuple[Sequence[Any], Mapping[str, Any]]  # of one call, by position and by name
SERVICE_HINT = "check the service's address, its key and what the task sends"
RESPONSES_PER_LIMIT = 64  # a call for more responses gets a multiple of `task.hang_timeout_s`
MAX_BACKOFF_S = 60.0
MAX_RETRY_AFTER_S = 600.0  # by Retry-After
RETRYABLE_STATUS_CODES = (408, 409, 425, 429)  # HTTP status codes below 500 after which the same request may succeed
NETWORK_ERRORS = (ConnectionError, TimeoutError, urllib.error.URLError, http.client.HTTPException)
# Class names of the same errors in requests, httpx, aiohttp, botocore and the clients of judge models.
NETWORK_ERROR_NAMES = frozenset(
    {
        "ConnectionError",
        "Timeout",
        "TimeoutException",
        "NetworkError",
        "RemoteProtocolError",
        "ProxyError",
        "ChunkedEncodingError",
        "APIConnectionError",
        "ClientConnectionError",
        "ClientPayloadError",
    }
)


class FailedCallError(Exception):
    """Call number `place` raised `error`, and would raise it again. `place` is None if the call is not known."""

    def __init__(self, place: int | None, error: BaseException) -> None:
        super().__init__(place, error)
        self.place, self.error = place, error


def is_async(function: Any) -> bool:
    """Whether a function, a `partial` or a callable object is `async`."""
    while isinstance(function, partial):
        function = function.func
    return inspect.iscoroutinefunction(function) or inspect.iscoroutinefunction(type(function).__call__)


def run_calls_concurrently(calls: Sequence[Call], config: TaskConfig, limited: bool = True) -> list[Any]:
    """The result of each call, in order. `config` limits concurrency, retries and, if `limited`, time.

    Raises `FailedCallError` for an error in the code, and `ServiceError` for a network error that does not go away.
    """
    try:
        values: list[Any] = _run_until_complete(_gather_calls(calls, config, config.timeout_s if limited else None))
    except SystemExit as error:  # in a task that a call has created; asyncio passes it to no one who waits
        if not is_custom_code_failure(error):
            raise
        raise FailedCallError(None, error) from error
    return values


def call_for_each(
    function: Callable[..., Any],
    arguments: Sequence[Arguments],
    config: TaskConfig,
    threaded: bool = False,
    batch_size: int | None = None,
) -> list[Any]:
    """The result of a plain or `async` function for each of `arguments`. Raises like `run_calls_concurrently`.

    Calls of a plain function run one after the other, unless it is `threaded`.
    batch_size: the number of responses, if one call grades them all. `task.timeout_s` then does not apply.
    """
    calls = [_bind_arguments(function, args, kwargs) for args, kwargs in arguments]
    limit_s = config.hang_timeout_s * max(1, (batch_size or 1) / RESPONSES_PER_LIMIT)
    if threaded and not is_async(function):
        calls = [partial(run_in_thread, call) for call in calls]
    elif not is_async(function) and (values := _call_in_order(calls, limit_s)) is not None:
        return values
    if batch_size is None:
        return run_calls_concurrently(calls, config)
    with interrupt_hangs(limit_s):
        return run_calls_concurrently(calls, config, limited=False)


def _bind_arguments(function: Callable[..., Any], args: Sequence[Any], kwargs: Mapping[str, Any]) -> Call:
    call = partial(function, *args, **kwargs)
    episode = kwargs.get("episode")
    if isinstance(episode, Episode) and not is_async(function) and getattr(function, "threaded", True):
        return partial(grade_in_episode_thread, episode, call)
    return call


def _call_in_order(calls: Sequence[Call], limit_s: float) -> list[Any] | None:
    """Runs the calls one after another, and returns their results.

    Returns None if the function turns out to be a plain decorator around an `async` one.
    """
    values = []
    with interrupt_hangs(limit_s) as restart_time:
        for index, call in enumerate(calls):
            restart_time()
            try:
                values.append(call())
            except BaseException as error:
                if not is_custom_code_failure(error):
                    raise
                raise FailedCallError(index, error) from error
            if index == 0 and inspect.iscoroutine(values[0]):
                values[0].close()
                return None
    return values


def run_in_event_loop(call: Call) -> None:
    """Runs a function, which may be `async`, in the event loop of the calls."""

    async def run() -> None:
        if inspect.isawaitable(result := call()):
            await result

    _run_until_complete(run())


@cache
def shared_event_loop() -> asyncio.AbstractEventLoop:
    """The event loop of the calls. It runs only while minrl waits for them."""
    return asyncio.new_event_loop()


def _run_until_complete(coroutine: Coroutine[Any, Any, Any]) -> Any:
    loop = shared_event_loop()
    with _leave_running_loop():
        task = loop.create_task(coroutine)
        try:
            return loop.run_until_complete(task)
        finally:
            if not task.done():  # after Ctrl-C or an exit, no call may continue in the next step
                task.cancel()
                task.add_done_callback(lambda done: done.cancelled() or done.exception())
                with suppress(SystemExit):
                    loop.run_until_complete(asyncio.wait([task], timeout=1))


@contextmanager
def _leave_running_loop() -> Iterator[None]:
    """A notebook runs its own loop in this thread, which waits for the cell anyway."""
    outer = asyncio._get_running_loop()
    cell = asyncio.current_task() if outer else None
    if cell is not None:  # it would keep the tasks of all other loops from starting
        asyncio._leave_task(cell.get_loop(), cell)
    asyncio._set_running_loop(None)
    try:
        yield
    finally:
        asyncio._set_running_loop(outer)
        if cell is not None:
            asyncio._enter_task(cell.get_loop(), cell)


async def run_in_thread(call: Call, thread: WorkerThread | None = None) -> Any:
    """The result of a plain function, from `thread` or a new one. If this is cancelled, nothing waits for the call."""

    def catch_error() -> tuple[Any, BaseException | None]:  # asyncio's futures reject or replace some errors
        try:
            return call(), None
        except BaseException as error:
            return None, error

    worker = thread or WorkerThread()
    future = worker.submit(catch_error)
    if thread is None:
        worker.stop()
    value, error = await asyncio.wrap_future(future)
    if error is not None:
        raise error
    return value


async def _gather_calls(calls: Sequence[Call], config: TaskConfig, timeout_s: float | None) -> list[Any]:
    semaphore, warned = asyncio.Semaphore(config.concurrency), asyncio.Event()

    async def run_call(index: int, call: Call) -> Any:
        async with semaphore:
            try:
                return await _call_with_retries(call, config, timeout_s, warned)
            except BaseException as error:
                task = asyncio.current_task()
                if not is_custom_code_failure(error) or (
                    isinstance(error, asyncio.CancelledError) and task and task.cancelling()
                ):
                    raise
                raise FailedCallError(index, error) from error

    try:
        async with asyncio.TaskGroup() as group:  # the first error cancels all other calls
            tasks = [group.create_task(run_call(index, call)) for index, call in enumerate(calls)]
    except ExceptionGroup as errors:
        raise errors.exceptions[0] from None
    return [task.result() for task in tasks]


async def _call_with_retries(call: Call, config: TaskConfig, timeout_s: float | None, warned: asyncio.Event) -> Any:
    """The result of one call, which is repeated after network errors. Only the first error of a step is logged."""
    for attempt in range(config.retries + 1):
        try:
            async with asyncio.timeout(timeout_s):
                result = call()
                return await result if inspect.isawaitable(result) else result
        except Exception as error:
            if not is_retryable_error(error):
                raise
            reason = " ".join(f"{type(error).__name__}: {error}".split()).rstrip(": ")
            if attempt == config.retries:
                raise ServiceError(
                    f"the service of a reward or tool has failed {attempt + 1} times in a row ({reason}): check the "
                    "service, then run the same command again to resume"
                ) from error
            if not warned.is_set():
                warned.set()
                log.warning("the service of a reward or tool has failed, and is called again (%s)", reason)
            delay = _retry_delay(error, attempt)
        await asyncio.sleep(delay)
    raise AssertionError("the last attempt returns or raises")


def is_retryable_error(error: Exception) -> bool:
    """Whether the same call may succeed later: after a lost connection, a timeout, or an error of the server."""
    status = find_http_status(error)
    if status is not None:
        return status in RETRYABLE_STATUS_CODES or status >= 500
    return isinstance(error, NETWORK_ERRORS) or any(cls.__name__ in NETWORK_ERROR_NAMES for cls in type(error).__mro__)


def find_http_status(error: BaseException) -> int | None:
    """The HTTP status code in an error of any HTTP library; None if it has none."""
    candidates = (error, "status_code"), (error, "status"), (getattr(error, "response", None), "status_code")
    return next((code for owner, name in candidates if isinstance(code := getattr(owner, name, None), int)), None)


def _retry_delay(error: Exception, attempt: int) -> float:
    """Seconds until the next attempt: as the service asks, or 0.25, 0.5, 1, ...; plus a random share."""
    source = error if hasattr(error, "headers") else getattr(error, "response", None)
    try:
        delay = float(getattr(source, "headers", {})["retry-after"])
    except KeyError, TypeError, ValueError:  # missing, or a date
        delay = min(2.0 ** (attempt - 2), MAX_BACKOFF_S)
    return min(delay, MAX_RETRY_AFTER_S) * random.SystemRandom().uniform(1.0, 1.25)
