"""Adds an evaluation to a finished trial, from its saved policies and its base model. Nothing is trained."""

import logging
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import torch

from minrl.config import EngineConfig, TrialConfig, needs_base_training
from minrl.config.machine import check_models_available, require_vllm_and_compilers
from minrl.config.sampling import longest_response_limit
from minrl.core.code_copy import read_source
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.records.directory import (
    AVERAGED_POLICY_DIR,
    TrialRecord,
)
from minrl.records.reevaluation import choose_result_folder, list_missing_evaluations, read_average_power
from minrl.records.source import write_grader_code
from minrl.trainer.custom_code.frozen_code import freeze_custom_code, list_modules_and_scripts
from minrl.trainer.custom_code.isolation import reset_custom_modules, seed_global_rngs
from minrl.trainer.custom_code.task_loading import open_task
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.data.check import check_columns
from minrl.trainer.evaluation.base_model import BASE_MODEL_SEED, BaseModelEvaluation
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel, require_saved_policy
from minrl.trainer.evaluation.of_trial import (
    TrialEvaluation,
    TrialModels,
    Weights,
    evaluate_trial_models,
    select_problems,
)
from minrl.trainer.evaluation.planned import PlannedEvaluation
from minrl.trainer.evaluation.policy_sampler import open_policy_samplers
from minrl.trainer.evaluation.result_files import describe_loaded_files
from minrl.trainer.evaluation.rules import ModelRules, has_episode_rules
from minrl.trainer.evaluation.sampling import LoadedModel, can_share_sampler, load_saved_model, merge_sampler_configs
from minrl.trainer.evaluation.settings import check_fits_context_length, replace_unusable_vllm
from minrl.trainer.evaluation.size import final_evaluation_size
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.content_hashes import weights_hash
from minrl.trainer.recording.input_hashes import check_inputs_unchanged, find_changed_eval_inputs
from minrl.trainer.recording.origin_recorder import get_code_folder
from minrl.trainer.recording.trial_ids import base_model_hash
from minrl.trainer.rewards.reward_functions import check_reward_functions
from minrl.trainer.trial.base_models.ensure import ensure_base_model

log = logging.getLogger(__name__)

MAX_COMPANIONS = 7  # each has its problems in memory, and its own processes that check answers


@dataclass(frozen=True)
class _OpenEvaluation:
    """An evaluation whose task is loaded. prompts: the lengths of its problems' prompts in tokens."""

    planned: PlannedEvaluation
    config: TrialConfig
    task: Task
    problems: Sequence[Problem]
    prompts: Sequence[int]


def evaluate_trial(record: TrialRecord, planned: PlannedEvaluation, bases_dir: Path) -> None:
    """Evaluates the policies that the trial has saved at its end. The evaluation's code runs without a check.

    Its companions run with it if they can: each model is then loaded once, and they share their batches.
    """
    config = _build_config(record, planned)
    require_vllm_and_compilers(replace(config, engine=EngineConfig()))  # it samples without the engine
    torch.set_num_threads(config.engine.threads)
    reset_custom_modules(config)
    # An evaluation that names code has no submitted copy of it.
    with freeze_custom_code(config), ExitStack() as tasks:
        saved = _find_saved_policies(record, config)
        opened = [_open_evaluation(record, planned, config, saved[Weights.last], tasks)]
        opened += _open_companions(record, planned, config, saved[Weights.last], tasks)
        if (base := _find_base_model(record, bases_dir)) is None:
            log.warning("the base model is missing or has changed since training, so it is not evaluated")
        else:
            saved[Weights.base] = EvaluatedModel(str(record.path), str(base[1]), None)
        samplers = tasks.enter_context(open_policy_samplers(saved.values()))
        sampler_config, status = merge_sampler_configs([each.config for each in opened]), record.status()
        assert status is not None

        def load(each: _OpenEvaluation, weights: Weights) -> LoadedModel:
            seed = BASE_MODEL_SEED if weights is Weights.base else config.seed
            seed_global_rngs(replace(config, seed=seed), "final")  # so that earlier evaluations of the job play no part
            rules = ModelRules(each.task, each.config.task)
            return load_saved_model(
                saved[weights], each.config, each.task, each.prompts, samplers, rules, sampler_config
            )

        evaluations = []
        for each in opened:
            value, size = each.planned.value, final_evaluation_size(each.config)
            assert value is not None
            assert size is not None
            models = TrialModels(
                config.seed,
                status.step,
                partial(load, each),
                read_average_power(record),
                None if base is None else BaseModelEvaluation(each.config, record, bases_dir, base[0]),
                partial(log.warning, "%s"),
                each.config.evaluation.record_problems,
            )
            folder = choose_result_folder(record, each.planned.name, each.planned.key)
            size = replace(size, request=each.planned.describe_request())
            describe_files = partial(describe_loaded_files, each.config, record.path)
            evaluations.append(TrialEvaluation(value, models, each.problems, folder, size, describe_files))
        evaluate_trial_models(evaluations[0], evaluations[1:])
        if planned.names_code:  # it has then run alone
            code = {str(file): read_source(file) for file in list_modules_and_scripts(TrialConfig(task=config.task))}
            write_grader_code(folder.path, code, get_code_folder())


