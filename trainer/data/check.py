"""The one check of a trial's data. Dry runs, sweeps, rehearsals, trials and evaluations all call `check_data`.

It imports torch only for a given model, whose tokenizer it needs.

It covers every prompt that a trial will use, and no caller discards its errors.
"""

from __future__ import annotations

import itertools
import logging
import re
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

from minrl.config import ModelConfig, TrialConfig, is_pretrained
from minrl.config.check_cache import fingerprint_model_files, run_cached_check
from minrl.config.hub import download_without_weights, find_cached_model_folder
from minrl.config.machine import find_local_model_folder
from minrl.core.errors import ConfigError
from minrl.core.notes import print_note_once
from minrl.core.rollout import Problem
from minrl.trainer.custom_code.task_loading import data_path_parameters
from minrl.trainer.custom_code.task_protocols import CleaningTask, Task, TaskWithColumns, TaskWithSolutions
from minrl.trainer.custom_code.tools import is_multi_turn_task, load_all_tools
from minrl.trainer.data.heldout_sample import select_fixed_sample, select_validation_problems, split_train_eval
from minrl.trainer.data.overlap import check_no_heldout_leak
from minrl.trainer.models.prompt_lengths import (
    FilteredPrompts,
    compute_length_limits,
    filter_overlong_prompts,
    get_context_length,
)
from minrl.trainer.models.templated_prompts import TEMPLATE_MARK
from minrl.trainer.models.thinking_marks import find_thinking_marks
from minrl.trainer.sampling.multi_turn.check import (
    build_chat_format,
    check_chat_format,
    check_environment_class,
    check_episode_settings,
    check_response_prefixes,
)

if TYPE_CHECKING:
    from transformers import PreTrainedTokenizerBase

log = logging.getLogger(__name__)

TOY_MODEL_LABEL = "the toy base (model.max_positions)"


@dataclass(frozen=True)
class CheckedData:
    """The problems that a trial trains on, those that any of its evaluations uses, and what the user should know.

    prompts: None if their lengths could not be checked, because the model's tokenizer is not available.
    """

    training: Sequence[Problem]
    evaluated: Sequence[Problem]
    prompts: FilteredPrompts | None
    notes: Sequence[str]


def check_data(config: TrialConfig, task: Task, base: Path | None = None, trains: bool = True) -> CheckedData:
    """Checks every problem that the trial will use. `base` is its base model, if that is already there.

    trains: False for an evaluation that is added to a trial. It reads no training problems.
    Raises `ConfigError` for a set of the wrong split, for held-out problems that are trained on, for too few problems,
    and for prompts that lack a part of the question or that the model cannot take.
    """
    report = print_note_once if base is None else log.info
    warnings = check_columns(config, task, report)
    try:
        data = _check_problems(config, task, base, trains)
    except ConfigError:
        for warning in warnings:  # they often name the cause
            report(warning)
        raise
    return replace(data, notes=[*warnings, *data.notes])


def check_columns(config: TrialConfig, task: Task, report: Callable[[str], None] = print_note_once) -> list[str]:
    """Reports which columns of the task's datasets are used, and returns warnings about them."""
    if not isinstance(task, TaskWithColumns):
        return []
    lines, warnings = task.describe_columns(config.task.reward is not None)
    for line in lines:
        report(line)
    return warnings


