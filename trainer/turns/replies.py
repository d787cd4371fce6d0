"""Runs the tools that the model has called, or else the task's `reply`.

All episodes of a turn run at the same time, and the calls within one episode run in their order. An error or a hang
ends the trial, because it is not a wrong answer. `task.tool_errors` and `task.tool_timeout_s` let the model read it
instead. It is then counted, and the user is warned.
"""

from __future__ import annotations

import asyncio
import inspect
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from textwrap import shorten
from typing import Any

from minrl.core.errors import ConfigError, ServiceError
from minrl.trainer.config import TaskConfig
from minrl.trainer.config.choices import ToolErrors
from minrl.trainer.custom_code import LONGEST, failure, is_failure, place_of
from minrl.trainer.rollout import CallError, Episode, ToolCall, ToolError
from minrl.trainer.tasks import EPISODE, takes
from minrl.trainer.tasks.scores import shortened
from minrl.trainer.tasks.waiting import FailedCallError, alarms_watched, answers, in_thread, is_async
from minrl.trainer.turns.tools import RemoteTurns, Tool, reply_of, tools_of

AFTER_A_CRASH = (
    "correct the tool, or raise minrl.ToolError if the call was wrong. task.tool_errors=reply allows any error"
)


class _HungError(Exception):
    """A call has exceeded its time limit."""


class Replies:
    """warn: gets a line when a tool first crashes or hangs without ending the trial."""

    def __init__(self, task: object, config: TaskConfig, warn: Callable[[str], None]) -> None:
        self._task = task
        self._config = config
        self._warn = warn
        self._warned: set[tuple[str, CallError]] = set()
        self._tools = {tool.name: tool for tool in tools_of(task, config)}
        self._reply = reply_of(task)
        self._reply_name = f"task {type(task).__qualname__}.reply"

    def give(self, episodes: Sequence[Episode]) -> None:
        """Adds the results of its calls, or a reply, to the last turn of each episode.

        Raises `ConfigError` if custom code fails, and `ServiceError` if it does not return.
        """
        if isinstance(self._task, RemoteTurns) and self._task.has_turns:
            self._task.continue_all(episodes)
            self._check_remote_calls(episodes)
            return
        waiting = [episode for episode in episodes if episode.turns[-1].calls or self._reply is not None]
        try:
            with alarms_watched():
                answers([partial(self._answer, episode) for episode in waiting], self._config, limited=False)
        except FailedCallError as failed:
            raise self._failure(None if failed.place is None else waiting[failed.place], failed.error) from failed.error

    async def _answer(self, episode: Episode) -> None:
        """After a network error this runs again. It then skips the calls that have their result."""
        *earlier, turn = episode.turns
        if not turn.calls:
            episode.turns = (*earlier, replace(turn, reply=await self._replied(episode)))
        calls = list(turn.calls)
        for place, call in enumerate(calls):
            if call.result is None:
                calls[place] = await self._called(self._tools[call.name], call, episode)
                episode.turns = (*earlier, replace(turn, calls=tuple(calls)))

    async def _replied(self, episode: Episode) -> str | None:
        assert self._reply is not None
        arguments = [] if next(iter(inspect.signature(self._reply).parameters)) == EPISODE else [episode.problem]
        try:
            reply = await self._run(self._reply, arguments, {EPISODE: episode}, self._config.timeout_s)
        except _HungError:
            raise self._hung(self._reply_name, episode, "raise task.timeout_s") from None
        if reply is not None and not isinstance(reply, str):
            raise ConfigError(
                f"{self._reply_name} returned {shortened(repr(reply))} for problem {episode.problem.id!r}: return a "
                "text, or None to end the episode"
            )
        return reply

    async def _called(self, tool: Tool, call: ToolCall, episode: Episode) -> ToolCall:
        own_limit = self._config.tool_timeout_s
        arguments = dict(call.arguments)
        if takes(tool.function, EPISODE):
            arguments[EPISODE] = episode
        try:
            result = await self._run(tool.function, [], arguments, own_limit or self._config.timeout_s)
        except ToolError as error:
            return replace(call, result=f"Error: {error}", error=CallError.rejected)
        except _HungError:
            if own_limit is None:
                remedy = "raise task.timeout_s, or set task.tool_timeout_s to let episodes continue"
                raise self._hung(f"the tool {_written(call)}", episode, remedy) from None
            self._note(tool.name, CallError.timed_out, f"took more than {own_limit:g} s", "tool_timeouts")
            return replace(call, result=f"Error: no result within {own_limit:g} s", error=CallError.timed_out)
        except (Exception, SystemExit) as error:
            if self._config.tool_errors is ToolErrors.stop or not is_failure(error):
                raise
            kind = type(error).__name__
            self._note(tool.name, CallError.crashed, f"raised {kind} at {place_of(error)}", "tool_crashes")
            return replace(call, result=f"Error: {kind}: {shorten(str(error), LONGEST)}", error=CallError.crashed)
        return replace(call, result=str(result))

    async def _run(self, function: Any, in_order: Sequence[Any], by_name: dict[str, Any], limit_s: float) -> Any:
        """A plain function runs in a thread, unless it or its task has ``threaded = False``. Raises `_HungError`."""
        call = partial(function, *in_order, **by_name)
        is_threaded = not is_async(function) and getattr(function, "threaded", getattr(self._task, "threaded", True))
        try:
            async with asyncio.timeout(limit_s) as timer:
                result = await in_thread(call) if is_threaded else call()
                return await result if inspect.isawaitable(result) else result
        except TimeoutError:
            if timer.expired():
                raise _HungError from None
            raise

    def _hung(self, who: str, episode: Episode, remedy: str) -> ServiceError:
        return ServiceError(
            f"{who} has not returned within {self._config.timeout_s:g} s for problem {episode.problem.id!r}: correct "
            f"it, or {remedy}"
        )

    def _failure(self, episode: Episode | None, error: BaseException) -> ConfigError:
        if episode is None:
            return failure("a tool or reply", error, "correct the code")
        at = f"problem {episode.problem.id!r}"
        turn = episode.turns[-1]
        for call in turn.calls:
            if call.result is None:
                return failure(f"the tool {_written(call)}", error, AFTER_A_CRASH, at)
        advice = f"return a text or None whatever the model wrote; it wrote {shortened(turn.text)!r}"
        return failure(self._reply_name, error, advice, at)

    def _check_remote_calls(self, episodes: Sequence[Episode]) -> None:
        for episode in episodes:
            for call in episode.turns[-1].calls:
                if call.error is not CallError.crashed:
                    continue
                if self._config.tool_errors is ToolErrors.stop:
                    raise ConfigError(
                        f"the tool {_written(call)} failed for problem {episode.problem.id!r} ({call.result!r}): set "
                        "task.tool_errors=reply to show such errors to the model"
                    )
                self._note(call.name, CallError.crashed, "raised an error", "tool_crashes")

    def _note(self, tool: str, kind: CallError, what: str, metric: str) -> None:
        if (tool, kind) not in self._warned:
            self._warned.add((tool, kind))
            self._warn(f"the tool {tool} {what}, and the model read that as its result. episode/{metric} counts these")


def _written(call: ToolCall) -> str:
    arguments = ", ".join(f"{name}={value!r}" for name, value in call.arguments.items())
    return f"{call.name}({shortened(arguments)})"
