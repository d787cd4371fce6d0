"""Finds differences whose sign changes along an axis, which their mean over that axis would hide.

A slice is one value of an axis, or one combination of the values of several axes. There are two findings, each
corrected for the number of slices (Bonferroni):

- A reversal: in a slice, the difference is significant and opposite to the mean. A verdict must then also hold in the
  slices with the lowest and the highest difference.
- An uneven effect: a slice is opposite to the mean, but not significantly, and the slices clearly differ from each
  other. This is only noted, because the method may just have no effect there.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.estimator import SensitivityCase, two_sided_p_value
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.request import format_log_ratio
from minrl.analysis.compare.selection import PairKey
from minrl.analysis.measures.endpoints import LOG_RATIO
from minrl.analysis.runs.frames import to_python_scalar
from minrl.analysis.statistics.looks import ONE_LOOK
from minrl.analysis.statistics.means import ALPHA, MeanEstimate, as_float, choose_inference_scope, estimate_mean
from minrl.core.values import format_axis_values

UNEVEN_ALPHA = 0.02  # with it, both findings together stay below 5% (`benchmarks/reversals.py`)
MAX_NAMED_SLICES = 5

ValuesBySide = Sequence[Mapping[PairKey, float]]  # the differences of pairs, or else the values of each side
AxisReducer = Callable[[ValuesBySide], SensitivityCase]  # averages each unit over the axes


@dataclass(frozen=True)
class SignChange:
    """differences: by slice, such as ``lr=1e-05``. extremes: the slices that a verdict must withstand."""

    differences: Mapping[str, float]
    extremes: tuple[SensitivityCase, ...] = ()

    @property
    def is_reversal(self) -> bool:
        return bool(self.extremes)


def find_sign_change(axes: Sequence[str], sides: ValuesBySide, average_over_axes: AxisReducer) -> SignChange | None:
    """The first reversal, or else the first uneven effect. `axes` name the values in each `PairKey`."""
    slicings = list(_list_slicings(axes, sides))
    if not slicings:
        return None
    num_tests = sum(map(len, slicings))
    mean = as_float(_estimate_case_mean(average_over_axes(sides)).mean)
    centred = list(map(_subtract_unit_means, sides))
    uneven = None
    for slices in slicings:
        reduced = {name: average_over_axes(_select_slice(sides, pair_keys)) for name, pair_keys in slices.items()}
        estimates = {name: _estimate_case_mean(values) for name, values in reduced.items()}
        differences = {name: as_float(estimated.mean) for name, estimated in estimates.items()}
        lowest, *_, highest = sorted(differences, key=differences.__getitem__)
        if not differences[lowest] < 0 < differences[highest]:
            continue
        if any(
            differences[name] * mean <= 0 and _is_significant(estimates[name], ALPHA / num_tests) for name in slices
        ):
            return SignChange(differences, (reduced[lowest], reduced[highest]))
        deviations = (
            _estimate_case_mean(average_over_axes(_select_slice(centred, pair_keys))) for pair_keys in slices.values()
        )
        if uneven is None and any(_is_significant(deviation, UNEVEN_ALPHA / num_tests) for deviation in deviations):
            uneven = SignChange(differences)
    return uneven


def note_sign_change(runs: ComparedRuns, change: SignChange | None, unit: str) -> list[ComparisonNote]:
    """The difference in each slice. Of many slices, only the lowest and the highest are named."""
    if change is None:
        return []
    differences = change.differences
    lowest, *_, highest = sorted(differences, key=differences.__getitem__)
    slice_names = list(differences) if len(differences) <= MAX_NAMED_SLICES else [lowest, highest]
    if unit == LOG_RATIO:
        sizes = [format_log_ratio(differences[name]) for name in slice_names]
    elif runs.is_accuracy and unit == runs.endpoint.unit:
        sizes = [f"{100 * differences[name] / runs.max_score:+.1f} points" for name in slice_names]
    else:
        sizes = [f"{differences[name]:+.3g}" for name in slice_names]
    listing = ", ".join(f"{size} at {name}" for size, name in zip(sizes, slice_names, strict=True))
    kind, verb = (NoteKind.reversal, "changes its sign") if change.is_reversal else (NoteKind.uneven, "is uneven")
    return [ComparisonNote(kind, runs.all_variants, f"{runs.names[0]} minus {runs.names[1]} {verb} ({listing})")]


def _list_slicings(axes: Sequence[str], sides: ValuesBySide) -> Iterator[dict[str, set[PairKey]]]:
    """The slices of each axis that varies, and then those of all of them together."""
    pair_keys = [pair_key for side in sides for pair_key in side]
    varying = [index for index in range(len(axes)) if len({pair_key.axes[index] for pair_key in pair_keys}) > 1]
    combinations = [[index] for index in varying]
    if len(varying) > 1:
        combinations.append(varying)
    for indices in combinations:
        slices: dict[str, set[PairKey]] = {}
        for pair_key in pair_keys:
            name = " and ".join(
                format_axis_values({axes[index]: to_python_scalar(pair_key.axes[index]) for index in indices})
            )
            slices.setdefault(name, set()).add(pair_key)
        if len(slices) > 1:
            yield slices


def _select_slice(sides: ValuesBySide, pair_keys: set[PairKey]) -> ValuesBySide:
    return [{pair_key: value for pair_key, value in side.items() if pair_key in pair_keys} for side in sides]


def _subtract_unit_means(values: Mapping[PairKey, float]) -> dict[PairKey, float]:
    by_unit: dict[tuple[int, int], list[float]] = {}
    for pair_key, value in values.items():
        by_unit.setdefault(pair_key.unit, []).append(value)
    return {pair_key: value - fmean(by_unit[pair_key.unit]) for pair_key, value in values.items()}


def _estimate_case_mean(values: SensitivityCase) -> MeanEstimate:
    if values.samples is not None:
        return values.samples.estimate(ONE_LOOK)
    return estimate_mean(values.values, values.bases, choose_inference_scope(values.bases))


def _is_significant(estimated: MeanEstimate, level: float) -> bool:
    return estimated.has_enough_units and two_sided_p_value(estimated) < level
