"""Defines endpoints, which reduce the logged curves of a run to one number.

Early is the first quarter of the steps (without the untrained step 0), late the last quarter. Missing values are NaN,
never 0.

If a run ends before its last step, its accuracy or score keeps the last value. With ``after_stop="zero"``, the accuracy
of diverged and stopped runs is 0 from there on, and their score is the lowest one of all runs. Entropy and KL are
missing if they would need the steps that were not taken.

KL is estimated with k1, the mean of log pi - log ref. Both k1 and k3 are unbiased, but k3 weights a sampled token by
exp(log ref - log pi), which has no upper bound. A single token that is much more likely under the base model than under
the policy can triple the value of a step, and raise the mean of the whole quarter. k1 is linear in the log ratio and
has no such spikes.
"""

import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

import numpy as np
import numpy.typing as npt
import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.statistics.descriptive import area_under_curve
from minrl.analysis.statistics.means import Array
from minrl.core import keys, run_score
from minrl.core.guessed_verdicts import GUESSED_KEYS, has_guessed_verdicts
from minrl.core.run_score import ACCURACY, MEAN_SCORE, Measure
from minrl.records.display_names import HELD_OUT, DisplayNames

WINDOW_SHARE = keys.LATE_SHARE  # share of the steps that count as early or late
MIN_WINDOW_COVERAGE = 0.8  # a run with less than this share of a window's steps gets a note
SMOOTHING_WINDOW = 5  # length of the centred running mean for comparing two single curves step by step

HELD_OUT_PREFIX = run_score.CURVE_PREFIX
PASS_PREFIX = keys.val_key(keys.VAL_ALL, "pass_at_")
FINAL_PREFIX = run_score.FINAL_PREFIX
FINAL_PASS_PREFIX = keys.final_key(keys.VAL_ALL, "pass_at_")
AVERAGED_PREFIX = run_score.AVERAGED_PREFIX
AVERAGED_PASS_PREFIX = keys.averaged_key(keys.VAL_ALL, "pass_at_")
SET_ACCURACY = re.compile(r"(?P<when>val|final|averaged)/(?P<set>[^/]+)/(?P<kind>average|pass)_at_(?P<k>\d+)")
SET_SCORE = re.compile(rf"(?P<when>val|final|averaged)/(?P<set>[^/]+)/{keys.SCORE}")
_GREEDY = re.compile(rf"(final|averaged)/[^/]+/(?P<metric>{keys.GREEDY_ACCURACY}|{keys.GREEDY_SCORE})")
METRIC_PREFIX = "metric:"  # marks a logged metric that has the name of an endpoint, such as a column "score"
WRONG_LENGTH = f"{keys.RESPONSE_LENGTH_WRONG}/mean"
KEY_PATTERNS = (
    *GUESSED_KEYS,
    keys.REWARD_ACCURACY,
    keys.ROLLOUT_ENTROPY,
    keys.ROLLOUT_KL_K1,
    WRONG_LENGTH,
    keys.PERF_GENERATED_TOKENS,
    keys.BATCH_EMPTY_UPDATES,
    *keys.WEIGHT_SUMS,
    f"{HELD_OUT_PREFIX}*",
    f"{PASS_PREFIX}*",
    f"{FINAL_PREFIX}*",
    f"{FINAL_PASS_PREFIX}*",
    keys.final_key(keys.VAL_ALL, keys.PROBLEMS),
    f"{AVERAGED_PREFIX}*",
    f"{AVERAGED_PASS_PREFIX}*",
    keys.averaged_key(keys.VAL_ALL, keys.PROBLEMS),
    keys.AVERAGE_POWER,
    keys.to_base_final_key(f"{FINAL_PREFIX}*"),
    keys.base_final_key(keys.VAL_ALL, keys.PROBLEMS),
    f"{keys.EVALUATIONS}/*",
    keys.RESPONSE_LENGTH_MEAN,
    keys.REWARD_SCORE,
    *(evaluation + keys.SCORE for evaluation in (*run_score.RESULT_EVALUATIONS, run_score.BASE)),
)


