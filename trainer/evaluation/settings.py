"""Chooses the task of an evaluation and the response length."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from minrl.config import TaskConfig, TrialConfig
from minrl.config.compose import apply_overrides, compose, override_key
from minrl.config.machine import can_use_vllm
from minrl.config.sampling import with_cpu_sampler
from minrl.config.unused_settings import UNUSED_BY_EVALUATE, find_unused_settings, warn_unused_overrides
from minrl.config.validate import find_sampling_errors, validate_config
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.records.directory import TrialRecord
from minrl.records.evaluation import CODE_SETTINGS
from minrl.trainer.custom_code.loading import split_function_names
from minrl.trainer.custom_code.permission import check_task_code_allowed
from minrl.trainer.custom_code.task_loading import data_paths, task_module_name

DEFAULT_RESPONSE_LIMIT = 4096  # default limit in tokens; a model with 131,072 positions could write for hours
MATH_TASK_MODULE = "trainer.tasks.math"  # the module of the task that reads prepared sets
PHRASING_PARAMS = ("instruction", "system", "chat", "take")  # of tasks; they only phrase a question differently


def build_evaluation_config(
    overrides: Sequence[str], trial: TrialRecord | None, data: Sequence[str], allowed_code: Sequence[str] = ()
) -> TrialConfig:
    """The configuration of a trial, or of the scale tiny, changed by `overrides` and with the prepared sets `data`.

    A task with prepared sets needs only its held-out ones here. Raises `ConfigError` for contradictory settings. Also
    raises it for a task whose code is named only in the trial's record, and not in `overrides` or `allowed_code`
    (`check_recorded_code_allowed`).
    """
    warn_unused_overrides(overrides, UNUSED_BY_EVALUATE)
    if data:
        _check_data_option_conflicts(overrides)
        trial_task = TaskConfig() if trial is None else trial.config().task
        if not is_dataset_task(trial_task):
            has_custom_reward = "task.reward" in map(override_key, overrides)
            overrides = ["task=data" if has_custom_reward else "task=math", *overrides]
    config = compose(overrides) if trial is None else apply_overrides(trial.config(), overrides)
    if trial is not None:
        check_recorded_code_allowed(config.task, overrides, allowed_code)
        config = replace_unusable_vllm(config, overrides)
    if is_math_task(config.task) or (data and config.task.name == "data"):
        config = replace(config, task=keep_only_heldout_sets(config.task, data))
    validate_config(config)
    warn_unused_overrides(
        overrides, {key: reason for key, reason in find_unused_settings(config).items() if not key.startswith("model")}
    )
    return config


def replace_unusable_vllm(config: TrialConfig, overrides: Sequence[str]) -> TrialConfig:
    """Without a GPU, the built-in sampler evaluates a trial that has used vLLM, unless `overrides` name a sampler."""
    names_sampler = not {"rollout", "rollout.backend"}.isdisjoint(map(override_key, overrides))
    if can_use_vllm(config) or names_sampler:
        return config
    return replace(config, rollout=with_cpu_sampler(config.rollout))


def with_evaluation_sampling(
    config: TrialConfig, k: int, temperature: float | None = None, top_p: float | None = None
) -> TrialConfig:
    """`config` with these settings for its evaluations, unless they are None. Raises `ConfigError` for invalid ones."""
    current = config.evaluation
    evaluation = replace(
        current,
        temperature=current.temperature if temperature is None else temperature,
        top_p=current.top_p if top_p is None else top_p,
    )
    error = next(find_sampling_errors(evaluation, k, "--temperature", "--top-p", "--k 1"), None)
    if error is not None:
        raise ConfigError(error)
    return replace(config, evaluation=evaluation)


def check_recorded_code_allowed(task: TaskConfig, overrides: Sequence[str], allowed_code: Sequence[str]) -> None:
    """Raises `ConfigError` if a task from a trial's record would run code that the user has not allowed
    (`check_task_code_allowed`).

    The record may come from anybody. The command line comes from the user, and so does a task's name in `overrides`.
    """
    check_task_code_allowed(task, [*allowed_code, *list_modules_in_overrides(overrides)])


def list_modules_in_overrides(overrides: Sequence[str]) -> list[str]:
    """The modules of the task and of the reward functions that `overrides` name."""
    values = [override.partition("=")[2] for override in overrides if override_key(override) in CODE_SETTINGS]
    return [name.partition(":")[0] for value in values for name in split_function_names(value) if ":" in name]


def resolve_episode_overrides(overrides: Sequence[str], single_turn: bool) -> list[str]:
    """`overrides` with the settings that they imply. Raises `ConfigError` for one that contradicts `single_turn`."""
    if single_turn:
        for override in overrides:
            if override_key(override).startswith(("task.tool", "task.max_turns", "evaluation.max_turns")):
                raise ConfigError(f"--single-turn has no tools and one turn: leave out {override}, or --single-turn")
        return ["task.tools=null", "task.stops=null", *overrides]
    if "task.max_turns" in map(override_key, overrides):  # the trial's limit for evaluations would hide it
        return ["evaluation.max_turns=null", *overrides]
    return list(overrides)


def is_dataset_task(task: TaskConfig) -> bool:
    """Whether this is one of the two built-in tasks that can take the sets of --data."""
    return is_math_task(task) or task.name == "data"


def sets_thread_count(overrides: Sequence[str]) -> bool:
    """Whether `overrides` set the number of threads. Otherwise torch chooses it."""
    return any(override_key(override) == "engine.threads" for override in overrides)


def sets_response_length(overrides: Sequence[str]) -> bool:
    """Whether `overrides` set the length of responses, directly or by a scale."""
    return any(override_key(override) in ("scale", "rollout.max_response_length") for override in overrides)


def default_response_limit(prompts: Sequence[int], positions: int | None) -> int:
    """The response length that the longest prompt leaves in the model's `positions`, in tokens, at most
    `DEFAULT_RESPONSE_LIMIT`.
    """
    return DEFAULT_RESPONSE_LIMIT if positions is None else min(DEFAULT_RESPONSE_LIMIT, positions - max(prompts))


def check_fits_context_length(
    limit: int, ids: Sequence[str], prompts: Sequence[int], positions: int | None, model: str
) -> None:
    """Raises `ConfigError` if prompt and response exceed the model's positions."""
    longest = max(range(len(prompts)), key=prompts.__getitem__)
    if positions is None or prompts[longest] + limit <= positions:
        return
    left = positions - prompts[longest]
    message = f"the prompt of problem {ids[longest]} has {prompts[longest]} tokens, and {model} {positions} positions"
    if left < 1:
        raise ConfigError(f"{message}: leave long ones out (`minrl data prepare` with --max-prompt-tokens)")
    raise ConfigError(f"{message}, too few for {limit} more: write --max-response-length {left} at most")


