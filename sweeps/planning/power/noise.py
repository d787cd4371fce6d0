"""How much the difference between two variants varies between seeds: measured in finished runs, or else assumed.

docs/reference/sweeps.md gives the sources of the assumed values.
"""

import logging
import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path

from minrl.analysis.claims.claims_file import PILOT_SUFFIX
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.measures.end_scores import STEADY_SCORE
from minrl.analysis.measures.endpoints import KEY_PATTERNS
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import load_built_in_runs
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.settings import list_control_variants
from minrl.analysis.statistics.means import as_float
from minrl.config import TrialConfig
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError, MachineError
from minrl.records.plan import EMPTY_PLAN, Plan, list_sweep_folders, read_plan
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.estimate.needs import count_expected_heldout
from minrl.sweeps.planning.plan_settings import read_planned_trainer
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.trial.forecast.compute_time import count_eval_problems

log = logging.getLogger(__name__)

METRICS = (*KEY_PATTERNS, keys.PERF_WALL_TIME, keys.timing_key("*"))
RATIO_ENDPOINTS = ("entropy_ratio", "kl_ratio")
MIN_DF = 2  # of a measured standard deviation
_DEFAULT_AGGREGATION = "algorithm.loss_agg_mode=seq_mean_token_mean"  # a sweep may name it, or leave it out

# Each pair is the low and the high end of the assumed range.
TRAINING_SD = (0.003, 0.015)  # of a difference in accuracy, with at least `FULL_BATCH` responses in a step
FULL_BATCH = 256
RATIO_SD = (0.05, 0.4)  # of a log ratio of entropy or KL
RESPONSE_VARIANCE = (0.04, 0.17)  # of the correctness of responses to one problem; maths benchmarks are at the high end
UNKNOWN_BATCH_SD = (0.005, 0.03)  # of a difference in accuracy, if batches and evaluations are unknown


@dataclass(frozen=True)
class SeedNoise:
    """The standard deviation of one seed's difference between two variants, by endpoint.

    df: the degrees of freedom if that of accuracy is measured; None if it is assumed.
    base_variance: that of the base model's accuracy, which all seeds share.
    """

    sd: Mapping[str, float]
    df: float | None = None
    base_variance: float = 0.0

    @property
    def accuracy_sd(self) -> float:
        return self.sd[STEADY_SCORE]


def assume_seed_noise(config: TrialConfig) -> list[SeedNoise]:
    """The low and the high end of the noise for trials with these batches and evaluations."""
    accuracy_sds = _assume_accuracy_sds(config) if _has_known_batches(config) else UNKNOWN_BATCH_SD
    return [
        SeedNoise(
            {STEADY_SCORE: accuracy_sd, **dict.fromkeys(RATIO_ENDPOINTS, ratio_sd)},
            base_variance=bound_base_variance(config, accuracy_sd),
        )
        for accuracy_sd, ratio_sd in zip(accuracy_sds, RATIO_SD, strict=True)
    ]


def bound_base_variance(config: TrialConfig, accuracy_sd: float) -> float:
    """The variance that `minrl claims` will allow for the base model's accuracy (`analysis.compare.base_noise`)."""
    if not _has_known_batches(config) or config.evaluation.mean_of_sets:
        return accuracy_sd**2 / 2
    return 0.25 / _count_final_responses(config)


def _has_known_batches(config: TrialConfig) -> bool:
    return "rollout.n" in get_trial_trainer(config).list_settings(config)


def _assume_accuracy_sds(config: TrialConfig) -> list[float]:
    batch = min(FULL_BATCH, config.rollout.prompts_per_step * config.rollout.n)
    responses = _count_final_responses(config)
    variances = [max(RESPONSE_VARIANCE)] * 2 if config.task.name == "math" else RESPONSE_VARIANCE
    return [
        math.sqrt(training_sd**2 * FULL_BATCH / batch + 2 * variance / responses)
        for training_sd, variance in zip(TRAINING_SD, variances, strict=True)
    ]


