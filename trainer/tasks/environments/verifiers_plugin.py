"""Runs a `verifiers` environment in the process that has imported it: finds it, checks it, and scores replies.

This uses the package's v1 interface. An environment is a `Taskset`, which yields a `Task` for each row. The task has
the data, and its reward functions read the trace of an episode. Here an episode is a plain conversation without a
runtime, as in verifiers' "null" harness. Environments that need more are rejected: `Task.score` silently skips rewards
that need a runtime, and the others would look like the full score. `verifiers_replay` plays those with multiple turns.

This module imports verifiers and nothing of the trainer, because only scripts import it.
"""

import importlib
import inspect
import sys
from annotationlib import Format
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import verifiers.v1 as vf
from pydantic import BaseModel, ValidationError
from verifiers.v1.clients import BaseClientConfig
from verifiers.v1.state import state_cls
from verifiers.v1.trace import AgentInfo, TraceTask
from verifiers.v1.utils.decorators import discover_decorated, invoke
from verifiers.v1.utils.generic import concrete_type
from verifiers.v1.utils.loaders import import_taskset, taskset_class

UNAVAILABLE_TRACE_FIELDS = ("num_input_tokens", "num_output_tokens", "num_total_tokens", "usage", "is_truncated")
LIFECYCLE_HOOKS = ("setup", "finalize")  # methods that a task may run before and after an episode
CONTAINER_FIELDS = ("image", "workdir", "agent_user", "skills", "artifacts")
ONE_CONTEXT = "minrl trains on one conversation, in which earlier messages never change"


class RefusedError(Exception):
    """Why the environment cannot be used, as a clause about it."""


@dataclass(frozen=True)
class VerifiersEnvironment:
    """A taskset with its configuration. `episodes` is the package's own `Env`, which plays the user, if it has one."""

    taskset: type[vf.Taskset]
    config: vf.TasksetConfig
    episodes: type[vf.Env] | None = None

    @property
    def has_turns(self) -> bool:
        return bool(self.episodes or self.taskset.toolsets(self.config) or self.task.toolsets(self.config.task))

    @property
    def task(self) -> type[vf.Task]:
        task: type[vf.Task] = self.taskset.task_type()
        return task

    def rebuild_task(self, data: Mapping[str, Any]) -> vf.Task:
        """The task of a recorded row, built as in verifiers' own servers."""
        return self.task(self.task.data_type().model_validate(data), self.config.task)


def find_environment(name: str, arguments: Mapping[str, Any]) -> VerifiersEnvironment:
    """The environment of an installed package, or a taskset class as ``module:Class``.

    Raises `RefusedError` if it is not an environment, for unknown arguments, and for one with its own harness.
    """
    module_name, _, attribute = name.partition(":")
    try:
        module = importlib.import_module(module_name) if attribute else import_taskset(name)
        taskset = getattr(module, attribute, None) if attribute else taskset_class(name)
    except (AttributeError, TypeError, ValueError, ImportError) as error:
        legacy_note = (
            " of verifiers 0.5 (its load_environment is of earlier ones)" if _is_legacy_environment(name) else ""
        )
        reason = "cannot be imported" if isinstance(error, ImportError) else f"is no environment{legacy_note}"
        raise RefusedError(f"{reason}: {format_error_line(error.__cause__ or error)}") from error
    if not isinstance(taskset, type) or not issubclass(taskset, vf.Taskset):
        tasksets = sorted(
            key for key, member in vars(module).items() if isinstance(member, type) and issubclass(member, vf.Taskset)
        )
        raise RefusedError(
            f"is no environment: {attribute} of {module_name} is no Taskset (its own: {', '.join(tasksets) or 'none'})"
        )
    exported = [getattr(module, export, None) for export in getattr(module, "__all__", ())]
    classes = [member for member in exported if isinstance(member, type) and member is not vf.SingleAgentEnv]
    for member in classes:
        if issubclass(member, vf.Harness):
            raise RefusedError(f"has its own harness ({member.__name__}), which may rewrite the context: {ONE_CONTEXT}")
    env_class = next((member for member in classes if issubclass(member, vf.Env)), None)
    config_class = concrete_type(taskset, vf.TasksetConfig, origin=vf.Taskset) or vf.TasksetConfig
    try:
        return VerifiersEnvironment(taskset, config_class.model_validate({**arguments, "id": name}), env_class)
    except ValidationError as error:
        first_error = error.errors(include_url=False)[0]
        argument = ".".join(str(part) for part in first_error["loc"])
        raise RefusedError(
            f"does not take the argument {argument!r}: {first_error['msg']} (it takes "
            f"{_format_field_names(config_class)})"
        ) from error