@dataclass(frozen=True)
class Curves:
    """One metric of several runs with the same planned number of steps.

    steps: int [steps], increasing, from 0 if the metric was logged there.
    values: float [runs, steps], NaN where a run logged nothing. Accuracies already continue after a stop (`histories`).
    last: float [runs], the last step of each run.
    horizon: the last step of a complete run.
    """

    steps: Array
    values: Array
    last: Array
    horizon: int

    def needs(self, until: float) -> Array:
        """The values [runs, steps] of runs that reached step `until`; NaN for the others."""
        return np.where((self.last >= until)[:, None], self.values, np.nan)

    def of(self, rows: npt.NDArray[np.bool_] | list[int]) -> Curves:
        return replace(self, values=self.values[rows], last=self.last[rows])


def late_mean(curves: Curves) -> Array:
    """The mean over the last quarter of the steps [runs]."""
    return _row_mean(curves.needs(curves.horizon)[:, _last_quarter_mask(curves)])


def early_mean(curves: Curves) -> Array:
    """The mean over the first quarter of the steps [runs]."""
    return _row_mean(curves.needs(np.floor(WINDOW_SHARE * curves.horizon))[:, _first_quarter_mask(curves)])


def has_sparse_window(measure: Callable[[Curves], Array], curves: Curves) -> npt.NDArray[np.bool_]:
    """Which runs have values in the window of `late_mean` or `early_mean`, but under 80% of the steps that others
    have [runs].
    """
    if measure not in WINDOW_MASKS:
        return np.zeros(len(curves.values), dtype=bool)
    logged = np.isfinite(curves.values[:, WINDOW_MASKS[measure](curves)]).sum(axis=1)
    return np.asarray((logged > 0) & (logged < MIN_WINDOW_COVERAGE * logged.max(initial=0)))


def _last_quarter_mask(curves: Curves) -> npt.NDArray[np.bool_]:
    """Which steps are in the last quarter of training [steps]."""
    return np.asarray(curves.steps > (1 - WINDOW_SHARE) * curves.horizon)


def _first_quarter_mask(curves: Curves) -> npt.NDArray[np.bool_]:
    """Which steps are in the first quarter of training, without the untrained step 0 [steps]."""
    return np.asarray((curves.steps > 0) & (curves.steps <= WINDOW_SHARE * curves.horizon))


WINDOW_MASKS = {late_mean: _last_quarter_mask, early_mean: _first_quarter_mask}


def normalized_auc(curves: Curves) -> Array:
    """The area under the curve, divided by the range of steps [runs]. NaN if a run lacks the first or the last step.

    Only the steps that a run has logged are used, because the sweeps of a pool may be evaluated at different intervals.
    """
    values = curves.needs(curves.horizon)
    logged = np.isfinite(values)
    return np.array(
        [
            area_under_curve(curves.steps[has_value], row[has_value]) if has_value[0] and has_value[-1] else np.nan
            for has_value, row in zip(logged, values, strict=True)
        ]
    )


def find_halving_step(curves: Curves) -> Array:
    """The first step at which the value is at most half of the first one [runs], interpolated linearly.

    For a run that never gets there, it is the last step. This bound can only reduce the difference between two runs.
    Leaving the run out would favour the variant that did not fall.
    """
    values = curves.values
    below = values <= values[:, :1] / 2
    crossing_index = below.argmax(axis=1)
    rows = np.arange(len(values))
    previous_index = np.maximum(crossing_index - 1, 0)
    drop = values[rows, previous_index] - values[rows, crossing_index]
    share = np.divide(values[rows, previous_index] - values[:, 0] / 2, drop, out=np.ones(len(values)), where=drop > 0)
    crossing_step = curves.steps[previous_index] + share * (curves.steps[crossing_index] - curves.steps[previous_index])
    censored_step = np.where(curves.last >= curves.horizon, float(curves.horizon), np.nan)
    return np.where(np.isnan(values[:, 0]), np.nan, np.where(below.any(axis=1), crossing_step, censored_step))


def fit_sigmoid_ceiling(curves: Curves) -> Array:
    """The level that a sigmoid fitted to the curve approaches [runs]."""
    return np.asarray(fit_sigmoids(curves.steps, curves.needs(curves.horizon))[:, 0])


