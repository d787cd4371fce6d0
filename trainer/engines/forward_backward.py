"""The passes that all engines make with a policy: scoring responses, and the gradient of a mini-batch."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import torch
from torch import Tensor
from transformers import PreTrainedModel

from minrl.config import AlgorithmConfig, EngineConfig
from minrl.config.choices import Objective
from minrl.core.rollout import Rollout, Scores, Scoring
from minrl.trainer.algorithm import LossInputs
from minrl.trainer.algorithm.custom_functions import load_loss_function
from minrl.trainer.algorithm.loss import require_preference_pairs
from minrl.trainer.algorithm.mini_batches import MiniBatch, find_rows_with_gradient
from minrl.trainer.engines.passes import BatchPacker, LossAndSums, Pass, ResponseValues, flatten_values, read_totals
from minrl.trainer.engines.policy_loss import (
    build_loss_inputs,
    compute_policy_loss,
    fill_unscored_rows,
    linearize_custom_loss,
    list_loss_values,
    seed_rng_from_batch,
)
from minrl.trainer.engines.token_weights import TokenWeightRecorder
from minrl.trainer.engines.update_metrics import merge_loss_totals
from minrl.trainer.models.attention import uses_packed_sequences
from minrl.trainer.models.collate import ResponseGrid, TokenBatch
from minrl.trainer.models.head import HeadOptions
from minrl.trainer.models.logprobs import response_hidden_states, score_hidden_states, score_tokens
from minrl.trainer.models.lora import disable_adapters
from minrl.trainer.models.packing import MicroBatch, distribute_preference_pairs

SYNC_CHECK_EVERY = 16  # the policy scores one in this many of the responses that the sampler has scored exactly


class MicroBatchRunner:
    """Runs a policy's passes on `device`.

    All `ranks` processes get the same samples, and this one, number `rank`, takes its share of them. `forward` runs the
    policy, so that an engine can wrap it. `gather` sends its argument to all ranks and returns what each rank sent.
    All models are scored at the sampling `temperature`.
    """

    def __init__(
        self,
        config: EngineConfig,
        max_response_length: int,
        device: torch.device,
        rank: int = 0,
        ranks: int = 1,
        forward: Callable[[PreTrainedModel, TokenBatch, HeadOptions], tuple[Tensor, ...]] = score_tokens,
        gather: Callable[[Any], list[Any]] = lambda answer: [answer],
        temperature: float = 1.0,
    ) -> None:
        self._packer = BatchPacker(config, device, rank, ranks)
        self._forward = forward
        self._gather = gather
        self._temperature = temperature
        self._max_response_length = max_response_length
        self.token_weights = TokenWeightRecorder()  # of this rank's share in the last `forward_backward`

    def _head_options(self, with_entropies: bool = True) -> HeadOptions:
        config = self._packer.config
        return HeadOptions(config.logit_chunk_tokens, self._temperature, with_entropies, config.fused)

    def _run(self, model: PreTrainedModel, tokens: TokenBatch) -> tuple[Tensor, ...]:
        return self._forward(model, tokens, self._head_options())

    # --- scoring ------------------------------------------------------------------------------------------------------

    def score(
        self,
        policy: PreTrainedModel,
        reference: PreTrainedModel | None,
        rollouts: Sequence[Rollout],
        models: Scoring = Scoring.both,
    ) -> tuple[list[int], Scores]:
        """This rank's share of the rows of `rollouts`, ascending, with the scores by policy and reference.

        Without a `reference`, the policy with its adapters off takes its place. If the sampler has returned exact
        scores, the policy scores only one response in `SYNC_CHECK_EVERY`, for `check_sampler_sync`.
        """
        exact = [row for row, rollout in enumerate(rollouts) if rollout.entropies is not None]
        from_sampler = frozenset(exact[-(-len(exact) // SYNC_CHECK_EVERY) :])
        unscored, by_row = torch.empty(0), dict[int, tuple[Tensor, ...]]()

        def run_models(asked: Scoring, tokens: TokenBatch) -> tuple[Tensor, ...]:
            outputs = self._run(policy, tokens) if Scoring.policy in asked else ()
            return outputs + (self._run_reference(policy, reference, tokens) if Scoring.reference in asked else ())

        others = [row for row in range(len(rollouts)) if row not in from_sampler]
        for rows, asked in ((others, models), (sorted(from_sampler), models & Scoring.reference)):
            micro_batches = self._packer.split(policy, rollouts, rows)
            scored = {row: tuple[Tensor, ...]() for micro in micro_batches if micro.counts for row in micro.rows}
            if asked:
                scored = self._packer.pack(policy, rollouts, None, micro_batches).score(partial(run_models, asked))
            for row, outputs in scored.items():
                of_policy = outputs[:2] if Scoring.policy in asked else (unscored, unscored)
                if row in from_sampler:
                    of_policy = torch.tensor(rollouts[row].logprobs), torch.tensor(rollouts[row].entropies)
                by_row[row] = (*of_policy, outputs[-1] if Scoring.reference in asked else unscored)
        logprobs, entropies, references = ([by_row[row][kind] for row in sorted(by_row)] for kind in range(3))
        return sorted(by_row), Scores(logprobs, entropies, references, from_sampler=from_sampler)

    def _run_reference(
        self, policy: PreTrainedModel, reference: PreTrainedModel | None, tokens: TokenBatch
    ) -> tuple[Tensor, ...]:
        options = self._head_options(with_entropies=False)
        if reference is not None:
            return score_tokens(reference, tokens, options)
        with disable_adapters(policy):
            return self._forward(policy, tokens, options)

    def score_local_rows(self, model: PreTrainedModel, rollouts: Sequence[Rollout]) -> dict[int, tuple[Tensor, ...]]:
        """The log-probabilities and entropies, [T] each, of this rank's rows under one model."""
        return self._packer.pack(model, rollouts).score(partial(self._run, model))

    # --- gradients ----------------------------------------------------------------------------------------------------

    def forward_backward(
        self,
        policy: PreTrainedModel,
        mini: MiniBatch,
        scores: Scores,
        algorithm: AlgorithmConfig,
        backward: Callable[[Tensor], None],
    ) -> dict[str, float]:
        """Calls `backward` on the loss of each micro-batch in this rank's share. Returns the share's totals.

        The losses of all micro-batches on all ranks add up to the mini-batch's loss. `merge_loss_totals` combines the
        totals of the shares. Rank 0 adds those that belong to no pass.
        """
        values = list_loss_values(mini, scores, algorithm, self._max_response_length)
        micro_batches, run_policy = self.local_micro_batches(policy, mini, algorithm), partial(self._run, policy)
        other_sums: list[Mapping[str, Tensor]] = [self._sum_skipped_samples(mini, values, scores, algorithm)]
        if algorithm.loss is not None and load_loss_function(algorithm).compares_responses:
            share = self._packer.pack(policy, mini.rollouts, None, micro_batches).score(run_policy)
            outputs = {row: pair for each in self._gather(share) for row, pair in each.items()}
            inputs, padded = self._pad_samples(mini, values, dict(sorted(outputs.items())))
            linearized, custom_sums = linearize_custom_loss(mini, inputs, padded["weights"], algorithm)
            values = {**values, **linearized}
            other_sums.append(custom_sums)
        self.token_weights = TokenWeightRecorder()
        batch = self._packer.pack(policy, mini.rollouts, values, micro_batches)
        totals = batch.backpropagate(run_policy, partial(self._compute_pass_loss, algorithm), backward)
        return merge_loss_totals([read_totals(other_sums), totals]) if self._packer.rank == 0 else totals

    def _compute_pass_loss(
        self, algorithm: AlgorithmConfig, each: Pass, logprobs: Tensor, entropies: Tensor
    ) -> LossAndSums:
        grid, values = each.tokens.responses, each.pad_values()
        inputs = build_loss_inputs(values, grid.pad(logprobs), grid.pad(entropies), grid.mask)
        loss, sums = compute_policy_loss(inputs, values, algorithm)
        if each.counts:
            kl_loss = algorithm.kl_loss_coef * sums["kl"] if algorithm.kl_loss_coef else None
            self.token_weights.watch(each, inputs, loss, kl_loss)
        return loss, sums

    def local_micro_batches(
        self, policy: PreTrainedModel, mini: MiniBatch, algorithm: AlgorithmConfig
    ) -> list[MicroBatch]:
        """This rank's micro-batches of the samples with a gradient. Both responses of a DPO pair stay together."""
        packer = self._packer
        if algorithm.objective is not Objective.dpo:
            return packer.split(policy, mini.rollouts, find_rows_with_gradient(mini.samples, algorithm))
        require_preference_pairs([sample.advantage for sample in mini.samples])
        lengths, is_padded = [sample.num_tokens for sample in mini.samples], not uses_packed_sequences(policy)
        return distribute_preference_pairs(lengths, packer.config.micro_batch_tokens, packer.ranks, is_padded)[
            packer.rank
        ]

    @torch.no_grad()
    def _sum_skipped_samples(
        self, mini: MiniBatch, values: ResponseValues, scores: Scores, algorithm: AlgorithmConfig
    ) -> dict[str, Tensor]:
        """Samples without a gradient need no pass. They have no ratio, and count as tokens that are not clipped."""
        skipped = sorted(set(range(len(mini.samples))).difference(find_rows_with_gradient(mini.samples, algorithm)))
        if not skipped:
            return {}
        stored, lengths = scores.of_rows([mini.samples[row].index for row in skipped]), mini.kept_lengths
        outputs = (
            fill_unscored_rows(rows, [lengths[row] for row in skipped]) for rows in (stored.logprobs, stored.entropies)
        )
        inputs, padded = self._pad_samples(mini, values, dict(zip(skipped, zip(*outputs, strict=True), strict=True)))
        _, sums = compute_policy_loss(inputs, padded, algorithm)
        return {name: value for name, value in sums.items() if name not in ("policy", "passed", "clipped")}

    def _pad_samples(
        self, mini: MiniBatch, values: ResponseValues, outputs: Mapping[int, Sequence[Tensor]]
    ) -> tuple[LossInputs, dict[str, Tensor]]:
        """The inputs of the loss without a pass. outputs: known log-probabilities and entropies, by row."""
        device, rollouts = self._packer.device, mini.rollouts
        grid = ResponseGrid.of([rollouts[row] for row in outputs], device)
        padded = {
            name: grid.pad(flat) for name, flat in flatten_values(values, rollouts, list(outputs), device).items()
        }
        logprobs, entropies = (
            grid.pad(torch.cat(rows).to(device)).requires_grad_() for rows in zip(*outputs.values(), strict=True)
        )
        return build_loss_inputs(padded, logprobs, entropies, grid.mask), padded

    def compute_output_gradients(
        self, mini: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, current: Scores
    ) -> list[Tensor]:
        """For each sample [2, T]: the derivatives of the loss by its log-probabilities and by its entropies.

        current: the policy's own scores, with a row for each sample. A step function may have changed `scores`.
        """
        values = list_loss_values(mini, scores, algorithm, self._max_response_length)
        outputs = dict(enumerate(zip(current.logprobs, current.entropies, strict=True)))
        inputs, padded = self._pad_samples(mini, values, outputs)
        with seed_rng_from_batch(mini):
            loss, _ = compute_policy_loss(inputs, padded, algorithm)
        gradients = torch.autograd.grad(loss, (inputs.logprobs, inputs.entropies), materialize_grads=True)
        rows = torch.stack(gradients, dim=1).cpu()
        return [row[:, :length] for row, length in zip(rows, mini.kept_lengths, strict=True)]

    def iter_weighted_output_sums(
        self, policy: PreTrainedModel, rollouts: Sequence[Rollout], weights: Sequence[Sequence[Tensor]]
    ) -> Iterator[tuple[int, Tensor]]:
        """Sums of the outputs, for several sets of weights like `compute_output_gradients`, with one forward pass.

        Yields a set's number and its sum over one micro-batch. Call ``backward(retain_graph=True)`` on each at once.
        """
        batch = self._packer.pack(policy, rollouts)
        for each, (hidden,) in batch.iter_passes(lambda tokens: (response_hidden_states(policy, tokens),)):
            for index, by_row in enumerate(weights):
                with batch.autocast:
                    outputs = torch.stack(score_hidden_states(policy, hidden, each.tokens, self._head_options()))
                yield index, (outputs * torch.cat([by_row[row] for row in each.rows], dim=1).to(outputs.device)).sum()
