"""Defines the one number that is a run's result: its metric, its name and its unit, and the weights that earned it.

The result is the held-out accuracy. If a reward has no rule for "correct", it is the mean held-out score instead.
`choose_measure` decides between the two, and all views take their metrics, labels and formats from its answer.

The result is the number that `minrl compare` tests by default: the final evaluation of the averaged weights, or else
that of the last weights. Without a final evaluation, it is the mean of the held-out curve over the last quarter of the
steps.

For `Runs`, call `choose_runs_measure`. Never write "accuracy" or a percent sign into the label of a result yourself.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from math import isfinite, isnan
from pathlib import Path
from statistics import fmean

from minrl.core import keys
from minrl.core.guessed_verdicts import has_guessed_verdicts
from minrl.core.values import format_rounded

CURVE_NAME = "held-out curve"  # a single evaluation during training

# An evaluation is named by the start of its metrics over all problems.
AVERAGED = keys.averaged_key(keys.VAL_ALL, "")
FINAL = keys.final_key(keys.VAL_ALL, "")
CURVE = keys.val_key(keys.VAL_ALL, "")
BASE = keys.base_final_key(keys.VAL_ALL, "")
RESULT_EVALUATIONS = (AVERAGED, FINAL, CURVE)  # the first one that a run has gives its result

AVERAGED_PREFIX = AVERAGED + keys.AVERAGE_AT
FINAL_PREFIX = FINAL + keys.AVERAGE_AT
CURVE_PREFIX = CURVE + keys.AVERAGE_AT
PASS_AT = "pass_at_"  # followed by k
NOTABLE_CUT_OFF_SHARE = 0.1  # summaries show the share of cut-off responses from here on
_OUTPUT = "output"  # each trial of a custom trainer has this folder, also if it saves no model
_FOLDERS_BY_SECTION = {"averaged": ("policies/averaged",), "final": ("policy", _OUTPUT)}
WEIGHTS_FOLDERS = tuple(name for names in _FOLDERS_BY_SECTION.values() for name in names)


@dataclass(frozen=True)
class Measure:
    """What the result of a run measures: `ACCURACY` or `MEAN_SCORE`.

    word: its name in labels. metric: its name in an evaluation's keys, without the k that follows "_at_".
    greedy_metric: the same with greedy decoding. training_key: the same on the training problems.
    is_share: it is shown in percent, and its differences in points. Otherwise it has the unit of the reward.
    """

    word: str
    metric: str
    greedy_metric: str
    training_key: str
    is_share: bool

    @property
    def name(self) -> str:
        return f"held-out {self.word}"

    @property
    def late_name(self) -> str:
        return f"late {self.name}"

    @property
    def last_weights_name(self) -> str:
        """The name for the last weights of a run that also has averaged weights."""
        return f"{self.name} of last weights"

    @property
    def training_name(self) -> str:
        return f"training {self.word}"

    def find_key(self, logged: Collection[str], evaluations: Sequence[str] = RESULT_EVALUATIONS) -> str | None:
        """Its metric in the first of these evaluations that has one; None if none has."""
        found = (find_largest_k_key(logged, evaluation + self.metric) for evaluation in evaluations)
        return next(filter(None, found), None)

    def read(self, metrics: Mapping[str, float], evaluations: Sequence[str] = RESULT_EVALUATIONS) -> float | None:
        """The value of `find_key`. For `CURVE`, this is one point of the curve, and not its late mean."""
        key = self.find_key(metrics, evaluations)
        return None if key is None else metrics[key]

    def format(self, value: float | None) -> str:
        """``39.8%`` for an accuracy, and ``0.398`` for a score. Empty if nothing was measured."""
        return format_percent(value) if self.is_share else format_score(value)

    def format_gap(self, gap: float) -> str:
        """``3.7 points`` between two accuracies, and ``0.037`` between two scores."""
        return f"{100 * gap:.1f} points" if self.is_share else format_score(gap)

    def to_mlflow_value(self, value: float) -> float:
        """The value of the metric `name`, which only MLflow has. An accuracy is in percent there."""
        return 100 * value if self.is_share else value


ACCURACY = Measure("accuracy", keys.AVERAGE_AT, keys.GREEDY_ACCURACY, keys.REWARD_ACCURACY, is_share=True)
MEAN_SCORE = Measure("score", keys.SCORE, keys.GREEDY_SCORE, keys.REWARD_SCORE, is_share=False)
MEASURES = (ACCURACY, MEAN_SCORE)


def choose_measure(*logged_by_run: Collection[str]) -> Measure:
    """What the results of runs with these metrics measure. Runs that are shown together have one measure.

    It is the mean score if any run has no rule for "correct". But it stays the accuracy if a run has an accuracy and no
    score, as with the answer checker or an earlier baseline file, because such runs have nothing else in common.
    """
    if not any(map(has_guessed_verdicts, logged_by_run)):
        return ACCURACY
    lacks_score = any(ACCURACY.find_key(logged) and not MEAN_SCORE.find_key(logged) for logged in logged_by_run)
    return ACCURACY if lacks_score else MEAN_SCORE


def find_largest_k_key(logged: Collection[str], name: str) -> str | None:
    """The logged metric `name`. A name that ends in "_at_" gets the largest logged k. None if there is none."""
    if not name.endswith("_at_"):
        return name if name in logged else None
    endings = [key.removeprefix(name) for key in logged if key.startswith(name)]
    response_counts = [ending for ending in endings if ending.isdecimal()]
    return name + max(response_counts, key=int) if response_counts else None


def list_weights_folders(key: str) -> Sequence[str]:
    """The folders in which a trial may have the model that the metric `key` has evaluated, also on a benchmark.

    There are none for the held-out curve, because each point of a curve comes from other weights.
    """
    section = keys.split_evaluation_key(key)[1].partition("/")[0]
    return _FOLDERS_BY_SECTION.get(section, ())


def find_scored_weights(trial_folder: Path, key: str) -> Path | None:
    """The one of `list_weights_folders` that the trial has; None if it stores no such model."""
    for folder in (trial_folder / name for name in list_weights_folders(key)):
        if folder.is_dir() and (folder.name != _OUTPUT or any(folder.iterdir())):
            return folder
    return None


@dataclass(frozen=True)
class SideColumn:
    """A number that summaries show next to the result. key_by_evaluation: its metric in each evaluation."""

    heading: str
    key_by_evaluation: Mapping[str, str]
    is_share: bool = True

    def format_mean(self, metrics_by_run: Sequence[Mapping[str, float]], evaluation: str) -> str:
        """The mean over these runs. Empty unless all have it, because it must describe the runs of the result."""
        key = self.key_by_evaluation.get(evaluation, "")
        if not metrics_by_run or any(key not in metrics for metrics in metrics_by_run):
            return ""
        mean = fmean(metrics[key] for metrics in metrics_by_run)
        return format_percent(mean) if self.is_share else format_score(mean)


def list_side_columns(measure: Measure, results: Sequence[tuple[Mapping[str, float], str]]) -> list[SideColumn]:
    """Greedy decoding, pass@k with the largest k, and the share of cut-off responses if it is notable.

    results: the newest metrics of each run, with the evaluation that gives its result. A column that no run has is left
    out. So are those of the held-out curve, whose newest point has other weights than its late mean.
    """

    def make_column(heading: str, metric: str, is_share: bool = True) -> SideColumn:
        return SideColumn(heading, {name: name + metric for name in (AVERAGED, FINAL, BASE)}, is_share)

    finals = [(metrics, evaluation) for metrics, evaluation in results if evaluation != CURVE]
    columns = []
    if any(evaluation + measure.greedy_metric in metrics for metrics, evaluation in finals):
        columns.append(make_column("greedy", measure.greedy_metric, measure.is_share))
    pass_keys = [find_largest_k_key(metrics, evaluation + PASS_AT) for metrics, evaluation in finals]
    k = min((int(key.rpartition("_")[2]) for key in pass_keys if key), default=1)
    if measure is ACCURACY and k > 1:  # pass@1 is the accuracy
        columns.append(make_column(f"pass@{k}", keys.pass_at(k)))
    cut_off = make_column("cut off", keys.CUT_OFF)
    if not any(evaluation + keys.CUT_OFF in metrics for metrics, evaluation in finals):
        cut_off = SideColumn("cut off in training", dict.fromkeys(RESULT_EVALUATIONS, keys.RESPONSE_LENGTH_CLIP_RATIO))
    shares = (
        metrics.get(cut_off.key_by_evaluation.get(name, ""), 0.0) for metrics, own in results for name in (own, BASE)
    )
    if max(shares, default=0.0) >= NOTABLE_CUT_OFF_SHARE:
        columns.append(cut_off)
    return columns


def compute_late_result(curve: Mapping[int, float], last_step: int, planned_steps: int) -> float | None:
    """The mean of a finished run's held-out curve over the last quarter of its planned steps; None without values.

    If the run has ended early, its last value stands for the evaluations that it has missed, as in comparisons.
    """
    values = {step: value for step, value in sorted(curve.items()) if isfinite(value)}
    if values and last_step < planned_steps:
        steps = list(values)
        interval = steps[1] - steps[0] if len(steps) > 1 else planned_steps
        missed = [step for step in range(steps[0], planned_steps, interval) if step > last_step]
        values |= dict.fromkeys([*missed, planned_steps], values[steps[-1]])
    late = [value for step, value in values.items() if step > (1 - keys.LATE_SHARE) * planned_steps]
    return fmean(late) if late else None


def format_percent(share: float | None) -> str:
    """``39.8%`` for 0.398, with more decimals if it would look like 0. Empty if nothing was measured."""
    if share is None or isnan(share):
        return ""
    return f"{100 * share:.1g}%" if 0 < share < 0.0005 else f"{format_rounded(100 * share, 1)}%"


def format_score(score: float | None) -> str:
    """``0.398`` or ``-41.25``, with an exponent if it would look like 0. Empty if nothing was measured."""
    if score is None or isnan(score):
        return ""
    if 0 < abs(score) < 0.001:
        return f"{score:.2e}"
    return f"{score:.2f}" if abs(score) >= 10 else f"{score:.3f}"