def _count_final_responses(config: TrialConfig) -> int:
    """The responses behind a run's final accuracy: of its final evaluation, or else of its late evaluations."""
    evaluation = config.evaluation
    problems, final_problems = count_eval_problems(config, count_expected_heldout(config))
    if evaluation.final_k:
        return evaluation.final_k * final_problems
    late_evaluations = max(1, math.ceil(keys.LATE_SHARE * config.trainer.steps / evaluation.every))
    return evaluation.k * problems * late_evaluations


def measure_seed_noise(runs: Runs) -> SeedNoise | None:
    """The noise of finished runs, pooled over their variants except controls. None if they are too few, or all alike.

    Entropy and KL get the high end of the assumed range if the runs have no ratios of them.
    """
    comparisons = Comparisons([runs], checks=False, warns=True)
    if not comparisons.endpoints.measure.is_share:  # the forecast is in points, which a score does not have
        return None
    accuracy_sd, df = _compute_pooled_sd(comparisons, STEADY_SCORE)
    if df < MIN_DF or not accuracy_sd:
        return None
    ratio_sds = {
        endpoint: _compute_pooled_sd(comparisons, endpoint)[0] or max(RATIO_SD) for endpoint in RATIO_ENDPOINTS
    }
    return SeedNoise({STEADY_SCORE: accuracy_sd, **ratio_sds}, df)


def _compute_pooled_sd(comparisons: Comparisons, endpoint: str) -> tuple[float, float]:
    """The standard deviation over each variant minus the one before it, and its degrees of freedom; 0 without any."""
    controls = list_control_variants(comparisons.runs)
    variants = [variant for variant in comparisons.runs.variants if variant not in controls]
    if len(variants) < 2:
        return 0.0, 0.0
    pairs = [(variant, variants[index - 1]) for index, variant in enumerate(variants)]
    differences = [comparisons.try_compare(variant, baseline, endpoint) for variant, baseline in pairs]
    estimates = [difference.estimate for difference in differences if difference.estimate and not difference.failure]
    df = sum(estimate.df for estimate in estimates)
    if not df:
        return 0.0, 0.0
    variance = sum(estimate.df * as_float(estimate.sd) ** 2 for estimate in estimates) / df
    return math.sqrt(variance), df / 2  # each run is in two differences


def find_similar_runs(spec: SweepSpec, runs_dir: Path, uri: str | None = None) -> Iterator[Runs]:
    """Runs that show the sweep's noise: its own at this scale, its pilot, others with its settings, included ones."""
    folders = list_sweep_folders(runs_dir)
    pilot = spec.name + PILOT_SUFFIX
    for folder in sorted(folders, key=lambda folder: (folder.name != spec.name, folder.name != pilot)):
        try:
            plan = read_plan(folder) or EMPTY_PLAN
            is_same_sweep = folder.name in (spec.name, pilot) and plan.get("scale") == spec.scale
            if is_same_sweep or (has_same_settings(spec, plan) and read_planned_trainer(plan) == spec.trainer):
                yield load_sweep_runs(uri or default_tracking_uri(runs_dir), folder.name, METRICS, runs_dir=runs_dir)
        except (ConfigError, MachineError) as error:  # no metric yet, or what `minrl compare` reports
            log.debug("sweep %s shows no noise: %s", folder.name, error)
    built_in = load_built_in_runs(spec.name)
    if built_in is not None and has_same_settings(spec, built_in.plan or EMPTY_PLAN):
        yield built_in.select(set(built_in.variants) & set(spec.variants))


def has_same_settings(spec: SweepSpec, plan: Plan) -> bool:
    """Whether the sweep with this plan has the scale and the common settings of `spec`, and one of its variants."""
    has_variant = bool(set(plan.get("variants", ())) & set(spec.variants))
    ours, theirs = (
        [override for override in overrides if override != _DEFAULT_AGGREGATION]
        for overrides in (spec.overrides, plan.get("overrides", ()))
    )
    return has_variant and (plan.get("scale"), theirs) == (spec.scale, ours)