def check_task_supported(environment: VerifiersEnvironment, task: vf.Task) -> None:
    """Raises `RefusedError` for a row that needs more than a conversation, or cannot be scored in this process."""
    reason = next(_list_unsupported_features(environment, task), None)
    if reason is not None:
        raise RefusedError(reason)
    rewards = task.hooks("reward")
    metrics = task.hooks("metric")
    if not rewards and environment.episodes is None:  # an Env can record rewards itself
        raise RefusedError("has no reward: its task has no function under @vf.reward")
    rewards_read_metrics = any("metrics" in _names_used_in_code(function) for function in rewards)
    for function in [*rewards, *metrics]:
        kind = "reward" if function in rewards else "metric"
        # Needed until tests/upstream/test_verifiers.py::test_rewards_with_runtime fails.
        if _needs_runtime(function):
            raise RefusedError(f"needs a runtime: its {kind} {function.__name__} runs programs in it")
        # Needed until tests/upstream/test_verifiers.py::test_plain_rewards fails.
        if not inspect.iscoroutinefunction(inspect.unwrap(function)):
            raise RefusedError(
                f"has a {kind} {function.__name__} that is not an async function, which verifiers fails on"
            )
        unknown = [name for name in UNAVAILABLE_TRACE_FIELDS if name in _names_used_in_code(function)]
        if unknown and (kind == "reward" or rewards_read_metrics):
            raise RefusedError(f"has a {kind} {function.__name__} that reads {unknown[0]}, which is not known here")


def _list_unsupported_features(environment: VerifiersEnvironment, task: vf.Task) -> Iterator[str]:
    """Why the row cannot be used here, apart from its rewards and messages."""
    data, config = task.data, environment.config
    if type(task) is not environment.task:
        yield f"yields a {type(task).__name__} where it declares a {environment.task.__name__}"
    if config.task.judges or _has_client(config.task):
        yield "calls a judge model over the network"
    container_fields = [name for name in CONTAINER_FIELDS if getattr(data, name)]
    if task.NEEDS_CONTAINER or container_fields:
        yield f"needs a container{f': its rows have {container_fields[0]}' if container_fields else ''}"
    for name in LIFECYCLE_HOOKS:
        if _overrides_method(task, name) and _needs_runtime(getattr(task, name)):
            yield f"needs a runtime: its task's {name}() prepares it"
    if discover_decorated(task, "intercept"):
        yield f"rewrites messages (@vf.intercept): {ONE_CONTEXT}"
    if data.prompt is None and environment.episodes is None:
        yield "has rows without a prompt, and no Env that starts the conversation"


def build_prompt_messages(data: vf.TaskData) -> list[vf.Message]:
    """The messages of a row."""
    prompt = data.prompt or []
    system = [] if data.system_prompt is None else [vf.SystemMessage(content=data.system_prompt)]
    turns = [vf.UserMessage(content=prompt)] if isinstance(prompt, str) else prompt
    return [*system, *turns]


def validate_opening_messages(conversation: list[vf.Message]) -> list[vf.Message]:
    """The messages before the first reply. Raises `RefusedError` unless they are text, and the last is the user's."""
    for message in conversation:
        if isinstance(message.content, list) and any(part.type != "text" for part in message.content):
            raise RefusedError("has images in its prompts")
        if getattr(message, "tool_calls", None):
            raise RefusedError("has tool calls in its prompts")
    roles = [message.role for message in conversation]
    if roles[-1:] != ["user"]:
        raise RefusedError(f"has prompts that do not end with the user's message ({', '.join(roles)})")
    return conversation


async def score_reply(environment: VerifiersEnvironment, data: Mapping[str, Any], reply: str) -> float:
    """The environment's weighted score for `reply`. Raises what the rewards raise, wrapped by verifiers."""
    task = environment.rebuild_task(data)
    trace = new_trace(task)
    add_message(trace, vf.AssistantMessage(content=reply), is_sampled=True)
    await run_hook(task, "setup", trace)
    await finish_and_score_trace(task, trace, "agent_completed")
    return float(trace.reward)


