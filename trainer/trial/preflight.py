"""Checks that run before a trial writes anything.

Imports torch only for a trial that asks for a GPU, or has a given model or custom code. The checks of a model
that has not changed are not repeated (`config.check_cache`).
"""

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from statistics import fmean

from minrl.config import TrialConfig, is_pretrained
from minrl.config.check_cache import fingerprint_model_files, run_cached_check
from minrl.config.choices import GeneratorBackend, Reward
from minrl.config.compose import flatten_config
from minrl.config.hub import find_cached_model_folder
from minrl.config.machine import (
    check_models_available,
    check_peft_installed,
    check_vllm_available,
    check_wandb_installed,
    find_local_model_folder,
)
from minrl.config.run_names import RunDescription, build_run_description
from minrl.config.schema import custom_function_names
from minrl.config.torch_packages import check_torch_packages
from minrl.core.errors import ConfigError, MissingError
from minrl.core.masking import mask_secrets
from minrl.core.notes import print_note_once
from minrl.core.rollout import Problem
from minrl.core.terminal import escape_unprintable
from minrl.trainer.algorithm.advantage import NO_SCORES_HINT
from minrl.trainer.algorithm.custom_functions import (
    load_advantage_function,
    load_loss_function,
    load_step_function,
    warn_once,
)
from minrl.trainer.custom_code.loading import wrap_custom_code_errors
from minrl.trainer.custom_code.task_loading import close_task, data_path_parameters, load_task
from minrl.trainer.custom_code.task_protocols import GradingTask, Task
from minrl.trainer.custom_code.trial_hashes import list_custom_code_settings
from minrl.trainer.data.check import TOY_MODEL_LABEL, check_data, find_model_files
from minrl.trainer.data.heldout_sample import select_validation_problems
from minrl.trainer.models.config_files import (
    read_architectures,
    read_context_length,
    require_eos_token,
    require_lm_head,
)
from minrl.trainer.models.prompt_lengths import LengthLimits, compute_length_limits
from minrl.trainer.models.prompts import (
    check_chat_template,
    check_template_kwargs,
    one_problem_per_chat_layout,
    render_prompt_from_files,
)
from minrl.trainer.rewards.reward_functions import check_reward_functions
from minrl.trainer.sampling.vllm_limits import check_vllm_architecture
from minrl.trainer.trial.forecast.shapes import SHIPPED_CONFIGS_DIR, find_model_config_file
from minrl.trainer.trial.machine_needs import check_trial_machine

log = logging.getLogger(__name__)

NUM_EXAMPLES = 32


def check_model_can_generate(config: TrialConfig) -> None:
    """Raises `ConfigError` for a model that cannot generate text, never ends it, or has no positions for a prompt."""
    path = config.model.path
    folder = find_local_model_folder(path) or (None if path is None else find_cached_model_folder(path))
    if folder is not None:
        require_lm_head(folder)
        require_eos_token(folder)
    if folder is not None or not is_pretrained(config.model):
        _prompt_length_limits(config, folder)


def check_model_trainable(config: TrialConfig, passed: set[str]) -> None:
    """Raises `ConfigError` for a pretrained model that cannot be trained, and prints which tensors stay untrained.

    passed: remembers what has passed, so that the variants of a sweep share one check.
    """
    cache_key = repr((config.model.path, config.model.lora_rank, config.model.others, config.engine))
    if cache_key in passed:
        return
    if (folder := _find_config_folder(config.model.path)) is not None:
        is_download = find_local_model_folder(config.model.path) is None
        inputs = (config.model, config.engine, is_download, *fingerprint_model_files(folder))
        for note in run_cached_check("model", inputs, partial(_check_policy, folder, config, is_download)):
            print_note_once(note)
    for path in config.model.other_paths.values():
        if (folder := _find_config_folder(path)) is not None:
            is_download = find_local_model_folder(path) is None
            check = partial(_check_frozen_model, folder, is_download)
            run_cached_check("frozen-model", (is_download, *fingerprint_model_files(folder)), check)
    passed.add(cache_key)


def _check_policy(folder: Path, config: TrialConfig, is_download: bool) -> list[str]:
    from minrl.trainer.models.model_check import check_pretrained_model  # only here, because it brings torch

    return check_pretrained_model(folder, config, is_download)


def _check_frozen_model(folder: Path, is_download: bool) -> None:
    from minrl.trainer.models.model_check import inspect_available_files  # as above

    inspect_available_files(folder, is_download)


def _find_config_folder(path: str | None) -> Path | None:
    """The folder with the config.json of a pretrained model. That file is downloaded, unless a preset has the model."""
    file = None if path is None else find_model_config_file(path)
    return None if file is None or file.parent == SHIPPED_CONFIGS_DIR else file.parent


def check_vllm_supports_model(config: TrialConfig) -> None:
    """Raises `ConfigError` for a model that vLLM does not support."""
    if config.rollout.backend is not GeneratorBackend.vllm:
        return
    if (folder := _find_config_folder(config.model.path)) is not None:
        check_vllm_architecture(read_architectures(folder))


