"""Joins the pieces of each run. Of several attempts at a run, one counts."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from minrl.analysis.imports import LoggedRun, StepSeries
from minrl.analysis.imports.finishing import JoinedRun
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.labels import normalize_axis_values, to_unreserved_axis_name
from minrl.analysis.imports.numbers import parse_seed
from minrl.analysis.imports.pieces import PLACEHOLDER_STEP, RunPiece
from minrl.analysis.imports.scores import ScoresByStep, metrics_conflict
from minrl.analysis.imports.study_file.reader import RunKey
from minrl.analysis.measures.name_words import (
    TRAINING_WORDS,
)
from minrl.analysis.measures.variant_names import sanitize_label
from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated

_PER_RUN_SETTINGS = ("run_id", "output_dir", "run_name")  # different in every run


def label_pieces(keyed: Sequence[tuple[RunKey, RunPiece]], keeps_numbers: bool) -> list[RunPiece]:
    """Gives each piece the variant, seed and axes of its key. Repeats are numbered in the order of their names.

    keeps_numbers: repeats such as ``run2`` keep their numbers, if each has its own.
    """
    numbers: dict[str, Mapping[str, int | None]] = {}
    for variant, repeats in group_into_sets((key.variant, key.repeat) for key, _ in keyed).items():
        names = sorted(filter(None, repeats), key=lambda repeat: (len(repeat), repeat))
        numbers[variant] = {name: parse_seed(name) for name in names}
        if not keeps_numbers or len(set(numbers[variant].values()) - {None}) < len(names):
            numbers[variant] = {name: index for index, name in enumerate(names)}
    texts = normalize_axis_values(value for key, _ in keyed for _, value in key.axes)
    return [
        replace(
            piece,
            variant=sanitize_label(key.variant),
            seed=key.seed if key.repeat is None else numbers[key.variant][key.repeat],
            axes={to_unreserved_axis_name(name): texts[value] for name, value in key.axes},
            is_numbered=key.repeat is not None,
            label=escape_unprintable(piece.label or key.variant),
        )
        for key, piece in keyed
    ]


def join_run_pieces(pieces: Sequence[RunPiece], name_metric: Callable[[RunPiece, str], str]) -> list[JoinedRun]:
    """Joins the pieces of each run. At a step that several have, the last one counts."""
    runs: dict[object, JoinedRun] = {}
    for piece in pieces:
        empty = replace(piece.run, name=piece.label, metrics={})
        new = JoinedRun(piece.variant, piece.seed, piece.axes, empty, is_numbered=piece.is_numbered)
        joined = runs.setdefault(piece.run_key, new)
        joined.run = _merge_run_settings(joined.run, piece.run)
        for metric, series in piece.run.metrics.items():
            key = name_metric(piece, metric)
            if piece.problems:
                joined.problems[key] = piece.problems
            if (scores := piece.scores.get(metric)) and piece.split.lower() not in TRAINING_WORDS:
                by_step: ScoresByStep = scores if piece.has_steps else {None: scores[PLACEHOLDER_STEP]}
                joined.scores[key] = {**joined.scores.get(key, {}), **by_step}
            if piece.has_steps:
                joined.run.metrics[key] = _merge_series(joined.run.metrics.get(key), series)
            else:
                joined.finals[key] = float(series[1][-1])
    return list(runs.values())


def _format_run_label(piece: RunPiece) -> str:
    seed = [] if piece.seed is None else [f"seed {piece.seed}"]
    return ", ".join([piece.variant, *(f"{name}={value}" for name, value in piece.axes.items()), *seed])


def keep_one_attempt_per_run(all_pieces: Sequence[RunPiece], newest: bool, warnings: list[str]) -> list[RunPiece]:
    """Of logs that begin at the same step and contradict each other, keeps the longest, or with `newest` the newest.

    Logs that begin at a later step have resumed the run, and come after it. Raises `ConfigError` for a tie.
    """
    chosen: list[RunPiece] = []
    copied: list[str] = []
    for pieces in group_into_lists((piece.slot, piece) for piece in all_pieces).values():
        pieces = [piece for piece in pieces if piece.run.metrics] or pieces[:1]
        by_start = group_into_lists((_first_training_step(piece.run), piece) for piece in pieces)
        for start in sorted(by_start):
            kept = _drop_contradicted_attempts(by_start[start], newest, warnings)
            chosen += kept
            curves = [piece.run for piece in kept if piece.run.has_curves]
            logged = [(Path(run.source).suffix, metric) for run in curves for metric in run.metrics]
            if len(logged) > len(set(logged)):  # logs of other metrics or formats are no copies
                copied.append(_format_run_label(kept[0]))
    if copied:
        warnings.append(f"logs that agree in every shared value count as one run: {join_truncated(copied, 4, '; ')}")
    return chosen


def _drop_contradicted_attempts(attempts: Sequence[RunPiece], newest: bool, warnings: list[str]) -> list[RunPiece]:
    def rank(piece: RunPiece) -> tuple[int, str]:
        return (piece.run.started_ms, piece.label) if newest else (piece.run.last_step, "")

    kept: list[RunPiece] = []
    for piece in sorted(attempts, key=rank, reverse=True):
        best = next((other for other in kept if metrics_conflict(other.run.metrics, piece.run.metrics)), None)
        if best is None:
            kept.append(piece)
            continue
        if not newest and rank(best) == rank(piece):
            examples = " and ".join(f"{log.label!r} ({log.run.source})" for log in (best, piece))
            count = sum(rank(other) == rank(best) for other in attempts)
            hint = _format_duplicate_hint(best.run, piece.run)
            raise ConfigError(f"{count} runs are {_format_run_label(best)}: {examples}. {hint}")
        reason = "is newer" if newest else f"reached step {best.run.last_step}"
        warnings.append(
            f"left out a run of {_format_run_label(piece)} that ended at step {piece.run.last_step}: "
            f"another one {reason}"
        )
    return [piece for piece in attempts if any(piece is other for other in kept)]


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
