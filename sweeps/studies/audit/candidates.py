"""The weights that each candidate for a part of a formula would give to the recorded responses.

Advantages, averages and KL terms come from the trainer's own functions. Forms that minrl lacks are added here: most are
mistakes that are easy to make.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, cached_property
from itertools import product

import numpy as np
import torch

from minrl.sweeps.studies.audit.arrays import (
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
from minrl.sweeps.studies.audit.evidence import Evidence
from minrl.sweeps.studies.audit.formula import BASELINES, COUNTS, FILTERS, SIGNS, Advantage, Average, Ratio, Selection
from minrl.trainer.algorithm.advantage import STD_EPSILON, assign, divisors
from minrl.trainer.algorithm.loss import kl_terms, token_weights
from minrl.trainer.config import AlgorithmConfig
from minrl.trainer.config.choices import Baseline, Denominator, KlLossType, LossAggMode, Normalize, Sign
from minrl.trainer.rollout import Group, Problem, Rollout, Verdict

_PROBLEM = Problem("", "", "", "", "")
_MODES = (LossAggMode.seq_mean_token_mean, LossAggMode.token_mean, LossAggMode.seq_mean_token_sum)


@dataclass(frozen=True)
class Advantages:
    """The advantage of each use is centred / (spread + epsilon), or `centred` alone."""

    advantage: Advantage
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


def selecting(selection: Selection) -> AlgorithmConfig:
    return AlgorithmConfig(
        keep_all_wrong=selection.filter not in ("all_wrong", "both"),
        keep_all_correct=selection.filter not in ("all_correct", "both"),
        sign=Sign(selection.sign),
    )


class Candidates:
    """The candidates for each part, with their weights in one run."""

    def __init__(self, evidence: Evidence) -> None:
        self._evidence = evidence
        self._sampled = evidence.recording.sampled
        self._uses = evidence.recording.uses
        self.kept = cache(self._kept)
        self.averages = cache(self._averages)
        self.advantages = cache(self._advantages)
        self._units = cache(self._units_of)
        self._batches = defaultdict[int, dict[int, list[int]]](dict)  # the places of each group's responses
        for place, each in enumerate(self._sampled):
            self._batches[each.batch].setdefault(each.group, []).append(place)

    # --- responses and tokens -----------------------------------------------------------------------------------------

    def selections(self) -> list[Selection]:
        return [Selection(name, sign) for sign, name in product(SIGNS, FILTERS)]

    def _kept(self, selection: Selection) -> ResponseMask:
        """For each sampled response, whether it is trained on."""
        return self._assigned(selecting(selection), self._evidence.of_sampled("reward"))[1]

    @cached_property
    def is_left_out(self) -> ResponseMask:
        """For each sampled response, whether it is in no backward pass. The probe may have cut the last batch short."""
        is_unused: ResponseMask = self._evidence.of_sampled("uses") == 0
        return is_unused & (self._batch_of < int(self._batch_of.max()))

    @cached_property
    def has_zero_variance(self) -> ResponseMask:
        """For each sampled response, whether its group has."""
        return ~self.kept(Selection("both"))

    @cached_property
    def masks(self) -> dict[str, TokenMask]:
        """For each token, whether it is trained on. Only masks that hide some tokens, and none with a weight."""
        evidence = self._evidence
        is_cut_off = evidence.of_sampled("is_cut_off")[evidence.source][evidence.use]
        is_last = evidence.place == evidence.lengths[evidence.use] - 1
        hidden = {"cut_off": is_cut_off, "end": is_last & ~is_cut_off, "last": is_last, "first": evidence.place == 0}
        if not is_cut_off.any():
            del hidden["last"]
        has_weight = abs(evidence.weight) > evidence.floor
        masks = {name: ~each for name, each in hidden.items() if not has_weight[each].any()}
        if self._evidence.recording.limit is None:
            del masks["cut_off"]
        return {"none": np.ones_like(is_last), **masks}

    # --- advantages ---------------------------------------------------------------------------------------------------

    def _assigned(
        self, algorithm: AlgorithmConfig, rewards: ResponseFloats
    ) -> tuple[ResponseFloats, ResponseMask, ResponseFloats]:
        """For each sampled response: its advantage before the division, whether it is kept, and the divisor."""
        found = np.zeros((3, len(rewards)))
        undivided = (
            algorithm if algorithm.normalize is Normalize.whiten else replace(algorithm, normalize=Normalize.none)
        )
        for batch in self._batches.values():
            groups = [
                replace(self._groups[name], rewards=tuple(rewards[places].tolist())) for name, places in batch.items()
            ]
            credits = assign(groups, undivided, seed=0)
            advantages = [credit.advantages for credit in credits]
            passes = [any(credit.kept) for credit in credits]
            spreads = divisors([credit.rewards for credit in credits], advantages, passes, algorithm.normalize, 0.0)
            for places, credit, spread in zip(batch.values(), credits, spreads, strict=True):
                found[:, places] = credit.advantages, credit.kept, [spread] * len(places)
        return found[0], found[1].astype(bool), found[2]

    @cached_property
    def _groups(self) -> dict[int, Group]:
        groups = {}
        for batch in self._batches.values():
            for name, places in batch.items():
                members = [self._sampled[place] for place in places]
                rollouts = tuple(Rollout(_PROBLEM, 0, (), tuple(each.tokens), "", "stop") for each in members)
                verdicts = tuple(Verdict.correct if each.is_correct else Verdict.wrong for each in members)
                groups[name] = Group(_PROBLEM, rollouts, verdicts)
        return groups

    @cached_property
    def given_rewards(self) -> Advantage:
        """With the rewards that the script has asked the probe for."""
        values = {each.is_correct: each.reward for each in self._sampled}
        return Advantage(right=values.get(True, 1.0), wrong=values.get(False, 0.0))

    def kl_penalties(self, is_mean: bool) -> ResponseFloats:
        """For each sampled response, the log-ratio of its sampler to the reference."""
        sums = self._evidence.log_ratios
        return sums / np.array([len(each.tokens) for each in self._sampled]) if is_mean else sums

    def _advantages(self, selection: Selection, kl_reward: KlReward) -> list[Advantages]:
        given = replace(self.given_rewards, kl_reward=kl_reward.coefficient, kl_reward_is_mean=kl_reward.is_mean)
        starts = [replace(given, baseline=baseline) for baseline in BASELINES]
        if (given.right, given.wrong) == (1, 0):  # the trainer may turn these into 1 and -1
            starts.append(replace(given, wrong=-1.0))
        if min(map(len, (places for batch in self._batches.values() for places in batch.values()))) < 2:
            starts = [each for each in starts if each.baseline != "leave_one_out"]
        return [each for start in starts for each in self._normalized(start, selection)]

    def _normalized(self, start: Advantage, selection: Selection) -> Iterator[Advantages]:
        evidence = self._evidence
        rewards = np.where(evidence.of_sampled("is_correct"), start.right, start.wrong)
        rewards = rewards - start.kl_reward * self.kl_penalties(start.kl_reward_is_mean)
        algorithm = replace(selecting(selection), baseline=Baseline(start.baseline))
        for normalize in Normalize:
            centred, _, spread = self._assigned(replace(algorithm, normalize=normalize), rewards)
            centred = centred[evidence.source]
            spread = spread[evidence.source]
            named = replace(start, normalize=str(normalize))
            if normalize in (Normalize.none, Normalize.whiten):
                yield Advantages(named, centred)
            else:
                yield Advantages(named, centred, spread)
            if normalize in (Normalize.group_std, Normalize.reward_std):
                members = evidence.of_sampled("group" if normalize is Normalize.group_std else "batch")
                size = np.bincount(members)[members][evidence.source]
                yield Advantages(
                    replace(start, normalize=f"{normalize}_biased"), centred, spread * np.sqrt(1 - 1 / size)
                )
            if normalize is Normalize.group_std:
                yield Advantages(replace(start, normalize="group_variance"), centred, spread**2)
            if normalize is Normalize.none:
                for scope in ("update", "micro"):
                    yield Advantages(replace(start, normalize=scope), *self._standardized(centred, scope))

    def _standardized(self, values: UseFloats, scope: str) -> tuple[UseFloats, UseFloats]:
        centred, spread = np.zeros_like(values), np.zeros_like(values)
        for uses in self._units(scope):
            if len(uses) > 1:
                centred[uses], spread[uses] = values[uses] - values[uses].mean(), values[uses].std(ddof=1)
        return centred, spread

    # --- averages -----------------------------------------------------------------------------------------------------

    def _units_of(self, scope: str) -> list[UseIndices]:
        """The uses over which each average is taken."""
        units = defaultdict[object, list[int]](list)
        for place, use in enumerate(self._uses):
            backward = use.row.backward
            names = {
                "update": 0,
                "batch": use.sampled.batch,
                "micro": backward,
                "micro_by_rows": backward,
                "process": backward.rank,
                "group": use.sampled.group,
            }
            units[backward.version, names[scope]].append(place)
        return [np.array(places) for places in units.values()]

    def _averages(self, selection: Selection, mask: str) -> dict[Average, UseFloats]:
        """The weight of each use's tokens under each average. It is zero for a rejected response."""
        kept = self.kept(selection)
        scopes = ["update", "micro", "batch", "group"]
        if self._evidence.recording.ranks > 1:
            scopes.append("process")
        scopes.append("micro_by_rows")
        # An average can count rejected responses only if the run shows to which of its units they belong.
        has_rejected = dict.fromkeys(scopes, not kept[self._evidence.source].all())
        has_rejected["update"] |= not kept[np.concatenate(self._absent)].all()
        has_rejected["batch"] = not kept.all()
        found = {}
        for counts in COUNTS:
            if counts == "masked" and mask == "none":
                continue
            lengths = self._counted_lengths(counts, mask)
            for mode, scope, counts_rejected in product(_MODES, scopes, (False, True)):
                needs_no_lengths = mode is LossAggMode.seq_mean_token_sum and counts != "trained"
                needs_token_mean = scope in ("group", "micro_by_rows") and mode is not LossAggMode.token_mean
                if not (needs_no_lengths or needs_token_mean or (counts_rejected and not has_rejected[scope])):
                    average = Average(str(mode), scope, counts_rejected, counts)
                    found[average] = self._weights(average, kept, *lengths)
        found[Average("sum")] = kept[self._evidence.source].astype(float)
        return found

    def _counted_lengths(self, counts: str, mask: str) -> tuple[UseInts, ResponseInts]:
        """The length that an average gives each use, and each sampled response."""
        evidence = self._evidence
        whole = np.array([len(each.tokens) for each in self._sampled])
        is_cut_off = evidence.of_sampled("is_cut_off")
        hidden = {"none": 0, "cut_off": np.where(is_cut_off, whole, 0), "end": ~is_cut_off, "last": 1, "first": 1}[mask]
        of_sampled = whole - hidden if counts == "trained" else whole
        of_uses = of_sampled[evidence.source]
        if counts.endswith("prompt"):
            of_uses = of_uses + np.array([len(use.prompt) - 1 for use in self._uses])
        if counts == "padding":
            of_uses = np.array([len(use.row.ids) - use.start for use in self._uses])
        if counts.endswith("row"):
            of_uses = np.array([len(use.row.ids) - 1 for use in self._uses])
        if counts.startswith("whole"):
            of_uses = of_uses + 1
        of_sampled = of_sampled.copy()
        of_sampled[evidence.source] = of_uses
        return of_uses, of_sampled

    def _weights(self, average: Average, kept: ResponseMask, of_uses: UseInts, of_sampled: ResponseInts) -> UseFloats:
        source, version = self._evidence.source, self._evidence.version
        algorithm = _averaging(average.mode)
        is_counted = kept | average.counts_rejected
        units = [
            uses for uses in self._units(average.scope) if average.scope == "micro" or is_counted[source[uses]].any()
        ]
        units_in_update = Counter(version[uses[0]] for uses in units)
        weights = np.zeros(len(source))
        for uses in units:
            counted, share = of_uses[uses[is_counted[source[uses]]]], 1 / units_in_update[version[uses[0]]]
            if average.scope == "batch":
                members = self._batch_of == self._batch_of[source[uses[0]]]
                counted = of_sampled[members & is_counted]
                share *= self.updates_per_batch
            elif average.scope == "micro_by_rows":
                share = len(uses) / int((version == version[uses[0]]).sum())
            elif average.scope == "update":
                absent = self._absent[version[uses[0]]]
                counted = np.concatenate([counted, of_sampled[absent[is_counted[absent]]]])
            trained = uses[kept[source[uses]] & (of_uses[uses] > 0)]
            if len(trained):
                weights[trained] = share * np.array(
                    token_weights(of_uses[trained].tolist(), counted.tolist(), algorithm, 1)
                )
        return weights

    @cached_property
    def _batch_of(self) -> ResponseInts:
        return self._evidence.of_sampled("batch")

    @cached_property
    def updates_per_batch(self) -> int:
        """The number of updates that one pass over a batch takes."""
        evidence = self._evidence
        counts = []
        for batch in self._batches:
            is_here = self._batch_of[evidence.source] == batch
            if is_here.any():
                counts.append(len(set(evidence.version[is_here])) / np.bincount(evidence.source[is_here]).max())
        return max(1, round(float(max(counts))))

    @cached_property
    def _absent(self) -> Sequence[ResponseIndices]:
        """For each update that takes whole batches, their responses that are in no backward pass.

        A trainer may skip responses without a gradient, and still count them.
        """
        evidence, absent = self._evidence, []
        is_absent = (evidence.of_sampled("uses") == 0) & (self.updates_per_batch == 1)
        for version in range(len(evidence.recording.updates)):
            batches = self._batch_of[evidence.source[evidence.version == version]]
            absent.append(np.flatnonzero(is_absent & np.isin(self._batch_of, batches)))
        return absent

    # --- ratios and KL terms ------------------------------------------------------------------------------------------

    @cached_property
    def ratios(self) -> dict[Ratio, TokenFloats]:
        """For each token, the factor that each ratio gives its weight where no clip acts."""
        evidence = self._evidence
        log_ratios = {
            old: evidence.logprobs["current"] - it for old, it in evidence.logprobs.items() if old != "current"
        }
        own = log_ratios["sampler"]
        sums = evidence.sums(own)
        found = {
            Ratio("token"): own,
            Ratio("none"): np.zeros_like(own),
            Ratio("sequence"): (sums / evidence.lengths)[evidence.use],
            Ratio("product"): sums[evidence.use],
            Ratio("inverse"): -own,
            **{Ratio("token", old): each for old, each in log_ratios.items()},
        }
        return {ratio: np.exp(each) for ratio, each in found.items()}

    @cached_property
    def kl_slopes(self) -> dict[tuple[str, str], TokenFloats]:
        """For each token, the slope of minus each KL term in log p, by the term's form and its reference."""
        evidence, found = self._evidence, dict[tuple[str, str], TokenFloats]()
        ratio, sequence_ratio = self.ratios[Ratio("token")], self.ratios[Ratio("sequence")]
        for name, logprobs in evidence.logprobs.items():
            if name in ("current", "previous sampler"):
                continue
            current, reference = torch.tensor(evidence.logprobs["current"], requires_grad=True), torch.tensor(logprobs)
            terms = {
                str(form): kl_terms(current, reference, form) for form in (KlLossType.k3, KlLossType.k2, KlLossType.k1)
            }
            terms["k3_reversed"] = kl_terms(reference, current, KlLossType.k3)
            slopes = {form: -torch.autograd.grad(term.sum(), current)[0].numpy() for form, term in terms.items()}
            k3 = terms["k3"].detach().numpy()
            slopes["k3_ratio"] = ratio * (slopes["k3"] - k3)
            slopes["k3_sequence_ratio"] = sequence_ratio * (
                slopes["k3"] - (evidence.sums(k3) / evidence.lengths)[evidence.use]
            )
            slopes["absolute"] = np.where(abs(slopes["k2"]) > 1e-5, np.sign(slopes["k2"]), 0.0)
            if name != "reference":  # its slope is the same for all references
                del slopes["k1"]
            found |= {(form, name): slope for form, slope in slopes.items()}
        return found


@cache
def _averaging(mode: str) -> AlgorithmConfig:
    return AlgorithmConfig(loss_agg_mode=LossAggMode(mode), denominator=Denominator.all)