def check_task(config: TrialConfig, passed: set[str] | None = None) -> None:
    """Raises `ConfigError` for a task that cannot be trained on.

    This covers an unknown task or parameter, a reward that the task does not give, and prompts that do not fit the
    model's chat template. It reads only held-out problems: `summarize_data` checks all.

    passed: remembers what has passed, because creating or reading the problems takes longer than all other checks.
    """
    cache_key = repr((config.task, config.model, config.algorithm.reward))
    if passed is not None and cache_key in passed:
        return
    if data_path_parameters(config.task.name):
        # Imported here, because it brings pyarrow.
        from minrl.trainer.data.prepare.required_datasets import require_prepared_datasets

        require_prepared_datasets(config.task)
    task = load_task(config.task)
    if config.algorithm.reward is Reward.score and not (config.task.reward or isinstance(task, GradingTask)):
        raise ConfigError(f"algorithm.reward=score, but task {config.task.name} does not grade: {NO_SCORES_HINT}")
    check_reward_functions(task, config.task)
    if not is_pretrained(config.model) and _needs_language_model(task):
        raise ConfigError(
            f"task {config.task.name} needs a language model, and the toy model only adds numbers: add "
            "scale=one_gpu (on a CPU scale=smollm2_135m), or model.path=MODEL"
        )
    folder = find_model_files(config.model, may_download=False)
    if folder is not None:
        check_chat_template(folder, task.heldout(), config.model.template_arguments)
    elif not is_pretrained(config.model):
        check_template_kwargs(None, config.model.template_arguments, "the toy model")
    if passed is not None:
        passed.add(cache_key)


def _needs_language_model(task: Task) -> bool:
    """Whether the task uses chat messages or a system text.

    Other errors of a task are left to the trial, which logs them.
    """
    try:
        return any(problem.chat or len(problem.messages) > 1 for problem in task.heldout())
    except ConfigError:
        raise
    except Exception:
        return False


def check_custom_algorithm(config: TrialConfig) -> None:
    """Raises `ConfigError` for a custom step, advantage, loss or optimizer that cannot be used for training."""
    algorithm, optim = config.algorithm, config.optim
    if algorithm.step is not None:
        load_step_function(algorithm)
    if not custom_function_names(config).keys() - {"algorithm.step"} and not optim.optimizer_params:
        return
    check = partial(_try_custom_functions, config)
    if custom_function_names(config).keys() & dict(list_custom_code_settings(config)).keys():
        warnings = check()  # the user's code may read anything, so no result of it is kept
    else:
        optimizer = replace(optim, lr=0.0)  # the most frequent edit changes no check
        inputs = (algorithm, optimizer, config.rollout.n, config.evaluation.k, config.resources.gpus)
        warnings = run_cached_check("method", inputs, check)
    for line in warnings:
        warn_once(line)


def _try_custom_functions(config: TrialConfig) -> list[str]:
    """Calls the functions on small inputs, and returns warnings."""
    # Imported here, because they bring torch.
    from minrl.trainer.algorithm.smoke_test import check_custom_functions
    from minrl.trainer.custom_code.isolation import SideEffectMonitor
    from minrl.trainer.engines.optimizers import load_optimizer_factory

    algorithm = config.algorithm
    load_optimizer_factory(config.optim)
    for name, load in ((algorithm.advantage, load_advantage_function), (algorithm.loss, load_loss_function)):
        if name is not None:
            load(algorithm)  # before the watch begins
    monitor = SideEffectMonitor(config)
    warnings = check_custom_functions(algorithm, (config.rollout.n, config.evaluation.k), config.resources.gpus > 0)
    return [*warnings, *monitor.warnings()]


@dataclass(frozen=True)
class DataSummary:
    """What a plan needs of a trial's data. `longest_prompt` is in tokens, and None without the model's tokenizer.

    mean_share: the mean length of the training prompts, as a share of the longest one's, in characters.
    examples: the first training and held-out problems, and one of each layout of messages.
    """

    first_problem: Problem
    longest_prompt: int | None
    notes: Sequence[str]
    mean_share: float
    examples: Sequence[Problem]


_summaries: dict[str, DataSummary] = {}  # of the last check of each kind of trial; large sets take a while to read


def data_cache_key(config: TrialConfig) -> str:
    """A text that is equal for trials for which `check_data` does the same."""
    rollout, model = config.rollout, replace(config.model, base_seed=0)
    sizes = (rollout.prompts_per_step, rollout.max_prompt_length, rollout.max_response_length)
    return repr((Path.cwd(), config.task, model, sizes, config.evaluation))


