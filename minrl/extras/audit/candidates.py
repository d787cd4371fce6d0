"""The weights that each candidate for a part of a formula would give to the recorded responses.

Advantages, averages and KL terms come from the trainer's own functions. Forms that minrl lacks are added here: most are
mistakes that are easy to make.
"""

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property
from itertools import product

import numpy as np
import torch

from minrl.config import AlgorithmConfig
from minrl.config.choices import Baseline, Denominator, KlLossType, LossAggMode, Normalize, Sign
from minrl.core.rollout import Group, Problem, Rollout, Verdict
from minrl.extras.audit.arrays import (
    ResponseFloats,
    ResponseIndices,
    ResponseInts,
    ResponseMask,
    TokenFloats,
    TokenMask,
    UseFloats,
    UseIndices,
    UseInts,
)
from minrl.extras.audit.evidence import GradientEvidence
from minrl.extras.audit.formula import (
    BASELINES,
    COUNTED_TOKENS,
    FILTERS,
    SIGNS,
    AdvantageForm,
    AggregationForm,
    RatioForm,
    ResponseSelection,
)
from minrl.trainer.algorithm.advantage import STD_EPSILON, compute_advantages, normalization_divisors
from minrl.trainer.algorithm.loss import estimate_token_kl, loss_aggregation_weights

_DUMMY_PROBLEM = Problem("", "", "", "", "")
_AGGREGATION_MODES = (LossAggMode.seq_mean_token_mean, LossAggMode.token_mean, LossAggMode.seq_mean_token_sum)


@dataclass(frozen=True)
class AdvantageCandidate:
    """The advantage of each use is centred / (spread + epsilon), or `centred` alone."""

    advantage: AdvantageForm
    centred: UseFloats
    spread: UseFloats | None = None

    def compute_values(self, epsilon: float = STD_EPSILON) -> UseFloats:
        return self.centred if self.spread is None else self.centred / (self.spread + max(epsilon, 1e-12))


@dataclass(frozen=True)
class KlReward:
    """A KL penalty in the reward. is_mean: it is the mean over a response's tokens, and not the sum."""

    coefficient: float
    is_mean: bool


NO_KL_REWARD = KlReward(0.0, is_mean=False)


def build_selection_config(selection: ResponseSelection) -> AlgorithmConfig:
    return AlgorithmConfig(
        keep_all_wrong=selection.filter not in ("all_wrong", "both"),
        keep_all_correct=selection.filter not in ("all_correct", "both"),
        sign=Sign(selection.sign),
    )


