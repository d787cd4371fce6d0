"""Supervised fine-tuning of a given model, before trials start from it.

Prompts are encoded exactly as for sampling later, and each response ends with the end-of-sequence token. So the model
learns to stop, and the form that the answer checker reads.
"""

from __future__ import annotations

import itertools
from collections.abc import Iterator

import torch
from transformers import PreTrainedModel, PreTrainedTokenizerBase

from trainer.bases.loss import differentiate, encode, lengths
from trainer.bases.supervise import OnStep
from trainer.config import SftRecipe
from trainer.errors import ConfigError
from trainer.policy.attention import resolved
from trainer.policy.packing import pack
from trainer.rollout import Problem
from trainer.seeds import derive
from trainer.tasks import DemonstratedTask, SupervisedTask, Task


def examples(task: Task, name: str, seed: int) -> Iterator[tuple[Problem, str]]:
    """An endless stream of problems with responses to learn. Raises `ConfigError` for a task without any."""
    if isinstance(task, SupervisedTask):
        return task.supervision(derive(seed, "sft"))
    if isinstance(task, DemonstratedTask):
        shown = task.demonstrations(derive(seed, "sft"), 0.0)
        return ((Problem(prompt, prompt, "", "", ""), response) for prompt, response in shown)
    raise ConfigError(
        f"task {name} has nothing to fine-tune on: set model.sft.steps=0, or give the task a supervision() method"
    )


def fine_tune(
    model: PreTrainedModel,
    tokenizer: PreTrainedTokenizerBase,
    shown: Iterator[tuple[Problem, str]],
    recipe: SftRecipe,
    on_step: OnStep,
) -> None:
    """Trains with AdamW, linear warm-up and linear decay. The loss is the mean over a batch's response tokens.

    The weights stay in float32. It runs in evaluation mode, because dropout would use a random state that no seed
    holds.
    """
    optimizer = torch.optim.AdamW(model.parameters(), lr=recipe.lr, betas=(0.9, 0.95), weight_decay=0.01, fused=True)
    model.eval()
    dtype = resolved(recipe.dtype, model.device)
    for step in range(recipe.steps):
        batch = encode(tokenizer, list(itertools.islice(shown, recipe.batch_size)))
        optimizer.zero_grad(set_to_none=True)
        loss = differentiate(model, batch, pack(lengths(batch), recipe.micro_batch_tokens), dtype)
        torch.nn.utils.clip_grad_norm_(model.parameters(), 1.0)
        for group in optimizer.param_groups:
            group["lr"] = recipe.lr * min(1.0, (step + 1) / recipe.warmup_steps) * max(0.05, 1 - step / recipe.steps)
        optimizer.step()
        on_step(step + 1, recipe.steps, loss)
