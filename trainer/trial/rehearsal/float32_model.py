"""The reference for the engine: transformers and peft in float32, one sequence at a time, without fused attention.

It shares no arithmetic with the trainer, and so has its own short form of the loss.

After you change a limit of the comparison with it, run benchmarks/gradient_errors.py.
"""

from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import torch
from torch import Tensor, nn

from minrl.config import TrialConfig
from minrl.config.choices import Denominator, LossAggMode, Ratio
from minrl.config.device import runs_on_gpu
from minrl.core.rollout import Rollout
from minrl.trainer.models.adapter_names import find_training_adapter
from minrl.trainer.models.loading import load_checked_model
from minrl.trainer.trial.rehearsal.gradients import GradientSketch, sketch_gradient
from minrl.trainer.trial.rehearsal.probe_batch import CLIP_HIGH, CLIP_LOW, ProbeBatch


def load_float32_model(folder: Path, adapter: Path | None = None) -> nn.Module:
    """The model in the host's memory. Its parameters have the same names as in the engine."""
    model = load_checked_model(folder, torch.float32, attention="eager")
    if adapter is not None:
        from peft import PeftModel  # only here, because only LoRA needs it

        adapter = find_training_adapter(adapter)
        PeftModel.from_pretrained(model, adapter, is_trainable=True, torch_device="cpu")  # changes `model` itself
    plain: nn.Module = model.eval()
    return plain


class Float32Model:
    """Runs `model` on the GPU if its weights, their gradients and as much again fit there."""

    def __init__(self, model: nn.Module, config: TrialConfig) -> None:
        needed = 3 * sum(parameter.nbytes for parameter in model.parameters())
        self.device = "cpu"
        if runs_on_gpu(config):
            torch.cuda.empty_cache()
            self.device = "cuda" if torch.cuda.mem_get_info()[0] > needed else "cpu"
        self._model = model.to(self.device)
        self._config = config

    @torch.no_grad()
    def score(self, rollouts: Sequence[Rollout]) -> list[Tensor]:
        """The log-probabilities of each response, [T] for its T tokens."""
        return [self._forward(rollout)[0].cpu() for rollout in rollouts]

    def forward_backward(self, batch: ProbeBatch) -> tuple[list[Tensor], GradientSketch]:
        """The log-probabilities of each response, and the gradient of the batch's loss."""
        scored = []
        for row, rollout in enumerate(batch.rollouts):
            logprobs, entropies = self._forward(rollout)
            losses = _token_losses(batch, row, logprobs, entropies)
            torch.autograd.backward(losses.sum() / self._loss_denominator(batch, len(losses)))
            scored.append(logprobs.detach().cpu())
        gradient = sketch_gradient((name, parameter.grad) for name, parameter in self._model.named_parameters())
        self._model.zero_grad(set_to_none=True)
        return scored, gradient

    @contextmanager
    def rounding_to(self, dtype: torch.dtype, grid: float) -> Iterator[None]:
        """Rounds each module's output and its gradient within the block. The weights are rounded for good.

        Values are multiplied by `grid` while they are rounded, so each grid gives other errors of the same size.
        It uses no bfloat16 kernel. A faulty one would otherwise widen the limits that should find it.
        """
        for parameter in self._model.parameters():
            parameter.data = parameter.data.to(dtype).float()
        with ExitStack() as hooks:
            for module in self._model.modules():
                hook = module.register_forward_hook(lambda _module, _inputs, output: _round_output(output, dtype, grid))
                hooks.enter_context(hook)
            yield

    def _forward(self, rollout: Rollout) -> tuple[Tensor, Tensor]:
        """The log-probabilities [T] and entropies [T] of the response's T tokens."""
        sequence, positions = list(rollout.prompt_ids), []
        inserted = {insertion.at: insertion.tokens for insertion in rollout.inserted}
        for index, token in enumerate(rollout.response_ids):
            sequence += inserted.get(index, ())
            positions.append(len(sequence) - 1)
            sequence.append(token)
        logits = self._model(input_ids=torch.tensor([sequence], device=self.device), use_cache=False).logits
        distributions = (logits[0, positions] / self._config.rollout.temperature).log_softmax(-1)
        targets = torch.tensor(rollout.response_ids, device=self.device)
        return distributions.gather(-1, targets[:, None])[:, 0], -(distributions.exp() * distributions).sum(-1)

    def _loss_denominator(self, batch: ProbeBatch, length: int) -> int:
        lengths = [len(rollout.response_ids) for rollout in batch.rollouts]
        if batch.algorithm.denominator is not Denominator.kept:
            lengths = list(batch.mini.all_lengths)
        return {
            LossAggMode.token_mean: sum(lengths),
            LossAggMode.seq_mean_token_mean: len(lengths) * length,
            LossAggMode.seq_mean_token_sum: len(lengths),
            LossAggMode.constant: len(lengths) * self._config.rollout.max_response_length,
        }[batch.algorithm.loss_agg_mode]


def _token_losses(batch: ProbeBatch, row: int, logprobs: Tensor, entropies: Tensor) -> Tensor:
    algorithm, advantage = batch.algorithm, batch.mini.samples[row].advantage
    change = logprobs - logprobs.detach()
    if algorithm.ratio is Ratio.none:
        gain = advantage * logprobs
    else:
        ratio = (change + batch.log_ratios[row].to(change.device)).exp()
        gain = torch.minimum(advantage * ratio, advantage * ratio.clamp(1 - CLIP_LOW, 1 + CLIP_HIGH))
    above_reference = change + batch.reference_log_ratios[row].to(change.device)
    kl = (-above_reference).exp() + above_reference - 1
    return algorithm.kl_loss_coef * kl - algorithm.entropy_coeff * entropies - gain


def _round_output(output: object, dtype: torch.dtype, grid: float) -> object:
    if type(output) is tuple:
        return tuple(_round_output(part, dtype, grid) for part in output)
    if isinstance(output, Tensor) and output.dtype is torch.float32:
        return (output * grid).to(dtype).float() / grid
    return output
