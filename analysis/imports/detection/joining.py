"""Joins the pieces of each run. A metric that two files report differently keeps both values, under two names."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from minrl.analysis.imports import LoggedRun, Series
from minrl.analysis.imports.cells import axis_values, spellings
from minrl.analysis.imports.detection.clashes import differ, slot
from minrl.analysis.imports.detection.families import is_evaluation, is_side_note
from minrl.analysis.imports.finishing import Joined
from minrl.analysis.imports.groups import lists_by_key, sets_by_key
from minrl.analysis.imports.pieces import Family, Placed
from minrl.analysis.imports.scores import agree
from minrl.analysis.imports.words import BENCHMARK, HELD_OUT, TRAINING, has_word, is_accuracy, join_names, words_of
from minrl.core.errors import ConfigError
from minrl.core.terminal import escape_all
from minrl.core.values import few

_OWN = ("run_id", "output_dir", "run_name")  # different in every run
Key = tuple[str, int | None, tuple[tuple[str, str], ...]]  # variant, seed and axes


@dataclass
class JoinedRuns:
    """measured: benchmark and metric of each key that has a benchmark. lasting: warnings for every comparison.

    side_notes: the keys that only families of `is_side_note` have.
    """

    runs: dict[Key, Joined] = field(default_factory=dict)
    measured: dict[str, tuple[str, str]] = field(default_factory=dict)
    side_notes: set[str] = field(default_factory=set)
    warnings: list[str] = field(default_factory=list)
    lasting: list[str] = field(default_factory=list)

    @property
    def keys(self) -> set[str]:
        return {key for each in self.runs.values() for key in each.keys}


def join(families: Sequence[Family], newest: bool) -> JoinedRuns:
    """Raises `ConfigError` if two complete attempts at one run contradict each other."""
    found = JoinedRuns()
    seeds = dict.fromkeys((entry.variant, entry.seed) for family in families for entry in family.placed)
    merged, found.lasting = spellings([*seeds])
    texts = axis_values(value for family in families for each in family.placed for value in each.axes.values())
    evaluated = is_evaluation(families[0]) and any(map(is_accuracy, families[0].metrics))
    for family in families:
        placed = []
        for entry in family.placed:
            axes = {axis: texts[value] for axis, value in entry.axes.items()}
            placed.append(replace(entry, variant=merged.get(entry.variant, entry.variant), axes=axes))
        chosen = _one_attempt(placed, newest, found.warnings)
        own = _of_family(chosen, found.measured, False)
        if evaluated and not is_evaluation(family) and not _is_summed_up(found, own):
            own = _of_family(chosen, found.measured, True)
        before = found.keys
        _add(found, own, family)
        if family is not families[0] and is_side_note(family):
            found.side_notes |= {key for key in found.keys - before if not has_word(key, HELD_OUT | {"final"})}
    return found


def _is_summed_up(found: JoinedRuns, own: Mapping[Key, Joined]) -> bool:
    """Whether the accuracies of the study repeat values of these logs. The logs then have evaluations, too."""
    shared = [(found.runs[place], each) for place, each in own.items() if place in found.runs]
    both = [(first, second, key) for first, second in shared for key in second.run.metrics if key in first.keys]
    both = [each for each in both if is_accuracy(each[2])]
    return bool(both) and not any(_clash(*each) for each in both)


def _label(each: Placed) -> str:
    seed = [] if each.seed is None else [f"seed {each.seed}"]
    return ", ".join([each.variant, *(f"{name}={value}" for name, value in each.axes.items()), *seed])


def _one_attempt(placed: Sequence[Placed], newest: bool, warnings: list[str]) -> list[Placed]:
    """Of pieces that contradict each other, keeps the longest, or the newest on request, and what resumes it."""
    chosen: list[Placed] = []
    copied: list[str] = []
    for same in lists_by_key((slot(entry), entry) for entry in placed).values():
        same = [entry for entry in same if entry.run.metrics] or same[:1]
        same.sort(key=lambda entry: _first_step(entry.run))
        rivals = [entry for entry in same if _first_step(entry.run) == _first_step(same[0].run)]
        if any(differ(rivals[0].run.metrics, entry.run.metrics) for entry in rivals[1:]):
            chosen += [_best_attempt(rivals, newest, warnings), *same[len(rivals) :]]
        else:
            chosen += same
            copied += [_label(same[0])] if sum(entry.run.has_curves for entry in rivals) > 1 else []
    if copied:
        warnings.append(f"logs that agree in every shared value count as one run: {few(copied, 4, '; ')}")
    return chosen


def _best_attempt(rivals: Sequence[Placed], newest: bool, warnings: list[str]) -> Placed:
    """The longest or the newest. Raises `ConfigError` if several are the longest."""
    longest = max(entry.run.last_step for entry in rivals)
    best = [entry for entry in rivals if entry.run.last_step == longest]
    best = [max(rivals, key=lambda entry: (entry.run.started_ms, entry.label))] if newest else best
    if len(best) > 1:
        two = " and ".join(f"{entry.label!r} ({entry.run.source})" for entry in best[:2])
        raise ConfigError(f"{len(best)} runs are {_label(best[0])}: {two}. {_apart(best[0].run, best[1].run)}")
    why = "is newer" if newest else f"reached step {longest}"
    warnings += [
        f"left out a run of {_label(entry)} that ended at step {entry.run.last_step}: another one {why}"
        for entry in rivals
        if entry is not best[0]
    ]
    return best[0]


def _first_step(run: LoggedRun) -> int:
    """The first step of training. A run that begins later than others continues one of them."""
    return max(1, run.first_step)


def _apart(first: LoggedRun, second: LoggedRun) -> str:
    """A hint for two runs with the same variant and seed."""
    one, other = ({**run.tags, **run.settings} for run in (first, second))
    differing = [key for key in one if one[key] != other.get(key) and key not in _OWN]
    if not differing:
        return "Take the newest with `--newest`, or remove the others"
    return f"They differ in {few(differing, 5)}: name one with --variant or --axis, or take the newest with `--newest`"


def _of_family(placed: Sequence[Placed], measured: dict[str, tuple[str, str]], is_training: bool) -> dict[Key, Joined]:
    """The runs of one family. is_training: other files have the evaluations.

    A metric has its split in its name if several have it, or if it is a training accuracy.
    """
    splits = sets_by_key((metric, entry.split) for entry in placed for metric in entry.run.metrics)
    bare = {*filter(_is_bare_accuracy, splits)}
    ambiguous = {
        key for key, names in splits.items() if len(names - {""}) > 1 or (len(names) > 1 and _has_both(placed, key))
    }
    runs: dict[Key, Joined] = {}
    for entry in placed:
        place = entry.variant, entry.seed, tuple(entry.axes.items())
        if place not in runs:
            empty = replace(entry.run, name=entry.label, metrics={})
            runs[place] = Joined(entry.variant, entry.seed, entry.axes, empty, is_numbered=entry.is_numbered)
        runs[place].run = _with_settings(runs[place].run, entry.run)
        of_training = entry.split.lower() in TRAINING or (is_training and not has_word(entry.split, HELD_OUT))
        for metric in entry.run.metrics:
            split = "train" if of_training and metric in bare else entry.split if metric in ambiguous else ""
            key = escape_all(join_names(entry.prefix, split, entry.benchmark, metric))
            if entry.benchmark:
                measured[key] = escape_all(entry.benchmark), escape_all(join_names(entry.prefix, split, metric))
            _add_metric(runs[place], key, entry, metric)
    return runs


def _is_bare_accuracy(metric: str) -> bool:
    """Whether it is an accuracy whose name does not show that its problems are held out."""
    return is_accuracy(metric) and not has_word(metric, HELD_OUT) and not BENCHMARK.search(metric)


def _add_metric(joined: Joined, key: str, entry: Placed, metric: str) -> None:
    """Adds the values, problems and scores of a piece's metric under the name `key`."""
    piece, (steps, values) = entry.piece, entry.run.metrics[metric]
    if piece.problems:
        joined.problems[key] = piece.problems
    if (scores := piece.scores.get(metric)) and entry.split.lower() not in TRAINING:
        at_step = scores if piece.has_steps else dict.fromkeys([entry.step], *scores.values())
        joined.scores[key] = {**joined.scores.get(key, {}), **at_step}
    if entry.has_steps:
        steps = steps if piece.has_steps else np.array([entry.step])
        joined.run.metrics[key] = _continued(joined.run.metrics.get(key), (steps, values))
    else:
        joined.finals[key] = float(values[-1])


