"""Keeps count of what a step does, and turns it into the step's metrics."""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from statistics import fmean

import torch

from minrl.core import keys
from minrl.core.seeds import derive
from minrl.trainer.algorithm.advantage import Credit, TokenCredit
from minrl.trainer.algorithm.kl_reward import kl_penalties
from minrl.trainer.algorithm.mini_batches import MiniBatch, Sample
from minrl.trainer.config import AlgorithmConfig
from minrl.trainer.step.collect import Collector, MeasuredSamples
from minrl.trainer.step.components import Parts
from minrl.trainer.step.partial_scoring import sampled_problems
from minrl.trainer.step.response import Response
from minrl.trainer.step.rollout_metrics import measure, only_of, sampling_errors
from minrl.trainer.step.step_checks import Audit

_EXTREMES: Mapping[str, Callable[[Sequence[float]], float]] = {keys.ACTOR_RATIO_MAX: max, keys.ACTOR_RATIO_MIN: min}


class Tally:
    """ahead: the step's samples, if an earlier step has drawn them and they are not used yet.

    assigned_with: the settings of the last `assign`. audit: only a custom step has one.
    """

    def __init__(self, parts: Parts, collector: Collector) -> None:
        self._parts = parts
        self._config = parts.config
        self.collector = collector
        self.ahead: list[list[Response]] | None = None
        self.assigned_with: AlgorithmConfig | None = None
        self.audit = None if parts.config.algorithm.step is None else Audit(parts, collector.number)
        self.planned_updates = self.trained_tokens = 0
        self._updates: list[Mapping[str, float]] = []
        # Those that were trained on, by the identity of their tokens, which copies share.
        self._samples: dict[int, Sample] = {}
        self._logged: dict[str, list[float]] = defaultdict(list)
        self._seeds = Counter[str]()

    def seed(self, purpose: str) -> int:
        """Another seed in each call. The first is equal for all variants."""
        calls = self._seeds[purpose]
        self._seeds[purpose] += 1
        if calls == 0:
            return derive(self._config.seed, purpose, self.collector.number)
        return derive(self._config.seed, purpose, self.collector.number, calls)

    def log(self, metrics: Mapping[str, float]) -> None:
        """Values that are not finite count as not measured."""
        for key, value in metrics.items():
            values = self._logged[key]  # a key gets its place in the order even without a finite value
            if math.isfinite(value):
                values.append(value)

    def trained(self, mini: MiniBatch, with_gradient: Iterable[int], metrics: Mapping[str, float]) -> None:
        self._updates.append(metrics)
        self._samples |= {id(sample.rollout.response_ids): sample for sample in mini.samples}
        self.trained_tokens += sum(len(mini.samples[row].rollout.response_ids) for row in with_gradient)
        self.collector.is_stale = self.collector.has_updated = True

    def measured_first(self, mini: MiniBatch) -> MiniBatch:
        """Puts the replacements of dynamic sampling last. The order changes only the rounding of the update."""
        if not self.collector.measurable or keys.BATCH_FURTHER_PROMPTS not in self.collector.metrics:
            return mini
        own = {id(rollout) for group in self.collector.measurable[0].groups for rollout in group.rollouts}
        return replace(mini, samples=tuple(sorted(mini.samples, key=lambda sample: id(sample.rollout) not in own)))

    def metrics(self) -> dict[str, float]:
        """All metrics except those of time and tokens."""
        measured = self.collector.measured
        of_samples = self._of_samples(measured) if measured else {}
        is_custom = self._config.algorithm.step is not None and keys.BATCH_FURTHER_PROMPTS not in self.collector.metrics
        if is_custom and self._samples and not of_samples.get(keys.BATCH_KEPT):
            of_samples.pop(keys.BATCH_KEPT, None)  # the method has trained on other samples
        return {
            **of_samples,
            **self.collector.metrics,
            **over_updates(self._updates),
            keys.BATCH_EMPTY_UPDATES: float(self.planned_updates - len(self._updates)),
            **{key: sum(values) / len(values) for key, values in self._logged.items() if values},
            **({} if self._config.algorithm.step is None else self._departures()),
        }

    def _of_samples(self, measured: MeasuredSamples) -> dict[str, float]:
        config, groups = self._config, measured.groups
        limit = config.rollout.max_response_length
        if config.rollout.score_problems is None:
            return dict(measure(groups, self._credits(measured), measured.scores, limit))
        sample = sampled_problems([group.problem for group in groups], config, self.collector.number)
        scores = only_of(sample, groups, measured.scores)
        return {**measure(groups, self._credits(measured), scores, limit), **sampling_errors(groups, scores)}

    def _credits(self, measured: MeasuredSamples) -> list[Credit]:
        """The rewards of the measured samples as they were earned, with the advantages that they were trained with."""
        penalties = iter(kl_penalties(measured.scores, self.assigned_with) if self.assigned_with else ())
        credits = []
        for group, rewards in zip(measured.groups, measured.rewards, strict=True):
            samples = [self._samples.get(id(rollout.response_ids)) for rollout in group.rollouts]
            lost = [
                penalty.sum().item() * (place not in group.unscored)
                for place, penalty in zip(range(len(samples)), penalties, strict=False)
            ]
            advantages = tuple(sample.advantage if sample else 0.0 for sample in samples)
            kept = tuple(map(bool, samples))
            tokens = tuple(map(_of_tokens, samples)) if any(sample and sample.tokens for sample in samples) else ()
            credits.append(Credit(rewards, advantages, kept, tokens, penalties=tuple(lost)))
        return credits

    def _departures(self) -> dict[str, float]:
        """How a custom step differs from that of other variants, so that comparisons can report it."""
        rollout, measured = self._config.rollout, self.collector.measured
        common = {problem.id: problem for problem in self._parts.order.batch(self.collector.number)}

        trained = [each.rollout.problem for each in self._samples.values()]
        shares = {keys.BATCH_OTHER_PROBLEMS: fmean(common.get(it.id) != it for it in trained)} if trained else {}
        if measured:  # a part of the batch is another choice, too
            own = {group.problem.id for group in measured.groups}
            shares[keys.GROUP_OTHER_PROBLEMS] = 1 - len(own & common.keys()) / max(len(own), len(common))
        return {
            keys.BATCH_EXTRA_UPDATES: float(self.planned_updates - self._config.trainer.updates_per_step),
            keys.BATCH_EXTRA_RESPONSES: float(self.collector.responses - rollout.prompts_per_step * rollout.n),
            **shares,
        }


def _of_tokens(sample: Sample | None) -> TokenCredit:
    return (sample and sample.tokens) or TokenCredit(torch.tensor([sample.advantage if sample else 0.0]))


def over_updates(updates: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """The extremes of the ratio, and the means of all other metrics over these updates. Empty without an update."""
    known = dict.fromkeys(key for update in updates for key in update)  # a custom metric may be missing in some updates
    return {key: _EXTREMES.get(key, fmean)([update[key] for update in updates if key in update]) for key in known}