def fit_sigmoid_midpoint(curves: Curves) -> Array:
    """The step at which the fitted sigmoid has completed half of its rise [runs]."""
    return np.asarray(fit_sigmoids(curves.steps, curves.needs(curves.horizon))[:, 1])


def _row_mean(values: Array) -> Array:
    """The mean of each row's logged values; NaN if there are none."""
    logged = np.isfinite(values)
    count = logged.sum(axis=1)
    total = np.where(logged, values, 0.0).sum(axis=1)
    return np.asarray(np.divide(total, count, out=np.full(len(values), np.nan), where=count > 0))


def smooth_curves(values: Array) -> Array:
    """The centred running mean over `SMOOTHING_WINDOW` steps on the last axis, shorter at both ends.

    NaN are skipped.
    """
    return np.asarray(pd.DataFrame(values.T).rolling(SMOOTHING_WINDOW, center=True, min_periods=1).mean().to_numpy().T)


@dataclass(frozen=True)
class Endpoint:
    """One number per run: `measure` of the metric `key`. If `key` ends in "_at_", the largest logged k is used.

    parts: if set, the number is the mean of these metrics' numbers, and `key` is the curve of this mean.
    With the unit `LOG_RATIO`, comparisons subtract the logarithms of these numbers.
    better: 1 or -1 if a study file states that higher or lower values are better.
    when, what: the parts of `words`, if they name a time: `EARLY`, `LATE` or `AFTER`, and ``entropy``.
    shown_as: replaces `words` in `label`. Programs select rows by `words`, so these cannot change.
    is_mean_score: it takes the place of an accuracy, in runs without a rule for "correct".
    """

    words: str  # description in JSON, CSV files and data frames
    unit: str
    key: str
    measure: Callable[[Curves], Array]
    parts: tuple[str, ...] = ()
    better: int = 0
    when: str = field(default="", compare=False)
    what: str = field(default="", compare=False)
    shown_as: str = field(default="", compare=False)
    is_mean_score: bool = False

    @property
    def label(self) -> str:
        """The description in tables and sentences."""
        return self.shown_as or self.words

    def with_description(self, when: str, what: str) -> Endpoint:
        """The same endpoint with another description."""
        return replace(self, words=f"{when} {what}" if when else what, when=when, what=what, shown_as="")

    @property
    def subject(self) -> str:
        """What is measured, without the time: ``entropy``."""
        return self.what or self.words

    @property
    def timed_subject(self) -> str:
        """``late response length``, also for the ratio of these lengths."""
        return f"{self.when} {self.what}" if self.when and not self.shown_as else self.label

    @property
    def curve_words(self) -> str:
        """The description for texts that are not about the late mean, but about its curve."""
        return self.what if self.when == LATE and self.unit != LOG_RATIO else self.label

    @property
    def is_late(self) -> bool:
        """Whether it is a mean over the last quarter of the steps. An evaluation after training has only one value."""
        return self.when == LATE and not self.key.startswith(keys.AFTER_TRAINING)

    @property
    def is_share(self) -> bool:
        """Whether it is an accuracy."""
        return self.unit == SHARE

    @property
    def survives_stop(self) -> bool:
        """Whether a run keeps its last value after a stop. Otherwise a variant would gain from losing its bad runs."""
        return self.is_share or self.is_mean_score

    @property
    def part_endpoints(self) -> list[Endpoint]:
        """The endpoints whose mean it is; without `parts`, only itself."""
        return [replace(self, key=key, parts=()) for key in self.parts] or [self]

    def uses(self, metric: str) -> bool:
        """Whether `metric` is `key`, or completes it as ``val/all/pass_at_4`` completes ``val/all/pass_at_``."""
        return metric == self.key or (self.key.endswith("_at_") and metric.startswith(self.key))


SHARE, NATS, STEPS, TOKENS, LOG_RATIO = "share correct", "nats", "steps", "tokens", "log ratio"
EARLY, LATE, AFTER = "early", "late", "final"
KL_TO_BASE = "KL to the base"


def _make_window_endpoint(when: str, what: str, unit: str, key: str) -> Endpoint:
    return Endpoint("", unit, key, early_mean if when == EARLY else late_mean).with_description(when, what)


