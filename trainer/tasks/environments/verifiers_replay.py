"""Replays a multi-turn episode of a `verifiers` environment, up to the model's next turn.

The environment's own `Env.run` and tools run unchanged. In place of the model, an agent repeats the turns so far. So
each request starts the episode again, and no process keeps its state: any process can answer, under its limits, and a
prefix can begin in a later turn. An environment whose earlier messages then differ is rejected.

Like `verifiers_plugin`, only scripts import this module.
"""

import json
import random
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import Any
from unittest.mock import patch

import numpy as np
import verifiers.v1 as vf
from mcp.server.mcpserver import MCPServer
from mcp.server.mcpserver.exceptions import ToolError
from verifiers.v1.agent import Agents, Segment
from verifiers.v1.configs.agent import agent_config_fields
from verifiers.v1.dialects import parse_message
from verifiers.v1.episode import EnvInfo
from verifiers.v1.session import call_hook, hook_boundary
from verifiers.v1.utils import loaders
from verifiers.v1.utils.generic import concrete_type

from minrl.trainer.tasks.environments.verifiers_plugin import (
    ONE_CONTEXT,
    RefusedError,
    VerifiersEnvironment,
    add_message,
    clear_blocked_hosts,
    content_to_text,
    finish_and_score_trace,
    new_trace,
    run_hook,
)

# A turn of the model: {"text", "calls": [{"name", "arguments", "result", "error"}], "reply"}. A result or reply is None
# until the environment has given it.
Turn = dict[str, Any]
_NONDETERMINISTIC = (
    "answers the same turns differently when they are played again: give its random numbers a seed from the row"
)


class _Paused(BaseException):
    """The episode needs the model's next turn. It is no `Exception`, so that environments do not catch it."""


class _Refused(BaseException):
    """A `RefusedError` on its way through the environment's code."""


@dataclass(frozen=True)
class ReplayResult:
    """The result of replaying an episode.

    `opening` has the messages before the model's first turn. `score` is None if the episode continues.
    """

    opening: list[vf.Message]
    tools: list[dict[str, Any]]
    score: float | None


class EpisodeReplayer:
    """Holds what the episodes of one environment share. Call `start` first, and always in the same event loop."""

    def __init__(self, environment: VerifiersEnvironment) -> None:
        self.environment = environment
        self.shared_tools = environment.taskset.toolsets(environment.config)
        env_class = environment.episodes or vf.SingleAgentEnv
        config_class = concrete_type(env_class, vf.EnvConfig, origin=vf.Env) or vf.EnvConfig
        config = config_class.model_construct(taskset=environment.config)
        agents = agent_config_fields(config)
        if len(agents) != 1:
            raise RefusedError(f"has several agents ({', '.join(agents)}): minrl trains one model in one conversation")
        [self.agent_config] = agents.values()
        # verifiers finds a taskset only by the name of its package, and ours may be module:Class.
        with patch.object(loaders, "load_taskset", environment.taskset):
            self._env = env_class(config)

    async def start(self) -> None:
        for toolset in self.shared_tools:
            await _set_up_toolset(toolset)
        await self._env.start()

    async def play(self, data: Mapping[str, Any], turns: Sequence[Turn], is_over: bool) -> ReplayResult:
        """Replays `turns`, and fills in the reply or the tool results of the last one.

        With `is_over`, the model has no more turns, so the episode is scored. Raises `RefusedError`, and what the
        environment raises.
        """
        random.seed(json.dumps(data, sort_keys=True))
        np.random.seed(random.getrandbits(32))
        task = self.environment.rebuild_task(data)
        agent = _ReplayAgent(self, turns, is_over)
        agents = Agents(self._env.config, lambda name, config: agent)
        try:
            await self._env.setup(agents)
            await self._env.run(task, agents)
        except _Paused:
            return ReplayResult(agent.opening, agent.schemas, None)
        except _Refused as error:
            raise RefusedError(str(error)) from None
        if not agent.opening:
            raise RefusedError("ends an episode before the model's first turn")
        if agent.taken < len(turns):
            raise RefusedError(_NONDETERMINISTIC)
        trace = agent.trace
        trace.agent.name = next(iter(agent_config_fields(self._env.config)))
        episode = vf.Episode(env=EnvInfo(id=self.environment.config.id), task=trace.task, traces=[trace])
        await self._env.finalize(task, episode)
        if not trace.rewards:
            raise RefusedError("has no reward: neither its task nor its Env has recorded one")
        return ReplayResult(agent.opening, agent.schemas, float(trace.reward))