def _check_problems(config: TrialConfig, task: Task, base: Path | None, trains: bool) -> CheckedData:
    notes = _check_prepared_datasets(config)
    try:
        training, heldout = split_train_eval(task, config.evaluation.tuning) if trains else ((), task.heldout())
    except ConfigError:
        raise
    except ValueError as error:
        raise ConfigError(str(error)) from error
    if not heldout:
        raise ConfigError(f"task {config.task.name} has no held-out problems: evaluation needs at least one")
    check_no_heldout_leak(config.task.name, training, heldout)
    if isinstance(task, CleaningTask):
        notes += task.data_notes()
    notes += _check_fine_tuning(config, task) if trains else []
    notes += check_episode_settings(task, config.task)
    check_environment_class(task, config.task, [*training[:1], *heldout])
    if config.task.tool_params and not config.task.environment and not load_all_tools(task, config.task):
        notes.append("task.tool_params has no effect, because neither the task nor task.tools lists a function")
    evaluated = _list_evaluated_problems(config, task, heldout) if trains else list(heldout)
    files, prompts = base or find_model_files(config.model), None
    if files is None and is_pretrained(config.model):
        notes.append("the lengths of the prompts are not checked yet, because the model's tokenizer is not available")
    else:
        # With several turns, the prompts also depend on the code of the tools.
        if base is None and files is not None and not is_multi_turn_task(task, config.task):
            prompts = _check_prompts_cached(config, task, files, list(training), evaluated)
        else:
            prompts = _check_prompts(config, task, files, training, evaluated)
        training = prompts.training
        notes += prompts.notes
    if trains:
        _require_enough_problems(config, task, len(training))
    return CheckedData(training, evaluated, prompts, notes)


def _check_fine_tuning(config: TrialConfig, task: Task) -> list[str]:
    if not isinstance(task, TaskWithSolutions):
        return []
    if not config.model.sft.steps:
        return ["task.params.solution has no effect: set model.sft.steps"] if config.task.params.get("solution") else []
    notes = task.check_solutions(config.task.reward is not None)
    if config.evaluation.tuning:
        notes.append("fine-tuning also uses the problems of evaluation.tuning, so their scores may be too high")
    return notes


def find_model_files(model: ModelConfig, may_download: bool = True) -> Path | None:
    """A folder with the configuration and tokenizer of a given model; None if they are not available."""
    if model.path is None:
        return None
    if (folder := find_local_model_folder(model.path)) is not None:
        # A folder for planning has only the configuration. transformers would make an empty tokenizer for it.
        names = {file.name for file in folder.iterdir()}
        return None if names <= {"config.json", "generation_config.json"} else folder
    return find_cached_model_folder(model.path) or (download_without_weights(model.path) if may_download else None)


def _check_prepared_datasets(config: TrialConfig) -> list[str]:
    if not data_path_parameters(config.task.name):
        return []
    from minrl.trainer.data.prepare.required_datasets import (  # only here, because it brings pyarrow
        check_sources,
        check_splits,
    )

    return check_splits(config.task) + check_sources(config.task)


def _list_evaluated_problems(config: TrialConfig, task: Task, heldout: Sequence[Problem]) -> list[Problem]:
    """The problems of the evaluations during training, and the further ones of the final evaluation."""
    settings = config.evaluation
    during_training = select_validation_problems(task, settings.problems, settings.tuning)
    if settings.final_k is None:
        return during_training
    seen = {(problem.id, problem.prompt) for problem in during_training}
    final = select_fixed_sample(heldout, settings.final_problems)
    return during_training + [problem for problem in final if (problem.id, problem.prompt) not in seen]


def _check_prompts_cached(
    config: TrialConfig, task: Task, files: Path, training: list[Problem], evaluated: list[Problem]
) -> FilteredPrompts:
    """`_check_prompts`, unless it has passed with the same prompts, limits and model. The cache holds positions."""
    problems = [*training, *evaluated]

    def check() -> dict[str, Any]:
        prompts = _check_prompts(config, task, files, training, evaluated)
        positions = {id(problem): position for position, problem in enumerate(problems)}
        kept = set(map(id, prompts.training))
        return {
            "dropped": [position for position, problem in enumerate(training) if id(problem) not in kept],
            "longest": prompts.longest,
            "notes": list(prompts.notes),
            "longest_training": [positions[id(problem)] for problem in prompts.longest_training],
            "longest_heldout": [positions[id(problem)] for problem in prompts.longest_heldout],
        }

    rollout = config.rollout
    limits = (rollout.max_prompt_length, rollout.max_response_length, config.evaluation.max_response_length)
    inputs = itertools.chain(
        (limits, config.model.template_arguments, len(training)), fingerprint_model_files(files), problems
    )
    result = run_cached_check("prompts", inputs, check)
    dropped = set(result["dropped"])
    return FilteredPrompts(
        training=[problem for position, problem in enumerate(training) if position not in dropped],
        longest=result["longest"],
        notes=result["notes"],
        longest_training=[problems[position] for position in result["longest_training"]],
        longest_heldout=[problems[position] for position in result["longest_heldout"]],
    )