def _make_ratio_endpoint(what: str, key: str, when: str = LATE) -> Endpoint:
    return replace(_make_window_endpoint(when, what, LOG_RATIO, key), words=f"ratio of {when} {what}")


def _define_result_endpoints(measure: Measure) -> dict[str, Endpoint]:
    """The endpoints that read accuracies, or mean scores in their place."""
    unit = SHARE if measure.is_share else ""
    held_out, training = measure.name, measure.training_name
    averaged, final, curve = (evaluation + measure.metric for evaluation in run_score.RESULT_EVALUATIONS)
    endpoints = {
        # In comparisons, these two stand for averaged_score (the first only), final_score or score (`end_scores`).
        "steady_score": Endpoint(f"{held_out} at the end", unit, curve, late_mean),
        "end_score": Endpoint(f"{held_out} at the end", unit, curve, late_mean),
        "score": _make_window_endpoint(LATE, held_out, unit, curve),
        "final_score": _make_window_endpoint(AFTER, held_out, unit, final),
        "averaged_score": Endpoint(f"{held_out} of averaged weights", unit, averaged, late_mean),
        "score_early": _make_window_endpoint(EARLY, held_out, unit, curve),
        "score_auc": Endpoint(f"{held_out} AUC", unit, curve, normalized_auc),
        "accuracy_late": _make_window_endpoint(LATE, training, unit, measure.training_key),
        "accuracy_early": _make_window_endpoint(EARLY, training, unit, measure.training_key),
        "accuracy_auc": Endpoint(f"{training} AUC", unit, measure.training_key, normalized_auc),
    }
    return {name: replace(endpoint, is_mean_score=measure is MEAN_SCORE) for name, endpoint in endpoints.items()}


_MEAN_SCORE_ENDPOINTS = _define_result_endpoints(MEAN_SCORE)
ENDPOINTS: Mapping[str, Endpoint] = {
    **_define_result_endpoints(ACCURACY),
    "pass_at_k": _make_window_endpoint(LATE, "held-out pass@k", SHARE, PASS_PREFIX),
    "final_pass_at_k": _make_window_endpoint(AFTER, "held-out pass@k", SHARE, FINAL_PASS_PREFIX),
    "pass_at_k_early": _make_window_endpoint(EARLY, "held-out pass@k", SHARE, PASS_PREFIX),
    "accuracy_ceiling": Endpoint("ceiling of training accuracy", SHARE, keys.REWARD_ACCURACY, fit_sigmoid_ceiling),
    "accuracy_middle": Endpoint(
        "steps to half of the rise in accuracy", STEPS, keys.REWARD_ACCURACY, fit_sigmoid_midpoint
    ),
    "entropy_late": _make_window_endpoint(LATE, "entropy", NATS, keys.ROLLOUT_ENTROPY),
    "entropy_early": _make_window_endpoint(EARLY, "entropy", NATS, keys.ROLLOUT_ENTROPY),
    "entropy_auc": Endpoint("entropy AUC", NATS, keys.ROLLOUT_ENTROPY, normalized_auc),
    "entropy_half_step": Endpoint("steps to half of the entropy", STEPS, keys.ROLLOUT_ENTROPY, find_halving_step),
    "kl_early": _make_window_endpoint(EARLY, KL_TO_BASE, NATS, keys.ROLLOUT_KL_K1),
    "kl_late": _make_window_endpoint(LATE, KL_TO_BASE, NATS, keys.ROLLOUT_KL_K1),
    "wrong_length_late": _make_window_endpoint(LATE, "length of wrong responses", TOKENS, WRONG_LENGTH),
    "kl_ratio": _make_ratio_endpoint(KL_TO_BASE, keys.ROLLOUT_KL_K1),
    "kl_early_ratio": _make_ratio_endpoint(KL_TO_BASE, keys.ROLLOUT_KL_K1, EARLY),
    "entropy_ratio": _make_ratio_endpoint("entropy", keys.ROLLOUT_ENTROPY),
    "entropy_auc_ratio": Endpoint(
        "ratio of entropy AUC", LOG_RATIO, keys.ROLLOUT_ENTROPY, normalized_auc, what="entropy AUC"
    ),
    "length_ratio": _make_ratio_endpoint("response length", keys.RESPONSE_LENGTH_MEAN),
}