def _build_config(record: TrialRecord, planned: PlannedEvaluation) -> TrialConfig:
    assert planned.value is not None
    return replace_unusable_vllm(planned.value.apply_to(record.config()), planned.value.execution)


def _open_evaluation(
    record: TrialRecord, planned: PlannedEvaluation, config: TrialConfig, policy: EvaluatedModel, tasks: ExitStack
) -> _OpenEvaluation:
    """Raises `ConfigError` if its data have changed, or if responses are longer than in training and do not fit."""
    assert planned.value is not None
    check_inputs_unchanged(config, planned.inputs)
    task = tasks.enter_context(open_task(config.task))
    check_reward_functions(task, config.task)
    problems = select_problems(planned.value, task)
    _warn_about_task(record, config, task)
    rules, limit = ModelRules(task, config.task), config.rollout.max_response_length
    prompts = rules.measure_prompts(policy.tokenizer, problems)
    if limit > longest_response_limit(record.config()):
        check_fits_context_length(limit, [problem.id for problem in problems], prompts, policy.positions, policy.name)
    longest = max(prompts) + rules.count_observation_tokens(config)
    config = replace(config, rollout=replace(config.rollout, max_prompt_length=longest))
    return _OpenEvaluation(planned, config, task, problems, prompts)


def _open_companions(
    record: TrialRecord, planned: PlannedEvaluation, config: TrialConfig, policy: EvaluatedModel, tasks: ExitStack
) -> list[_OpenEvaluation]:
    """Those that can run along with `planned`. The others run later, and then report their errors."""
    if _has_custom_task_code(config):
        return []
    opened: dict[str, _OpenEvaluation] = {}
    for other in planned.companions:
        is_new = other.key not in (planned.key, *opened) and list_missing_evaluations(record, {other.name: other.key})
        if not is_new or len(opened) == MAX_COMPANIONS:
            continue
        try:
            other_config = _build_config(record, other)
            if can_share_sampler(config, other_config) and not _has_custom_task_code(other_config):
                opened[other.key] = _open_evaluation(record, other, other_config, policy, tasks)
        except Exception as error:
            log.info("the evaluation %s will run separately: %s", other.name, error)
    return list(opened.values())


def _has_custom_task_code(config: TrialConfig) -> bool:
    """Such an evaluation runs alone: its modules may keep state, and its result records the files that they read."""
    return has_custom_code(TrialConfig(task=config.task))


def _warn_about_task(record: TrialRecord, config: TrialConfig, task: Task) -> None:
    for warning in check_columns(config, task):
        log.warning("warning: %s", warning)
    if changed := find_changed_eval_inputs(record, config.task):
        log.warning("%s changed after the trial was trained: results may differ from its own", " and ".join(changed))
    if has_episode_rules(record) and ModelRules(task, config.task).is_plain:
        log.warning("task %s replaces the tools and replies of the trial", config.task.name)


def _find_saved_policies(record: TrialRecord, config: TrialConfig) -> dict[Weights, EvaluatedModel]:
    """Raises `ConfigError` if a policy is gone."""
    name = str(record.path)
    last = replace(require_saved_policy(name, record, "policy"), template_kwargs=config.model.template_arguments)
    if read_average_power(record) is None:
        return {Weights.last: last}
    return {Weights.last: last, Weights.averaged: require_saved_policy(name, record, AVERAGED_POLICY_DIR)}


def _find_base_model(record: TrialRecord, bases_dir: Path) -> tuple[str, Path] | None:
    """The id and the folder or Hub name of the model that the trial began with; None if it is missing or changed."""
    config, recorded = record.config(), record.environment()
    if needs_base_training(config.model):
        trained_id = find_recorded_base_id(record, bases_dir)
        if trained_id is None or recorded.get("base_weights") not in (None, weights_hash(bases_dir / trained_id)):
            return None
        return trained_id, bases_dir / trained_id
    try:
        check_models_available(config)
        base_id, base_path = base_model_hash(config), ensure_base_model(config, bases_dir)
    except ConfigError:
        return None
    return (base_id, base_path) if recorded.get("model_contents") in (None, base_id) else None
