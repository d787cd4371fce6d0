"""Evaluates the policies that a finished trial has saved and its base model, and stores the result with the trial."""

from __future__ import annotations

import time
from collections.abc import Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.trainer.config import needs_base_training
from minrl.trainer.config.machine import check_models_available
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.evaluation.base_model import BASE_MODEL_SEED, BaseModelEvaluation
from minrl.trainer.evaluation.evaluated_model import require_saved_policy
from minrl.trainer.evaluation.final import AveragedWeightsResult, final_evaluation_seed, save_final_evaluation
from minrl.trainer.evaluation.policy_sampler import PolicySamplerCache
from minrl.trainer.evaluation.run import EvaluationPlan, EvaluationRequest, plan_evaluation, run_evaluation
from minrl.trainer.evaluation.size import EvaluationSize
from minrl.trainer.records.base_model import find_recorded_base_id
from minrl.trainer.records.directory import AVERAGED_POLICY_DIR, BASE_WEIGHTS_KEY, MODEL_HASH_KEY, TrialRecord
from minrl.trainer.records.reevaluation import read_final_metrics
from minrl.trainer.records.trial_ids import base_model_hash, weights_hash
from minrl.trainer.rollout import Group
from minrl.trainer.trial.base_models.ensure import ensure_base_model


def reevaluate_trial(path: Path, size: EvaluationSize, runs_dir: Path, allowed_code: Sequence[str] = ()) -> list[str]:
    """Evaluates the trial in `path`; returns warnings. Raises `ConfigError` for a trial without a policy."""
    record = TrialRecord(path)
    status = record.status()
    seed = final_evaluation_seed(record.identity().seed)
    if status is None:
        raise ConfigError(f"{path} has not begun")
    request = EvaluationRequest(
        model=str(path),
        overrides=size.overrides,
        data=(),
        against=None,
        k=size.k,
        problems=size.problems,
        seed=seed,
        runs_dir=runs_dir,
        allowed_code=allowed_code,
    )
    planned = plan_evaluation(request)
    power = read_final_metrics(record).get(keys.AVERAGE_POWER)
    if power is not None:
        policies = [*planned.subjects, require_saved_policy(str(path), record, AVERAGED_POLICY_DIR)]
        planned = replace(
            planned, subjects=policies, prompts=[*planned.prompts, *planned.prompts], rules=list(planned.rules) * 2
        )
    started_at = time.perf_counter()
    with closing(PolicySamplerCache()) as samplers:
        result = run_evaluation(planned, lambda subject: lambda progress: None, samplers)
        seconds = time.perf_counter() - started_at
        base_metrics = _evaluate_base_model(record, planned, runs_dir / ".bases", samplers)
    averaged = None if power is None else AveragedWeightsResult(result.groups[1], power)
    warnings = [*planned.trained_on, *planned.rules[0].warnings]
    if base_metrics is None:
        warnings.append("a base model is missing or has changed since training, so it was not evaluated")
    save_final_evaluation(record, status.step, result.groups[0], size, seconds, averaged, base_metrics)
    return warnings


def _evaluate_base_model(
    record: TrialRecord, planned: EvaluationPlan, bases_dir: Path, samplers: PolicySamplerCache
) -> dict[str, float] | None:
    """The metrics of the trial's base model in the `planned` evaluation; None if that model is not here."""
    base = _find_base_model(record, bases_dir)
    if base is None:
        return None
    base_id, base_path = base

    def evaluate() -> Sequence[Group]:
        task = load_task(planned.config.task)  # the policies' evaluation has closed its own
        task.heldout()  # a task may grade only problems that it has made
        base_plan = replace(
            planned,
            asked=replace(planned.asked, seed=BASE_MODEL_SEED),
            subjects=[replace(planned.subjects[0], place=str(base_path), trial=None, base=None)],
            prompts=planned.prompts[:1],
            task=task,
            rules=[replace(planned.rules[0], task=task)],
        )
        return run_evaluation(base_plan, lambda subject: lambda progress: None, samplers).groups[0]

    settings = replace(
        planned.config.evaluation,
        final_k=planned.asked.k,
        final_problems=planned.asked.problems,
        mean_of_sets=record.config().evaluation.mean_of_sets,
    )
    evaluation = BaseModelEvaluation(replace(planned.config, evaluation=settings), record, bases_dir, base_id)
    return evaluation.measure_once(planned.problems, evaluate)


def _find_base_model(record: TrialRecord, bases_dir: Path) -> tuple[str, Path] | None:
    """The id and the folder or Hub name of the model that the trial began with; None if it is missing or changed."""
    config, recorded = record.config(), record.environment()
    if needs_base_training(config.model):
        trained_id = find_recorded_base_id(record, config, bases_dir)
        if trained_id is None or recorded.get(BASE_WEIGHTS_KEY) not in (None, weights_hash(bases_dir / trained_id)):
            return None
        return trained_id, bases_dir / trained_id
    try:
        check_models_available(config)
        base_id, base_path = base_model_hash(config), ensure_base_model(config, bases_dir)
    except ConfigError:
        return None
    return (base_id, base_path) if recorded.get(MODEL_HASH_KEY) in (None, base_id) else None