def choose_runs_measure(runs: Runs) -> Measure:
    """What the results of these runs measure (`minrl.core.run_score.choose_measure`)."""
    if not has_guessed_verdicts(runs.all_keys):
        return ACCURACY
    return runs.cached(choose_runs_measure, lambda: run_score.choose_measure(runs.all_keys, *_list_keys_by_run(runs)))


def _list_keys_by_run(runs: Runs) -> list[set[str]]:
    logged = runs.metrics[["run_id", "key"]].drop_duplicates()
    return [set(run_keys) for _, run_keys in logged.groupby("run_id", observed=True)["key"]]


def get_endpoint(name: str, measure: Measure = ACCURACY) -> Endpoint:
    """The endpoint with this name. Other names are metrics: the endpoint is their late mean, with the metric's unit.

    measure: that of the runs (`choose_runs_measure`).
    """
    if measure is MEAN_SCORE and name in _MEAN_SCORE_ENDPOINTS:
        return _MEAN_SCORE_ENDPOINTS[name]
    if name in ENDPOINTS:
        return ENDPOINTS[name]
    name = name.removeprefix(METRIC_PREFIX)
    non_ratios = (endpoint for endpoint in ENDPOINTS.values() if endpoint.unit != LOG_RATIO)
    units = (endpoint.unit for endpoint in non_ratios if endpoint.uses(name))
    measured = keys.split_evaluation_key(name)[1]
    greedy = _GREEDY.fullmatch(measured)
    is_share = SET_ACCURACY.fullmatch(measured) or (greedy and greedy["metric"] == keys.GREEDY_ACCURACY)
    endpoint = _make_window_endpoint(LATE, name, next(units, SHARE if is_share else ""), name)
    is_score = bool(SET_SCORE.fullmatch(measured)) or name == keys.REWARD_SCORE
    return replace(endpoint, is_mean_score=measure is MEAN_SCORE and is_score, shown_as=_label_side_metric(name))


def _label_side_metric(key: str) -> str:
    """The label in a named evaluation, or of pass@k or greedy decoding in the planned one; "" for other metrics."""
    name, measured = keys.split_evaluation_key(key)
    if name is not None:
        return _label_named_evaluation(name, measured)
    evaluation, _, metric = key.rpartition("/")
    weights = {run_score.AVERAGED: "averaged weights", run_score.FINAL: "last weights"}.get(f"{evaluation}/")
    if weights and metric.startswith(run_score.PASS_AT):
        return f"held-out pass@{metric.removeprefix(run_score.PASS_AT)} of {weights}"
    if weights and _GREEDY.fullmatch(key):
        return f"{metric.replace('_', ' ')} of {weights}"
    return ""


def _label_named_evaluation(name: str, key: str) -> str:
    """``accuracy in svamp``, or ``pass@4 in warm/svamp``. key: without the evaluation's name."""
    section, _, rest = key.partition("/")
    split_set, _, metric = rest.partition("/")
    subject = "accuracy" if metric.startswith(keys.AVERAGE_AT) else metric.replace(run_score.PASS_AT, "pass@")
    owner = "the base model's " if section == "base_final" else ""
    return f"{owner}{subject.replace('_', ' ')} in {name if split_set == keys.VAL_ALL else f'{name}/{split_set}'}"