def new_trace(task: vf.Task) -> vf.Trace:
    """A trace with the messages of the task's row."""
    trace = vf.Trace(
        task=TraceTask(type=type(task).__name__, data=task.data, key=task.key, hash=task.hash),
        state=state_cls(type(task))(),
        agent=AgentInfo(config=vf.AgentConfig()),
        ok=True,
    )
    for message in build_prompt_messages(task.data):
        add_message(trace, message)
    return trace


def add_message(trace: vf.Trace, message: vf.Message, is_sampled: bool = False) -> None:
    parent = len(trace.nodes) - 1 if trace.nodes else None
    trace.nodes.append(vf.MessageNode(parent=parent, message=message, sampled=is_sampled))


async def run_hook(task: vf.Task, name: str, trace: vf.Trace) -> None:
    if _overrides_method(task, name):
        await invoke(getattr(task, name), {"trace": trace})


async def finish_and_score_trace(task: vf.Task, trace: vf.Trace, reason: str) -> None:
    """Ends the trace, unless it has another reason already, and adds the task's rewards to it."""
    trace.stop(reason)
    await run_hook(task, "finalize", trace)
    await task.score(trace)


def content_to_text(content: Any) -> str:
    """The text of a message. Raises `RefusedError` for an image."""
    if content is None or isinstance(content, str):
        return content or ""
    if any(part.type != "text" for part in content):
        raise RefusedError("has images in its messages")
    return "\n".join(part.text for part in content)


_blocked_hosts: list[str] = []
_is_network_blocked = False


@contextmanager
def block_network() -> Iterator[list[str]]:
    """Blocks connections to the internet in the block. Yields a list, to which each attempt adds its target."""
    global _is_network_blocked
    _blocked_hosts.clear()
    _is_network_blocked = True
    try:
        yield _blocked_hosts
    finally:
        _is_network_blocked = False


def clear_blocked_hosts() -> None:
    """Empties the list of `block_network`. A game may look for newer files when it starts, and do without them."""
    _blocked_hosts.clear()


def _network_audit_hook(event: str, arguments: tuple[Any, ...]) -> None:
    if not _is_network_blocked or event not in ("socket.connect", "socket.getaddrinfo", "socket.sendto"):
        return
    address = arguments[0] if event == "socket.getaddrinfo" else arguments[1]
    if isinstance(address, tuple) or event == "socket.getaddrinfo":
        _blocked_hosts.append(str(address[0] if isinstance(address, tuple) else address))
        raise PermissionError("a score must not need the network")


sys.addaudithook(_network_audit_hook)  # cannot be removed, but acts only while `block_network`


def format_error_line(error: BaseException) -> str:
    return " ".join(f"{type(error).__name__}: {error}".split())[:300]


def _is_legacy_environment(name: str) -> bool:
    module = sys.modules.get(name.rsplit("/", 1)[-1].partition("@")[0].replace("-", "_").lower())
    return hasattr(module, "load_environment")


def _format_field_names(config_class: type[BaseModel]) -> str:
    common_fields = {"id", "task", "system_prompt"}
    return ", ".join(sorted(config_class.model_fields.keys() - common_fields)) or "none"


def _has_client(config: BaseModel) -> bool:
    """Whether a configuration names a model's endpoint, like that of a judge."""
    if isinstance(config, BaseClientConfig):
        return True
    return any(_has_client(value) for _, value in config if isinstance(value, BaseModel))


def _overrides_method(task: vf.Task, name: str) -> bool:
    return getattr(type(task), name) is not getattr(vf.Task, name)


def _needs_runtime(function: Callable[..., Any]) -> bool:
    # As `read_signature` does, which this file cannot import.
    parameter = inspect.signature(function, annotation_format=Format.FORWARDREF).parameters.get("runtime")
    return parameter is not None and parameter.default is parameter.empty


def _names_used_in_code(function: Callable[..., Any]) -> tuple[str, ...]:
    """The names that a function's code uses, including attributes."""
    code = getattr(inspect.unwrap(function), "__code__", None)
    return code.co_names if code else ()
