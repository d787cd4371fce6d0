"""Forward and backward passes over micro-batches, which all engines share.

Denominators belong to the mini-batch, so the size of micro-batches does not change the result. A custom loss may
compare responses. minrl then first computes all log-probabilities of the mini-batch, and from them the gradient of each
token.
"""

import zlib
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

import torch
from torch import Tensor
from torch.nn.utils.rnn import pad_sequence
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, EngineConfig
from minrl.config.choices import Objective
from minrl.config.device import deterministic_backward
from minrl.core.rollout import Rollout, Scores, Scoring, is_scored
from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.custom_functions import load_loss_function
from minrl.trainer.algorithm.custom_loss import CustomLossTerms, compute_custom_loss
from minrl.trainer.algorithm.loss import (
    compute_dpo_loss,
    compute_token_losses,
    estimate_token_kl,
    loss_aggregation_weights,
    preference_accuracies,
    truncated_importance_weights,
)
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample, find_rows_with_gradient
from minrl.trainer.engines.token_weights import TokenWeightRecorder
from minrl.trainer.engines.update_metrics import merge_loss_totals
from minrl.trainer.models.attention import get_compute_dtype, uses_packed_sequences, uses_prefix_tree
from minrl.trainer.models.collate import TokenBatch, collate_for_model
from minrl.trainer.models.decoder_shape import Precision, estimate_stored_bytes, parse_decoder_shape
from minrl.trainer.models.logprobs import (
    compute_logprobs_no_grad,
    logprobs_and_entropies,
    response_hidden_states,
    score_hidden_states,
)
from minrl.trainer.models.lora import disable_adapters, get_lora_rank
from minrl.trainer.models.packing import MicroBatch, distribute_micro_batches, distribute_preference_pairs
from minrl.trainer.models.prompt_sharing import distribute_prompt_groups

SYNC_CHECK_EVERY = (
    16  # the policy scores one in this many of the responses whose log-probabilities the sampler has returned
)


def make_autocast(config: EngineConfig, device: torch.device) -> torch.autocast:
    """Uses bfloat16 if the configuration asks for it, or sets no type and the device is a GPU."""
    return torch.autocast(
        device.type, dtype=torch.bfloat16, enabled=get_compute_dtype(config, device) is torch.bfloat16
    )