def with_benchmark_name(endpoint: Endpoint, names: DisplayNames) -> Endpoint:
    """The endpoint with the display name of its benchmark in its label, if the user has given one."""
    evaluation, measured = keys.split_evaluation_key(endpoint.key)
    section, _, rest = measured.partition("/")
    split_set = rest.partition("/")[0]
    label = endpoint.label
    named = [part for part in endpoint.key.split("/")[:-1] if part in names.benchmarks]
    if named and endpoint.key in label:  # a custom trainer's metric, such as eval/gsm8k/acc
        words = f"{endpoint.key.rpartition('/')[2]} on {names.name_benchmark('/'.join(named))}"
        return replace(endpoint, shown_as=label.replace(endpoint.key, words))
    if not names.benchmarks or section not in ("val", "final", "averaged", "base_final"):
        return endpoint
    benchmark = "/".join(part for part in (evaluation, split_set) if part and part != keys.VAL_ALL)
    if not benchmark and HELD_OUT in names.benchmarks and "held-out " in label:
        label = f"{label.replace('held-out ', '', 1)} on {names.name_benchmark(HELD_OUT)}"
    elif evaluation is not None and label.endswith(f" in {benchmark}"):
        label = label.removesuffix(benchmark) + names.name_benchmark(benchmark)
    elif benchmark and endpoint.what.startswith(benchmark):
        label = label.removesuffix(endpoint.what) + endpoint.what.replace(benchmark, names.name_benchmark(benchmark), 1)
    return endpoint if label == endpoint.label else replace(endpoint, shown_as=label)


def name_k_of_pass(endpoint: Endpoint, key: str) -> Endpoint:
    """Labels an endpoint of pass@k with its k and its evaluation. key: the metric that it reads."""
    k = key.removeprefix(endpoint.key)
    if endpoint.key not in (PASS_PREFIX, FINAL_PASS_PREFIX) or not endpoint.when or not k.isdecimal() or not int(k):
        return endpoint
    label = _label_side_metric(key) or f"{endpoint.when} pass@{k} of the {run_score.CURVE_NAME}"
    return replace(endpoint, shown_as=label, what=f"held-out pass@{k}")


def with_declared_unit(endpoint: Endpoint, runs: Runs) -> Endpoint:
    """The endpoint with the unit and the direction that a study file declares for its metric."""
    declared = runs.declared.stated.get(endpoint.key)
    if declared is None or endpoint.unit in (STEPS, LOG_RATIO):
        return endpoint
    return replace(endpoint, unit=endpoint.unit or declared["unit"], better=declared["better"])


# --- saturation -------------------------------------------------------------------------------------------------------
# Fits a sigmoid to a learning curve, to estimate its ceiling and its middle.
#
# Accuracy after a cost C, here the steps, is R0 + (A - R0) / (1 + (C_mid / C)^B) ("The art of scaling reinforcement
# learning compute for LLMs", arXiv 2510.13786, equation 1). The exponent B is at least 1. With smaller values the curve
# never levels off, and its ceiling could be anywhere.


EXPONENT_BOUNDS = (1.0, 10.0)
MAX_MIDPOINT_SHARE = 0.99  # share of the last cost; a middle beyond it was not observed


def fit_sigmoids(cost: Array, values: Array) -> Array:
    """The ceiling A (a share) and the middle C_mid (in units of `cost`) of each row of `values` [runs, costs].

    Returns [runs, 2]. NaN if fewer than five values were logged, or if half of the rise is still to come, because the
    ceiling would be a guess.
    """
    logged = np.isfinite(values) & (cost > 0)
    return np.array(
        [
            _fit_sigmoid(cost[has_value], row[has_value]) if has_value.sum() >= 5 else (np.nan, np.nan)
            for has_value, row in zip(logged, values, strict=True)
        ]
    ).reshape(-1, 2)


def _fit_sigmoid(cost: Array, values: Array) -> tuple[float, float]:
    from scipy.optimize import least_squares  # only here, because importing it takes half a second

    def residuals(params: Array) -> Array:
        start, ceiling, middle, exponent = params
        return np.asarray(start + (ceiling - start) / (1 + (middle / cost) ** exponent) - values)

    low = np.array([0.0, 0.0, cost[0] / 2, EXPONENT_BOUNDS[0]])
    high = np.array([1.0, 1.0, cost[-1], EXPONENT_BOUNDS[1]])
    quarter = -(-len(cost) // 4)
    guess = [values[0], values[-quarter:].mean(), cost[quarter - 1], 1.5]
    best = least_squares(residuals, np.clip(guess, low + 1e-6, high - 1e-6), bounds=(low, high), x_scale=high - low).x
    return (np.nan, np.nan) if best[2] > MAX_MIDPOINT_SHARE * cost[-1] else (float(best[1]), float(best[2]))
