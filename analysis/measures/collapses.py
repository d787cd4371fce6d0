"""Finds the runs whose main score ends far below its own peak, or far below the other runs of their variant."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import reduce
from itertools import compress

import numpy as np

from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, define_benchmark_mean, find_benchmark_metrics
from minrl.analysis.measures.end_scores import EndScoreResolver
from minrl.analysis.measures.endpoints import (
    ENDPOINTS,
    WINDOW_SHARE,
    Endpoint,
    choose_runs_measure,
    get_endpoint,
    late_mean,
    with_declared_unit,
)
from minrl.analysis.measures.headlines import (
    MetricCategory,
    choose_headline_endpoints,
    choose_table_endpoints,
    classify_metric,
    infer_better_direction,
    is_accuracy,
    is_higher_better,
)
from minrl.analysis.measures.histories import RunHistories, complete_metric_key
from minrl.analysis.measures.number_format import compute_display_scale, format_metric_value
from minrl.analysis.measures.statuses import CompletionStatus, find_run_statuses
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.analysis.statistics.sampling_noise import (
    drop_exceeds_sampling_noise,
    gap_exceeds_sampling_noise,
    infer_effective_responses,
)
from minrl.analysis.statistics.score_drops import (
    MIN_CURVE_LENGTH,
    MIN_DROP_OF_RANGE,
    ScoreRange,
    find_low_outliers,
    find_peaks_and_ends,
    running_means,
)
from minrl.core import keys

TRAINING_CATEGORIES = (  # scores that are measured on the batches of training
    MetricCategory.training_accuracy,
    MetricCategory.mean_reward,
    MetricCategory.other_accuracy,
    MetricCategory.other_reward,
)


@dataclass(frozen=True)
class PeakToEndDrop:
    """A run's score from its peak, at `step`, to its end. metric: a description. scale: for `format_metric_value`."""

    metric: str
    peak: float
    step: int
    end: float
    scale: float
    is_far: bool


@dataclass(frozen=True)
class Collapse:
    """A run has ended at `end`, far below `high`: its peak at `step`, or without a step the median of other runs.

    If lower is better, `high` is its lowest level, and it has ended far above it.
    """

    metric: str
    high: float
    end: float
    step: int | None
    scale: float

    @property
    def words(self) -> str:
        high, end, gap = (
            format_metric_value(value, self.scale, 3) for value in (self.high, self.end, abs(self.high - self.end))
        )
        if self.step is None:
            return f"{self.metric} ends at {end}, {gap} below the other runs"
        moved = "fell" if self.end < self.high else "rose"
        return f"{self.metric} {moved} by {gap}, from {high} at step {self.step} to {end}"