class FormulaCandidates:
    """The candidates for each part, with their weights in one run."""

    def __init__(self, evidence: GradientEvidence) -> None:
        self._evidence = evidence
        self._sampled = evidence.recording.sampled
        self._uses = evidence.recording.uses
        self.get_kept_mask = cache(self._compute_kept_mask)
        self.get_aggregations = cache(self._compute_aggregations)
        self.get_advantages = cache(self._compute_advantages)
        self._get_scope_groups = cache(self._group_uses_by_scope)
        self._batches = defaultdict[int, dict[int, list[int]]](dict)  # the indices of each group's responses
        for index, response in enumerate(self._sampled):
            self._batches[response.batch].setdefault(response.group, []).append(index)

    # --- responses and tokens -----------------------------------------------------------------------------------------

    def list_selections(self) -> list[ResponseSelection]:
        return [ResponseSelection(name, sign) for sign, name in product(SIGNS, FILTERS)]

    def _compute_kept_mask(self, selection: ResponseSelection) -> ResponseMask:
        """For each sampled response, whether it is trained on."""
        return self._assign_advantages(build_selection_config(selection), self._evidence.get_response_column("reward"))[
            1
        ]

    @cached_property
    def is_left_out(self) -> ResponseMask:
        """For each sampled response, whether it is in no backward pass. The probe may have cut the last batch short."""
        is_unused: ResponseMask = self._evidence.get_response_column("uses") == 0
        return is_unused & (self._batch_ids < int(self._batch_ids.max()))

    @cached_property
    def has_zero_variance(self) -> ResponseMask:
        """For each sampled response, whether all rewards of its group are equal."""
        return ~self.get_kept_mask(ResponseSelection("both"))

    @cached_property
    def masks(self) -> dict[str, TokenMask]:
        """For each token, whether it is trained on. Only masks that hide some tokens, and none with a weight."""
        evidence = self._evidence
        is_cut_off = evidence.get_response_column("is_cut_off")[evidence.source][evidence.use]
        is_last = evidence.place == evidence.lengths[evidence.use] - 1
        hidden = {"cut_off": is_cut_off, "end": is_last & ~is_cut_off, "last": is_last, "first": evidence.place == 0}
        if not is_cut_off.any():
            del hidden["last"]
        has_weight = abs(evidence.weight) > evidence.floor
        masks = {name: ~is_hidden for name, is_hidden in hidden.items() if not has_weight[is_hidden].any()}
        if self._evidence.recording.limit is None:
            del masks["cut_off"]
        return {"none": np.ones_like(is_last), **masks}

    # --- advantages ---------------------------------------------------------------------------------------------------

    def _assign_advantages(
        self, algorithm: AlgorithmConfig, rewards: ResponseFloats
    ) -> tuple[ResponseFloats, ResponseMask, ResponseFloats]:
        """For each sampled response: its advantage before the division, whether it is kept, and the divisor."""
        columns = np.zeros((3, len(rewards)))
        undivided = (
            algorithm if algorithm.normalize is Normalize.whiten else replace(algorithm, normalize=Normalize.none)
        )
        for batch in self._batches.values():
            groups = [
                replace(self._groups[group_id], rewards=tuple(rewards[indices].tolist()))
                for group_id, indices in batch.items()
            ]
            assignments = compute_advantages(groups, undivided, seed=0)
            advantages = [assignment.advantages for assignment in assignments]
            passes = [any(assignment.kept) for assignment in assignments]
            spreads = normalization_divisors(
                [assignment.rewards for assignment in assignments], advantages, passes, algorithm.normalize, 0.0
            )
            for indices, assignment, spread in zip(batch.values(), assignments, spreads, strict=True):
                columns[:, indices] = assignment.advantages, assignment.kept, [spread] * len(indices)
        return columns[0], columns[1].astype(bool), columns[2]

    @cached_property
    def _groups(self) -> dict[int, Group]:
        groups = {}
        for batch in self._batches.values():
            for name, indices in batch.items():
                members = [self._sampled[index] for index in indices]
                rollouts = tuple(
                    Rollout(_DUMMY_PROBLEM, 0, (), tuple(response.tokens), "", "stop") for response in members
                )
                verdicts = tuple(Verdict.correct if response.is_correct else Verdict.wrong for response in members)
                groups[name] = Group(_DUMMY_PROBLEM, rollouts, verdicts)
        return groups

    @cached_property
    def given_rewards(self) -> AdvantageForm:
        """The plain advantage form, with the two reward values that the script has requested from the probe."""
        values = {response.is_correct: response.reward for response in self._sampled}
        return AdvantageForm(right=values.get(True, 1.0), wrong=values.get(False, 0.0))

    def compute_kl_penalties(self, is_mean: bool) -> ResponseFloats:
        """For each sampled response, the log-ratio of its sampler to the reference."""
        sums = self._evidence.log_ratios
        return sums / np.array([len(response.tokens) for response in self._sampled]) if is_mean else sums

    def _compute_advantages(self, selection: ResponseSelection, kl_reward: KlReward) -> list[AdvantageCandidate]:
        template = replace(self.given_rewards, kl_reward=kl_reward.coefficient, kl_reward_is_mean=kl_reward.is_mean)
        forms = [replace(template, baseline=baseline) for baseline in BASELINES]
        if (template.right, template.wrong) == (1, 0):  # the trainer may turn these into 1 and -1
            forms.append(replace(template, wrong=-1.0))
        if min(map(len, (indices for batch in self._batches.values() for indices in batch.values()))) < 2:
            forms = [candidate for candidate in forms if candidate.baseline != "leave_one_out"]
        return [candidate for form in forms for candidate in self._apply_each_normalization(form, selection)]

    def _apply_each_normalization(
        self, form: AdvantageForm, selection: ResponseSelection
    ) -> Iterator[AdvantageCandidate]:
        evidence = self._evidence
        rewards = np.where(evidence.get_response_column("is_correct"), form.right, form.wrong)
        rewards = rewards - form.kl_reward * self.compute_kl_penalties(form.kl_reward_is_mean)
        algorithm = replace(build_selection_config(selection), baseline=Baseline(form.baseline))
        for normalize in Normalize:
            centred, _, spread = self._assign_advantages(replace(algorithm, normalize=normalize), rewards)
            centred = centred[evidence.source]
            spread = spread[evidence.source]
            normalized_form = replace(form, normalize=str(normalize))
            if normalize in (Normalize.none, Normalize.whiten):
                yield AdvantageCandidate(normalized_form, centred)
            else:
                yield AdvantageCandidate(normalized_form, centred, spread)
            if normalize in (Normalize.group_std, Normalize.reward_std):
                members = evidence.get_response_column("group" if normalize is Normalize.group_std else "batch")
                size = np.bincount(members)[members][evidence.source]
                yield AdvantageCandidate(
                    replace(form, normalize=f"{normalize}_biased"), centred, spread * np.sqrt(1 - 1 / size)
                )
            if normalize is Normalize.group_std:
                yield AdvantageCandidate(replace(form, normalize="group_variance"), centred, spread**2)
            if normalize is Normalize.none:
                for scope in ("update", "micro"):
                    yield AdvantageCandidate(
                        replace(form, normalize=scope), *self._centre_and_compute_std(centred, scope)
                    )

    def _centre_and_compute_std(self, values: UseFloats, scope: str) -> tuple[UseFloats, UseFloats]:
        centred, spread = np.zeros_like(values), np.zeros_like(values)
        for uses in self._get_scope_groups(scope):
            if len(uses) > 1:
                centred[uses] = values[uses] - values[uses].mean()
                spread[uses] = values[uses].std(ddof=1)
        return centred, spread

    # --- averages -----------------------------------------------------------------------------------------------------

    def _group_uses_by_scope(self, scope: str) -> list[UseIndices]:
        """Groups the uses whose losses are aggregated together, such as those of one micro-batch."""
        units = defaultdict[object, list[int]](list)
        for index, use in enumerate(self._uses):
            backward = use.row.backward
            names = {
                "update": 0,
                "batch": use.sampled.batch,
                "micro": backward,
                "micro_by_rows": backward,
                "process": backward.rank,
                "group": use.sampled.group,
            }
            units[backward.version, names[scope]].append(index)
        return [np.array(indices) for indices in units.values()]

    def _compute_aggregations(self, selection: ResponseSelection, mask: str) -> dict[AggregationForm, UseFloats]:
        """The weight of each use's tokens under each loss aggregation. It is zero for a rejected response."""
        kept = self.get_kept_mask(selection)
        scopes = ["update", "micro", "batch", "group"]
        if self._evidence.recording.ranks > 1:
            scopes.append("process")
        scopes.append("micro_by_rows")
        # An average can count rejected responses only if the run shows to which of its units they belong.
        has_rejected = dict.fromkeys(scopes, not kept[self._evidence.source].all())
        has_rejected["update"] |= not kept[np.concatenate(self._skipped_responses)].all()
        has_rejected["batch"] = not kept.all()
        weights = {}
        for counts in COUNTED_TOKENS:
            if counts == "masked" and mask == "none":
                continue
            lengths = self._compute_counted_lengths(counts, mask)
            for mode, scope, counts_rejected in product(_AGGREGATION_MODES, scopes, (False, True)):
                needs_no_lengths = mode is LossAggMode.seq_mean_token_sum and counts != "trained"
                needs_token_mean = scope in ("group", "micro_by_rows") and mode is not LossAggMode.token_mean
                if not (needs_no_lengths or needs_token_mean or (counts_rejected and not has_rejected[scope])):
                    aggregation = AggregationForm(str(mode), scope, counts_rejected, counts)
                    weights[aggregation] = self._compute_aggregation_weights(aggregation, kept, *lengths)
        weights[AggregationForm("sum")] = kept[self._evidence.source].astype(float)
        return weights

    def _compute_counted_lengths(self, counts: str, mask: str) -> tuple[UseInts, ResponseInts]:
        """The number of tokens that a loss aggregation counts for each use, and for each sampled response."""
        evidence = self._evidence
        full_lengths = np.array([len(response.tokens) for response in self._sampled])
        is_cut_off = evidence.get_response_column("is_cut_off")
        hidden_by_mask: dict[str, int | ResponseInts | ResponseMask] = {
            "none": 0,
            "cut_off": np.where(is_cut_off, full_lengths, 0),
            "end": ~is_cut_off,
            "last": 1,
            "first": 1,
        }
        response_lengths = full_lengths - hidden_by_mask[mask] if counts == "trained" else full_lengths
        use_lengths = response_lengths[evidence.source]
        if counts.endswith("prompt"):
            use_lengths = use_lengths + np.array([len(use.prompt) - 1 for use in self._uses])
        if counts == "padding":
            use_lengths = np.array([len(use.row.ids) - use.start for use in self._uses])
        if counts.endswith("row"):
            use_lengths = np.array([len(use.row.ids) - 1 for use in self._uses])
        if counts.startswith("whole"):
            use_lengths = use_lengths + 1
        response_lengths = response_lengths.copy()
        response_lengths[evidence.source] = use_lengths
        return use_lengths, response_lengths

    def _compute_aggregation_weights(
        self, aggregation: AggregationForm, kept: ResponseMask, use_lengths: UseInts, response_lengths: ResponseInts
    ) -> UseFloats:
        source, version = self._evidence.source, self._evidence.version
        algorithm = _build_aggregation_config(aggregation.mode)
        is_counted = kept | aggregation.counts_rejected
        units = [
            uses
            for uses in self._get_scope_groups(aggregation.scope)
            if aggregation.scope == "micro" or is_counted[source[uses]].any()
        ]
        units_in_update = Counter(version[uses[0]] for uses in units)
        weights = np.zeros(len(source))
        for uses in units:
            counted_uses = uses[is_counted[source[uses]]]
            counted = use_lengths[counted_uses]
            share = 1 / units_in_update[version[uses[0]]]
            if aggregation.scope == "batch":
                members = self._batch_ids == self._batch_ids[source[uses[0]]]
                counted = response_lengths[members & is_counted]
                share *= self.updates_per_batch
            elif aggregation.scope == "micro_by_rows":
                share = len(uses) / int((version == version[uses[0]]).sum())
            elif aggregation.scope == "update":
                absent = self._skipped_responses[version[uses[0]]]
                counted = np.concatenate([counted, response_lengths[absent[is_counted[absent]]]])
            trained = uses[kept[source[uses]] & (use_lengths[uses] > 0)]
            if len(trained):
                weights[trained] = share * np.array(
                    loss_aggregation_weights(use_lengths[trained].tolist(), counted.tolist(), algorithm, 1)
                )
        return weights

    @cached_property
    def _batch_ids(self) -> ResponseInts:
        return self._evidence.get_response_column("batch")

    @cached_property
    def updates_per_batch(self) -> int:
        """The number of updates that one pass over a batch takes."""
        evidence = self._evidence
        counts = []
        for batch in self._batches:
            is_in_batch = self._batch_ids[evidence.source] == batch
            if is_in_batch.any():
                counts.append(len(set(evidence.version[is_in_batch])) / np.bincount(evidence.source[is_in_batch]).max())
        return max(1, round(float(max(counts))))

    @cached_property
    def _skipped_responses(self) -> Sequence[ResponseIndices]:
        """For each update that takes whole batches, their responses that are in no backward pass.

        A trainer may skip responses without a gradient, and still count them.
        """
        evidence = self._evidence
        absent = []
        is_absent = (evidence.get_response_column("uses") == 0) & (self.updates_per_batch == 1)
        for version in range(len(evidence.recording.updates)):
            batches = self._batch_ids[evidence.source[evidence.version == version]]
            absent.append(np.flatnonzero(is_absent & np.isin(self._batch_ids, batches)))
        return absent

    # --- ratios and KL terms ------------------------------------------------------------------------------------------

    @cached_property
    def ratios(self) -> dict[RatioForm, TokenFloats]:
        """For each token, the factor that each ratio gives its weight where no clip acts."""
        evidence = self._evidence
        log_ratios = {
            old: evidence.logprobs["current"] - logprobs
            for old, logprobs in evidence.logprobs.items()
            if old != "current"
        }
        to_sampler = log_ratios["sampler"]
        sums = evidence.sum_per_use(to_sampler)
        by_form = {
            RatioForm("token"): to_sampler,
            RatioForm("none"): np.zeros_like(to_sampler),
            RatioForm("sequence"): (sums / evidence.lengths)[evidence.use],
            RatioForm("product"): sums[evidence.use],
            RatioForm("inverse"): -to_sampler,
            **{RatioForm("token", old): log_ratio for old, log_ratio in log_ratios.items()},
        }
        return {ratio: np.exp(log_ratio) for ratio, log_ratio in by_form.items()}

    @cached_property
    def kl_slopes(self) -> dict[tuple[str, str], TokenFloats]:
        """For each token, the slope of minus each KL term in log p, by the term's form and its reference."""
        evidence = self._evidence
        all_slopes: dict[tuple[str, str], TokenFloats] = {}
        ratio, sequence_ratio = self.ratios[RatioForm("token")], self.ratios[RatioForm("sequence")]
        for name, logprobs in evidence.logprobs.items():
            if name in ("current", "previous sampler"):
                continue
            current = torch.tensor(evidence.logprobs["current"], requires_grad=True)
            reference = torch.tensor(logprobs)
            terms = {
                str(form): estimate_token_kl(current, reference, form)
                for form in (KlLossType.k3, KlLossType.k2, KlLossType.k1)
            }
            terms["k3_reversed"] = estimate_token_kl(reference, current, KlLossType.k3)
            slopes = {form: -torch.autograd.grad(term.sum(), current)[0].numpy() for form, term in terms.items()}
            k3 = terms["k3"].detach().numpy()
            slopes["k3_ratio"] = ratio * (slopes["k3"] - k3)
            slopes["k3_sequence_ratio"] = sequence_ratio * (
                slopes["k3"] - (evidence.sum_per_use(k3) / evidence.lengths)[evidence.use]
            )
            slopes["absolute"] = np.where(abs(slopes["k2"]) > 1e-5, np.sign(slopes["k2"]), 0.0)
            if name != "reference":  # its slope is the same for all references
                del slopes["k1"]
            all_slopes |= {(form, name): slope for form, slope in slopes.items()}
        return all_slopes


@cache
def _build_aggregation_config(mode: str) -> AlgorithmConfig:
    return AlgorithmConfig(loss_agg_mode=LossAggMode(mode), denominator=Denominator.all)
