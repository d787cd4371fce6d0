"""Adds an evaluation to a finished trial, from its saved policies and its base model. Nothing is trained."""

import logging
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from functools import partial
from pathlib import Path

import torch

from minrl.config import EngineConfig, TrialConfig, needs_base_training
from minrl.config.machine import check_models_available, require_vllm_and_compilers
from minrl.config.sampling import longest_response_limit
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.records.directory import (
    AVERAGED_POLICY_DIR,
    TrialRecord,
)
from minrl.records.reevaluation import choose_result_folder, read_average_power
from minrl.trainer.custom_code.frozen_code import freeze_custom_code
from minrl.trainer.custom_code.isolation import reset_custom_modules, seed_global_rngs
from minrl.trainer.custom_code.task_loading import open_task
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.data.check import check_columns
from minrl.trainer.evaluation.base_model import BASE_MODEL_SEED, BaseModelEvaluation
from minrl.trainer.evaluation.evaluated_model import EvaluatedModel, require_saved_policy
from minrl.trainer.evaluation.of_trial import TrialModels, Weights, evaluate_trial_models, select_problems
from minrl.trainer.evaluation.planned import PlannedEvaluation
from minrl.trainer.evaluation.policy_sampler import PolicySamplerCache
from minrl.trainer.evaluation.result_files import describe_loaded_files
from minrl.trainer.evaluation.rules import ModelRules, has_episode_rules
from minrl.trainer.evaluation.sampling import LoadedModel, load_saved_model
from minrl.trainer.evaluation.settings import check_fits_context_length, replace_unusable_vllm
from minrl.trainer.evaluation.size import final_evaluation_size
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.content_hashes import weights_hash
from minrl.trainer.recording.input_hashes import check_inputs_unchanged, find_changed_eval_inputs
from minrl.trainer.recording.trial_ids import base_model_hash
from minrl.trainer.rewards.reward_functions import check_reward_functions
from minrl.trainer.trial.base_models.ensure import ensure_base_model

log = logging.getLogger(__name__)


def evaluate_trial(record: TrialRecord, planned: PlannedEvaluation, bases_dir: Path) -> None:
    """Evaluates the policies that the trial has saved at its end. The evaluation's code runs without a check."""
    evaluation, status = planned.value, record.status()
    assert evaluation is not None
    assert status is not None
    config = replace_unusable_vllm(evaluation.apply_to(record.config()), evaluation.execution)
    require_vllm_and_compilers(replace(config, engine=EngineConfig()))  # it samples without the engine
    size = final_evaluation_size(config)
    assert size is not None
    torch.set_num_threads(config.engine.threads)
    reset_custom_modules(config)
    with freeze_custom_code(config):  # an evaluation that names code has no submitted copy of it
        check_inputs_unchanged(config, planned.inputs)
        with open_task(config.task) as task, closing(PolicySamplerCache()) as samplers:
            check_reward_functions(task, config.task)
            problems = select_problems(evaluation, task)
            _warn_about_task(record, config, task)
            models = _open_saved_models(record, config, task, problems, status.step, bases_dir, samplers)
            folder = choose_result_folder(record, planned.name, planned.key)
            size = replace(size, request=planned.describe_request())
            describe_files = partial(describe_loaded_files, config, record.path)
            evaluate_trial_models(evaluation, models, problems, folder, size, describe_files)


def _warn_about_task(record: TrialRecord, config: TrialConfig, task: Task) -> None:
    for warning in check_columns(config, task):
        log.warning("warning: %s", warning)
    if changed := find_changed_eval_inputs(record, config.task):
        log.warning("%s changed after the trial was trained: results may differ from its own", " and ".join(changed))
    if has_episode_rules(record) and ModelRules(task, config.task).is_plain:
        log.warning("task %s replaces the tools and replies of the trial", config.task.name)


def _open_saved_models(
    record: TrialRecord,
    config: TrialConfig,
    task: Task,
    problems: Sequence[Problem],
    step: int,
    bases_dir: Path,
    samplers: PolicySamplerCache,
) -> TrialModels:
    """Raises `ConfigError` if a policy is gone, or if responses are longer than in training and do not fit."""
    power, name, limit = read_average_power(record), str(record.path), config.rollout.max_response_length
    last = replace(require_saved_policy(name, record, "policy"), template_kwargs=config.model.template_arguments)
    saved = {Weights.last: last}
    if power is not None:
        saved[Weights.averaged] = require_saved_policy(name, record, AVERAGED_POLICY_DIR)
    rules = ModelRules(task, config.task)
    prompts = rules.measure_prompts(last.tokenizer, problems)
    if limit > longest_response_limit(record.config()):
        check_fits_context_length(limit, [problem.id for problem in problems], prompts, last.positions, name)
    longest = max(prompts) + rules.count_observation_tokens(config)
    config = replace(config, rollout=replace(config.rollout, max_prompt_length=longest))
    shared = None
    if (base := _find_base_model(record, bases_dir)) is None:
        log.warning("the base model is missing or has changed since training, so it is not evaluated")
    else:
        saved[Weights.base] = EvaluatedModel(name, str(base[1]), None)
        shared = BaseModelEvaluation(config, record, bases_dir, base[0])

    def load(weights: Weights) -> LoadedModel:
        seed = BASE_MODEL_SEED if weights is Weights.base else config.seed
        seed_global_rngs(replace(config, seed=seed), "final")  # so that earlier evaluations of the job play no part
        return load_saved_model(saved[weights], config, task, prompts, samplers, rules)

    return TrialModels(
        config.seed, step, load, power, shared, partial(log.warning, "%s"), config.evaluation.record_problems
    )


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
