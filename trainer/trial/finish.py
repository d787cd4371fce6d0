"""Ends a trial: saves its policies, and runs its planned evaluation with the weights that are in its memory."""

import shutil
from dataclasses import replace
from functools import partial
from pathlib import Path

import torch

from minrl.config import TrialConfig
from minrl.core.allocator import release_memory
from minrl.records.directory import AVERAGED_POLICY_DIR
from minrl.records.evaluation import Evaluation
from minrl.records.reevaluation import read_average_power, read_final_eval_settings
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.evaluation.base_model import BASE_MODEL_SEED
from minrl.trainer.evaluation.of_trial import (
    TrialEvaluation,
    TrialModels,
    Weights,
    evaluate_trial_models,
    select_problems,
)
from minrl.trainer.evaluation.sampling import LoadedModel
from minrl.trainer.evaluation.size import final_evaluation_size
from minrl.trainer.models.build import load_policy
from minrl.trainer.models.lora import add_lora_adapters, trainable_parameters
from minrl.trainer.trial.state import RunningTrial


def save_and_evaluate_policies(trial: RunningTrial) -> None:
    """Saves the last policy and the averaged one, and evaluates both and the base model.

    Afterwards the engine has the averaged weights, so it must take no more steps. Nothing is evaluated if the trial has
    this evaluation already, because it was killed afterwards.
    """
    config, record = trial.components.config, trial.record
    size = final_evaluation_size(config)
    power = trial.average.power if trial.average.exists else None
    trial.saver.save_policy(record.path / "policy")
    if power is None:
        shutil.rmtree(record.path / AVERAGED_POLICY_DIR, ignore_errors=True)  # from an earlier end of this trial
    weights = _EngineWeights(trial)
    if size is not None and (read_final_eval_settings(record), read_average_power(record)) != (size.to_dict(), power):
        evaluation, warn = Evaluation.from_config(config), partial(_record_warning, trial)
        models = TrialModels(
            config.seed,
            trial.progress.step,
            weights.load,
            power,
            trial.base_evaluation,
            warn,
            config.evaluation.record_problems,
        )
        problems = select_problems(evaluation, trial.components.task)
        evaluate_trial_models(TrialEvaluation(evaluation, models, problems, record, size))
        weights.restore_trained()
    elif power is not None:
        weights.load(Weights.averaged)


class _EngineWeights:
    """Gives a trial's engine and sampler each of its `Weights` in turn. It saves the averaged ones on the way."""

    def __init__(self, trial: RunningTrial) -> None:
        self._trial, self._components = trial, trial.components
        self._present = Weights.last

    def load(self, weights: Weights) -> LoadedModel:
        trial, components, config = self._trial, self._components, self._components.config
        if weights is Weights.averaged and self._present is not weights:
            components.engine.set_trained_weights(components.engine.average())
            trial.saver.save_policy(trial.record.path / AVERAGED_POLICY_DIR)
        if weights is Weights.base:
            if self._present is not weights:
                components.engine.add_to_average(kept=0.0)  # the average now holds the present weights
                components.engine.set_trained_weights(_load_untrained_weights(trial.base_model, config))
            seed_global_rngs(replace(config, seed=BASE_MODEL_SEED), "final")
        self._present = weights
        release_memory()
        grade = partial(components.grade_rollouts, finished_steps=config.trainer.steps)
        return LoadedModel(components.sampler, config, grade)

    def restore_trained(self) -> None:
        """The engine gets its weights back from the base model, because a rehearsal checks them."""
        if self._present is Weights.base:
            self._components.engine.set_trained_weights(self._components.engine.average())


def _record_warning(trial: RunningTrial, warning: str) -> None:
    """Adds it to the warnings about custom code, which the command that runs the trial prints."""
    environment = trial.record.environment()
    warnings = [*environment.get("code_warnings", ()), warning]
    trial.record.write_environment({**environment, "code_warnings": list(dict.fromkeys(warnings))})


def _load_untrained_weights(base: Path, config: TrialConfig) -> dict[str, torch.Tensor]:
    """The base model's weights in the host's memory. With LoRA, these are new adapters, which change no output."""
    if config.model.lora_rank:
        model = load_policy(base, torch.bfloat16)  # only its shapes are needed
        add_lora_adapters(model, config.model, BASE_MODEL_SEED)
    else:
        model = load_policy(base, torch.float32)
    return {name: parameter.detach() for name, parameter in trainable_parameters(model).items()}
