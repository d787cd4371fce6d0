"""Ends a trial: saves its policies, and evaluates them with more responses than during training.

The weights of the trial's result also give one greedy response to each problem. The base model gets the same
evaluation. It comes last, so it cannot affect anything else that the trial computes.
A named evaluation with the same settings samples the same responses later, from the saved policies.
"""

import shutil
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import torch
from transformers import PreTrainedTokenizerBase

from minrl.config import TrialConfig
from minrl.config.evaluation import count_greedy_responses
from minrl.config.sampling import problems_per_sampler_call, with_greedy_evaluation
from minrl.core.allocator import release_memory
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.records.directory import AVERAGED_POLICY_DIR
from minrl.records.reevaluation import read_average_power, read_final_eval_settings
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.data.heldout_sample import list_eval_problems, select_fixed_sample
from minrl.trainer.evaluation.base_model import BASE_MODEL_SEED
from minrl.trainer.evaluation.final import (
    AveragedWeightsResult,
    compute_greedy_metrics,
    describe_greedy_error,
    final_evaluation_seed,
    save_final_evaluation,
)
from minrl.trainer.evaluation.size import EvaluationSize, final_evaluation_size
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.lora import add_lora_adapters, trainable_parameters
from minrl.trainer.rewards.overlap import grade_each_batch
from minrl.trainer.sampling.for_evaluation import make_evaluation_sampler
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.trial.state import RunningTrial


def save_and_evaluate_policies(trial: RunningTrial) -> None:
    """Saves the last policy and the averaged one, and evaluates both and the base model.

    Afterwards the engine has the averaged weights, so it must take no more steps. Nothing is evaluated if the trial has
    this evaluation already, because it was killed afterwards.
    """
    components, record, tokenizer = trial.components, trial.record, trial.tokenizer
    size = final_evaluation_size(components.config)
    power = trial.average.power if trial.average.exists else None
    if size is not None and (read_final_eval_settings(record), read_average_power(record)) == (
        size.to_dict(),
        power,
    ):
        size = None
    trial.saver.save_policy(record.path / "policy")
    seed = final_evaluation_seed(components.config.seed)
    last_size = size if size is None or power is None else replace(size, k=size.last_weights_k or size.k)
    groups, seconds = _sample_and_grade(components, last_size, tokenizer, seed)
    averaged = None
    if power is None:
        shutil.rmtree(record.path / AVERAGED_POLICY_DIR, ignore_errors=True)  # from an earlier end of this trial
    else:
        _set_weights(components, components.engine.average())
        trial.saver.save_policy(record.path / AVERAGED_POLICY_DIR)
        averaged_groups, averaged_seconds = _sample_and_grade(components, size, tokenizer, seed)
        averaged = AveragedWeightsResult(averaged_groups, power)
        seconds += averaged_seconds
    if size is None:
        return
    started_at = time.perf_counter()
    greedy = _evaluate_greedy(trial, size, groups if averaged is None else averaged.groups, averaged is not None)
    seconds += time.perf_counter() - started_at
    base_metrics = trial.base_evaluation.measure_once(
        _select_problems(components, size), partial(_evaluate_base, components, trial.base_model, size, tokenizer)
    )
    if greedy:
        greedy |= _evaluate_base_greedy(trial, size)
    save_final_evaluation(record, trial.progress.step, groups, size, seconds, averaged, base_metrics, greedy)


def _evaluate_greedy(
    trial: RunningTrial, size: EvaluationSize, sampled: Sequence[Group], is_averaged: bool
) -> dict[str, float]:
    """The greedy metrics of the sampler's current weights, whose responses in the evaluation are `sampled`.

    Empty if they are turned off, or if custom code fails on them. That must not cost the trial its other results.
    """
    config = trial.components.config
    if not config.evaluation.greedy:
        return {}
    groups = sampled
    if count_greedy_responses(config.evaluation):
        components = replace(trial.components, config=with_greedy_evaluation(config))
        seed = final_evaluation_seed(config.seed)
        try:
            groups, _ = _sample_and_grade(components, replace(size, k=1), trial.tokenizer, seed)
        except ConfigError as error:
            _record_greedy_error(trial, error)
            return {}
    return compute_greedy_metrics(groups, is_averaged, config.evaluation.mean_of_sets)


