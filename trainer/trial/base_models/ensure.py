"""Provides the base model of a trial: a pretrained one, or one that is trained once and cached.

Toy models and fine-tuned models are kept under the hash of everything that shapes them.
"""

import hashlib
import itertools
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, replace
from itertools import islice
from pathlib import Path

import torch
from transformers import GenerationConfig, PreTrainedModel

from minrl.config import EngineConfig, SftRecipe, TrialConfig, needs_base_training
from minrl.config.choices import Attention
from minrl.config.device import pick_device
from minrl.core.allocator import keep_freed_memory
from minrl.core.errors import ConfigError, DamagedError
from minrl.core.file_hashes import hash_json
from minrl.core.files import read_json, reset_file_permissions, translate_disk_errors, write_json
from minrl.core.package import stored_name
from minrl.core.rollout import Problem
from minrl.core.seeds import derive_seed
from minrl.records.cached_folders import ensure_cached_folder
from minrl.records.checksums import find_checksum_mismatches
from minrl.records.result_versions import toy_training_version
from minrl.trainer.custom_code.stop_signals import confirm_custom_results
from minrl.trainer.custom_code.task_loading import close_task, load_task
from minrl.trainer.custom_code.task_protocols import DemonstratedTask, SupervisedTask, Task
from minrl.trainer.models.attention import resolve_dtype
from minrl.trainer.models.build import build_character_tokenizer, load_policy, load_policy_for_training
from minrl.trainer.models.packing import pack_by_token_budget
from minrl.trainer.models.pretrained import find_pretrained_model
from minrl.trainer.models.saving import copy_base_model_files, save_chat_template, save_model
from minrl.trainer.recording.trial_ids import TRIAL_ONLY_SETTINGS, base_model_hash
from minrl.trainer.sampling.multi_turn.rules import EpisodeRules
from minrl.trainer.tasks.arithmetic import ArithmeticTask
from minrl.trainer.trial.base_models.sft_loss import encode_with_prefixes, sft_forward_backward, token_counts
from minrl.trainer.trial.base_models.toy_training import StepCallback, train_toy_base

BaseModelReport = dict[str, object]  # the content of report.json
TRAINING_HASH_KEY = "training"  # key in report.json


def ensure_base_model(
    config: TrialConfig,
    bases_dir: Path,
    on_step: StepCallback = lambda step, steps, loss: None,
    base: str | None = None,
) -> Path:
    """The folder (or hub name) of the base model in Hugging Face format, which is trained if necessary.

    Concurrent callers wait for each other. `on_step` is called after every training step. `base` is the base's id, if
    the caller knows it (`base_model_hash`). Raises `ConfigError` like `find_pretrained_model`, and for a task
    without training examples.
    """
    pretrained = find_pretrained_model(config.model)
    if pretrained is not None and not needs_base_training(config.model):
        return pretrained
    folder = bases_dir / (base or base_model_hash(config))
    return ensure_cached_folder(
        folder, "the base model", lambda temporary: _train_base_model(config, pretrained, temporary, on_step)
    )


def _train_base_model(config: TrialConfig, pretrained: Path | None, folder: Path, on_step: StepCallback) -> None:
    keep_freed_memory()
    threads = torch.get_num_threads()
    torch.set_num_threads(config.model.base.threads if pretrained is None else config.model.sft.threads)
    task = load_task(config.task)
    try:
        if pretrained is None:
            report = _train_and_save_toy(config, task, folder, on_step)
        else:
            report = _fine_tune_and_save(config, pretrained, task, folder, on_step)
        confirm_custom_results()
    finally:
        torch.set_num_threads(threads)
        close_task(task)
    reset_file_permissions(folder)
    write_json(folder / "report.json", report)


def _train_and_save_toy(config: TrialConfig, task: Task, folder: Path, on_step: StepCallback) -> BaseModelReport:
    if not isinstance(task, DemonstratedTask):
        raise ConfigError(
            f"task {config.task.name} has no demonstrations to train a toy base on: "
            "set model.path to a Hugging Face model, or give the task a demonstrations() method"
        )
    key = _hash_toy_training(config, task) if type(task) is ArithmeticTask else None
    identical_base = None if key is None else _find_identical_base_model(folder.parent, key)
    if identical_base is None:
        model, tokenizer = train_toy_base(config, task, on_step)
    else:
        model = load_policy(identical_base, torch.float32).to(pick_device(config))
        tokenizer = build_character_tokenizer()
    tokens = {"eos_token_id": tokenizer.eos_token_id, "pad_token_id": tokenizer.pad_token_id}
    model.generation_config = GenerationConfig(  # for other tools that load the model
        do_sample=True, temperature=1.0, top_k=0, top_p=1.0, max_new_tokens=config.rollout.max_response_length, **tokens
    )
    save_model(model, folder)
    with translate_disk_errors(folder):
        tokenizer.save_pretrained(folder)
    report: BaseModelReport = {"parameters": model.num_parameters()}
    if key is not None:
        report[TRAINING_HASH_KEY] = key
    return report


