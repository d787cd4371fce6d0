"""Joins the pieces of each run. Of several attempts at a run, one counts."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from minrl.analysis.imports import LoggedRun, StepSeries
from minrl.analysis.imports.detection.families import FamilySelection
from minrl.analysis.imports.finishing import JoinedRun
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.labels import normalize_axis_values, unify_variant_spellings
from minrl.analysis.imports.pieces import RunPiece
from minrl.analysis.imports.scores import metrics_conflict
from minrl.analysis.measures.name_words import (
    BENCHMARK_NAME,
    HELD_OUT_WORDS,
    TRAINING_WORDS,
    has_word,
    is_accuracy_metric,
    join_with_slashes,
)
from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated

_PER_RUN_SETTINGS = ("run_id", "output_dir", "run_name")  # different in every run


@dataclass
class JoinedRuns:
    """The runs of all families.

    measured: benchmark and metric of each key that has a benchmark. only_benchmark: as in `FamilySelection`.
    warnings: about the import. study_warnings: repeated with every result.
    """

    runs: dict[object, JoinedRun] = field(default_factory=dict)
    measured: dict[str, tuple[str, str]] = field(default_factory=dict)
    only_benchmark: str = ""
    warnings: list[str] = field(default_factory=list)
    study_warnings: list[str] = field(default_factory=list)


def join_run_pieces(selection: FamilySelection, newest: bool) -> JoinedRuns:
    """Joins the pieces of each run. Raises `ConfigError` if two complete attempts at a run contradict each other."""
    study = JoinedRuns(only_benchmark=selection.only_benchmark)
    all_pieces = [piece for family in selection.used for piece in family.pieces]
    seeds = dict.fromkeys((piece.variant, piece.seed) for piece in all_pieces)
    spellings, study.study_warnings = unify_variant_spellings(list(seeds))
    texts = normalize_axis_values(value for piece in all_pieces for value in piece.axes.values())
    for family in selection.used:
        pieces = []
        for piece in family.pieces:
            axes = {axis: texts[value] for axis, value in piece.axes.items()}
            pieces.append(replace(piece, variant=spellings.get(piece.variant, piece.variant), axes=axes))
        ambiguous = _find_metrics_of_several_splits(pieces)
        for piece in _keep_one_attempt_per_run(pieces, newest, study.warnings):
            _add_piece(study, piece, ambiguous)
    return study


def _find_metrics_of_several_splits(pieces: Sequence[RunPiece]) -> set[str]:
    """The metrics that occur in several named splits, or that one run has with and without a split."""
    logged = [(metric, piece) for piece in pieces for metric in piece.run.metrics]
    named = group_into_sets((metric, piece.split) for metric, piece in logged if piece.split)
    by_run = group_into_sets(((metric, piece.run_key), piece.split) for metric, piece in logged if metric in named)
    return {metric for (metric, _), splits in by_run.items() if len(splits) > 1 or len(named[metric]) > 1}


def _add_piece(study: JoinedRuns, piece: RunPiece, ambiguous: set[str]) -> None:
    """Adds a piece to its run. ambiguous: the metrics that need their split in their name."""
    empty = replace(piece.run, name=piece.label, metrics={})
    joined = study.runs.setdefault(
        piece.run_key, JoinedRun(piece.variant, piece.seed, piece.axes, empty, is_numbered=piece.is_numbered)
    )
    joined.run = _merge_run_settings(joined.run, piece.run)
    for metric, (steps, values) in piece.run.metrics.items():
        name = join_with_slashes(_choose_split_prefix(piece.split, metric, ambiguous), metric)
        key = escape_unprintable(name.removesuffix(metric) + join_with_slashes(piece.benchmark, metric))
        if piece.benchmark:
            study.measured[key] = escape_unprintable(piece.benchmark), escape_unprintable(name)
        if piece.problems:
            joined.problems[key] = piece.problems
        if (scores := piece.scores.get(metric)) and piece.split.lower() not in TRAINING_WORDS:
            by_step = scores if piece.has_steps else dict.fromkeys([piece.step], *scores.values())
            joined.scores[key] = {**joined.scores.get(key, {}), **by_step}
        if piece.has_steps or piece.step is not None:
            series = steps if piece.has_steps else np.array([piece.step]), values
            joined.run.metrics[key] = _merge_series(joined.run.metrics.get(key), series)
        else:
            joined.finals[key] = float(values[-1])


def _choose_split_prefix(split: str, metric: str, ambiguous: set[str]) -> str:
    """A metric has its split in its name if several splits have it, or if it is an accuracy of training."""
    if split.lower() in TRAINING_WORDS and _is_bare_accuracy(metric):
        return "train"
    return split if metric in ambiguous else ""


def _format_run_label(piece: RunPiece) -> str:
    seed = [] if piece.seed is None else [f"seed {piece.seed}"]
    return ", ".join([piece.variant, *(f"{name}={value}" for name, value in piece.axes.items()), *seed])


def _keep_one_attempt_per_run(all_pieces: Sequence[RunPiece], newest: bool, warnings: list[str]) -> list[RunPiece]:
    """Keeps one of several attempts at a run: the longest, or with `newest` the newest.

    Logs that begin at a later step have resumed the run, and stay.
    """
    chosen: list[RunPiece] = []
    copied: list[str] = []
    for pieces in group_into_lists((piece.slot, piece) for piece in all_pieces).values():
        pieces = [piece for piece in pieces if piece.run.metrics] or pieces[:1]
        pieces.sort(key=lambda piece: _first_training_step(piece.run))
        attempts = [piece for piece in pieces if _first_training_step(piece.run) == _first_training_step(pieces[0].run)]
        if any(metrics_conflict(attempts[0].run.metrics, piece.run.metrics) for piece in attempts[1:]):
            chosen += [_select_best_attempt(attempts, newest, warnings), *pieces[len(attempts) :]]
        else:
            chosen += pieces
            logged = [metric for piece in attempts if piece.run.has_curves for metric in piece.run.metrics]
            if len(logged) > len(set(logged)):  # pieces with different metrics are no copies
                copied.append(_format_run_label(pieces[0]))
    if copied:
        warnings.append(f"logs that agree in every shared value count as one run: {join_truncated(copied, 4, '; ')}")
    return chosen


def _select_best_attempt(attempts: Sequence[RunPiece], newest: bool, warnings: list[str]) -> RunPiece:
    """The longest or the newest. Raises `ConfigError` if several are the longest."""
    longest = max(piece.run.last_step for piece in attempts)
    best = [piece for piece in attempts if piece.run.last_step == longest]
    best = [max(attempts, key=lambda piece: (piece.run.started_ms, piece.label))] if newest else best
    if len(best) > 1:
        examples = " and ".join(f"{piece.label!r} ({piece.run.source})" for piece in best[:2])
        raise ConfigError(
            f"{len(best)} runs are {_format_run_label(best[0])}: {examples}. "
            f"{_format_duplicate_hint(best[0].run, best[1].run)}"
        )
    reason = "is newer" if newest else f"reached step {longest}"
    warnings += [
        f"left out a run of {_format_run_label(piece)} that ended at step {piece.run.last_step}: another one {reason}"
        for piece in attempts
        if piece is not best[0]
    ]
    return best[0]


def _first_training_step(run: LoggedRun) -> int:
    """The first step of training. A run that begins later than others continues one of them."""
    return max(1, run.first_step)


def _format_duplicate_hint(first: LoggedRun, second: LoggedRun) -> str:
    """A hint for two runs with the same variant and seed."""
    first_settings, second_settings = ({**run.tags, **run.settings} for run in (first, second))
    differing = [
        key
        for key in first_settings
        if first_settings[key] != second_settings.get(key) and key not in _PER_RUN_SETTINGS
    ]
    if not differing:
        return "Take the newest with `--newest`, or remove the others"
    return (
        f"They differ in {join_truncated(differing, 5)}: name one with --variant or --axis, or take the newest with "
        "`--newest`"
    )


def _is_bare_accuracy(metric: str) -> bool:
    """Whether it is an accuracy whose name does not show that its problems are held out."""
    return is_accuracy_metric(metric) and not has_word(metric, HELD_OUT_WORDS) and not BENCHMARK_NAME.search(metric)


def _merge_series(first: StepSeries | None, second: StepSeries) -> StepSeries:
    """Merges two series by step. At a step that both have, the value of `second` counts."""
    if first is None:
        return second
    only_first = ~np.isin(first[0], second[0])
    steps, values = (np.concatenate([old[only_first], new]) for old, new in zip(first, second, strict=True))
    order = np.argsort(steps)
    return steps[order], values[order]


def _merge_run_settings(run: LoggedRun, other: LoggedRun) -> LoggedRun:
    """Adds the settings of another piece. One in which the pieces differ describes no run, and becomes empty."""
    merged = {key: value if run.settings.get(key, value) == value else "" for key, value in other.settings.items()}
    repeated, unused = max(run.repeated, other.repeated), {**run.unused, **other.unused}
    is_averaged = run.is_averaged or other.is_averaged
    return replace(run, settings=run.settings | merged, repeated=repeated, unused=unused, is_averaged=is_averaged)