def _evaluate_base_greedy(trial: RunningTrial, size: EvaluationSize) -> dict[str, float]:
    """`_evaluate_greedy` for the base model."""
    components = replace(trial.components, config=with_greedy_evaluation(trial.components.config))
    evaluate = partial(_evaluate_base, components, trial.base_model, replace(size, k=1), trial.tokenizer)
    try:
        return trial.base_evaluation.measure_greedy_once(_select_problems(components, size), evaluate)
    except ConfigError as error:
        _set_weights(components, components.engine.average())
        _record_greedy_error(trial, error, is_base=True)
        return {}


def _record_greedy_error(trial: RunningTrial, error: ConfigError, is_base: bool = False) -> None:
    """Adds it to the warnings about custom code, which the command that runs the trial prints."""
    environment = trial.record.environment()
    warnings = [*environment.get("code_warnings", ()), describe_greedy_error(error, is_base)]
    trial.record.write_environment({**environment, "code_warnings": list(dict.fromkeys(warnings))})


def _evaluate_base(
    components: TrialComponents, base: Path, size: EvaluationSize, tokenizer: PreTrainedTokenizerBase
) -> list[Group]:
    """The verified groups of the base model. The engine gets its weights back, because a rehearsal checks them."""
    components.engine.add_to_average(kept=0.0)  # the average now holds the present weights
    _set_weights(components, _load_untrained_weights(base, components.config))
    seed_global_rngs(replace(components.config, seed=BASE_MODEL_SEED), "final")
    groups, _ = _sample_and_grade(components, size, tokenizer, BASE_MODEL_SEED)
    _set_weights(components, components.engine.average())
    return groups


def _set_weights(components: TrialComponents, weights: Mapping[str, torch.Tensor]) -> None:
    components.engine.set_trained_weights(weights)
    components.sampler.load_weights(components.engine.weights())


def _load_untrained_weights(base: Path, config: TrialConfig) -> dict[str, torch.Tensor]:
    """The base model's weights in the host's memory. With LoRA, these are new adapters, which change no output."""
    if config.model.lora_rank:
        model = load_policy(base, torch.bfloat16)  # only its shapes are needed
        add_lora_adapters(model, config.model, BASE_MODEL_SEED)
    else:
        model = load_policy(base, torch.float32)
    return {name: parameter.detach() for name, parameter in trainable_parameters(model).items()}


def _select_problems(components: TrialComponents, size: EvaluationSize) -> Sequence[Problem]:
    return select_fixed_sample(list_eval_problems(components.task, components.config.evaluation.tuning), size.problems)


def _sample_and_grade(
    components: TrialComponents, size: EvaluationSize | None, tokenizer: PreTrainedTokenizerBase, seed: int
) -> tuple[list[Group], float]:
    """Evaluates the sampler's current weights. Returns the graded groups (none without a `size`) and the seconds."""
    if size is None:
        return [], 0.0
    release_memory()
    started_at = time.perf_counter()
    problems = _select_problems(components, size)
    seed = derive_seed(seed, "evaluate", 0)
    sampler = make_evaluation_sampler(components.sampler, components.config, tokenizer)
    batch_size = problems_per_sampler_call(components.config, size.k)
    starts = range(0, len(problems), batch_size)
    batches = (sampler.sample(problems[start : start + batch_size], size.k, seed) for start in starts)
    grade = partial(components.grade_rollouts, finished_steps=components.config.trainer.steps)
    groups: list[Group] = []
    for graded in grade_each_batch(grade, batches, components.config):
        groups += map(_drop_texts_and_tokens, graded)
    confirm_custom_results()
    return groups, time.perf_counter() - started_at


def _drop_texts_and_tokens(group: Group) -> Group:
    """The group with only what its metrics need. The rest can take gigabytes."""
    rollouts = tuple(
        Rollout(group.problem, rollout.sample_index, (), (), "", rollout.finish_reason) for rollout in group.rollouts
    )
    return replace(group, rollouts=rollouts)