class MicroBatchRunner:
    """Runs forward and backward passes on `device`, in micro-batches of at most `config.micro_batch_tokens`.

    The attention determines how sequences are laid out in them (`trainer.models.attention`).

    All `ranks` processes get the same samples, and this one, number `rank`, takes its share of them. `forward` runs the
    policy, so that an engine can wrap it. `gather` sends its argument to all ranks and returns what each rank sent.
    Both models are scored at the sampling `temperature`.
    """

    def __init__(
        self,
        config: EngineConfig,
        max_response_length: int,
        device: torch.device,
        rank: int = 0,
        ranks: int = 1,
        forward: Callable[..., tuple[Tensor, Tensor]] = logprobs_and_entropies,
        gather: Callable[[Any], list[Any]] = lambda answer: [answer],
        temperature: float = 1.0,
    ) -> None:
        self._config = config
        self._rank = rank
        self._ranks = ranks
        self._forward = forward if temperature == 1 else partial(forward, temperature=temperature)
        self._temperature = temperature
        self._gather = gather
        self._max_response_length = max_response_length
        self._device = device
        self._autocast = make_autocast(config, device)
        self.token_weights = TokenWeightRecorder()  # of this rank's share in the last `forward_backward`

    @torch.no_grad()
    def score(
        self,
        policy: PreTrainedModel,
        reference: PreTrainedModel | None,
        rollouts: Sequence[Rollout],
        models: Scoring = Scoring.both,
    ) -> tuple[list[int], Scores]:
        """This rank's share of the rows of `rollouts`, ascending, with the scores by policy and reference.

        Without a `reference`, the policy with its adapters off takes its place. The sampler's log-probabilities are
        used if it returned any. The policy then scores only one response in `SYNC_CHECK_EVERY`, for
        `check_sampler_sync`.
        """
        with_scores = [row for row, rollout in enumerate(rollouts) if rollout.entropies is not None]
        num_checked = -(-len(with_scores) // SYNC_CHECK_EVERY)  # rounded up
        from_sampler = frozenset(with_scores[num_checked:])
        logprobs = {row: torch.tensor(rollouts[row].logprobs) for row in from_sampler}
        entropies = {row: torch.tensor(rollouts[row].entropies) for row in from_sampler}
        references: dict[int, Tensor] = {}
        local_rows: list[int] = []
        for rows in ([row for row in range(len(rollouts)) if row not in from_sampler], sorted(from_sampler)):
            for micro_batch in self._split_rollouts_for_rank(policy, [rollouts[row] for row in rows]):
                batch_rows = [rows[index] for index in micro_batch.rows]
                batch = collate_for_model(policy, [rollouts[row] for row in batch_rows], self._device)
                outputs: list[tuple[dict[int, Tensor], Tensor]] = []
                with self._autocast:
                    if Scoring.policy in models and batch_rows[0] not in from_sampler:
                        policy_outputs = self._forward(policy, batch, self._config.logit_chunk_tokens)
                        outputs += zip((logprobs, entropies), policy_outputs, strict=True)
                    if Scoring.reference in models:
                        outputs.append((references, self._reference_logprobs(policy, reference, batch)))
                if not micro_batch.counts:
                    continue
                local_rows += batch_rows
                for by_row, values in outputs:
                    for row, padded_row, mask in zip(batch_rows, values.cpu(), batch.mask.cpu(), strict=True):
                        by_row[row] = padded_row[mask]
        local_rows.sort()
        return local_rows, Scores(
            _select_rows_or_empty(logprobs, local_rows),
            _select_rows_or_empty(entropies, local_rows),
            _select_rows_or_empty(references, local_rows),
            told=from_sampler,
        )

    def score_with_model(
        self, model: PreTrainedModel, rollouts: Sequence[Rollout]
    ) -> tuple[list[Tensor], list[Tensor]]:
        """The log-probabilities and entropies of all `rollouts` under one model, for a single rank."""
        rows = self.score_local_rows(model, rollouts)
        return [rows[row][0] for row in sorted(rows)], [rows[row][1] for row in sorted(rows)]

    @torch.no_grad()
    def score_local_rows(self, model: PreTrainedModel, rollouts: Sequence[Rollout]) -> dict[int, tuple[Tensor, Tensor]]:
        """The log-probabilities and entropies, [T] each, of this rank's rows. Each rank needs the complete model."""
        rows: dict[int, tuple[Tensor, Tensor]] = {}
        for micro_batch in self._split_rollouts_for_rank(model, rollouts):
            if not micro_batch.counts:
                continue
            batch = collate_for_model(model, [rollouts[row] for row in micro_batch.rows], self._device)
            with self._autocast:
                logprobs, entropies = self._forward(model, batch, self._config.logit_chunk_tokens)
            padded_rows = zip(micro_batch.rows, logprobs.cpu(), entropies.cpu(), batch.mask.cpu(), strict=True)
            rows |= {row: (logprob[mask], entropy[mask]) for row, logprob, entropy, mask in padded_rows}
        return rows

    def _reference_logprobs(
        self, policy: PreTrainedModel, reference: PreTrainedModel | None, batch: TokenBatch
    ) -> Tensor:
        if reference is not None:
            return compute_logprobs_no_grad(reference, batch, self._config.logit_chunk_tokens, self._temperature)
        with disable_adapters(policy):
            return self._forward(policy, batch, self._config.logit_chunk_tokens)[0]

    def forward_backward(
        self,
        policy: PreTrainedModel,
        mini_batch: MiniBatch,
        scores: Scores,
        algorithm: AlgorithmConfig,
        backward: Callable[[Tensor], None],
    ) -> dict[str, float]:
        """Calls `backward` on the loss of each micro-batch in this rank's share. Returns the share's totals.

        The losses of all micro-batches on all ranks add up to the mini-batch's loss, because their weights contain its
        denominator. `merge_loss_totals` combines the totals of the shares for `compute_actor_metrics`. Samples without
        a gradient (`find_rows_with_gradient`) need no pass, and rank 0 adds their totals from the scores.
        """
        weights = loss_aggregation_weights(
            mini_batch.kept_lengths, mini_batch.all_lengths, algorithm, self._max_response_length
        )
        self.token_weights = TokenWeightRecorder(mini_batch.kept_lengths)
        totals = self._totals_of_skipped_samples(mini_batch, weights, scores, algorithm) if self._rank == 0 else {}
        batch_loss = (
            self._compute_mini_batch_loss(policy, mini_batch, weights, scores, algorithm)
            if loss_compares_responses(algorithm)
            else None
        )
        if batch_loss is not None and self._rank == 0:
            totals = merge_loss_totals([totals, batch_loss.totals])
        for micro_batch in self.local_micro_batches(policy, mini_batch, algorithm):
            micro_weights = [weights[row] if micro_batch.counts else 0.0 for row in micro_batch.rows]
            loss, sums = self._micro_batch_loss(
                policy, mini_batch, micro_batch, micro_weights, scores, algorithm, batch_loss
            )
            with deterministic_backward():
                backward(loss)
            totals = merge_loss_totals(
                [totals, {name: value.item() if micro_batch.counts else 0.0 for name, value in sums.items()}]
            )
        return totals

    def compute_output_gradients(
        self, mini_batch: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, current: Scores
    ) -> list[Tensor]:
        """For each sample [2, T]: the derivatives of the loss by its log-probabilities and by its entropies.

        current: the policy's own scores, with a row for each sample. A step function may have changed `scores`.
        """
        weights = loss_aggregation_weights(
            mini_batch.kept_lengths, mini_batch.all_lengths, algorithm, self._max_response_length
        )
        logprobs, entropies = (self._padded(rows).requires_grad_() for rows in (current.logprobs, current.entropies))
        mask = self._padded([torch.ones(length) for length in mini_batch.kept_lengths])
        with _seed_rng_from_batch(mini_batch):
            loss, _ = self._loss_from_outputs(
                mini_batch.samples, (logprobs, entropies, mask), weights, scores, algorithm
            )
        gradients = torch.stack(torch.autograd.grad(loss, (logprobs, entropies)), dim=1).cpu()
        return [row[:, :length] for row, length in zip(gradients, mini_batch.kept_lengths, strict=True)]

    def iter_weighted_output_sums(
        self, policy: PreTrainedModel, rollouts: Sequence[Rollout], weights: Sequence[Sequence[Tensor]]
    ) -> Iterator[tuple[int, Tensor]]:
        """Sums of log-probabilities and entropies, for several sets of weights like `compute_output_gradients`, with
        one forward pass.

        Yields a set's number and its sum over one micro-batch. Call ``backward(retain_graph=True)`` on each at once.
        """
        for micro_batch in self._split_rollouts_for_rank(policy, rollouts):
            batch = collate_for_model(policy, [rollouts[row] for row in micro_batch.rows], self._device)
            with self._autocast:
                hidden = response_hidden_states(policy, batch)
            for index, weight_set in enumerate(weights):
                with self._autocast:
                    chunk = self._config.logit_chunk_tokens
                    temperature = self._temperature
                    outputs = score_hidden_states(
                        policy, hidden, batch, chunk, entropy_grad=True, temperature=temperature
                    )
                yield (
                    index,
                    (torch.stack(outputs, dim=2) * self._padded([weight_set[row].T for row in micro_batch.rows])).sum(),
                )

    def local_micro_batches(
        self, policy: PreTrainedModel, mini_batch: MiniBatch, algorithm: AlgorithmConfig
    ) -> list[MicroBatch]:
        """This rank's micro-batches of `mini_batch`, in the order of their passes.

        Both responses of a DPO pair stay together.
        """
        rows = find_rows_with_gradient(mini_batch.samples, algorithm)
        if algorithm.objective is Objective.dpo:
            lengths = [mini_batch.samples[row].num_tokens for row in rows]
            budget, padded = self._config.micro_batch_tokens, not uses_packed_sequences(policy)
            return distribute_preference_pairs(lengths, budget, self._ranks, padded)[self._rank]
        micro_batches = self._split_rollouts_for_rank(policy, [mini_batch.samples[row].rollout for row in rows])
        return [
            replace(micro_batch, rows=tuple(rows[index] for index in micro_batch.rows)) for micro_batch in micro_batches
        ]

    def _split_rollouts_for_rank(self, policy: PreTrainedModel, rollouts: Sequence[Rollout]) -> list[MicroBatch]:
        budget = self._config.micro_batch_tokens
        if uses_prefix_tree(policy):
            copy_weight = self._compute_copy_weight(policy)
            return distribute_prompt_groups(rollouts, budget, self._ranks, copy_weight)[self._rank]
        lengths = [num_tokens(rollout) for rollout in rollouts]
        return distribute_micro_batches(lengths, budget, self._ranks, padded=not uses_packed_sequences(policy))[
            self._rank
        ]

    def _compute_copy_weight(self, policy: PreTrainedModel) -> float:
        compute = get_compute_dtype(self._config, self._device).itemsize
        precision = Precision(compute, policy.dtype.itemsize, get_lora_rank(policy))
        shape = parse_decoder_shape(policy.config.to_dict())
        return estimate_stored_bytes(shape, self._config, precision, is_tree=True).copy_weight

    def _micro_batch_loss(
        self,
        policy: PreTrainedModel,
        mini_batch: MiniBatch,
        micro_batch: MicroBatch,
        weights: Sequence[float],
        scores: Scores,
        algorithm: AlgorithmConfig,
        batch_loss: TokenLossesAndGradients | None,
    ) -> tuple[Tensor, dict[str, Tensor]]:
        """One micro-batch's share of the mini-batch's loss and sums."""
        samples = [mini_batch.samples[row] for row in micro_batch.rows]
        batch = collate_for_model(policy, [sample.rollout for sample in samples], self._device)
        with self._autocast:
            logprobs, entropies = self._forward(
                policy, batch, self._config.logit_chunk_tokens, entropy_grad=algorithm.entropy_coeff > 0
            )
        logprobs = logprobs.view_as(logprobs)  # DeepSpeed takes any derivative by its own output for a backward pass
        custom = None if batch_loss is None else batch_loss.terms(micro_batch.rows, logprobs)
        loss, sums = self._loss_from_outputs(
            samples, (logprobs, entropies, batch.mask.float()), weights, scores, algorithm, custom
        )
        if micro_batch.counts:
            kl_loss = algorithm.kl_loss_coef * sums["kl"] if algorithm.kl_loss_coef else None
            self.token_weights.watch(micro_batch.rows, logprobs, loss, kl_loss)
        return loss, {name: value.detach() for name, value in sums.items()}

    def _loss_from_outputs(
        self,
        samples: Sequence[TrainingSample],
        outputs: tuple[Tensor, Tensor, Tensor],
        weights: Sequence[float],
        scores: Scores,
        algorithm: AlgorithmConfig,
        custom: CustomLossTerms | None = None,
    ) -> tuple[Tensor, dict[str, Tensor]]:
        """Computes the loss of these samples, and the sums for metrics.

        `outputs` are the policy's log-probabilities, its entropies and the response mask, [B, T] each.
        """
        logprobs, entropies, mask = outputs
        old_logprobs = self._stored_or_current_logprobs(scores.logprobs, samples, logprobs)
        references = self._stored_or_current_logprobs(scores.ref_logprobs, samples, logprobs)
        advantages = self._stack_advantages(samples)
        terms = compute_token_losses(logprobs, old_logprobs, references, advantages, mask, algorithm, custom)
        weight = mask * torch.tensor(weights, device=self._device)[:, None]
        policy = terms.policy
        importance = self._importance_weights(samples, old_logprobs, algorithm)
        if importance is not None:
            policy = importance * policy
        policy_loss, kl_loss, entropy = ((weight * term).sum() for term in (policy, terms.kl, entropies))
        pair_sums: dict[str, Tensor] = {}
        if algorithm.dpo_beta is not None:
            losses, margins = compute_dpo_loss(logprobs, references, advantages, mask, algorithm.dpo_beta)
            policy_loss = (weight[:, 0].view(-1, 2).sum(1) * losses).sum()  # 1 / pairs, the sum of the pair's rows
            pair_sums = {
                "margin": margins.sum(),
                "won": preference_accuracies(margins).sum(),
                "pairs": torch.ones_like(margins).sum(),
            }
        loss = policy_loss + algorithm.kl_loss_coef * kl_loss - algorithm.entropy_coeff * entropy
        sums = {
            "policy": policy_loss,
            "kl": kl_loss,
            "entropy": entropy,
            "old_minus_new": -(terms.log_ratio * mask).sum(),
            "clipped": (terms.clipped * mask).sum(),
            "tokens": mask.sum(),
            "passed": mask.sum(),
            "highest": (terms.log_ratio * mask).max(),
            "lowest": (terms.log_ratio * mask).min(),
            **pair_sums,
            **terms.custom,
        }
        if importance is not None and algorithm.tis_clip is not None:
            sums["truncated"] = ((importance >= algorithm.tis_clip) * mask).sum()
        return loss, sums

    @torch.no_grad()
    def _compute_mini_batch_loss(
        self,
        policy: PreTrainedModel,
        mini_batch: MiniBatch,
        weights: Sequence[float],
        scores: Scores,
        algorithm: AlgorithmConfig,
    ) -> TokenLossesAndGradients:
        """The custom loss over the whole mini-batch, equal on all ranks.

        Each rank first scores its share in one pass.
        """
        local_logprobs: dict[int, Tensor] = {}
        for micro_batch in self.local_micro_batches(policy, mini_batch, algorithm):
            batch = collate_for_model(
                policy, [mini_batch.samples[row].rollout for row in micro_batch.rows], self._device
            )
            with self._autocast:
                logprobs, _ = self._forward(policy, batch, self._config.logit_chunk_tokens)
            if micro_batch.counts:
                padded_rows = zip(micro_batch.rows, logprobs.cpu(), batch.mask.cpu(), strict=True)
                local_logprobs |= {row: padded_row[mask] for row, padded_row, mask in padded_rows}
        all_logprobs = {row: padded_row for share in self._gather(local_logprobs) for row, padded_row in share.items()}
        samples = mini_batch.samples
        mask = self._padded([torch.ones(len(all_logprobs[row])) for row in range(len(samples))])
        advantages = self._stack_advantages(samples)
        inputs = LossInputs(
            self._padded([all_logprobs[row] for row in range(len(samples))]),
            self._padded([scores.logprobs[sample.index] for sample in samples]),
            self._padded([scores.ref_logprobs[sample.index] for sample in samples]),
            (advantages if advantages.dim() == 2 else advantages[:, None]) * mask,
            mask,
        )
        weight = mask * torch.tensor(weights, device=self._device)[:, None]
        importance = self._importance_weights(samples, inputs.old_logprobs, algorithm)
        return compute_mini_batch_loss(
            mini_batch, inputs, weight if importance is None else weight * importance, algorithm
        )

    @staticmethod
    def _totals_of_skipped_samples(
        mini_batch: MiniBatch, weights: Sequence[float], scores: Scores, algorithm: AlgorithmConfig
    ) -> dict[str, float]:
        """The totals of samples that need no pass, from their scores.

        They have no ratio, and count as tokens that are not clipped.
        """
        sums: dict[str, float] = {}
        gradient_rows = set(find_rows_with_gradient(mini_batch.samples, algorithm))
        for row, sample in enumerate(mini_batch.samples):
            if row in gradient_rows:
                continue
            index, rollout = sample.index, sample.rollout
            logprobs = scores.logprobs[index]
            sample_totals: dict[str, float] = {}
            if is_scored(scores.ref_logprobs[index]):
                kl = estimate_token_kl(logprobs, scores.ref_logprobs[index], algorithm.kl_loss_type)
                sample_totals["kl"] = weights[row] * kl.sum().item()
            sample_totals["entropy"] = weights[row] * scores.entropies[index].sum().item()
            sample_totals["tokens"] = len(rollout.response_ids)
            if algorithm.tis_clip is not None and is_scored(logprobs):
                importance = truncated_importance_weights(logprobs, torch.tensor(rollout.logprobs), algorithm.tis_clip)
                sample_totals["truncated"] = (importance >= algorithm.tis_clip).sum().item()
            if algorithm.loss is not None:
                old_logprobs = logprobs[None]
                reference = scores.ref_logprobs[index][None]
                inputs = LossInputs(
                    old_logprobs, old_logprobs, reference, torch.zeros_like(old_logprobs), torch.ones_like(old_logprobs)
                )
                sample_totals |= {
                    name: total.item() for name, total in compute_custom_loss(inputs, algorithm).totals.items()
                }
            for name, value in sample_totals.items():
                sums[name] = sums.get(name, 0.0) + value
        return sums

    def _stored_or_current_logprobs(
        self, scored: Sequence[Tensor], samples: Sequence[TrainingSample], current: Tensor
    ) -> Tensor:
        """The samples' rows of `scored`, [B, T]. Where one was left out, the policy's `current` values take its place.

        In a step's first update these are the old log-probabilities. Elsewhere the loss does not depend on them.
        """
        rows = [scored[sample.index] for sample in samples]
        if all(map(is_scored, rows)):
            return self._padded(rows)
        width = current.shape[1]
        stored = self._padded([row if is_scored(row) else torch.zeros(width) for row in rows])
        is_stored = torch.tensor([is_scored(row) for row in rows], device=self._device)
        return torch.where(is_stored[:, None], stored, current.detach())

    def _importance_weights(
        self, samples: Sequence[TrainingSample], old_logprobs: Tensor, algorithm: AlgorithmConfig
    ) -> Tensor | None:
        """The importance weights [B, T]; None if truncated importance sampling is off."""
        if algorithm.tis_clip is None:
            return None
        sampler = self._padded([torch.tensor(sample.rollout.logprobs) for sample in samples])
        return truncated_importance_weights(old_logprobs, sampler, algorithm.tis_clip)

    def _stack_advantages(self, samples: Sequence[TrainingSample]) -> Tensor:
        """The advantages: [B], one per response, or [B, T], one per token, if any sample has those."""
        if all(sample.tokens is None for sample in samples):
            return torch.tensor([sample.advantage for sample in samples], device=self._device)
        return self._padded(
            [
                torch.full((len(sample.rollout.response_ids),), sample.advantage)
                if sample.tokens is None
                else sample.tokens.advantages
                for sample in samples
            ]
        )

    def _padded(self, rows: Sequence[Tensor]) -> Tensor:
        return torch.nn.utils.rnn.pad_sequence(list(rows), batch_first=True).to(self._device)


def _select_rows_or_empty(by_row: Mapping[int, Tensor], rows: Sequence[int]) -> list[Tensor]:
    return [by_row[row] if row in by_row else torch.empty(0) for row in rows]


def num_tokens(rollout: Rollout) -> int:
    return rollout.num_tokens


# --- whole loss -------------------------------------------------------------------------------------------------------
# Custom losses that compare responses (`trainer.algorithm.compares_responses`), computed over a whole mini-batch.
#
# Such a loss L depends on all log-probabilities of the mini-batch. A pass without gradients computes these first. From
# them follows the slope dL/dlogp of each token, without the model. In the normal passes each token's term is its loss
# plus slope * (logp - its value). So the gradient is that of L, however the mini-batch is split into micro-batches and
# over ranks.


MIN_WEIGHT = 1e-30  # smallest weight to divide by


@dataclass(frozen=True, slots=True)
class TokenLossesAndGradients:
    """The losses and slopes of each response's tokens in a mini-batch, [T] each, and the `totals` for metrics."""

    losses: Sequence[Tensor]
    slopes: Sequence[Tensor]
    totals: Mapping[str, float]

    def terms(self, rows: Sequence[int], logprobs: Tensor) -> CustomLossTerms:
        """The terms of the responses `rows`. Their `logprobs` [B, T] must have a gradient."""
        losses, slopes = (
            pad_sequence([values[row] for row in rows], batch_first=True).to(logprobs.device)
            for values in (self.losses, self.slopes)
        )
        return CustomLossTerms(losses + slopes * (logprobs - logprobs.detach()), {})


def loss_compares_responses(algorithm: AlgorithmConfig) -> bool:
    """Whether the algorithm's loss is custom and compares responses."""
    return algorithm.loss is not None and load_loss_function(algorithm).compares_responses


@contextmanager
def _seed_rng_from_batch(mini_batch: MiniBatch) -> Iterator[None]:
    drawn = [
        (sample.rollout.problem.id, sample.rollout.sample_index, sample.num_tokens) for sample in mini_batch.samples
    ]
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(zlib.crc32(repr(drawn).encode()))
        yield


def compute_mini_batch_loss(
    mini_batch: MiniBatch, inputs: LossInputs, weights: Tensor, algorithm: AlgorithmConfig
) -> TokenLossesAndGradients:
    """The loss of all responses in `mini_batch`. `weights` [N, T] are those of their tokens in the sum.

    Random numbers in the function depend only on the mini-batch, so they are the same on each rank and after resuming.
    """
    logprobs = inputs.logprobs.detach().requires_grad_()
    leaf_inputs = LossInputs(logprobs, inputs.old_logprobs, inputs.ref_logprobs, inputs.advantages, inputs.mask)
    with torch.enable_grad(), _seed_rng_from_batch(mini_batch):
        terms = compute_custom_loss(leaf_inputs, algorithm)
        (slopes,) = torch.autograd.grad((weights * terms.loss).sum(), logprobs)
    lengths = [len(sample.rollout.response_ids) for sample in mini_batch.samples]
    by_weight = slopes / weights.clamp(min=MIN_WEIGHT)
    return TokenLossesAndGradients(
        [row[:length] for row, length in zip(terms.loss.detach(), lengths, strict=True)],
        [row[:length] for row, length in zip(by_weight, lengths, strict=True)],
        {name: value.item() for name, value in terms.totals.items()},
    )