def keep_only_heldout_sets(task: TaskConfig, data: Sequence[str]) -> TaskConfig:
    """The task with held-out sets only.

    It requires a training set, but an evaluation reads none, and it may be gone. A task without held-out sets stays as
    it is, because it holds out a part of its training set.
    """
    from minrl.trainer.data.prepared import PROBLEMS_FILE  # only here, because it brings pyarrow

    locations = [parse_user_path(path, "--data").resolve() for path in data]
    names = [location.parent.name if location.name == PROBLEMS_FILE else location.name for location in locations]
    sets = dict(zip(names, data, strict=True))
    if len(sets) < len(data):
        raise ConfigError("--data: two folders have the same name, so their results would be mixed up: rename one")
    heldout: Any = sets or task.params.get("eval") or {}
    heldout_paths = list(heldout.values() if isinstance(heldout, Mapping) else heldout)
    if not heldout_paths and task.params.get("train"):
        return task
    if not heldout_paths:
        raise ConfigError("no benchmark is named: add --data FOLDER, made with `minrl data prepare`")
    params = {**task.params, "train": heldout_paths[0], "eval": heldout}
    if sets and isinstance(params.get("columns"), Mapping):  # --data replaces the sets that these settings name
        task_sets = {path.resolve(): name for name, path in data_paths(task, "eval").items()}
        keys = {name: task_sets.get(location, location.stem) for name, location in zip(names, locations, strict=True)}
        params["columns"] = {name: params["columns"][key] for name, key in keys.items() if key in params["columns"]}
    return replace(task, params=params)


def is_math_task(task: TaskConfig) -> bool:
    return task_module_name(task.name) == MATH_TASK_MODULE


def _check_data_option_conflicts(overrides: Sequence[str]) -> None:
    for override in overrides:
        key = override_key(override)
        if key in ("task", "task.name") and not override.endswith("=math"):
            raise ConfigError(f"--data holds problems of the task math: leave out {override}, or --data")
        if key.startswith(("task.params.eval", "task.params.train")):
            raise ConfigError(f"--data names the benchmarks: leave out {override}, or --data")
