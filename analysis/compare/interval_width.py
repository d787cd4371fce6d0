"""Finds out how much of an interval's width is evaluation noise, and which command would reduce it."""

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from itertools import groupby
from statistics import median

import numpy as np

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.unit_differences import UnitDifferences
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.measures.evaluations import (
    EVALUATION_FOLDERS,
    EvaluationReader,
    ProblemDifferences,
    RecordedEvaluations,
    compute_problem_differences,
)
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX
from minrl.analysis.runs.evaluations import list_evaluation_names
from minrl.analysis.statistics.means import InferenceScope, choose_inference_scope
from minrl.analysis.statistics.variance_components import VarianceComponents, decompose_variance

REEVALUATION_K = 64  # per problem: the default of `minrl reevaluate`
MIN_NARROWING = 0.1  # advice is given only if it would narrow the interval by this share
NEARLY_ALL = 0.95


@dataclass(frozen=True)
class WidthBreakdown:
    """The sources of an interval's width.

    parts: the components of the squared standard error.
    responses, problems: one run's accuracy comes from this many responses to each of this many problems.
    """

    parts: VarianceComponents
    responses: int
    problems: int

    @property
    def noise(self) -> float:
        """The share of the variance that comes from sampling responses."""
        return self.parts.shares["responses"]

    @property
    def removable(self) -> float:
        """The share of this noise that `REEVALUATION_K` per problem would remove."""
        return max(0.0, 1 - self.responses / REEVALUATION_K)

    @property
    def narrower(self) -> float:
        """The share by which the interval would then shrink."""
        return 1 - float(np.sqrt(1 - self.noise * self.removable))


@dataclass(frozen=True)
class ResponseNoise:
    """The noise that sampling responses adds to a comparison.

    noise: the variance that it adds to a unit's difference. responses: the total of one run.
    """

    noise: float
    responses: int


class WidthAnalyzer:
    """Explains the intervals of held-out accuracy. The recorded evaluations are read on first use."""

    def __init__(self, sources: Sequence[Runs]) -> None:
        self._sources = sources
        self._evaluations = {endpoint: EvaluationReader(sources, endpoint) for endpoint in EVALUATION_FOLDERS}

    def read(self, endpoint: str, comparisons: Iterable[UnitDifferences]) -> None:
        """Preloads the evaluations behind these differences in one pass, which is much faster than one by one."""
        if endpoint in EVALUATION_FOLDERS:
            runs = {run for pairs in comparisons for unit in pairs.weights for run in unit}
            self._evaluations[endpoint].read(runs)

    def decompose(
        self, endpoint: str, pairs: UnitDifferences, about: InferenceScope | None = None
    ) -> WidthBreakdown | None:
        """The sources of the width of this interval; None for other endpoints, or if the responses are not recorded."""
        recorded = self._read_problem_differences(endpoint, pairs)
        if recorded is None:
            return None
        units, evaluations = recorded
        parts = decompose_variance(
            pairs.values,
            [unit.values for unit in units],
            [unit.noise for unit in units],
            pairs.bases,
            about or choose_inference_scope(pairs.bases),
            repeats=evaluations.repeats,
        )
        return (
            None
            if parts is None
            else WidthBreakdown(parts, evaluations.k * evaluations.logged, len(evaluations.problems))
        )

    def estimate_response_noise(self, endpoint: str, pairs: UnitDifferences) -> ResponseNoise | None:
        """What sampled responses add to the variance of these differences; None as in `decompose`."""
        recorded = self._read_problem_differences(endpoint, pairs)
        if recorded is None:
            return None
        units, evaluations = recorded
        noise = float(np.mean([unit.noise for unit in units])) / evaluations.repeats
        return ResponseNoise(noise, evaluations.k * evaluations.logged * len(evaluations.problems))

    def _read_problem_differences(
        self, endpoint: str, pairs: UnitDifferences
    ) -> tuple[list[ProblemDifferences], RecordedEvaluations] | None:
        """The differences of each unit by problem, and the evaluations of one run."""
        if endpoint not in EVALUATION_FOLDERS or not pairs.weights or len(pairs.values) < 2:
            return None
        weights = pairs.weights
        by_run = self._evaluations[endpoint].read_if_comparable({run for unit in weights for run in unit})
        if not by_run:
            return None
        units = [compute_problem_differences([by_run[run] for run in unit], list(unit.values())) for unit in weights]
        return units, next(iter(by_run.values()))

    def advice(self, widths: Collection[WidthBreakdown | None], variants: Collection[str]) -> str | None:
        """Advice on the intervals of these variants; None if more responses would hardly narrow them.

        For several intervals it uses the medians.
        """
        recorded = [width for width in widths if width is not None]
        if not recorded or median(width.narrower for width in recorded) < MIN_NARROWING:
            return None
        noise = median(width.noise for width in recorded)
        removable = median(width.removable for width in recorded)
        share_text = "Nearly all" if noise > NEARLY_ALL else f"{noise:.0%}"
        intervals_text = "this interval" if len(widths) == 1 else "these intervals"
        remedy = self._describe_remedy(variants)
        return (
            f"{share_text} of the variance behind {intervals_text} is evaluation noise: "
            f"{remedy} would remove {removable:.0%} of it."
        )

    def _describe_remedy(self, variants: Collection[str]) -> str:
        """The commands, or only the number of responses if minrl does not have the trained models."""
        sources = [source for source in self._sources if set(source.runs["variant"]) & set(variants)]
        if any(source.source.endswith(ARCHIVE_SUFFIX) or not source.has_standard_settings for source in sources):
            return f"{REEVALUATION_K} responses to each problem"
        name = f"k-{REEVALUATION_K}"
        if sources and all(name in list_evaluation_names(source) for source in sources):
            return f"their evaluation {name}"
        return " and ".join(f"`minrl reevaluate {source.sweep}`" for source in sources)


def describe_evaluation_noise(comparisons: Comparisons, of: Collection[str], against: str) -> str | None:
    """How much a more precise evaluation would narrow the intervals of held-out accuracy.

    of: the variants that are compared with `against`. None if it would help little, or if the evaluations are not
    recorded.
    """
    if comparisons.budget is not XAxis.step:
        return None
    widths = WidthAnalyzer(comparisons.sources)
    answers = [comparisons.ask(variant, against, STEADY_SCORE) for variant in of]
    for endpoint, group in groupby(answers, lambda answer: answer.request.endpoint):
        widths.read(endpoint, [answer.values for answer in group])
    return widths.advice(
        [widths.decompose(answer.request.endpoint, answer.values) for answer in answers], [*of, against]
    )