class _ReplayAgent:
    """Stands for verifiers' `Agent` and for its `Interaction`. taken: how many of the model's turns it has repeated."""

    trace: vf.Trace

    def __init__(self, replayer: EpisodeReplayer, turns: Sequence[Turn], is_over: bool) -> None:
        self.config = replayer.agent_config
        self.trainable = True
        self.opening: list[vf.Message] = []
        self.schemas: list[dict[str, Any]] = []
        self.taken = 0
        self._replayer = replayer
        self._turns = turns
        self._is_over = is_over
        self._is_closed = False
        self._task: vf.Task | None = None
        self._tools: dict[str, tuple[MCPServer, str]] = {}

    async def run(self, task: vf.Task, **options: Any) -> vf.Trace:
        async with self.interaction(task, **options):
            await self.turn()
            self.trace.stop("agent_completed")
        return self.trace

    @asynccontextmanager
    async def interaction(self, task: vf.Task, **options: Any) -> AsyncIterator[_ReplayAgent]:
        if self._task is not None:
            raise _Refused(f"starts a second conversation within an episode, with another context: {ONE_CONTEXT}")
        if set_options := [name for name, value in options.items() if value is not None]:
            raise _Refused(f"runs its agent with {set_options[0]}, which needs verifiers' own runtime")
        self._task = task
        self.trace = new_trace(task)
        await run_hook(task, "setup", self.trace)
        task_tools = type(task).toolsets(task.config)
        for toolset in task_tools:
            await _set_up_toolset(toolset)
            await toolset.setup_task(task.data)
        for toolset in [*self._replayer.shared_tools, *task_tools]:
            await self._register_toolset(toolset)
        yield self
        await self.close()

    async def close(self) -> vf.Trace:
        assert self._task is not None
        if not self._is_closed:
            self._is_closed = True
            await finish_and_score_trace(self._task, self.trace, "user_closed")
        return self.trace

    async def turn(self, message: Any = None) -> Segment:
        """The model's messages up to one without calls of tools, with the results between them."""
        if message is not None:
            self._add_user_messages(message)
        if not self.opening:
            self.opening = self.trace.messages
            clear_blocked_hosts()
        first = len(self.trace.nodes)
        while not await self._is_stopped():
            turn = self._turns[self.taken]
            self.taken += 1
            await self._replay_turn(turn)
            if not turn["calls"]:
                break
        messages = [node.message for node in self.trace.nodes[first:]]
        return Segment(messages=messages, terminated=not messages)

    def _add_user_messages(self, user_input: Any) -> None:
        added = [vf.UserMessage(content=user_input)] if isinstance(user_input, str) else user_input
        added = [parse_message(message) if isinstance(message, dict) else message for message in added]
        for message in added:
            add_message(self.trace, message)
        if not self.taken or self.trace.stop_condition is not None:
            return
        if [message.role for message in added] != ["user"]:
            raise _Refused(f"answers a turn with other messages than one of the user: {ONE_CONTEXT}")
        _set_or_check_same(self._turns[self.taken - 1], "reply", content_to_text(added[0].content))

    async def _is_stopped(self) -> bool:
        """Checks the environment's limits before a turn of the model, as verifiers does. Raises `_Paused`."""
        assert self._task is not None
        trace = self.trace
        if self.config.max_turns is not None and trace.num_turns >= self.config.max_turns:
            trace.stop("max_turns")
        for stop in self._task.hooks("stop"):
            if hook_boundary(stop, allow_trace=True) is not vf.Trace:
                raise _Refused(f"has a stop, {stop.__name__}, that reads requests or responses of verifiers' server")
            if trace.stop_condition is None and await call_hook(stop, {vf.Trace: trace}):
                trace.stop(stop.__name__)
        if trace.stop_condition is None and self.taken == len(self._turns):
            if not self._is_over:
                raise _Paused
            trace.stop("max_turns")
        return trace.stop_condition is not None

    async def _replay_turn(self, turn: Turn) -> None:
        calls = [
            vf.ToolCall(id=f"call_{self.taken}_{index}", name=call["name"], arguments=json.dumps(call["arguments"]))
            for index, call in enumerate(turn["calls"])
        ]
        add_message(self.trace, vf.AssistantMessage(content=turn["text"], tool_calls=calls or None), is_sampled=True)
        for call, sent in zip(turn["calls"], calls, strict=True):
            if call["error"] != "malformed":
                await self._call_tool(call)
            add_message(self.trace, vf.ToolMessage(tool_call_id=sent.id, name=sent.name, content=call["result"]))

    async def _register_toolset(self, toolset: vf.Toolset) -> None:
        """Registers the tools of a toolset. They run in this process, and keep their state in the trace."""

        async def state() -> vf.State:
            return self.trace.state

        toolset._pull_state = state  # it would ask verifiers' server
        server = MCPServer("minrl")
        toolset.register(server)
        for tool in await server.list_tools():
            name = f"{toolset.server_name}_{tool.name}" if toolset.server_name else tool.name
            self._tools[name] = server, tool.name
            schema = {"name": name, "description": tool.description or "", "parameters": tool.input_schema}
            self.schemas.append({"type": "function", "function": schema})
            self.trace.tools.append(vf.Tool(**schema))

    async def _call_tool(self, call: dict[str, Any]) -> None:
        server, name = self._tools[call["name"]]
        try:
            result: Any = await server.call_tool(name, call["arguments"])
        except ToolError as error:
            if isinstance(error.__cause__, MemoryError | RecursionError):
                raise error.__cause__ from error
            call["error"] = "crashed"
            _set_or_check_same(call, "result", str(error))
            return
        _set_or_check_same(call, "result", content_to_text(result.content))


def _set_or_check_same(record: dict[str, Any], key: str, text: str) -> None:
    """Sets a reply or a result. If the model has read one already, it must be the same."""
    if record[key] not in (None, text):
        raise _Refused(_NONDETERMINISTIC)
    record[key] = text


async def _set_up_toolset(toolset: vf.Toolset) -> None:
    if getattr(toolset.config, "url", None):
        raise RefusedError(f"has tools on another server ({type(toolset).__name__}), which need the network")
    await toolset.setup()
