"""A step scores only what its metrics and its loss need, unless `rollout.score_problems` is null.

Metrics need both models on a sample of the responses (`trainer.step.metric_sample`). The loss needs scores only for
responses with a gradient, and the first update computes its own old log-probabilities. An empty tensor stands for a
score that is left out, and a metric that would need it is not logged. See also `config.required_passes`.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

import torch
from torch import Tensor

from minrl.config import AlgorithmConfig
from minrl.config.required_passes import (
    needs_old_logprobs,
    needs_reference_model,
    reads_all_references,
)
from minrl.core import keys
from minrl.core.rollout import Rollout, Scores, Scoring, is_scored
from minrl.trainer.algorithm.mini_batches import MiniBatch, TrainingSample, find_rows_with_gradient
from minrl.trainer.engines import Engine

RATIO_METRICS = (keys.ACTOR_PPO_KL, keys.ACTOR_RATIO_MAX, keys.ACTOR_RATIO_MIN)
KEPT_SAMPLE_METRICS = (keys.TRAINED_ENTROPY, keys.ACTOR_TIS_CLIPFRAC)  # they also cover responses without a gradient


def score_metric_rows(engine: Engine, rollouts: Sequence[Rollout], rows: Sequence[int]) -> Scores:
    """Scores the responses in `rows`. The other rows have the sampler's values, or are empty."""
    logprobs = [_exact_scores_or_empty(rollout, rollout.logprobs) for rollout in rollouts]
    entropies = [_exact_scores_or_empty(rollout, rollout.entropies) for rollout in rollouts]
    references = [torch.empty(0) for _ in rollouts]
    from_sampler = set(range(len(rollouts))) - set(rows)
    if rows:
        scored = engine.score([rollouts[row] for row in rows])
        from_sampler |= {rows[index] for index in scored.from_sampler}
        for index, row in enumerate(rows):
            logprobs[row] = scored.logprobs[index]
            entropies[row] = scored.entropies[index]
            references[row] = scored.ref_logprobs[index]
    return Scores(logprobs, entropies, references, from_sampler=frozenset(from_sampler))


def add_policy_scores(engine: Engine, rollouts: Sequence[Rollout], scores: Scores) -> Scores:
    """Adds the policy's log-probabilities and entropies of all responses that lack them."""
    rows = [row for row, values in enumerate(scores.entropies) if not is_scored(values)]
    if not rows:
        return scores
    added = engine.score([rollouts[row] for row in rows], Scoring.policy)
    logprobs, entropies = list(scores.logprobs), list(scores.entropies)
    for index, row in enumerate(rows):
        logprobs[row], entropies[row] = added.logprobs[index], added.entropies[index]
    return replace(scores, logprobs=logprobs, entropies=entropies, from_sampler=scores.from_sampler - set(rows))


def add_references_for_metrics(
    engine: Engine, rollouts: Sequence[Rollout], rows: Iterable[int], scores: Scores
) -> Scores:
    """Adds the base model's scores of the responses in `rows`, where the method did not need them."""
    references = list(scores.ref_logprobs)
    _fill_missing_scores(references, {row: rollouts[row] for row in rows}, engine, Scoring.reference)
    return replace(scores, ref_logprobs=references)


def _exact_scores_or_empty(rollout: Rollout, values: tuple[float, ...] | None) -> Tensor:
    """The sampler's `values` [T] if they equal the engine's, else an empty tensor.

    Only a sampler that computes exactly like the engine returns entropies.
    """
    return torch.empty(0) if rollout.entropies is None else torch.tensor(values)


def add_scores_for_loss(
    engine: Engine, batches: Sequence[MiniBatch], scores: Scores, algorithm: AlgorithmConfig
) -> Scores:
    """Adds the scores that the updates on these mini-batches need. Call it before the first of them."""
    by_update = [_samples_with_gradient(mini_batch, algorithm) for mini_batch in batches if mini_batch.samples]
    logprobs = list(scores.logprobs)
    references = list(scores.ref_logprobs)
    if needs_old_logprobs(algorithm):
        later = {sample.index: sample.rollout for samples in by_update[1:] for sample in samples}
        _fill_missing_scores(logprobs, later, engine, Scoring.policy)
    if needs_reference_model(algorithm):
        trained = {sample.index: sample.rollout for samples in by_update for sample in samples}
        _fill_missing_scores(references, trained, engine, Scoring.reference)
    return replace(scores, logprobs=logprobs, ref_logprobs=references)


def _samples_with_gradient(mini_batch: MiniBatch, algorithm: AlgorithmConfig) -> list[TrainingSample]:
    return [mini_batch.samples[row] for row in find_rows_with_gradient(mini_batch.samples, algorithm)]


def _fill_missing_scores(rows: list[Tensor], rollouts: Mapping[int, Rollout], engine: Engine, model: Scoring) -> None:
    """rollouts: those that need a score, by their row."""
    unscored = [row for row in rollouts if not is_scored(rows[row])]
    if not unscored:
        return
    scores = engine.score([rollouts[row] for row in unscored], model)
    for row, values in zip(unscored, scores.logprobs if model is Scoring.policy else scores.ref_logprobs, strict=True):
        rows[row] = values


def drop_unmeasured_metrics(
    metrics: Mapping[str, float], mini_batch: MiniBatch, scores: Scores, algorithm: AlgorithmConfig, updates: int
) -> dict[str, float]:
    """The metrics of an update, without those that would need scores which were left out."""
    unmeasured: list[str] = []
    if not (needs_reference_model(algorithm) or reads_all_references(algorithm)):
        unmeasured.append(keys.ACTOR_KL_LOSS)
    has_old_logprobs = all(is_scored(scores.logprobs[sample.index]) for sample in mini_batch.samples)
    if updates > 1 and not needs_old_logprobs(algorithm) and not has_old_logprobs:
        unmeasured += RATIO_METRICS
    gradient_rows = set(find_rows_with_gradient(mini_batch.samples, algorithm))
    skipped = [sample for row, sample in enumerate(mini_batch.samples) if row not in gradient_rows]
    if not all(is_scored(scores.entropies[sample.index]) for sample in skipped):
        unmeasured += KEPT_SAMPLE_METRICS
    return {key: value for key, value in metrics.items() if key not in unmeasured}
