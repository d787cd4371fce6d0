"""Forward and backward passes over micro-batches, which all engines share."""

from __future__ import annotations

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

from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.custom_functions import loss_function
from minrl.trainer.algorithm.custom_loss import CustomTerms, custom_terms
from minrl.trainer.algorithm.loss import (
    kl_terms,
    preference_terms,
    sampler_correction,
    token_terms,
    token_weights,
    wins,
)
from minrl.trainer.algorithm.mini_batches import MiniBatch, Sample, with_gradient
from minrl.trainer.config import AlgorithmConfig, EngineConfig
from minrl.trainer.config.choices import Objective
from minrl.trainer.config.device import same_bits_backward
from minrl.trainer.engines.update_metrics import joined
from minrl.trainer.models.attention import compute_dtype, takes_packed, takes_shared
from minrl.trainer.models.collate import TokenBatch, collate_for
from minrl.trainer.models.logprobs import logprobs_alone, logprobs_and_entropies, of_states, response_states
from minrl.trainer.models.lora import adapters_off
from minrl.trainer.models.packing import MicroBatch, deal, pack_pairs
from minrl.trainer.models.prompt_sharing import deal_shared
from minrl.trainer.rollout import Rollout, Scores, Scoring, is_scored

CHECKED = 16  # the policy scores one in this many of the responses whose log-probabilities the generator has returned


def autocast(config: EngineConfig, device: torch.device) -> torch.autocast:
    """Uses bfloat16 if the configuration asks for it, or sets no type and the device is a GPU."""
    return torch.autocast(device.type, dtype=torch.bfloat16, enabled=compute_dtype(config, device) is torch.bfloat16)


