"""Keeps count of what a step does, and turns it into the step's metrics."""

import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from statistics import fmean

import torch

from minrl.config import AlgorithmConfig
from minrl.core import keys
from minrl.core.rollout import Scores
from minrl.core.seeds import derive_seed
from minrl.records.samples import GroupRow
from minrl.trainer.algorithm.advantage import GroupAdvantages, TokenAdvantages
from minrl.trainer.algorithm.kl_reward import compute_kl_penalties
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample
from minrl.trainer.engines.token_weights import TokenWeights
from minrl.trainer.step.collect import MeasuredSamples, RolloutCollector
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.metric_sample import estimate_entropy_and_kl, list_sample_rows, select_metric_sample
from minrl.trainer.step.partial_scoring import add_references_for_metrics
from minrl.trainer.step.response import Response
from minrl.trainer.step.rollout_metrics import compute_rollout_metrics
from minrl.trainer.step.step_checks import StepChecker
from minrl.trainer.step.weight_metrics import WeightSummary

_REDUCERS: Mapping[str, Callable[[Sequence[float]], float]] = {keys.ACTOR_RATIO_MAX: max, keys.ACTOR_RATIO_MIN: min}


class StepTracker:
    """Records the samples, updates and logged values of one step, and computes the step's metrics.

    Attributes:
        ahead: The step's samples, if they were drawn in advance and are not used yet.
        assigned_with: The settings of the last `Step.assign`.
        checker: That of the `CheckedStep`. None for the built-in step.
    """

    def __init__(self, components: TrialComponents, collector: RolloutCollector) -> None:
        self._components = components
        self._config = components.config
        self.collector = collector
        self.ahead: list[list[Response]] | None = None
        self.assigned_with: AlgorithmConfig | None = None
        self.checker: StepChecker | None = None
        self.planned_updates = self.trained_tokens = 0
        self._update_metrics: list[Mapping[str, float]] = []
        # The keys are the identities of the token tuples, which copies of a response share.
        self._trained_samples: dict[int, TrainingSample] = {}
        self._weights = WeightSummary(collector.saved_groups.is_right)
        self._logged: dict[str, list[float]] = defaultdict(list)
        self._seeds = Counter[str]()

    def next_seed(self, purpose: str) -> int:
        """Returns a new seed for `purpose` in each call. The first one is equal for all variants."""
        calls = self._seeds[purpose]
        self._seeds[purpose] += 1
        if calls == 0:
            return derive_seed(self._config.seed, purpose, self.collector.number)
        return derive_seed(self._config.seed, purpose, self.collector.number, calls)

    def log(self, metrics: Mapping[str, float]) -> None:
        """Records metrics. Values that are not finite count as not measured."""
        for key, value in metrics.items():
            values = self._logged[key]  # a key gets its place in the order even without a finite value
            if math.isfinite(value):
                values.append(value)

    def record_update(self, mini_batch: MiniBatch, gradient_rows: Iterable[int], metrics: Mapping[str, float]) -> None:
        self._update_metrics.append(metrics)
        self._trained_samples |= {id(sample.rollout.response_ids): sample for sample in mini_batch.samples}
        self.trained_tokens += sum(len(mini_batch.samples[row].rollout.response_ids) for row in gradient_rows)
        self.collector.has_updated = True

    def record_weights(self, mini_batch: MiniBatch, weights: Mapping[int, TokenWeights]) -> None:
        """weights: by row. Empty if the mini-batch had no update."""
        self._weights.add(mini_batch, weights)
        for row, token_weights in weights.items():
            self.collector.saved_groups.add_weights(
                mini_batch.samples[row].rollout, token_weights, keys.ACTOR_RATIO_MAX in self._update_metrics[-1]
            )

    def move_resampled_last(self, mini_batch: MiniBatch) -> MiniBatch:
        """Puts the replacements of dynamic sampling last. The order changes only the rounding of the update."""
        if not self.collector.measurable or keys.BATCH_FURTHER_PROMPTS not in self.collector.metrics:
            return mini_batch
        original_ids = {id(rollout) for group in self.collector.measurable[0].groups for rollout in group.rollouts}
        return replace(
            mini_batch,
            samples=tuple(sorted(mini_batch.samples, key=lambda sample: id(sample.rollout) not in original_ids)),
        )

    def build_group_rows(self) -> list[GroupRow]:
        """The responses that the trial saves of this step, with their advantages and weights."""
        tokenizer = None if (frozen := self._components.frozen) is None else frozen.tokenizer
        return self.collector.saved_groups.build_rows(self.collector.number, self._trained_samples, tokenizer)

    def compute_metrics(self) -> dict[str, float]:
        """All metrics except those of time and tokens."""
        measured = self.collector.measured_samples
        sample_metrics = self._compute_sample_metrics(measured) if measured else {}
        is_custom = self._config.algorithm.step is not None and keys.BATCH_FURTHER_PROMPTS not in self.collector.metrics
        if is_custom and self._trained_samples and not sample_metrics.get(keys.BATCH_KEPT):
            sample_metrics.pop(keys.BATCH_KEPT, None)  # the method has trained on other samples
        return {
            **sample_metrics,
            **self.collector.metrics,
            **aggregate_update_metrics(self._update_metrics),
            **self._weights.compute_metrics(),
            keys.BATCH_EMPTY_UPDATES: float(self.planned_updates - len(self._update_metrics)),
            **{key: sum(values) / len(values) for key, values in self._logged.items() if values},
            **({} if self._config.algorithm.step is None else self._custom_step_metrics()),
        }

    def _compute_sample_metrics(self, measured: MeasuredSamples) -> dict[str, float]:
        config, groups = self._config, measured.groups
        if config.rollout.score_problems is None:
            return dict(compute_rollout_metrics(groups, self._collect_trained_advantages(measured), measured.scores))
        by_group = [group.rollouts for group in groups]
        rollouts = [rollout for group in by_group for rollout in group]
        sample = select_metric_sample(by_group, config, self.collector.number)
        has_penalties = self.assigned_with is not None and self.assigned_with.kl_reward_coef != 0
        needed = range(len(rollouts)) if has_penalties else list_sample_rows(sample)
        scores = add_references_for_metrics(self._components.engine, rollouts, needed, measured.scores)
        advantages = self._collect_trained_advantages(replace(measured, scores=scores))
        unscored = [torch.empty(0)] * len(rollouts)
        return {
            **estimate_entropy_and_kl(by_group, sample, scores),
            **compute_rollout_metrics(groups, advantages, Scores(unscored, unscored, unscored)),
        }

    def _collect_trained_advantages(self, measured: MeasuredSamples) -> list[GroupAdvantages]:
        """The rewards of the measured samples as they were earned, with the advantages that they were trained with."""
        penalties = iter(compute_kl_penalties(measured.scores, self.assigned_with) if self.assigned_with else ())
        by_group = []
        for group, rewards in zip(measured.groups, measured.rewards, strict=True):
            samples = [self._trained_samples.get(id(rollout.response_ids)) for rollout in group.rollouts]
            penalty_sums = [
                penalty.sum().item() * (index not in group.unscored)
                for index, penalty in zip(range(len(samples)), penalties, strict=False)
            ]
            advantages = tuple(sample.advantage if sample else 0.0 for sample in samples)
            kept = tuple(map(bool, samples))
            tokens = (
                tuple(map(_get_token_advantages, samples))
                if any(sample and sample.tokens for sample in samples)
                else ()
            )
            by_group.append(GroupAdvantages(rewards, advantages, kept, tokens, penalties=tuple(penalty_sums)))
        return by_group

    def _custom_step_metrics(self) -> dict[str, float]:
        """How a custom step differs from that of other variants, so that comparisons can report it."""
        rollout, measured = self._config.rollout, self.collector.measured_samples
        batch_by_id = {problem.id: problem for problem in self._components.order.batch(self.collector.number)}

        trained = [sample.rollout.problem for sample in self._trained_samples.values()]
        shares = (
            {keys.BATCH_OTHER_PROBLEMS: fmean(batch_by_id.get(problem.id) != problem for problem in trained)}
            if trained
            else {}
        )
        if measured:  # a part of the batch is another choice, too
            measured_ids = {group.problem.id for group in measured.groups}
            shares[keys.GROUP_OTHER_PROBLEMS] = 1 - len(measured_ids & batch_by_id.keys()) / max(
                len(measured_ids), len(batch_by_id)
            )
        return {
            keys.BATCH_EXTRA_UPDATES: float(self.planned_updates - self._config.trainer.updates_per_step),
            keys.BATCH_EXTRA_RESPONSES: float(self.collector.responses - rollout.prompts_per_step * rollout.n),
            **shares,
        }


def _get_token_advantages(sample: TrainingSample | None) -> TokenAdvantages:
    return (sample and sample.tokens) or TokenAdvantages(torch.tensor([sample.advantage if sample else 0.0]))


def aggregate_update_metrics(updates: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """The extremes of the ratio, and the means of all other metrics over these updates. Empty without an update."""
    names = dict.fromkeys(key for update in updates for key in update)  # a custom metric may be missing in some updates
    return {key: _REDUCERS.get(key, fmean)([update[key] for update in updates if key in update]) for key in names}
