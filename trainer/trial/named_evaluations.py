"""Adds named evaluations to a finished trial, from its saved policies and its base model. Nothing is trained.

The trial's own status stays as it is. `TrialRecord.job_record` has that of this work.
"""

import logging
import os
import socket
import time
from collections.abc import Generator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path

import torch

from minrl.config import TrialConfig, needs_base_training
from minrl.config.machine import check_models_available
from minrl.config.sampling import with_greedy_evaluation
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group
from minrl.records.directory import (
    AVERAGED_POLICY_DIR,
    LifecycleState,
    TrialRecord,
    TrialStatus,
)
from minrl.records.owner import lock_trial_dir, run_heartbeat
from minrl.records.reevaluation import clear_named_evaluation, read_average_power
from minrl.trainer.custom_code.frozen_code import freeze_custom_code
from minrl.trainer.custom_code.isolation import reset_custom_modules
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.custom_code.task_loading import close_task, load_task
from minrl.trainer.evaluation.base_model import BASE_MODEL_SEED, BaseModelEvaluation
from minrl.trainer.evaluation.evaluated_model import require_saved_policy
from minrl.trainer.evaluation.final import (
    AveragedWeightsResult,
    compute_greedy_metrics,
    describe_greedy_error,
    final_evaluation_seed,
    save_final_evaluation,
)
from minrl.trainer.evaluation.named import (
    NamedEvaluation,
    apply_evaluation_settings,
    list_evaluation_overrides,
    list_task_modules,
)
from minrl.trainer.evaluation.policy_sampler import PolicySamplerCache
from minrl.trainer.evaluation.request import EvaluationRequest
from minrl.trainer.evaluation.run import EvaluationPlan, plan_evaluation, run_evaluation
from minrl.trainer.evaluation.size import final_evaluation_size
from minrl.trainer.recording.base_model import find_recorded_base_id
from minrl.trainer.recording.content_hashes import weights_hash
from minrl.trainer.recording.input_hashes import check_inputs_unchanged
from minrl.trainer.recording.trial_ids import base_model_hash
from minrl.trainer.trial.base_models.ensure import ensure_base_model

log = logging.getLogger(__name__)


def run_named_evaluations(
    path: Path, evaluations: Sequence[NamedEvaluation], bases_dir: Path
) -> Generator[TrialStatus]:
    """Locks the trial in `path`, and yields its status after each evaluation. An error is recorded, and raised.

    Their code runs without a further check. A killed process loses only the evaluation that it has not finished.
    """
    record = TrialRecord(path)
    trained, job = record.status(), record.job_record()
    assert trained is not None

    def write_state(state: LifecycleState, reason: str | None = None) -> None:
        now = time.time()
        job.write_status(
            TrialStatus(state, trained.step, trained.steps, now, now, os.getpid(), socket.gethostname(), reason)
        )

    with lock_trial_dir(path), run_heartbeat(path) as set_phase:
        write_state(LifecycleState.running)
        end, reason = LifecycleState.interrupted, None
        try:
            for evaluation in evaluations:
                set_phase(f"evaluating {evaluation.name}")
                evaluate_trial(record, evaluation, trained.step, bases_dir)
                yield trained
        except Exception as error:
            message = f"evaluation {evaluation.name}: {type(error).__name__}: {error}".splitlines()[0]
            end, reason = LifecycleState.failed, record.mask_message(message)
            raise
        finally:
            write_state(end, reason)


def evaluate_trial(record: TrialRecord, evaluation: NamedEvaluation, step: int, bases_dir: Path) -> None:
    """Evaluates the policies that the trial has saved after `step`, as `trainer.trial.finish` would have done."""
    config = apply_evaluation_settings(record.config(), evaluation.settings)
    reset_custom_modules(config)
    with freeze_custom_code(config):  # an evaluation that names code has no submitted copy of it
        check_inputs_unchanged(config, evaluation.inputs)
        _evaluate_and_save(record, evaluation, config, step, bases_dir)


