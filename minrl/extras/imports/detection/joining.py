"""Joins the pieces of each run. A metric that two files report differently keeps both values, under two names."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from minrl.analysis.measures.name_words import (
    BENCHMARK_NAME,
    HELD_OUT_WORDS,
    TRAINING_WORDS,
    has_word,
    is_accuracy_metric,
    join_with_slashes,
    split_words,
)
from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.extras.imports import LoggedRun, StepSeries
from minrl.extras.imports.detection.clashes import get_collision_key, metrics_conflict
from minrl.extras.imports.detection.families import has_only_evaluations, is_secondary_source
from minrl.extras.imports.finishing import JoinedRun
from minrl.extras.imports.groups import group_into_lists, group_into_sets
from minrl.extras.imports.labels import normalize_axis_values, unify_variant_spellings
from minrl.extras.imports.pieces import FileFamily, LabelledPiece
from minrl.extras.imports.scores import equal_up_to_rounding

_PER_RUN_SETTINGS = ("run_id", "output_dir", "run_name")  # different in every run
JoinKey = tuple[str, int | None, tuple[tuple[str, str], ...]]  # variant, seed and axes


@dataclass
class JoinedRuns:
    """The runs of all families.

    measured: benchmark and metric of each key that has a benchmark.
    side_notes: the keys that only families of `is_secondary_source` have.
    warnings: about the import. study_warnings: repeated with every result.
    """

    runs: dict[JoinKey, JoinedRun] = field(default_factory=dict)
    measured: dict[str, tuple[str, str]] = field(default_factory=dict)
    side_notes: set[str] = field(default_factory=set)
    warnings: list[str] = field(default_factory=list)
    study_warnings: list[str] = field(default_factory=list)

    @property
    def keys(self) -> set[str]:
        return {key for entry in self.runs.values() for key in entry.keys}


def join_run_pieces(families: Sequence[FileFamily], newest: bool) -> JoinedRuns:
    """Joins the pieces of each run. Raises `ConfigError` if two complete attempts at a run contradict each other."""
    study = JoinedRuns()
    seeds = dict.fromkeys((entry.variant, entry.seed) for family in families for entry in family.placed)
    merged, study.study_warnings = unify_variant_spellings(list(seeds))
    texts = normalize_axis_values(
        value for family in families for entry in family.placed for value in entry.axes.values()
    )
    evaluated = has_only_evaluations(families[0]) and any(map(is_accuracy_metric, families[0].metrics))
    for family in families:
        placed = []
        for entry in family.placed:
            axes = {axis: texts[value] for axis, value in entry.axes.items()}
            placed.append(replace(entry, variant=merged.get(entry.variant, entry.variant), axes=axes))
        attempts = _keep_one_attempt_per_run(placed, newest, study.warnings)
        family_runs = _join_family_runs(attempts, study.measured, False)
        if evaluated and not has_only_evaluations(family) and not _duplicates_eval_accuracies(study, family_runs):
            family_runs = _join_family_runs(attempts, study.measured, True)
        earlier_keys = study.keys
        _add_family(study, family_runs, family)
        if family is not families[0] and is_secondary_source(family):
            study.side_notes |= {
                key for key in study.keys - earlier_keys if not has_word(key, HELD_OUT_WORDS | {"final"})
            }
    return study


def _duplicates_eval_accuracies(study: JoinedRuns, log_runs: Mapping[JoinKey, JoinedRun]) -> bool:
    """Whether these logs have the same accuracies as the study's evaluation files.

    Then their ``accuracy`` is a held-out result, too, and must not be renamed to ``train/accuracy``.
    """
    shared = [(study.runs[run_key], entry) for run_key, entry in log_runs.items() if run_key in study.runs]
    overlaps = [(first, second, key) for first, second in shared for key in second.run.metrics if key in first.keys]
    overlaps = [overlap for overlap in overlaps if is_accuracy_metric(overlap[2])]
    return bool(overlaps) and not any(_metric_conflicts(*overlap) for overlap in overlaps)


def _format_run_label(entry: LabelledPiece) -> str:
    seed = [] if entry.seed is None else [f"seed {entry.seed}"]
    return ", ".join([entry.variant, *(f"{name}={value}" for name, value in entry.axes.items()), *seed])


def _keep_one_attempt_per_run(
    placed: Sequence[LabelledPiece], newest: bool, warnings: list[str]
) -> list[LabelledPiece]:
    """Keeps one of several attempts at a run: the longest, or with `newest` the newest.

    Logs that begin at a later step have resumed the run, and stay.
    """
    chosen: list[LabelledPiece] = []
    copied: list[str] = []
    for pieces in group_into_lists((get_collision_key(entry), entry) for entry in placed).values():
        pieces = [entry for entry in pieces if entry.run.metrics] or pieces[:1]
        pieces.sort(key=lambda entry: _first_training_step(entry.run))
        attempts = [entry for entry in pieces if _first_training_step(entry.run) == _first_training_step(pieces[0].run)]
        if any(metrics_conflict(attempts[0].run.metrics, entry.run.metrics) for entry in attempts[1:]):
            chosen += [_select_best_attempt(attempts, newest, warnings), *pieces[len(attempts) :]]
        else:
            chosen += pieces
            if sum(entry.run.has_curves for entry in attempts) > 1:
                copied.append(_format_run_label(pieces[0]))
    if copied:
        warnings.append(f"logs that agree in every shared value count as one run: {join_truncated(copied, 4, '; ')}")
    return chosen


def _select_best_attempt(attempts: Sequence[LabelledPiece], newest: bool, warnings: list[str]) -> LabelledPiece:
    """The longest or the newest. Raises `ConfigError` if several are the longest."""
    longest = max(entry.run.last_step for entry in attempts)
    best = [entry for entry in attempts if entry.run.last_step == longest]
    best = [max(attempts, key=lambda entry: (entry.run.started_ms, entry.label))] if newest else best
    if len(best) > 1:
        examples = " and ".join(f"{entry.label!r} ({entry.run.source})" for entry in best[:2])
        raise ConfigError(
            f"{len(best)} runs are {_format_run_label(best[0])}: {examples}. "
            f"{_format_duplicate_hint(best[0].run, best[1].run)}"
        )
    reason = "is newer" if newest else f"reached step {longest}"
    warnings += [
        f"left out a run of {_format_run_label(entry)} that ended at step {entry.run.last_step}: another one {reason}"
        for entry in attempts
        if entry is not best[0]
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


def _join_family_runs(
    placed: Sequence[LabelledPiece], measured: dict[str, tuple[str, str]], is_training: bool
) -> dict[JoinKey, JoinedRun]:
    """The runs of one family. is_training: its accuracies are of training, as other files have evaluations.

    A metric has its split in its name if several have it, or if it is a training accuracy.
    """
    splits = group_into_sets((metric, entry.split) for entry in placed for metric in entry.run.metrics)
    bare = set(filter(_is_bare_accuracy, splits))
    ambiguous = {
        key
        for key, names in splits.items()
        if len(names - {""}) > 1 or (len(names) > 1 and _occurs_with_and_without_split(placed, key))
    }
    runs: dict[JoinKey, JoinedRun] = {}
    for entry in placed:
        run_key = entry.variant, entry.seed, tuple(entry.axes.items())
        if run_key not in runs:
            empty = replace(entry.run, name=entry.label, metrics={})
            runs[run_key] = JoinedRun(entry.variant, entry.seed, entry.axes, empty, is_numbered=entry.is_numbered)
        runs[run_key].run = _merge_run_settings(runs[run_key].run, entry.run)
        is_train_split = entry.split.lower() in TRAINING_WORDS or (
            is_training and not has_word(entry.split, HELD_OUT_WORDS)
        )
        for metric in entry.run.metrics:
            if is_train_split and metric in bare:
                split = "train"
            elif metric in ambiguous:
                split = entry.split
            else:
                split = ""
            key = escape_unprintable(join_with_slashes(entry.prefix, split, entry.benchmark, metric))
            if entry.benchmark:
                measured[key] = (
                    escape_unprintable(entry.benchmark),
                    escape_unprintable(join_with_slashes(entry.prefix, split, metric)),
                )
            _add_metric(runs[run_key], key, entry, metric)
    return runs


def _is_bare_accuracy(metric: str) -> bool:
    """Whether it is an accuracy whose name does not show that its problems are held out."""
    return is_accuracy_metric(metric) and not has_word(metric, HELD_OUT_WORDS) and not BENCHMARK_NAME.search(metric)


def _add_metric(joined: JoinedRun, key: str, entry: LabelledPiece, metric: str) -> None:
    """Adds the values, problems and scores of a piece's metric under the name `key`."""
    piece, (steps, values) = entry.piece, entry.run.metrics[metric]
    if piece.problems:
        joined.problems[key] = piece.problems
    if (scores := piece.scores.get(metric)) and entry.split.lower() not in TRAINING_WORDS:
        by_step = scores if piece.has_steps else dict.fromkeys([entry.step], *scores.values())
        joined.scores[key] = {**joined.scores.get(key, {}), **by_step}
    if entry.has_steps:
        steps = steps if piece.has_steps else np.array([entry.step])
        joined.run.metrics[key] = _merge_series(joined.run.metrics.get(key), (steps, values))
    else:
        joined.finals[key] = float(values[-1])


