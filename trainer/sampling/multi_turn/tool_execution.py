"""Runs the task's side of episodes: their start, the tools that the model calls or else `reply`, and their close.

All episodes of a turn run at the same time, and the calls within one episode run in their order. An error or a hang
ends the trial, because it is not a wrong answer. `task.tool_errors` and `task.tool_timeout_s` let the model read it
instead. It is then counted, and the user is warned.
"""

import asyncio
import inspect
import re
import time
import traceback
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from textwrap import shorten
from typing import Any

from minrl.config import TaskConfig
from minrl.config.choices import ToolErrors
from minrl.core.errors import ConfigError, MachineError, ServiceError
from minrl.core.rollout import CallError, Episode, PlayedTurn, ToolCall, ToolError
from minrl.trainer.custom_code.concurrent_calls import FailedCallError, is_async, run_calls_concurrently, run_in_thread
from minrl.trainer.custom_code.loading import (
    MAX_ERROR_LENGTH,
    THREAD_ADVICE,
    THREAD_ERROR,
    format_error_location,
    is_custom_code_failure,
    is_thread_error,
    make_custom_code_error,
)
from minrl.trainer.custom_code.open_episodes import OPEN_EPISODES, OpenEpisode, WorkerThread
from minrl.trainer.custom_code.return_values import truncate_for_message
from minrl.trainer.custom_code.signatures import read_signature
from minrl.trainer.custom_code.task_protocols import EPISODE_PARAMETER, has_parameter
from minrl.trainer.custom_code.thread_checks import report_alarms_in_threads, watch_output_capture
from minrl.trainer.custom_code.tools import (
    RemoteMultiTurnTask,
    Tool,
    find_episode_hook,
    load_all_tools,
)
from minrl.trainer.sampling.multi_turn.time_limits import SharedClock

TOOL_CRASH_ADVICE = (
    "correct the tool, or raise minrl.ToolError if the call was wrong. task.tool_errors=reply allows any error"
)
_OBJECT_ADDRESS = re.compile(r"<[^<>]+ at 0x[0-9a-fA-F]+>")  # how Python prints an image, a cursor or a generator
NETWORK_PACKAGES = frozenset({"socket", "ssl", "http", "urllib", "asyncio", "aiohttp", "anyio", "websockets"})


class _HungError(Exception):
    """A call has exceeded its time limit."""