def _evaluate_and_save(
    record: TrialRecord, evaluation: NamedEvaluation, config: TrialConfig, step: int, bases_dir: Path
) -> None:
    size, power = final_evaluation_size(config), read_average_power(record)
    assert size is not None
    torch.set_num_threads(config.engine.threads)
    last = _plan_last_policy(record, evaluation, config, bases_dir)
    scored = last
    if power is not None:
        scored = replace(last, subjects=[require_saved_policy(str(record.path), record, AVERAGED_POLICY_DIR)])
        last = replace(last, asked=replace(last.asked, k=size.last_weights_k or size.k))
    base = _plan_base_model(record, scored, bases_dir)
    base_metrics, greedy = None, dict[str, float]()
    started_at = time.perf_counter()
    with closing(PolicySamplerCache()) as samplers:
        groups = _evaluate_model(last, samplers)
        averaged = None if power is None else AveragedWeightsResult(_evaluate_model(scored, samplers), power)
        if config.evaluation.greedy:
            try:
                greedy = _evaluate_greedy(scored, averaged.groups if averaged else groups, power is not None, samplers)
            except ConfigError as error:
                log.warning("%s", describe_greedy_error(error))
        seconds = time.perf_counter() - started_at
        if base is None:
            log.warning("the base model is missing or has changed since training, so it is not evaluated")
        else:
            base_metrics = base.shared.measure_once(scored.problems, partial(_evaluate_model, base.plan, samplers))
        if base is not None and greedy:
            try:
                greedy |= _evaluate_base_greedy(base, samplers)
            except ConfigError as error:
                log.warning("%s", describe_greedy_error(error, is_base=True))
    size = replace(size, overrides=evaluation.settings, fingerprint=evaluation.fingerprint)
    folder, left_out = clear_named_evaluation(record, evaluation.name), len(evaluation.left_out)
    save_final_evaluation(folder, step, groups, size, seconds, averaged, base_metrics, greedy, config, left_out)


@dataclass(frozen=True)
class _BaseModelPlan:
    """How a trial's base model is evaluated, and where trials share the results."""

    plan: EvaluationPlan
    shared: BaseModelEvaluation


def _plan_last_policy(
    record: TrialRecord, evaluation: NamedEvaluation, config: TrialConfig, bases_dir: Path
) -> EvaluationPlan:
    assert config.evaluation.final_k is not None
    request = EvaluationRequest(
        model=str(record.path),
        overrides=list_evaluation_overrides(record.config(), evaluation.settings),
        k=config.evaluation.final_k,
        problems=config.evaluation.final_problems,
        seed=final_evaluation_seed(config.seed),
        runs_dir=bases_dir.parent,
        allowed_code=list_task_modules(config.task),
        left_out=evaluation.left_out,
    )
    planned = plan_evaluation(request)
    close_task(planned.task)  # each model gets a new one
    for warning in planned.rules[0].warnings:
        log.warning("%s", warning)
    return planned


def _plan_base_model(record: TrialRecord, planned: EvaluationPlan, bases_dir: Path) -> _BaseModelPlan | None:
    """The `planned` evaluation for the trial's base model; None if that model is not here."""
    base = _find_base_model(record, bases_dir)
    if base is None:
        return None
    base_id, base_path = base
    model = replace(planned.subjects[0], place=str(base_path), trial=None, base=None)
    return _BaseModelPlan(
        replace(planned, asked=replace(planned.asked, seed=BASE_MODEL_SEED), subjects=[model]),
        BaseModelEvaluation(planned.config, record, bases_dir, base_id),
    )


def _evaluate_greedy(
    planned: EvaluationPlan, sampled: Sequence[Group], is_averaged: bool, samplers: PolicySamplerCache
) -> dict[str, float]:
    """The greedy metrics of the weights that give the trial's result, whose responses are `sampled`."""
    settings = planned.config.evaluation
    groups = sampled if settings.temperature == 0 else _evaluate_model(_with_greedy_decoding(planned), samplers)
    return compute_greedy_metrics(groups, is_averaged, settings.mean_of_sets)


def _evaluate_base_greedy(base: _BaseModelPlan, samplers: PolicySamplerCache) -> dict[str, float]:
    evaluate = partial(_evaluate_model, _with_greedy_decoding(base.plan), samplers)
    return base.shared.measure_greedy_once(base.plan.problems, evaluate)


def _with_greedy_decoding(planned: EvaluationPlan) -> EvaluationPlan:
    return replace(planned, asked=replace(planned.asked, k=1), config=with_greedy_evaluation(planned.config))


def _evaluate_model(planned: EvaluationPlan, samplers: PolicySamplerCache) -> Sequence[Group]:
    """The graded groups of the plan's model."""
    task = load_task(planned.config.task)  # the plan's own is closed
    task.heldout()  # a task may grade only problems that it has made
    plan = replace(planned, task=task, rules=[replace(planned.rules[0], task=task)])
    groups = run_evaluation(plan, lambda subject: lambda progress: None, samplers).groups[0]
    confirm_custom_results()
    return groups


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
