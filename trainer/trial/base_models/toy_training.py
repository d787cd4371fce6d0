"""The supervised training of a toy base model.

It has two phases on the task's demonstrations. The first teaches the model to write out a sum step by step. The second
hides this skill behind a habit of answering at once, so that reinforcement learning has something to elicit.

The first phase ends when its loss shows that the skill is there, not after a fixed number of steps, because seeds
differ in how long they need. So bases of different seeds are about equally good, and none is trained longer than
necessary.
"""

import itertools
from collections.abc import Callable, Iterator, Sequence

import torch
from torch import Tensor
from torch.nn import Parameter
from transformers import PreTrainedModel, PreTrainedTokenizerBase

from minrl.config import BaseRecipe, TrialConfig
from minrl.config.device import pick_device
from minrl.core.rollout import Problem, Rollout
from minrl.core.seeds import derive_seed
from minrl.trainer.custom_code.task_protocols import DemonstratedTask
from minrl.trainer.models.build import build_character_tokenizer, build_model
from minrl.trainer.trial.base_models.sft_loss import encode_sft_examples, sft_forward_backward, token_counts

StepCallback = Callable[[int, int, float], None]  # step, maximum number of steps, loss

LOSS_CHECK_EVERY, LOSS_WINDOW = 10, 20  # in steps: how often the loss is checked, and over how many it is averaged


def train_toy_base(
    config: TrialConfig, task: DemonstratedTask, on_step: StepCallback
) -> tuple[PreTrainedModel, PreTrainedTokenizerBase]:
    """A model of the configured shape, trained on the task's demonstrations, and its tokenizer.

    It is trained on the device that the trial reserves, not on the best one available. So the base of a CPU scale is
    the same on every machine.
    """
    tokenizer = build_character_tokenizer()
    seed = config.model.base_seed
    model = build_model(config.model, tokenizer, derive_seed(seed, "base weights")).to(pick_device(config))
    _train_both_phases(model, tokenizer, task, config.model.base, seed, on_step)
    return model, tokenizer


def _train_both_phases(
    model: PreTrainedModel,
    tokenizer: PreTrainedTokenizerBase,
    task: DemonstratedTask,
    recipe: BaseRecipe,
    seed: int,
    on_step: StepCallback,
) -> None:
    """Trains both phases.

    The learning rate is constant after a linear warm-up for the skill, and decays linearly for the habit.
    """
    optimizer = ToyOptimizer(model)
    skill = _iter_batches(tokenizer, task.demonstrations(derive_seed(seed, "skill"), 0.0), recipe.batch_size)
    habit = _iter_batches(
        tokenizer, task.demonstrations(derive_seed(seed, "habit"), recipe.direct_share), recipe.batch_size
    )

    def train_on_batch(batch: Sequence[Rollout], lr_scale: float) -> float:
        loss = sft_forward_backward(model, batch, _split_by_length(batch))
        optimizer.step(recipe.lr * lr_scale)
        return loss

    losses: list[float] = []
    while len(losses) < recipe.skill_steps and not _has_reached_target_loss(losses, recipe.skill_loss):
        losses.append(train_on_batch(next(skill), min(1.0, (len(losses) + 1) / recipe.warmup_steps)))
        on_step(len(losses), recipe.skill_steps + recipe.habit_steps, losses[-1])
    steps = len(losses) + recipe.habit_steps
    for index, batch in enumerate(itertools.islice(habit, recipe.habit_steps)):
        loss = train_on_batch(batch, 1 - index / recipe.habit_steps)
        on_step(len(losses) + index + 1, steps, loss)


def _has_reached_target_loss(losses: Sequence[float], target_loss: float) -> bool:
    """Whether the mean of the last `LOSS_WINDOW` losses is below `target_loss`.

    Checked every `LOSS_CHECK_EVERY` steps.
    """
    recent = losses[-LOSS_WINDOW:]
    return (
        len(recent) == LOSS_WINDOW and len(losses) % LOSS_CHECK_EVERY == 0 and sum(recent) / LOSS_WINDOW < target_loss
    )


def _iter_batches(
    tokenizer: PreTrainedTokenizerBase, demonstrations: Iterator[tuple[str, str]], size: int
) -> Iterator[list[Rollout]]:
    while True:
        examples = itertools.islice(demonstrations, size)
        yield encode_sft_examples(
            tokenizer, [(Problem(prompt, prompt, "", "", ""), response) for prompt, response in examples]
        )