class CollapseDetector:
    """Applies the rule of `analysis.statistics.score_drops` to the headlines of some runs, over all of their steps."""

    def __init__(self, histories: RunHistories) -> None:
        self._histories, self._runs = histories, histories.runs

    def _cached[T](self, name: object, compute: Callable[[], T]) -> T:
        return self._histories.cached((CollapseDetector, self._histories.after_stop, name), compute)

    @property
    def by_run(self) -> dict[str, Collapse]:
        """The collapsed runs by run_id. Failed runs are left out, because they are reported as failed."""
        return self._cached("by_run", lambda: self._collect_collapses(self._headline_scores, self.falls))

    def find_collapses(self, endpoint: Endpoint) -> dict[str, Collapse]:
        """`by_run`, and the runs that have collapsed in this endpoint if it is a score at the end of training."""
        if endpoint.measure is late_mean and infer_better_direction(endpoint) < 0:
            return self._cached(endpoint, lambda: dict(self._find_loss_blowups(endpoint)) | self.by_run)
        if (
            endpoint.measure is not late_mean
            or not is_higher_better(endpoint)
            or endpoint.key in {score.key for score in self._headline_scores}
        ):
            return self.by_run
        return self._cached(endpoint, lambda: self._find_score_collapses(endpoint) | self.by_run)

    def _find_score_collapses(self, endpoint: Endpoint) -> dict[str, Collapse]:
        """A score in training also falls if the last batches are hard. So a held-out curve decides, if any."""
        collapses = self._collect_collapses([endpoint], dict(self._measure_drops(endpoint)))
        if classify_metric(endpoint.key) not in TRAINING_CATEGORIES:
            return collapses
        evaluated = self._find_runs_evaluated_to_end()
        return {run: collapse for run, collapse in collapses.items() if run not in evaluated}

    def _find_runs_evaluated_to_end(self) -> set[str]:
        """The runs with a held-out curve of a headline that reaches their last step."""
        histories = self._histories
        evaluated: set[str] = set()
        for score in self._periodic_scores:
            key = score.part_endpoints[0].key
            if classify_metric(complete_metric_key(key, self._runs.logged)) not in TRAINING_CATEGORIES:
                logged = histories.logged(key, whole=True)
                is_curve = np.isfinite(logged.values).sum(axis=1) >= MIN_CURVE_LENGTH
                evaluated.update(compress(histories.run_ids, is_curve & (logged.ends >= histories.last.to_numpy())))
        return evaluated

    def ends_ahead(self, collapse: Collapse, others: Sequence[str], endpoint: Endpoint) -> bool:
        """Whether a collapsed run still ends at a better score than all of the runs `others`."""
        scores = [
            score
            for score in (*self._headline_scores, self._held_out_curve, endpoint)
            if _describe_metric(score) == collapse.metric
        ]
        is_other = np.isin(self._histories.run_ids, others)
        ends = np.array([self._histories.values(score)[is_other] for score in scores])
        leads = (collapse.end - ends[~np.isnan(ends)]) * np.sign(collapse.high - collapse.end)
        return bool(len(leads) and (leads > 0).all())

    def _find_loss_blowups(self, endpoint: Endpoint) -> Iterator[tuple[str, Collapse]]:
        """For a positive metric such as a loss: the complete runs that end at twice their lowest level, or above."""
        logged = self._histories.logged(endpoint.key, whole=True)
        status = find_run_statuses(self._histories)
        rows = {
            run: (logged.steps[np.isfinite(row)], row[np.isfinite(row)])
            for run, row in zip(self._histories.run_ids, logged.values, strict=True)
            if np.isfinite(row).sum() >= MIN_CURVE_LENGTH
            and np.nanmin(row) > 0
            and status[run] is CompletionStatus.complete
        }
        minima = [values.min() for _, values in rows.values()]
        inverses = [minimum / values for minimum, (_, values) in zip(minima, rows.values(), strict=True)]
        for (run, (steps, _)), minimum, shape in zip(
            rows.items(), minima, find_peaks_and_ends(inverses, ScoreRange(0.0, 1.0)), strict=True
        ):
            start = float(minimum / shape.peak)
            end = float(minimum / shape.end)
            if shape.is_far and end >= max(2 * start, start + MIN_DROP_OF_RANGE):
                yield run, Collapse(_describe_metric(endpoint), start, end, int(steps[shape.at]), 1.0)

    def _collect_collapses(self, scores: Sequence[Endpoint], falls: Mapping[str, PeakToEndDrop]) -> dict[str, Collapse]:
        collapses = {
            run: collapse for endpoint in reversed(scores) for run, collapse in self._find_runs_below_peers(endpoint)
        }
        collapses |= {
            run: Collapse(fall.metric, fall.peak, fall.end, fall.step, fall.scale)
            for run, fall in falls.items()
            if fall.is_far
        }
        status = find_run_statuses(self._histories) if collapses else {}
        return {run: collapse for run, collapse in collapses.items() if status[run] is CompletionStatus.complete}

    @property
    def falls(self) -> dict[str, PeakToEndDrop]:
        """The peak and end of each run, by run_id. They come from a headline, or else another accuracy or reward."""
        return self._cached("falls", self._find_all_drops)

    @property
    def _held_out_curve(self) -> Endpoint:
        return get_endpoint("score", choose_runs_measure(self._runs))

    @property
    def _periodic_scores(self) -> list[Endpoint]:
        """The headlines, with the held-out curve in place of a final evaluation."""
        return [
            self._held_out_curve if score.key.startswith(keys.AFTER_TRAINING) else score
            for score in self._headline_scores
        ]

    def _find_all_drops(self) -> dict[str, PeakToEndDrop]:
        periodic_scores = self._periodic_scores
        falls: dict[str, PeakToEndDrop] = {}
        for endpoint in periodic_scores:
            falls |= {run: drop for run, drop in self._measure_drops(endpoint) if run not in falls or drop.is_far}
        histories = self._histories
        ends = np.max(
            [histories.logged(score.part_endpoints[0].key, whole=True).ends for score in periodic_scores]
            or [-np.ones(1)],
            axis=0,
        )
        # These runs continue training after their last score, which therefore cannot show a late collapse.
        trained_past_score = set(compress(histories.run_ids, ends < histories.last.to_numpy()))
        if self._runs.has_one_step or not (trained_past_score or len(falls) < len(histories.run_ids)):
            return falls
        names = self._runs.cached(choose_table_endpoints, lambda: choose_table_endpoints(self._runs))
        for endpoint in filter(is_higher_better, map(self._resolve_endpoint, names)):
            for run, drop in self._measure_drops(endpoint):
                if run not in falls or (run in trained_past_score and drop.is_far and not falls[run].is_far):
                    falls[run] = drop
        return falls

    @property
    def is_checked(self) -> bool:
        """Whether the runs have a score to which the rule applies."""
        return bool(self._headline_scores or self.falls)

    @property
    def _headline_scores(self) -> list[Endpoint]:
        names = self._runs.cached(choose_headline_endpoints, lambda: choose_headline_endpoints(self._runs))
        return self._cached(
            "scores", lambda: [score for score in map(self._resolve_endpoint, names) if _is_score(score)]
        )

    def _resolve_endpoint(self, name: str) -> Endpoint:
        if name != BENCHMARK_MEAN:
            ended = np.array(self._histories.run_ids)[np.isin(self._histories.states, keys.ENDED)]
            resolved = EndScoreResolver(self._histories).resolve(name, ended.tolist())
            return with_declared_unit(get_endpoint(resolved, choose_runs_measure(self._runs)), self._runs)
        parts = tuple(find_benchmark_metrics(self._runs).values())
        return with_declared_unit(define_benchmark_mean(parts, choose_runs_measure(self._runs)), self._runs)

    def _measure_drops(self, endpoint: Endpoint) -> Iterator[tuple[str, PeakToEndDrop]]:
        parts = [self._histories.logged(part.key, whole=True) for part in endpoint.part_endpoints]
        steps = reduce(np.intersect1d, (part.steps for part in parts))
        scores = np.mean([part.values[:, np.isin(part.steps, steps)] for part in parts], axis=0)
        rows = {
            run: (steps[is_finite], row[is_finite])
            for run, row, is_finite in zip(self._histories.run_ids, scores, np.isfinite(scores), strict=True)
            if np.count_nonzero(is_finite) >= MIN_CURVE_LENGTH
        }
        curves = [values for _, values in rows.values()]
        smoothed = list(map(running_means, curves))
        ends = [float(value) for means in smoothed for value in (means.max(), means[-1])]
        scale, display_scale = _find_range_and_scale(endpoint, ends)
        name = _describe_metric(endpoint)
        for (run, (run_steps, curve)), shape in zip(
            rows.items(), find_peaks_and_ends(curves, scale, smoothed), strict=True
        ):
            is_far = shape.is_far
            if is_far and (responses := self._infer_num_responses(endpoint, scale)):
                is_far = drop_exceeds_sampling_noise(curve / scale.top, shape.at, responses)
            yield run, PeakToEndDrop(name, shape.peak, int(run_steps[shape.at]), shape.end, display_scale, is_far)

    def _infer_num_responses(self, endpoint: Endpoint, scale: ScoreRange) -> float | None:
        """The number of responses behind each value of a score, if its values show that."""
        parts = [self._histories.logged(part.key, whole=True).values / scale.top for part in endpoint.part_endpoints]
        return self._cached(("responses", endpoint.key, scale), lambda: infer_effective_responses(parts))

    def _count_late_evaluations(self, endpoint: Endpoint, row: int) -> int:
        """The number of values in a run's late mean."""
        logged = self._histories.logged(endpoint.part_endpoints[0].key)
        is_late = logged.steps > (1 - WINDOW_SHARE) * logged.ends[row]
        return max(1, int(np.isfinite(logged.values[row, is_late]).sum()))

    def _find_runs_below_peers(self, endpoint: Endpoint) -> Iterator[tuple[str, Collapse]]:
        histories = self._histories
        values, run_ids = histories.values(endpoint), np.array(histories.run_ids)
        is_counted = (
            np.isin(histories.states, keys.ENDED) & ~np.char.endswith(run_ids, UNTRAINED_SUFFIX) & ~np.isnan(values)
        )
        scale, display_scale = _find_range_and_scale(endpoint, values[is_counted].tolist())
        for cell in dict.fromkeys(histories.points[is_counted]):
            rows = np.flatnonzero(is_counted & (histories.points == cell))
            outliers = find_low_outliers(values[rows], scale) if len(rows) > 1 else {}
            for index, peer_median in outliers.items():
                if responses := self._infer_num_responses(endpoint, scale):
                    shares = values[rows] / scale.top
                    responses *= self._count_late_evaluations(endpoint, int(rows[index]))
                    if not gap_exceeds_sampling_noise(np.delete(shares, list(outliers)), shares[[index]], responses):
                        continue
                yield (
                    str(run_ids[rows[index]]),
                    Collapse(_describe_metric(endpoint), peer_median, float(values[rows[index]]), None, display_scale),
                )


def _is_score(endpoint: Endpoint) -> bool:
    return is_higher_better(endpoint) or (bool(endpoint.parts) and not endpoint.better)


def _find_range_and_scale(endpoint: Endpoint, values: list[float]) -> tuple[ScoreRange, float]:
    """The range of the score, and its size for `format_metric_value`.

    The range of a reward is that of all runs, with 0 and 1.
    """
    is_share = endpoint.is_share or bool(endpoint.parts) or is_accuracy(classify_metric(endpoint.key))
    low, high = min(values, default=0.0), max(values, default=0.0)
    top = 100.0 if is_share and 1 < high <= 100 else max(1.0, high)
    return ScoreRange(min(0.0, low), top), 1.0 if endpoint.is_share else compute_display_scale(values, is_share)


def _describe_metric(endpoint: Endpoint) -> str:
    if endpoint.words:
        return endpoint.curve_words
    return next((built_in.curve_words for built_in in ENDPOINTS.values() if built_in.key == endpoint.key), endpoint.key)
