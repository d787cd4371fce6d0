"""Trains the GRPO variant of a minrl sweep with TRL's GRPOTrainer. `trl_parity.yaml` runs it; needs `pip install trl`.

Base model, problems, their order and the settings are those of minrl's trial with the same seed. TRL samples, scores
and updates. Evaluations use minrl's sampler, so that both trainers are measured in the same way.
"""

from __future__ import annotations

import argparse
import json
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from statistics import fmean
from typing import Any

import torch
from datasets import Dataset
from transformers import TrainerCallback, TrainerControl, TrainerState, TrainingArguments
from trl import GRPOConfig, GRPOTrainer

from minrl.config import TrialConfig
from minrl.config.device import pick_device
from minrl.core import keys
from minrl.core.rollout import Problem, Verdict
from minrl.core.seeds import derive_seed
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.heldout_sample import select_fixed_sample, select_validation_problems
from minrl.trainer.data.order import ProblemOrder
from minrl.trainer.evaluation.final import final_evaluation_seed
from minrl.trainer.models.attention import get_compute_dtype
from minrl.trainer.models.build import load_policy, load_tokenizer
from minrl.trainer.models.prompts import render_prompts
from minrl.trainer.recording.content_hashes import weights_hash
from minrl.trainer.rewards.accuracy import compute_accuracy_metrics
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.sampling.build import build_model_sampler
from minrl.trainer.sampling.for_evaluation import make_evaluation_sampler
from minrl.trainer.trial.base_models.ensure import ensure_base_model


def settings(config: TrialConfig, folder: Path) -> GRPOConfig:
    """minrl's settings under TRL's names. TRL counts updates where minrl counts steps."""
    rollout, optim, updates = config.rollout, config.optim, config.trainer.updates_per_step
    device = pick_device(config)
    return GRPOConfig(
        output_dir=str(folder),
        seed=config.seed,
        max_steps=config.trainer.steps * updates,
        steps_per_generation=updates,
        per_device_train_batch_size=rollout.prompts_per_step * rollout.n // updates,
        num_generations=rollout.n,
        max_completion_length=rollout.max_response_length,
        temperature=rollout.temperature,
        shuffle_dataset=False,
        loss_type="grpo",
        scale_rewards="group",
        beta=config.algorithm.kl_loss_coef,
        use_bias_correction_kl=False,
        epsilon=config.algorithm.clip_ratio_low,
        epsilon_high=config.algorithm.clip_ratio_high,
        learning_rate=optim.lr * optim.lr_scale,
        lr_scheduler_type="constant_with_warmup",
        warmup_steps=optim.warmup_updates,
        weight_decay=optim.weight_decay,
        max_grad_norm=optim.grad_clip,
        bf16=get_compute_dtype(config.engine, device) is torch.bfloat16,
        use_cpu=device.type == "cpu",
        gradient_checkpointing=False,
        logging_steps=updates,
        save_strategy="no",
        report_to="none",
        disable_tqdm=True,
    )


class Trial(TrainerCallback):  # type: ignore[misc]  # transformers ships no types for it
    """One training run, which writes a line to `folder`/log.jsonl after each of minrl's steps."""

    def __init__(self, config: TrialConfig, base: Path, folder: Path) -> None:
        self._config, self._folder = config, folder
        self._task = load_task(config.task)
        order = ProblemOrder(self._task.train(), config.rollout.prompts_per_step, config.seed)
        self._problems = [problem for step in range(config.trainer.steps) for problem in order.batch(step + 1)]
        self._model, self._tokenizer = load_policy(base, torch.float32), load_tokenizer(base)
        self._accuracy = float("nan")  # of the latest responses

    def run(self) -> None:
        prompts = [each.text for each in render_prompts(self._tokenizer, self._problems)]
        GRPOTrainer(
            self._model,
            self.reward,
            settings(self._config, self._folder),
            train_dataset=Dataset.from_dict({"prompt": prompts, "number": range(len(prompts))}),
            processing_class=self._tokenizer,
            callbacks=[self],
        ).train()

    def reward(self, completions: list[str], number: list[int], **_: object) -> list[float]:
        pairs = zip(number, completions, strict=True)
        correct = [self._task.verify(self._problems[i], text) is Verdict.correct for i, text in pairs]
        self._accuracy = fmean(correct)
        return [1.0 if each else -1.0 for each in correct]

    def on_train_begin(self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **_: Any) -> None:
        self._write(0, self._evaluations(0))

    def on_log(
        self, args: TrainingArguments, state: TrainerState, control: TrainerControl, logs: dict[str, Any], **_: object
    ) -> None:
        if "loss" in logs:  # the summary at the end has none
            step = state.global_step // self._config.trainer.updates_per_step
            self._write(step, {**logs, keys.REWARD_ACCURACY: self._accuracy, **self._evaluations(step)})

    def _evaluations(self, step: int) -> dict[str, float]:
        """The evaluations that minrl's trial has at this step, with the same problems and random numbers."""
        config, found = self._config, dict[str, float]()
        evaluation, last = config.evaluation, step == config.trainer.steps
        if step % evaluation.every == 0 or last:
            problems = select_validation_problems(self._task, evaluation.problems)
            values = self._evaluate(problems, evaluation.k, derive_seed(config.seed, "evaluate", step))
            found |= {keys.val_key(keys.VAL_ALL, name): value for name, value in values.items()}
        if last and evaluation.final_k:
            problems = select_fixed_sample(self._task.heldout(), evaluation.final_problems)
            values = self._evaluate(
                problems, evaluation.final_k, derive_seed(final_evaluation_seed(config.seed), "evaluate", 0)
            )
            values[keys.PROBLEMS] = len(problems)
            found |= {keys.final_key(keys.VAL_ALL, name): value for name, value in values.items()}
        return found

    def _evaluate(self, problems: Sequence[Problem], k: int, seed: int) -> dict[str, float]:
        dtype = get_compute_dtype(self._config.engine, self._model.device)
        generator = build_model_sampler(self._model, self._tokenizer, self._config.rollout, dtype)
        sampled = make_evaluation_sampler(generator, self._config).sample(problems, k, seed)
        return compute_accuracy_metrics(grade_rollouts(self._task, sampled, self._config.task), k)

    def _write(self, step: int, metrics: Mapping[str, Any]) -> None:
        with (self._folder / "log.jsonl").open("a") as file:
            file.write(json.dumps({**metrics, "step": step}) + "\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("sweep", help="a sweep file or built-in sweep with a variant named grpo")
    parser.add_argument("--lr_scale", type=float, default=1.0)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--output_dir", type=Path, required=True, help="the {dir} of a trial")
    given = parser.parse_args()
    trials = expand_to_trials(load_spec(find_sweep_file(given.sweep)), [given.seed])
    [config] = [trial.config for trial in trials if trial.identity.variant == "grpo"]
    config = replace(config, optim=replace(config.optim, lr_scale=given.lr_scale))
    runs_dir = given.output_dir.parents[2]  # of runs/SWEEP/TRIAL/output
    base = ensure_base_model(config, runs_dir / ".bases")
    print(f"base model {base.name}, weights {weights_hash(base)}")
    torch.set_num_threads(config.engine.threads)
    Trial(config, base, given.output_dir).run()


if __name__ == "__main__":
    main()
