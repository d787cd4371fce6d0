"""Provides the base model that a trial starts from: a given one, or one that is trained once and kept.

Toy models and fine-tuned models are kept under the hash of everything that shapes them.
"""

from __future__ import annotations

from pathlib import Path

import torch

from trainer.bases.given import given_model
from trainer.bases.kept import made_once
from trainer.bases.report import Report, base_report
from trainer.bases.sft import examples, fine_tune
from trainer.bases.supervise import OnStep, train_toy_base
from trainer.config import EngineConfig, TrialConfig, is_trained_first
from trainer.config.choices import Attention
from trainer.config.device import pick_device
from trainer.errors import ConfigError
from trainer.files import as_made_here, disk_errors, write_json
from trainer.generators.transformers_generator import sampling_settings
from trainer.policy.model import load_tokenizer, load_trained
from trainer.policy.saving import copy_settings, save_model
from trainer.record.identity import base_hash
from trainer.tasks import DemonstratedTask, Task, load_task
from trainer.tasks.sample import evaluated_in_training
from trainer.tasks.verify import close

REPORT_PROBLEMS = 32  # for given models, whose responses are long; toy models answer all problems


def ensure_base(
    config: TrialConfig,
    bases_dir: Path,
    on_step: OnStep = lambda step, steps, loss: None,
    base: str | None = None,
) -> Path:
    """The folder (or hub name) of the base model in Hugging Face format, which is trained if necessary.

    Concurrent callers wait for each other. `on_step` is called after every training step. `base` is the base's id, if
    the caller knows it (`ids_of`). The folder of a trained base also holds report.json: accuracy by difficulty and the
    shares of groups that are all wrong, mixed and all correct. Raises `ConfigError` like `given_model`, and for a task
    without training examples.
    """
    given = given_model(config.model, bases_dir.parent)
    if given is not None and not is_trained_first(config.model):
        return given
    folder = bases_dir / (base or base_hash(config))
    return made_once(folder, "the base model", lambda made: _train(config, given, made, on_step))


def _train(config: TrialConfig, given: Path | None, folder: Path, on_step: OnStep) -> None:
    threads = torch.get_num_threads()
    torch.set_num_threads(config.model.base.threads if given is None else config.model.sft.threads)
    task = load_task(config.task)
    try:
        report = (
            _train_toy(config, task, folder, on_step)
            if given is None
            else _fine_tune(config, given, task, folder, on_step)
        )
    finally:
        torch.set_num_threads(threads)
        close(task)
    as_made_here(folder)
    write_json(folder / "report.json", report)


def _train_toy(config: TrialConfig, task: Task, folder: Path, on_step: OnStep) -> Report:
    if not isinstance(task, DemonstratedTask):
        raise ConfigError(
            f"task {config.task.name} has no demonstrations to train a toy base on: "
            "set model.path to a Hugging Face model, or give the task a demonstrations() method"
        )
    model, tokenizer = train_toy_base(config, task, on_step)
    report = base_report(model, tokenizer, task, task.heldout(), config)
    # These settings are only for sampling here, because a toy model has no others.
    model.generation_config = sampling_settings(config.rollout, [tokenizer.eos_token_id], tokenizer.pad_token_id)
    save_model(model, folder)
    with disk_errors(folder):
        tokenizer.save_pretrained(folder)
    return report


def _fine_tune(config: TrialConfig, given: Path, task: Task, folder: Path, on_step: OnStep) -> Report:
    """Fine-tunes a given model. Its settings, tokenizer and chat template are copied unchanged."""
    shown = examples(task, config.task.name, config.model.base_seed)
    device, tokenizer = pick_device(config), load_tokenizer(given)
    model = load_trained(given, torch.float32, EngineConfig(attention=Attention.sdpa), device).to(device)
    fine_tune(model, tokenizer, shown, config.model.sft, on_step)
    report = base_report(model, tokenizer, task, evaluated_in_training(task, REPORT_PROBLEMS), config)
    save_model(model, folder)
    copy_settings(given, folder)
    return report