def _hash_toy_training(config: TrialConfig, task: ArithmeticTask) -> str:
    """A hash of the model's settings, the device, the version of the training, and all demonstrations it may read.

    A base model's id covers all of its task's settings. Many of them, such as the number of problems, change no
    demonstration and so no weight. The weights of a model with the same hash are therefore copied.
    """
    recipe, seed = config.model.base, config.model.base_seed
    skill = islice(task.demonstrations(derive_seed(seed, "skill"), 0.0), recipe.skill_steps * recipe.batch_size)
    habit = task.demonstrations(derive_seed(seed, "habit"), recipe.direct_share)
    examples_hash = hashlib.sha256()
    for example in (*skill, *islice(habit, recipe.habit_steps * recipe.batch_size)):
        examples_hash.update(repr(example).encode())
    model = {name: value for name, value in asdict(config.model).items() if name not in TRIAL_ONLY_SETTINGS}
    version = toy_training_version(stored_name(ArithmeticTask.__module__))
    return hash_json([model, config.resources.gpus > 0, version, examples_hash.hexdigest()])


def _find_identical_base_model(bases_dir: Path, key: str) -> Path | None:
    """An intact base model with this `_hash_toy_training`."""
    for report in sorted(bases_dir.glob("*/report.json")):
        with suppress(DamagedError, OSError, ValueError):  # its own trials repair it
            if read_json(report).get(TRAINING_HASH_KEY) == key and not list(find_checksum_mismatches(report.parent)):
                return report.parent
    return None


def _fine_tune_and_save(
    config: TrialConfig, pretrained: Path, task: Task, folder: Path, on_step: StepCallback
) -> BaseModelReport:
    """Fine-tunes a pretrained model. Its settings, tokenizer and chat template are copied unchanged."""
    sft_examples = iter_sft_examples(task, config.task.name, config.model.base_seed)
    device = pick_device(config)
    # Variants with different limits on turns share the base model.
    rules = EpisodeRules(replace(config, task=replace(config.task, max_turns=sys.maxsize)), task, pretrained)
    model = load_policy_for_training(pretrained, torch.float32, EngineConfig(attention=Attention.sdpa), device).to(
        device
    )
    fine_tune(model, rules, sft_examples, config.model.sft, on_step)
    save_model(model, folder)
    copy_base_model_files(pretrained, folder)
    save_chat_template(folder, config.model.chat_template)
    return {"parameters": model.num_parameters()}


# --- sft --------------------------------------------------------------------------------------------------------------
# Supervised fine-tuning of a given model, before trials start from it.
#
# Prompts are encoded exactly as for sampling later, and each response ends with the end-of-sequence token. So the model
# learns to stop, and the form that the answer checker reads.


def iter_sft_examples(task: Task, name: str, seed: int) -> Iterator[tuple[Problem, str]]:
    """An endless stream of problems with responses to learn. Raises `ConfigError` for a task without any."""
    if isinstance(task, SupervisedTask):
        return task.supervision(derive_seed(seed, "sft"))
    if isinstance(task, DemonstratedTask):
        demonstrations = task.demonstrations(derive_seed(seed, "sft"), 0.0)
        return ((Problem(prompt, prompt, "", "", ""), response) for prompt, response in demonstrations)
    raise ConfigError(
        f"task {name} has nothing to fine-tune on: set model.sft.steps=0, or give the task a supervision() method"
    )


def fine_tune(
    model: PreTrainedModel,
    rules: EpisodeRules,
    sft_examples: Iterator[tuple[Problem, str]],
    recipe: SftRecipe,
    on_step: StepCallback,
) -> None:
    """Trains with AdamW, linear warm-up and linear decay. The loss is the mean over a batch's response tokens.

    The weights stay in float32. It runs in evaluation mode, because dropout would use a random state that no seed
    holds.
    """
    optimizer = torch.optim.AdamW(model.parameters(), lr=recipe.lr, betas=(0.9, 0.95), weight_decay=0.01, fused=True)
    model.eval()
    dtype = resolve_dtype(recipe.dtype, model.device)
    for step in range(recipe.steps):
        batch = encode_with_prefixes(rules, list(itertools.islice(sft_examples, recipe.batch_size)), seed=step)
        optimizer.zero_grad(set_to_none=True)
        loss = sft_forward_backward(
            model, batch, pack_by_token_budget(token_counts(batch), recipe.micro_batch_tokens), dtype
        )
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        for group in optimizer.param_groups:
            group["lr"] = recipe.lr * min(1.0, (step + 1) / recipe.warmup_steps) * max(0.05, 1 - step / recipe.steps)
        optimizer.step()
        on_step(step + 1, recipe.steps, loss)