def _occurs_with_and_without_split(placed: Sequence[LabelledPiece], metric: str) -> bool:
    """Whether any run has the metric both with a split and without one."""
    with_metric = [entry for entry in placed if metric in entry.run.metrics]
    by_run = group_into_sets(((entry.variant, entry.seed), bool(entry.split)) for entry in with_metric)
    return {True, False} in by_run.values()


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


def _add_family(study: JoinedRuns, family_runs: Mapping[JoinKey, JoinedRun], family: FileFamily) -> None:
    """Adds the runs of a family. A metric that contradicts the study's gets the name of its files in front."""
    shared = [(study.runs[key], entry) for key, entry in family_runs.items() if key in study.runs]
    clashing = {key for first, second in shared for key in second.keys if _metric_conflicts(first, second, key)}
    prefix = _make_family_prefix(family)
    while clashing and not study.keys.isdisjoint(f"{prefix}/{key}" for key in clashing):
        prefix += "+"
    if clashing:
        listed = join_truncated(sorted(clashing), 3)
        study.warnings.append(f"two files have different values of {listed}: those of {prefix} begin with {prefix}/")
    for run_key, entry in family_runs.items():
        names = {key: f"{prefix}/{key}" if key in clashing else key for key in entry.keys}
        empty = replace(entry, run=replace(entry.run, metrics={}), finals={}, problems={}, scores={})
        joined = study.runs.setdefault(run_key, empty)
        joined.run = replace(
            _merge_run_settings(joined.run, entry.run), settings=entry.run.settings | joined.run.settings
        )
        for key, series in entry.run.metrics.items():
            existing = joined.run.metrics.get(names[key])
            joined.run.metrics[names[key]] = series if existing is None else _merge_series(series, existing)
        joined.finals = {names[key]: value for key, value in entry.finals.items()} | joined.finals
        joined.problems |= {names[key]: ids for key, ids in entry.problems.items()}
        for key, by_step in entry.scores.items():
            joined.scores[names[key]] = {**by_step, **joined.scores.get(names[key], {})}


def _metric_conflicts(first: JoinedRun, second: JoinedRun, key: str) -> bool:
    """Whether both have the metric, and nothing shows that they mean the same."""
    if any(key not in entry.run.metrics and key not in entry.finals for entry in (first, second)):
        return False
    if key in first.run.metrics and key in second.run.metrics:
        shared = np.intersect1d(first.run.metrics[key][0], second.run.metrics[key][0])
        return not len(shared) or metrics_conflict({key: first.run.metrics[key]}, {key: second.run.metrics[key]})
    first_value, second_value = (
        side.finals[key] if key in side.finals else side.run.metrics[key][1][-1] for side in (first, second)
    )
    return not equal_up_to_rounding(first_value, second_value)


def _make_family_prefix(family: FileFamily) -> str:
    """A word for the files of a family: what all their names contain."""
    names = [split_words(part.file.stem) for part in family.parts if part.file is not None]
    shared = []
    if names:
        shared = [word for word in names[0] if all(word in words for words in names)]
    prefix = "_".join(shared[:3] or [family.parts[0].kind])
    if title := family.parts[0].title:
        prefix += f"_{title}"
    return escape_unprintable(prefix)