def _has_both(placed: Sequence[Placed], metric: str) -> bool:
    """Whether any run has the metric both with a split and without one."""
    having = [entry for entry in placed if metric in entry.run.metrics]
    by_run = sets_by_key(((entry.variant, entry.seed), bool(entry.split)) for entry in having)
    return {True, False} in by_run.values()


def _continued(first: Series | None, second: Series) -> Series:
    """The values of both. For steps that both have, `second` has resumed `first`."""
    if first is None:
        return second
    kept = ~np.isin(first[0], second[0])
    steps, values = (np.concatenate([one[kept], other]) for one, other in zip(first, second, strict=True))
    order = np.argsort(steps)
    return steps[order], values[order]


def _with_settings(run: LoggedRun, other: LoggedRun) -> LoggedRun:
    """Adds the settings of another piece. One in which the pieces differ describes no run, and becomes empty."""
    both = {key: value if run.settings.get(key, value) == value else "" for key, value in other.settings.items()}
    repeated, unused = max(run.repeated, other.repeated), {**run.unused, **other.unused}
    is_averaged = run.is_averaged or other.is_averaged
    return replace(run, settings=run.settings | both, repeated=repeated, unused=unused, is_averaged=is_averaged)


def _add(found: JoinedRuns, own: Mapping[Key, Joined], family: Family) -> None:
    """Adds the runs of a family. A metric that contradicts the study's gets the name of its files in front."""
    shared = [(found.runs[key], each) for key, each in own.items() if key in found.runs]
    others = {key for first, second in shared for key in second.keys if _clash(first, second, key)}
    prefix = _title(family)
    while any(f"{prefix}/{key}" in (*each.run.metrics, *each.finals) for key in others for each in found.runs.values()):
        prefix += "+"
    if others:
        found.warnings.append(
            f"two files have different values of {few(sorted(others), 3)}: those of {prefix} begin with {prefix}/"
        )
    for place, each in own.items():
        names = {key: f"{prefix}/{key}" if key in others else key for key in each.keys}
        empty = replace(each, run=replace(each.run, metrics={}), finals={}, problems={}, scores={})
        joined = found.runs.setdefault(place, empty)
        joined.run = replace(_with_settings(joined.run, each.run), settings=each.run.settings | joined.run.settings)
        for key, series in each.run.metrics.items():
            there = joined.run.metrics.get(names[key])
            joined.run.metrics[names[key]] = series if there is None else _continued(series, there)
        joined.finals = {names[key]: value for key, value in each.finals.items()} | joined.finals
        joined.problems |= {names[key]: ids for key, ids in each.problems.items()}
        joined.scores |= {names[key]: {**it, **joined.scores.get(names[key], {})} for key, it in each.scores.items()}


def _clash(first: Joined, second: Joined, key: str) -> bool:
    """Whether both have the metric, and nothing shows that they mean the same."""
    if any(key not in each.run.metrics and key not in each.finals for each in (first, second)):
        return False
    if key in first.run.metrics and key in second.run.metrics:
        shared = np.intersect1d(first.run.metrics[key][0], second.run.metrics[key][0])
        return not len(shared) or differ({key: first.run.metrics[key]}, {key: second.run.metrics[key]})
    one, other = (each.finals[key] if key in each.finals else each.run.metrics[key][1][-1] for each in (first, second))
    return not agree(one, other)


def _title(family: Family) -> str:
    """A word for the files of a family: what all their names contain."""
    names = [words_of(part.file.stem) for part in family.parts if part.file is not None]
    shared = [word for word in (names[0] if names else ()) if all(word in each for each in names)]
    title = family.parts[0].title
    return escape_all("_".join(shared[:3] or [family.parts[0].kind]) + (f"_{title}" if title else ""))