def _check_prompts(
    config: TrialConfig, task: Task, files: Path | None, training: Sequence[Problem], evaluated: Sequence[Problem]
) -> FilteredPrompts:
    """Checks the prompts' lengths, tokens and templates. `files` is None for a toy model not yet trained."""
    problems = [*training, *evaluated]
    if files is None:
        check_response_prefixes(config, None, problems)
        return filter_overlong_prompts(
            None,
            compute_length_limits(config.rollout, config.model.max_positions, TOY_MODEL_LABEL),
            training,
            evaluated,
        )
    # Imported only here, because they bring torch.
    from minrl.trainer.models.build import load_hf_config, load_tokenizer
    from minrl.trainer.models.eos_tokens import get_eos_token_ids, read_generation_config

    model_config = load_hf_config(files)
    tokenizer = load_tokenizer(files, config.model.template_arguments)
    prompt_limit = compute_length_limits(
        config.rollout,
        get_context_length(model_config),
        "the model" if is_pretrained(config.model) else TOY_MODEL_LABEL,
    )
    check_response_prefixes(config, tokenizer, problems)
    if any(problem.chat is not False for problem in problems):
        find_thinking_marks(tokenizer)
    notes = []
    if is_multi_turn_task(task, config.task):
        eos_tokens = get_eos_token_ids(read_generation_config(files, model_config), model_config, tokenizer)
        notes = check_chat_format(build_chat_format(task, config.task, tokenizer, eos_tokens), problems)
    prompts = filter_overlong_prompts(tokenizer, prompt_limit, training, evaluated)
    _reject_unknown_tokens(
        tokenizer, model_config.get_text_config(decoder=True).vocab_size, [*prompts.training, *evaluated]
    )
    return replace(prompts, notes=[*notes, *check_template_marks(tokenizer, problems), *prompts.notes])


def check_template_marks(tokenizer: PreTrainedTokenizerBase, problems: Sequence[Problem]) -> list[str]:
    """A warning for a prompt with the chat template of another model, or with a template inside the model's own."""
    template = str(tokenizer.chat_template or "")
    model_markup = template + "".join(token.content for token in tokenizer.added_tokens_decoder.values())
    for problem in problems:
        if (mark := TEMPLATE_MARK.search(problem.prompt)) is None:
            continue
        start = f"problem {problem.id} has {mark[0]}"
        if template and problem.chat is not False:
            return [f"{start}, and also gets the model's chat template: remove it, or set task.params.chat=false"]
        if mark[0] not in model_markup:
            return [f"{start} from the chat template of another model: set task.params.question to the bare question"]
    return []


def _reject_unknown_tokens(tokenizer: PreTrainedTokenizerBase, vocab_size: int, problems: Sequence[Problem]) -> None:
    """Raises `ConfigError` for a prompt with a token that was added to the tokenizer, but not to the model."""
    unknown = [token.content for token_id, token in tokenizer.added_tokens_decoder.items() if token_id >= vocab_size]
    if not unknown:
        return
    pattern = re.compile("|".join(map(re.escape, unknown)))
    for problem in problems:
        for message in problem.messages:
            if match := pattern.search(message["content"]):
                raise ConfigError(
                    f"problem {problem.id} has the token {match[0]!r}, for which the model has no embedding: remove "
                    "it from the data, or resize the model's embeddings"
                )


def _require_enough_problems(config: TrialConfig, task: Task, num_problems: int) -> None:
    per_step = config.rollout.prompts_per_step
    if num_problems >= per_step:
        return
    message = f"{num_problems} training problems are fewer than rollout.prompts_per_step={per_step}: lower it"
    if isinstance(task, CleaningTask) and config.task.name != "data":
        message += ". Copies of a question count once: raise rollout.n instead, or keep them with task=data"
    raise ConfigError(message)