class EnvironmentRunner:
    """Calls a task's code for many episodes at once.

    Its methods raise `ConfigError` if that code fails, and `ServiceError` if it does not return.

    Attributes:
        has_hooks: Whether the task has `start_episode` or `close_episode`.
        seconds: The total time of `start` and `answer_last_turns`.
    """

    def __init__(self, task: object, config: TaskConfig, warn: Callable[[str], None]) -> None:
        self.task = task
        self.seconds = 0.0
        self._config = config
        self._warn = warn
        self._warned: set[object] = set()
        self._tools = {tool.name: tool for tool in load_all_tools(task, config)}
        self._reply = find_episode_hook(task, config, "reply")
        self._start = find_episode_hook(task, config, "start_episode")
        self._close = find_episode_hook(task, config, "close_episode")
        self.has_hooks = self._start is not None or self._close is not None
        functions = [tool.function for tool in self._tools.values()]
        if self._reply is not None:
            functions.append(self._reply)
        stateful = [function for function in functions if has_parameter(function, EPISODE_PARAMETER)]
        self._keeps_threads = self.has_hooks or bool(stateful)
        # The start and the close run where the functions that use their objects do.
        self._are_hooks_threaded = any(map(self._is_threaded, stateful or functions))
        self._clock = SharedClock(config.tool_timeout_s or config.timeout_s, config.hang_timeout_s)

    def start(self, episodes: Sequence[Episode]) -> None:
        """Opens the episodes. `trainer.custom_code.open_episodes.close_episodes` closes them."""
        started_at = time.perf_counter()
        self._run_for_all(self._start_episode, episodes)
        self.seconds += time.perf_counter() - started_at

    def answer_last_turns(self, episodes: Sequence[Episode], parent_turns: Mapping[Episode, PlayedTurn]) -> None:
        """Adds the results of its calls, or a reply, to the last turn of each episode.

        parent_turns: for branches that repeat a turn of their parent. They get the same results or reply.
        """
        started_at = time.perf_counter()
        if isinstance(self.task, RemoteMultiTurnTask) and self.task.has_turns:
            self.task.continue_all(episodes)
            self._check_remote_calls(episodes)
        else:
            for episode, parent_turn in parent_turns.items():
                self._reuse_stateless_results(episode, parent_turn)
            waiting = [episode for episode in episodes if episode.turns[-1].calls or self._reply is not None]
            self._run_for_all(self._answer_last_turn, waiting)
        for episode, parent_turn in parent_turns.items():
            self._restore_parent_turn(episode, parent_turn)
        self.seconds += time.perf_counter() - started_at

    def close(self, episodes: Sequence[Episode]) -> None:
        """Calls the closing code of all episodes, and then raises its first error."""
        errors: list[Exception] = []
        with_code = [episode for episode in episodes if self._close is not None or episode.close_callbacks]
        self._run_for_all(partial(self._close_episode, errors), with_code)
        if errors:
            raise errors[0]

    def _run_for_all(self, work: Callable[[Episode], Awaitable[None]], episodes: Sequence[Episode]) -> None:
        try:
            with report_alarms_in_threads(), watch_output_capture():
                run_calls_concurrently([partial(work, episode) for episode in episodes], self._config, limited=False)
        except FailedCallError as failed:
            episode = None if failed.place is None else episodes[failed.place]
            raise self._make_failure_error(episode, failed.error) from failed.error

    # --- one episode --------------------------------------------------------------------------------------------------

    async def _start_episode(self, episode: Episode) -> None:
        OPEN_EPISODES.setdefault(episode, OpenEpisode(episode, self, WorkerThread(), self._config.timeout_s))
        if self._start is not None:
            is_threaded = self._are_hooks_threaded and self._is_threaded(self._start)
            returned = await self._run_method(
                "start_episode", _bind_episode(self._start, episode), episode, is_threaded
            )
            self._set_observation(episode, returned)

    def _set_observation(self, episode: Episode, returned: object) -> None:
        if isinstance(returned, str):
            episode.observation = returned.encode(errors="replace").decode()
        elif returned is not None:
            line = (
                f"{self._method_label('start_episode')} returned {truncate_for_message(repr(returned))}, which the "
                "model cannot read: return the first observation as a text, or None"
            )
            if self._config.environment:
                raise ConfigError(line)
            self._warn_once("observation", line)

    async def _close_episode(self, errors: list[Exception], episode: Episode) -> None:
        calls = [] if self._close is None else [_bind_episode(self._close, episode)]
        calls += [partial(callback) for callback in reversed(episode.close_callbacks)]
        episode.close_callbacks.clear()
        for call in calls:
            is_threaded = self._are_hooks_threaded and self._is_threaded(call.func)
            try:
                returned = await self._run_method("close_episode", call, episode, is_threaded)
                if returned is not None and call.func is self._close:
                    self._warn_once(
                        "closing result",
                        f"{self._method_label('close_episode')} returned {truncate_for_message(repr(returned))}, which "
                        "is not used, because grading is over: compute rewards in verify or a reward function",
                    )
            except (ConfigError, MachineError) as error:
                errors.append(error)
            except Exception as error:
                if is_thread_error(error) and OPEN_EPISODES[episode].has_lost_thread:
                    self._warn_once(
                        "close", "an episode could not be closed, because a timed-out call is still running"
                    )
                else:
                    advice = "closing must also work if the episode was cut off"
                    errors.append(
                        make_custom_code_error("closing an episode", error, advice, f"problem {episode.problem.id!r}")
                    )

    async def _answer_last_turn(self, episode: Episode) -> None:
        """Runs the tool calls of the last turn, or else the task's `reply`.

        After a network error this runs again. It then skips the calls that have their result.
        """
        calls = list(episode.turns[-1].calls)
        if not calls:
            _update_last_turn(episode, reply=await self._call_reply(episode))
        for index, call in enumerate(calls):
            if call.result is None:
                calls[index] = await self._call_tool(self._tools[call.name], call, episode)
                _update_last_turn(episode, calls=tuple(calls))

    async def _call_reply(self, episode: Episode) -> str | None:
        assert self._reply is not None
        call = _bind_episode(self._reply, episode)
        reply = await self._run_method("reply", call, episode, self._is_threaded(self._reply))
        if reply is not None and not isinstance(reply, str):
            raise ConfigError(
                f"{self._method_label('reply')} returned {truncate_for_message(repr(reply))} for problem "
                f"{episode.problem.id!r}: return a text, or None to end the episode"
            )
        self._warn_of_thread_error(self._method_label("reply"), reply or "")
        return reply

    async def _call_tool(self, tool: Tool, call: ToolCall, episode: Episode) -> ToolCall:
        if episode.is_over:
            return replace(call, result="Error: the episode is over", error=CallError.rejected)
        tool_limit = self._config.tool_timeout_s
        arguments = {**call.arguments, **tool.params}
        if has_parameter(tool.function, EPISODE_PARAMETER):
            arguments[EPISODE_PARAMETER] = episode
        limit_s = tool_limit or self._config.timeout_s
        try:
            result = await self._run(
                partial(tool.function, **arguments), episode, self._is_threaded(tool.function), limit_s
            )
        except _HungError:
            if tool_limit is None:
                remedy = "raise task.timeout_s, or set task.tool_timeout_s to let episodes continue"
                raise self._make_hang_error(f"the tool {_format_call(call)}", episode, remedy) from None
            self._warn_of_tool(tool.name, f"took more than {tool_limit:g} s", "tool_timeouts")
            return replace(call, result=f"Error: no result within {tool_limit:g} s", error=CallError.timed_out)
        except (Exception, SystemExit) as error:
            return self._handle_tool_error(call, episode, error)
        self._warn_of_thread_error(f"the tool {tool.name}", str(result))
        if not isinstance(result, str) and (match := _OBJECT_ADDRESS.search(str(result))):
            line = f"the tool {tool.name} returned an object, of which the model reads only {match[0]}: return a text"
            self._warn_once((tool.name, "object"), line)
        return replace(call, result=str(result), items=tuple(result) if isinstance(result, list) else None)

    def _handle_tool_error(self, call: ToolCall, episode: Episode, error: BaseException) -> ToolCall:
        """Makes the error the call's result if the model may read it, and otherwise raises."""
        if is_thread_error(error):
            if OPEN_EPISODES[episode].has_lost_thread:
                return replace(call, result="Error: an earlier call is still running", error=CallError.timed_out)
            raise self._make_failure_error(episode, error) from error
        if isinstance(error, ToolError):
            return replace(call, result=f"Error: {error}", error=CallError.rejected)
        if self._config.tool_errors is ToolErrors.stop or not is_custom_code_failure(error):
            if _is_timeout_raised_by_tool(error):  # it must not be repeated like a network error
                raise self._make_failure_error(episode, error) from error
            raise error
        kind = type(error).__name__
        self._warn_of_tool(call.name, f"raised {kind} at {format_error_location(error)}", "tool_crashes")
        return replace(call, result=f"Error: {kind}: {shorten(str(error), MAX_ERROR_LENGTH)}", error=CallError.crashed)

    async def _run_method(self, name: str, call: Callable[[], Any], episode: Episode, is_threaded: bool) -> Any:
        try:
            return await self._run(call, episode, is_threaded, self._config.timeout_s)
        except _HungError:
            raise self._make_hang_error(self._method_label(name), episode, "raise task.timeout_s") from None

    async def _run(self, call: Callable[[], Any], episode: Episode, is_threaded: bool, limit_s: float) -> Any:
        """The result of `call`, from the episode's thread or the main one. Raises `_HungError`."""
        opened = OPEN_EPISODES[episode]
        if is_threaded and opened.thread.is_busy:
            await run_in_thread(opened.free_thread)
        thread = opened.thread if self._keeps_threads else None
        timer: asyncio.Timeout
        try:
            async with self._clock.timeout(limit_s) as timer:
                result = await run_in_thread(call, thread) if is_threaded else call()
                return await result if inspect.isawaitable(result) else result
        except TimeoutError:
            if timer.expired():
                raise _HungError from None
            raise

    def _is_threaded(self, function: Any) -> bool:
        """A plain function runs in a thread, unless it or its task has ``threaded = False``."""
        return not is_async(function) and bool(getattr(function, "threaded", getattr(self.task, "threaded", True)))

    # --- branches -----------------------------------------------------------------------------------------------------

    def restore_parent_observation(self, episode: Episode, observation: str) -> None:
        if episode.observation != observation:
            self._warn_once(
                "branch start",
                f"a branch of problem {episode.problem.id!r} got another first observation than its parent. The model "
                "reads the parent's, but the state may differ: draw random numbers from episode.rng",
            )
            episode.observation = observation

    def _reuse_stateless_results(self, episode: Episode, parent_turn: PlayedTurn) -> None:
        """Copies the parent's results of tools that do not get the episode, and so cannot change its state."""
        calls = list(episode.turns[-1].calls)
        for index, parent_call in enumerate(parent_turn.calls[: len(calls)]):
            if parent_call.name in self._tools and not has_parameter(
                self._tools[parent_call.name].function, EPISODE_PARAMETER
            ):
                calls[index] = parent_call
        _update_last_turn(episode, calls=tuple(calls))

    def _restore_parent_turn(self, episode: Episode, parent_turn: PlayedTurn) -> None:
        turn = episode.turns[-1]
        is_answered = bool(parent_turn.calls) or parent_turn.reply is not None
        if is_answered and (turn.calls != parent_turn.calls or turn.reply != parent_turn.reply):
            self._warn_once(
                "branch",
                f"a tool or reply answered a branch of problem {episode.problem.id!r} differently than its parent. The "
                "model reads the parent's answer, but episode.state may differ: draw random numbers from episode.rng",
            )
            _update_last_turn(episode, calls=parent_turn.calls, reply=parent_turn.reply)

    # --- errors and warnings ------------------------------------------------------------------------------------------

    def _method_label(self, name: str) -> str:
        if self._config.environment and not hasattr(self.task, name):
            return f"{self._config.environment}.{'reset' if name == 'start_episode' else name}"
        return f"task {type(self.task).__qualname__}.{name}"

    def _make_hang_error(self, label: str, episode: Episode, remedy: str) -> ServiceError:
        return ServiceError(
            f"{label} has not returned within {self._config.timeout_s:g} s for problem {episode.problem.id!r}: correct "
            f"it, or {remedy}"
        )

    def _make_failure_error(self, episode: Episode | None, error: BaseException) -> ConfigError:
        if episode is None:
            return make_custom_code_error("a tool or reply", error, "correct the code")
        context = f"problem {episode.problem.id!r}"
        if not episode.turns:
            return make_custom_code_error(self._method_label("start_episode"), error, "correct the code", context)
        turn = episode.turns[-1]
        for call in turn.calls:
            if call.result is None:
                return make_custom_code_error(f"the tool {_format_call(call)}", error, TOOL_CRASH_ADVICE, context)
        advice = f"return a text or None whatever the model wrote; it wrote {truncate_for_message(turn.text)!r}"
        return make_custom_code_error(self._method_label("reply"), error, advice, context)

    def _check_remote_calls(self, episodes: Sequence[Episode]) -> None:
        for episode in episodes:
            for call in episode.turns[-1].calls:
                if call.error is not CallError.crashed:
                    continue
                if self._config.tool_errors is ToolErrors.stop:
                    raise ConfigError(
                        f"the tool {_format_call(call)} failed for problem {episode.problem.id!r} ({call.result!r}): "
                        "set task.tool_errors=reply to show such errors to the model"
                    )
                self._warn_of_tool(call.name, "raised an error", "tool_crashes")

    def _warn_of_thread_error(self, source: str, text: str) -> None:
        """Only warns, because the text may quote the model or a document."""
        if match := THREAD_ERROR.search(text):
            self._warn_once((source, "thread"), f"{source} returned {match[0]!r} to the model: {THREAD_ADVICE}")

    def _warn_of_tool(self, tool: str, event: str, metric: str) -> None:
        line = f"the tool {tool} {event}, and the model read that as its result. episode/{metric} counts these"
        self._warn_once((tool, metric), line)

    def _warn_once(self, kind: object, line: str) -> None:
        if kind not in self._warned:
            self._warned.add(kind)
            self._warn(line)


def _bind_episode(method: Callable[..., Any], episode: Episode) -> partial[Any]:
    """Binds the arguments of a task's method: the episode alone, or the problem and the episode."""
    if next(iter(read_signature(method).parameters)) == EPISODE_PARAMETER:
        return partial(method, episode=episode)
    return partial(method, episode.problem, episode=episode)


def _update_last_turn(episode: Episode, **changes: Any) -> None:
    episode.turns = (*episode.turns[:-1], replace(episode.turns[-1], **changes))


def _is_timeout_raised_by_tool(error: BaseException) -> bool:
    """Whether a tool has raised `TimeoutError` itself. Sockets raise the same class."""
    if type(error) is not TimeoutError or error.errno is not None or str(error) == "timed out":
        return False
    *_, (frame, _) = traceback.walk_tb(error.__traceback__)
    return frame.f_globals.get("__name__", "").partition(".")[0] not in NETWORK_PACKAGES


def _format_call(call: ToolCall) -> str:
    arguments = ", ".join(f"{name}={value!r}" for name, value in call.arguments.items())
    return f"{call.name}({truncate_for_message(arguments)})"
