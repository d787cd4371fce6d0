"""Keeps each episode's thread from its start until it is closed.

Some objects work only in the thread that has created them, such as SQLite connections. So an episode's hooks, tools
and replies share one thread, and so does grading that may use these objects.
"""

import logging
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import Future, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from queue import SimpleQueue
from typing import Any, Protocol

from minrl.core.errors import ConfigError, MachineError
from minrl.core.rollout import Episode
from minrl.trainer.custom_code.thread_checks import MainThreadNeeded, try_outside_main_thread

log = logging.getLogger(__name__)

QueuedCall = tuple[Future[Any], Callable[[], Any]]


class WorkerThread:
    """Runs calls in order, in a thread that starts with the first one.

    Unlike the threads of `ThreadPoolExecutor`, it is a daemon: a call that never returns cannot keep the process alive.
    """

    def __init__(self) -> None:
        self._jobs: SimpleQueue[QueuedCall | None] = SimpleQueue()
        self._last_call: Future[Any] | None = None
        self._submitted_at = 0.0

    @property
    def has_started(self) -> bool:
        return self._last_call is not None

    @property
    def is_busy(self) -> bool:
        return self._last_call is not None and not self._last_call.done()

    def submit(self, call: Callable[[], Any]) -> Future[Any]:
        if not self.has_started:
            threading.Thread(target=self._run_jobs, name="minrl-custom-code", daemon=True).start()
        self._last_call = Future()
        self._submitted_at = time.monotonic()
        self._jobs.put((self._last_call, call))
        return self._last_call

    def wait_for_call(self, limit_s: float) -> None:
        """Waits until the last call returns, or has taken `limit_s` in total."""
        if self._last_call is not None:
            wait([self._last_call], timeout=max(0.0, self._submitted_at + limit_s - time.monotonic()))

    def stop(self) -> None:
        """Ends the thread after the calls that were submitted, without waiting."""
        self._jobs.put(None)

    def _run_jobs(self) -> None:
        for future, call in iter(self._jobs.get, None):
            if future.set_running_or_notify_cancel():
                try:
                    future.set_result(call())
                except BaseException as error:
                    future.set_exception(error)


class EpisodeOwner(Protocol):
    """What has started an episode, and can close it."""

    task: object
    has_hooks: bool

    def close(self, episodes: Sequence[Episode]) -> None: ...


@dataclass
class OpenEpisode:
    """An episode between its start and its close. `has_lost_thread` is True after a call that has never returned."""

    episode: Episode
    owner: EpisodeOwner
    thread: WorkerThread
    timeout_s: float
    has_lost_thread: bool = False

    @property
    def may_need_thread(self) -> bool:
        """Whether the episode may hold objects that belong to its thread."""
        return self.owner.has_hooks or bool(self.episode.close_callbacks) or not _is_plain_data(self.episode.state)

    def free_thread(self) -> None:
        """Replaces a thread that is still in a timed-out call. It first waits, if the episode may need that thread."""
        if self.thread.is_busy and self.may_need_thread:
            self.thread.wait_for_call(self.timeout_s)
        if self.thread.is_busy:
            self.thread.stop()
            self.thread = WorkerThread()
            self.has_lost_thread = True


# Not an attribute of `Episode`, which users copy and checkpoints pickle.
OPEN_EPISODES: dict[Episode, OpenEpisode] = {}


def grade_in_episode_thread(episode: Episode, call: Callable[[], Any]) -> Any:
    """The result of grading code that gets `episode`. It runs in the caller's thread, unless it may need the other."""
    opened = OPEN_EPISODES.get(episode)
    if opened is not None and opened.thread.has_started and opened.may_need_thread:
        opened.free_thread()
        with suppress(MainThreadNeeded):
            return opened.thread.submit(partial(try_outside_main_thread, call)).result()
    return call()


def close_episodes(episodes: Iterable[Episode | None], after_error: bool = False) -> None:
    """Closes those of `episodes` that are open. With `after_error`, a failure is logged, so that it hides no cause."""
    opened = {episode: OPEN_EPISODES[episode] for episode in episodes if episode and episode in OPEN_EPISODES}
    try:
        for owner in {entry.owner for entry in opened.values()}:
            owner.close([episode for episode, entry in opened.items() if entry.owner is owner])
    except (ConfigError, MachineError) as error:
        if not after_error:
            raise
        log.warning("warning: %s", error)
    finally:
        for episode in opened:
            OPEN_EPISODES.pop(episode).thread.stop()


@contextmanager
def closing_episodes(episodes: Sequence[Episode | None]) -> Iterator[None]:
    """Closes the episodes at the end of the block, also after an error."""
    try:
        yield
    except BaseException:
        close_episodes(episodes, after_error=True)
        raise
    close_episodes(episodes)


def close_ungraded_episodes(task: object) -> None:
    """Closes the episodes of `task` that an error has left between sampling and grading."""
    close_episodes([episode for episode, entry in OPEN_EPISODES.items() if entry.owner.task is task], after_error=True)


def _is_plain_data(value: object, depth: int = 4) -> bool:
    """Whether `value` has only numbers and strings, in containers of at most this depth."""
    if isinstance(value, dict):
        value = list(value.values())
    if isinstance(value, list | tuple | set | frozenset):
        return depth > 0 and all(_is_plain_data(item, depth - 1) for item in value)
    return value is None or isinstance(value, str | bytes | int | float)