class Passes:
    """Scores and differentiates on `device`, in micro-batches of at most `config.micro_batch_tokens` tokens.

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
        self._rank, self._ranks = rank, ranks
        self._forward = forward if temperature == 1 else partial(forward, temperature=temperature)
        self._temperature = temperature
        self._gather = gather
        self._max_response_length = max_response_length
        self._device = device
        self._autocast = autocast(config, device)

    @torch.no_grad()
    def score(
        self,
        policy: PreTrainedModel,
        reference: PreTrainedModel | None,
        rollouts: Sequence[Rollout],
        models: Scoring = Scoring.both,
    ) -> tuple[list[int], Scores]:
        """This rank's share of the rows of `rollouts`, ascending, with the scores by policy and reference.

        Without a `reference`, the policy with its adapters off takes its place. The generator's log-probabilities are
        used if it returned any. The policy then scores only one response in `CHECKED`, for `check_sync`.
        """
        with_scores = [row for row, rollout in enumerate(rollouts) if rollout.entropies is not None]
        checked = -(-len(with_scores) // CHECKED)  # rounded up
        taken = frozenset(with_scores[checked:])
        logprobs = {row: torch.tensor(rollouts[row].logprobs) for row in taken}
        entropies = {row: torch.tensor(rollouts[row].entropies) for row in taken}
        references: dict[int, Tensor] = {}
        own: list[int] = []
        for rows in ([row for row in range(len(rollouts)) if row not in taken], sorted(taken)):
            for micro in self._share(policy, [rollouts[row] for row in rows]):
                asked = [rows[place] for place in micro.rows]
                batch = collate_for(policy, [rollouts[row] for row in asked], self._device)
                lines: list[tuple[dict[int, Tensor], Tensor]] = []
                with self._autocast:
                    if Scoring.policy in models and asked[0] not in taken:
                        both = self._forward(policy, batch, self._config.logit_chunk_tokens)
                        lines += zip((logprobs, entropies), both, strict=True)
                    if Scoring.reference in models:
                        lines.append((references, self._refer(policy, reference, batch)))
                if not micro.counts:
                    continue
                own += asked
                for into, values in lines:
                    for row, line, mask in zip(asked, values.cpu(), batch.mask.cpu(), strict=True):
                        into[row] = line[mask]
        own.sort()
        return own, Scores(_rows(logprobs, own), _rows(entropies, own), _rows(references, own), told=taken)

    def score_alone(self, model: PreTrainedModel, rollouts: Sequence[Rollout]) -> tuple[list[Tensor], list[Tensor]]:
        """The log-probabilities and entropies of all `rollouts` under one model, for a single rank."""
        rows = self.score_share(model, rollouts)
        return [rows[row][0] for row in sorted(rows)], [rows[row][1] for row in sorted(rows)]

    @torch.no_grad()
    def score_share(self, model: PreTrainedModel, rollouts: Sequence[Rollout]) -> dict[int, tuple[Tensor, Tensor]]:
        """The same for this rank's share, by row. The model must be complete on each rank."""
        rows: dict[int, tuple[Tensor, Tensor]] = {}
        for micro in self._share(model, rollouts):
            if not micro.counts:
                continue
            batch = collate_for(model, [rollouts[row] for row in micro.rows], self._device)
            with self._autocast:
                logprobs, entropies = self._forward(model, batch, self._config.logit_chunk_tokens)
            lines = zip(micro.rows, logprobs.cpu(), entropies.cpu(), batch.mask.cpu(), strict=True)
            rows |= {row: (chosen[mask], entropy[mask]) for row, chosen, entropy, mask in lines}
        return rows

    def _refer(self, policy: PreTrainedModel, reference: PreTrainedModel | None, batch: TokenBatch) -> Tensor:
        if reference is not None:
            return logprobs_alone(reference, batch, self._config.logit_chunk_tokens, self._temperature)
        with adapters_off(policy):
            return self._forward(policy, batch, self._config.logit_chunk_tokens)[0]

    def differentiate(
        self,
        policy: PreTrainedModel,
        mini: MiniBatch,
        scores: Scores,
        algorithm: AlgorithmConfig,
        backward: Callable[[Tensor], None],
    ) -> dict[str, float]:
        """Calls `backward` on the loss of each micro-batch in this rank's share. Returns the share's totals.

        The losses of all micro-batches on all ranks add up to the mini-batch's loss, because their weights contain its
        denominator. `joined` combines the totals of the shares for `actor_metrics`. Samples without a gradient
        (`with_gradient`) need no pass, and rank 0 adds their totals from the scores.
        """
        weights = token_weights(mini.kept_lengths, mini.all_lengths, algorithm, self._max_response_length)
        totals = self._spared(mini, weights, scores, algorithm) if self._rank == 0 else {}
        whole = self._whole(policy, mini, weights, scores, algorithm) if is_whole(algorithm) else None
        if whole is not None and self._rank == 0:
            totals = joined([totals, whole.totals])
        for micro in self.share(policy, mini, algorithm):
            used = [weights[row] if micro.counts else 0.0 for row in micro.rows]
            loss, sums = self._loss(policy, mini, micro, used, scores, algorithm, whole)
            with same_bits_backward():
                backward(loss)
            totals = joined([totals, {name: value.item() if micro.counts else 0.0 for name, value in sums.items()}])
        return totals

    def slopes(self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, current: Scores) -> list[Tensor]:
        """For each sample [2, T]: the derivatives of the loss by its log-probabilities and by its entropies.

        current: the policy's own scores, with a row for each sample. A step function may have changed `scores`.
        """
        weights = token_weights(mini.kept_lengths, mini.all_lengths, algorithm, self._max_response_length)
        logprobs, entropies = (self._padded(rows).requires_grad_() for rows in (current.logprobs, current.entropies))
        mask = self._padded([torch.ones(length) for length in mini.kept_lengths])
        with _seeded_by(mini):
            loss, _ = self._loss_of(mini.samples, (logprobs, entropies, mask), weights, scores, algorithm)
        both = torch.stack(torch.autograd.grad(loss, (logprobs, entropies)), dim=1).cpu()
        return [row[:, :length] for row, length in zip(both, mini.kept_lengths, strict=True)]

    def weighted_sums(
        self, policy: PreTrainedModel, rollouts: Sequence[Rollout], weights: Sequence[Sequence[Tensor]]
    ) -> Iterator[tuple[int, Tensor]]:
        """Sums of log-probabilities and entropies, for several sets of weights like `slopes`, with one forward pass.

        Yields a set's number and its sum over one micro-batch. Call ``backward(retain_graph=True)`` on each at once.
        """
        for micro in self._share(policy, rollouts):
            batch = collate_for(policy, [rollouts[row] for row in micro.rows], self._device)
            with self._autocast:
                hidden = response_states(policy, batch)
            for number, own in enumerate(weights):
                with self._autocast:
                    chunk = self._config.logit_chunk_tokens
                    temperature = self._temperature
                    both = of_states(policy, hidden, batch, chunk, entropy_grad=True, temperature=temperature)
                yield number, (torch.stack(both, dim=2) * self._padded([own[row].T for row in micro.rows])).sum()

    def share(self, policy: PreTrainedModel, mini: MiniBatch, algorithm: AlgorithmConfig) -> list[MicroBatch]:
        """This rank's micro-batches of `mini`, in the order of their passes.

        Both responses of a DPO pair stay together.
        """
        rows = with_gradient(mini.samples, algorithm)
        if algorithm.objective is Objective.dpo:
            lengths = [mini.samples[row].num_tokens for row in rows]
            packed = pack_pairs(lengths, self._config.micro_batch_tokens, padded=not takes_packed(policy))
            return [MicroBatch(tuple(places)) for places in packed]
        dealt = self._share(policy, [mini.samples[row].rollout for row in rows])
        return [replace(micro, rows=tuple(rows[place] for place in micro.rows)) for micro in dealt]

    def _share(self, policy: PreTrainedModel, rollouts: Sequence[Rollout]) -> list[MicroBatch]:
        budget = self._config.micro_batch_tokens
        if takes_shared(policy):
            return deal_shared(rollouts, budget, self._ranks)[self._rank]
        lengths = [num_tokens(rollout) for rollout in rollouts]
        return deal(lengths, budget, self._ranks, padded=not takes_packed(policy))[self._rank]

    def _loss(
        self,
        policy: PreTrainedModel,
        mini: MiniBatch,
        micro: MicroBatch,
        weights: Sequence[float],
        scores: Scores,
        algorithm: AlgorithmConfig,
        whole: WholeLoss | None,
    ) -> tuple[Tensor, dict[str, Tensor]]:
        """One micro-batch's share of the mini-batch's loss and sums."""
        samples = [mini.samples[row] for row in micro.rows]
        batch = collate_for(policy, [sample.rollout for sample in samples], self._device)
        with self._autocast:
            logprobs, entropies = self._forward(
                policy, batch, self._config.logit_chunk_tokens, entropy_grad=algorithm.entropy_coeff > 0
            )
        custom = None if whole is None else whole.terms(micro.rows, logprobs)
        return self._loss_of(samples, (logprobs, entropies, batch.mask.float()), weights, scores, algorithm, custom)

    def _loss_of(
        self,
        samples: Sequence[Sample],
        outputs: tuple[Tensor, Tensor, Tensor],
        weights: Sequence[float],
        scores: Scores,
        algorithm: AlgorithmConfig,
        custom: CustomTerms | None = None,
    ) -> tuple[Tensor, dict[str, Tensor]]:
        """outputs: the policy's log-probabilities and entropies of these samples, and their mask, [B, T] each."""
        logprobs, entropies, mask = outputs
        old = self._scored_or_own(scores.logprobs, samples, logprobs)
        references = self._scored_or_own(scores.ref_logprobs, samples, logprobs)
        advantages = self._advantages(samples)
        terms = token_terms(logprobs, old, references, advantages, mask, algorithm, custom)
        weight = mask * torch.tensor(weights, device=self._device)[:, None]
        policy = terms.policy
        importance = self._importance(samples, old, algorithm)
        if importance is not None:
            policy = importance * policy
        policy_loss, kl_loss, entropy = ((weight * term).sum() for term in (policy, terms.kl, entropies))
        pair_sums: dict[str, Tensor] = {}
        if algorithm.dpo_beta is not None:
            losses, margins = preference_terms(logprobs, references, advantages, mask, algorithm.dpo_beta)
            policy_loss = (weight[:, 0].view(-1, 2).sum(1) * losses).sum()  # 1 / pairs, the sum of the pair's rows
            pair_sums = {"margin": margins.sum(), "won": wins(margins).sum(), "pairs": torch.ones_like(margins).sum()}
        loss = policy_loss + algorithm.kl_loss_coef * kl_loss - algorithm.entropy_coeff * entropy
        sums = {
            "policy": policy_loss.detach(),
            "kl": kl_loss.detach(),
            "entropy": entropy.detach(),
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
    def _whole(
        self,
        policy: PreTrainedModel,
        mini: MiniBatch,
        weights: Sequence[float],
        scores: Scores,
        algorithm: AlgorithmConfig,
    ) -> WholeLoss:
        """The custom loss over the whole mini-batch, equal on all ranks.

        Each rank first scores its share in one pass.
        """
        own: dict[int, Tensor] = {}
        for micro in self.share(policy, mini, algorithm):
            batch = collate_for(policy, [mini.samples[row].rollout for row in micro.rows], self._device)
            with self._autocast:
                logprobs, _ = self._forward(policy, batch, self._config.logit_chunk_tokens)
            if micro.counts:
                lines = zip(micro.rows, logprobs.cpu(), batch.mask.cpu(), strict=True)
                own |= {row: line[mask] for row, line, mask in lines}
        found = {row: line for share in self._gather(own) for row, line in share.items()}
        samples = mini.samples
        mask = self._padded([torch.ones(len(found[row])) for row in range(len(samples))])
        advantages = self._advantages(samples)
        inputs = LossInputs(
            self._padded([found[row] for row in range(len(samples))]),
            self._padded([scores.logprobs[sample.index] for sample in samples]),
            self._padded([scores.ref_logprobs[sample.index] for sample in samples]),
            (advantages if advantages.dim() == 2 else advantages[:, None]) * mask,
            mask,
        )
        weight = mask * torch.tensor(weights, device=self._device)[:, None]
        importance = self._importance(samples, inputs.old_logprobs, algorithm)
        return whole_loss(mini, inputs, weight if importance is None else weight * importance, algorithm)

    @staticmethod
    def _spared(
        mini: MiniBatch, weights: Sequence[float], scores: Scores, algorithm: AlgorithmConfig
    ) -> dict[str, float]:
        """The totals of samples that need no pass, from their scores.

        They have no ratio, and count as tokens that are not clipped.
        """
        sums: dict[str, float] = {}
        run = set(with_gradient(mini.samples, algorithm))
        for row, sample in enumerate(mini.samples):
            if row in run:
                continue
            index, rollout = sample.index, sample.rollout
            logprobs = scores.logprobs[index]
            found: dict[str, float] = {}
            if is_scored(scores.ref_logprobs[index]):
                kl = kl_terms(logprobs, scores.ref_logprobs[index], algorithm.kl_loss_type)
                found["kl"] = weights[row] * kl.sum().item()
            found["entropy"] = weights[row] * scores.entropies[index].sum().item()
            found["tokens"] = len(rollout.response_ids)
            if algorithm.tis_clip is not None and is_scored(logprobs):
                importance = sampler_correction(logprobs, torch.tensor(rollout.logprobs), algorithm.tis_clip)
                found["truncated"] = (importance >= algorithm.tis_clip).sum().item()
            if algorithm.loss is not None:
                old = logprobs[None]
                reference = scores.ref_logprobs[index][None]
                inputs = LossInputs(old, old, reference, torch.zeros_like(old), torch.ones_like(old))
                found |= {name: total.item() for name, total in custom_terms(inputs, algorithm).totals.items()}
            for name, value in found.items():
                sums[name] = sums.get(name, 0.0) + value
        return sums

    def _scored_or_own(self, scored: Sequence[Tensor], samples: Sequence[Sample], own: Tensor) -> Tensor:
        """The samples' rows of `scored`, [B, T]. Where one was left out, the policy's `own` values take its place.

        In a step's first update these are the old log-probabilities. Elsewhere the loss does not depend on them.
        """
        rows = [scored[sample.index] for sample in samples]
        if all(map(is_scored, rows)):
            return self._padded(rows)
        width = own.shape[1]
        given = self._padded([row if is_scored(row) else torch.zeros(width) for row in rows])
        is_given = torch.tensor([is_scored(row) for row in rows], device=self._device)
        return torch.where(is_given[:, None], given, own.detach())

    def _importance(self, samples: Sequence[Sample], old: Tensor, algorithm: AlgorithmConfig) -> Tensor | None:
        """The importance weights [B, T]; None if truncated importance sampling is off."""
        if algorithm.tis_clip is None:
            return None
        sampler = self._padded([torch.tensor(sample.rollout.logprobs) for sample in samples])
        return sampler_correction(old, sampler, algorithm.tis_clip)

    def _advantages(self, samples: Sequence[Sample]) -> Tensor:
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


def _rows(found: Mapping[int, Tensor], rows: Sequence[int]) -> list[Tensor]:
    return [found[row] if row in found else torch.empty(0) for row in rows]


def num_tokens(rollout: Rollout) -> int:
    return rollout.num_tokens


# --- whole loss -------------------------------------------------------------------------------------------------------
# Custom losses that compare responses (`trainer.algorithm.compares_responses`), computed over a whole mini-batch.
#
# Such a loss L depends on all log-probabilities of the mini-batch. A pass without gradients computes these first. From
# them follows the slope dL/dlogp of each token, without the model. In the normal passes each token's term is its loss
# plus slope * (logp - its value). So the gradient is that of L, however the mini-batch is split into micro-batches and
# over ranks.


SMALLEST = 1e-30  # smallest weight to divide by


@dataclass(frozen=True, slots=True)
class WholeLoss:
    """The losses and slopes of each response's tokens in a mini-batch, [T] each, and the `totals` for metrics."""

    losses: Sequence[Tensor]
    slopes: Sequence[Tensor]
    totals: Mapping[str, float]

    def terms(self, rows: Sequence[int], logprobs: Tensor) -> CustomTerms:
        """The terms of the responses `rows`. Their `logprobs` [B, T] must have a gradient."""
        losses, slopes = (
            pad_sequence([values[row] for row in rows], batch_first=True).to(logprobs.device)
            for values in (self.losses, self.slopes)
        )
        return CustomTerms(losses + slopes * (logprobs - logprobs.detach()), {})


def is_whole(algorithm: AlgorithmConfig) -> bool:
    """Whether the algorithm's loss is custom and compares responses."""
    return algorithm.loss is not None and loss_function(algorithm).compares_responses


@contextmanager
def _seeded_by(mini: MiniBatch) -> Iterator[None]:
    drawn = [(each.rollout.problem.id, each.rollout.sample_index, each.num_tokens) for each in mini.samples]
    with torch.random.fork_rng(devices=[]):
        torch.manual_seed(zlib.crc32(repr(drawn).encode()))
        yield


def whole_loss(mini: MiniBatch, inputs: LossInputs, weights: Tensor, algorithm: AlgorithmConfig) -> WholeLoss:
    """The loss of all responses in `mini`. `weights` [N, T] are those of their tokens in the sum.

    Random numbers in the function depend only on the mini-batch, so they are the same on each rank and after resuming.
    """
    logprobs = inputs.logprobs.detach().requires_grad_()
    given = LossInputs(logprobs, inputs.old_logprobs, inputs.ref_logprobs, inputs.advantages, inputs.mask)
    with torch.enable_grad(), _seeded_by(mini):
        terms = custom_terms(given, algorithm)
        (slopes,) = torch.autograd.grad((weights * terms.loss).sum(), logprobs)
    lengths = [len(sample.rollout.response_ids) for sample in mini.samples]
    by_weight = slopes / weights.clamp(min=SMALLEST)
    return WholeLoss(
        [row[:length] for row, length in zip(terms.loss.detach(), lengths, strict=True)],
        [row[:length] for row, length in zip(by_weight, lengths, strict=True)],
        {name: value.item() for name, value in terms.totals.items()},
    )