def _split_by_length(batch: Sequence[Rollout]) -> list[list[int]]:
    """The longer and the shorter half of a batch. The rows of each half are padded to its longest.

    In one pass, all short sums and direct answers would be padded to the longest full answer. Batches of equal lengths
    would need no padding, but each would teach something different.
    """
    tokens = token_counts(batch)
    longest_first = sorted(range(len(batch)), key=lambda row: (-tokens[row], row))
    middle = (len(batch) + 1) // 2
    return [rows for rows in (longest_first[:middle], longest_first[middle:]) if rows]


# --- optimizer --------------------------------------------------------------------------------------------------------
# The optimizer of a toy base model: Muon for the matrices of its layers, AdamW for everything else.
#
# Muon steps along the orthogonal part of a matrix's momentum, so it also learns directions with a small gradient (K.
# Jordan's "Muon", 2024). With it, the base of the tiny preset needs 9,000 examples; with AdamW it needed 42,000.
#
# `torch.optim.Muon` computes the same in bfloat16, one matrix at a time. On a CPU that takes more than twice as long as
# these float32 stacks, and fifteen times as long on a processor without bfloat16.


MAX_GRAD_NORM = 1.0
WEIGHT_DECAY = 0.01
MOMENTUM = 0.9
MUON_UPDATE_SCALE = (
    0.1  # of the learning rate, by which a matrix's weights move; with AdamW, 0.2 to 0.4 of it (arXiv 2502.16982)
)
NEWTON_SCHULZ = (3.4445, -4.7750, 2.0315)  # Jordan's values: singular values end up between about 0.7 and 1.2
NEWTON_SCHULZ_STEPS = 5


class ToyOptimizer:
    """Updates all weights of a Llama or Qwen2 model.

    Clips the gradients to a norm of 1 first, and deletes them afterwards. On one thread, equal gradients give equal
    weights, bit for bit.
    """

    def __init__(self, model: PreTrainedModel) -> None:
        matrices = [weight for weight in model.base_model.layers.parameters() if weight.ndim == 2]
        muon_ids = set(map(id, matrices))
        self._parameters = list(model.parameters())
        self._muon = Muon(matrices)
        rest = [weight for weight in self._parameters if id(weight) not in muon_ids]
        self._adamw = torch.optim.AdamW(rest, betas=(0.9, 0.95), weight_decay=WEIGHT_DECAY, fused=True)

    def step(self, lr: float) -> None:
        torch.nn.utils.clip_grad_norm_(self._parameters, MAX_GRAD_NORM)
        self._muon.step(lr)
        for group in self._adamw.param_groups:
            group["lr"] = lr
        self._adamw.step()
        for weight in self._parameters:
            weight.grad = None


class Muon:
    """Muon with Nesterov momentum. Matrices of the same shape are updated together."""

    def __init__(self, matrices: Sequence[Parameter]) -> None:
        shapes = dict.fromkeys(tuple(matrix.shape) for matrix in matrices)
        self._stacks = [[matrix for matrix in matrices if tuple(matrix.shape) == shape] for shape in shapes]
        self._momenta = [torch.zeros_like(torch.stack([matrix.detach() for matrix in stack])) for stack in self._stacks]

    @torch.no_grad()
    def step(self, lr: float) -> None:
        for stack, momentum in zip(self._stacks, self._momenta, strict=True):
            gradients = torch.stack([matrix.grad for matrix in stack if matrix.grad is not None])
            momentum.lerp_(gradients, 1 - MOMENTUM)
            directions = orthogonalize(gradients.lerp(momentum, MOMENTUM))
            scale = MUON_UPDATE_SCALE * max(momentum.shape[1:]) ** 0.5
            for matrix, direction in zip(stack, directions, strict=True):
                matrix.mul_(1 - lr * WEIGHT_DECAY).sub_(direction, alpha=lr * scale)


def orthogonalize(matrices: Tensor) -> Tensor:
    """Approximately U V' for each U S V' of `matrices` [M, rows, columns], by Newton-Schulz iteration."""
    tall = matrices.shape[1] > matrices.shape[2]
    result = matrices.mT if tall else matrices
    result = result / torch.linalg.matrix_norm(result, keepdim=True).clamp(min=1e-7)
    first, third, fifth = NEWTON_SCHULZ
    for _ in range(NEWTON_SCHULZ_STEPS):
        gram = result @ result.mT
        result = torch.baddbmm(result, torch.baddbmm(gram, gram, gram, beta=third, alpha=fifth), result, beta=first)
    return result.mT if tall else result