def summarize_data(config: TrialConfig) -> DataSummary:
    """Runs `check_data` before a trial, and raises its errors."""
    task = load_task(config.task)
    try:
        with wrap_custom_code_errors():
            data = check_data(config, task)
    finally:
        close_task(task)
    longest = None if data.prompts is None else data.prompts.longest
    lengths = [len(problem.prompt) for problem in data.training]
    share = fmean(lengths) / max(1, *lengths, *(len(problem.prompt) for problem in data.evaluated))
    layouts = one_problem_per_chat_layout([*data.training, *data.evaluated])
    examples = [*data.training[:NUM_EXAMPLES], *data.evaluated[:NUM_EXAMPLES], *layouts]
    summary = _summaries[data_cache_key(config)] = DataSummary(data.training[0], longest, data.notes, share, examples)
    return summary


def check_data_and_warn(config: TrialConfig) -> None:
    """`summarize_data` for a single trial, with its notes as warnings."""
    for note in summarize_data(config).notes:
        log.warning("warning: %s", note)


def longest_prompt_tokens(config: TrialConfig) -> int | None:
    """The approximate number of tokens in the longest prompt; None if the model or the data are not here."""
    summary = _data_summary_or_none(config)
    return None if summary is None else summary.longest_prompt


def estimate_mean_prompt_tokens(config: TrialConfig) -> int:
    """Roughly, from the characters of the training prompts; 0 if the model or the data are not here."""
    summary = _data_summary_or_none(config)
    return 0 if summary is None else round((summary.longest_prompt or 0) * summary.mean_share)


def find_first_problem(config: TrialConfig) -> Problem | None:
    """The first training problem; None if the data are not here."""
    summary = _data_summary_or_none(config)
    return None if summary is None else summary.first_problem


def render_example_prompts(config: TrialConfig) -> list[str] | None:
    """Some prompts as the model sees them; None if the model or the data are not here."""
    summary, folder = _data_summary_or_none(config), find_model_files(config.model)
    if summary is None or folder is None:
        return None
    prompts = [render_prompt_from_files(folder, each, config.model.template_arguments) for each in summary.examples]
    return [prompt for prompt in prompts if prompt is not None] or None


def format_example(config: TrialConfig, problem: Problem) -> tuple[str, str]:
    """Words on how complete the prompt is, and the prompt with its reference. Control characters are escaped."""
    note = "as the model sees it"
    text = None if is_pretrained(config.model) and problem.chat is not False else problem.prompt
    if (folder := find_model_files(config.model)) is not None:
        text = render_prompt_from_files(folder, problem, config.model.template_arguments)
    if text is None:
        note = "without the chat template, which is not available here"
        text = "\n".join(f"{message['role']}: {message['content']}" for message in problem.messages)
    reference = ["its reference answer: " + escape_unprintable(problem.answer)] if problem.answer else []
    return note, "\n".join([escape_unprintable(text, but="\n"), *reference])


def _data_summary_or_none(config: TrialConfig) -> DataSummary | None:
    try:
        return _summaries.get(data_cache_key(config)) or summarize_data(config)
    except MissingError:  # `check_task` names what is missing
        return None


def count_task_heldout_problems(config: TrialConfig) -> int | None:
    """The number of held-out problems of the task; None if it cannot load here, which the checks report."""
    try:
        return len(load_task(config.task).heldout())
    except ConfigError, ValueError:
        return None


def _prompt_length_limits(config: TrialConfig, folder: Path | None) -> LengthLimits:
    """How long prompts may be for the model in `folder`, or for the toy model."""
    if folder is None:
        return compute_length_limits(config.rollout, config.model.max_positions, TOY_MODEL_LABEL)
    return compute_length_limits(config.rollout, read_context_length(folder), str(config.model.path))


PreflightChecks = tuple[Callable[[TrialConfig], None], ...]


def make_preflight_checks() -> PreflightChecks:
    """The checks of trials. They raise `MissingError` for what only this machine lacks, and else `ConfigError`.

    Use the same checks for all trials of a sweep: those with the same task are then checked only once.
    """
    task = partial(check_task, passed=set())
    weights = partial(check_model_trainable, passed=set())
    return (
        lambda config: check_torch_packages(),
        check_vllm_available,
        check_peft_installed,
        check_wandb_installed,
        check_custom_algorithm,
        check_models_available,
        check_model_can_generate,
        check_vllm_supports_model,
        task,
        weights,
    )


def make_local_preflight_checks(runs_dir: Path) -> PreflightChecks:
    """The checks of a trial that starts on this machine. Call `check_data_and_warn` next, with its final settings."""
    return partial(check_trial_machine, runs_dir=runs_dir), *make_preflight_checks()


def describe_planned_run(config: TrialConfig) -> RunDescription:
    """The model and task of a trial that has not run yet, with the number of held-out problems if the task can load.

    An error of the task is not reported here: the checks and the trial report it.
    """
    try:
        evaluation = config.evaluation
        heldout = len(select_validation_problems(load_task(config.task), evaluation.problems, evaluation.tuning))
    except Exception:
        return build_run_description(mask_secrets(flatten_config(config)))
    return build_run_description(mask_secrets(flatten_config(config)), heldout)
