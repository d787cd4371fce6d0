"""Checks that compared runs had the same project files, data, base model and libraries.

If runs that are subtracted from each other differ in these, the difference gets no verdict. Nor does it if they have
read another version of a file than the submitted one. Another type of GPU, and other differences only between seeds,
get a note.
"""

import shlex
from collections.abc import Iterable, Sequence

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.conditions import SAME_ORIGIN, Condition, ConditionState, make_origin_failure
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.runs.origins import read_run_origins
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated, pluralize
from minrl.records.origin_differences import (
    GPU_TYPE,
    OriginDifferences,
    find_origin_differences,
    list_outdated_files,
    select_used_caches,
)

_MAX_NAMED = 4  # in a line


def check_same_origin(runs: ComparedRuns) -> tuple[list[Condition], list[ComparisonNote]]:
    """The condition, and notes on what prevents no verdict. Both are empty if no run ever had a record."""
    origins = read_run_origins(runs.histories.runs)
    run_ids = [run for side in runs.sides for run in side]
    num_lost = sum(run in origins.lost for run in run_ids)
    num_unknown = sum(run not in origins.by_run for run in run_ids)
    if num_unknown == len(run_ids) and not num_lost:
        return [], []

    def compare(members: Iterable[str]) -> OriginDifferences:
        trials = [origins.by_run[run] for run in members if run in origins.by_run]
        return find_origin_differences(trials, origins.edits, origins.written)

    found = compare(run_ids)
    unequal, changed = ([name for name in names if name not in origins.outputs] for names in found[:2])
    in_pairs = set[str]()
    if unequal:
        for pair in map(compare, runs.groups):
            # One edit can reach both runs of a pair, which alone would look like an output.
            in_pairs.update(pair.unequal, pair.changed, pair.outputs)

    also_differ = f"{runs.names[1]} and {runs.names[0]} also differ in"
    causes = [name for name in unequal if name in in_pairs and name != GPU_TYPE]
    compared = [origins.by_run[run] for run in run_ids if run in origins.by_run]
    outdated = [name for name in list_outdated_files(compared, origins.open_edits) if name not in (*causes, *changed)]
    lines = [
        *_describe(also_differ, [GPU_TYPE] if GPU_TYPE in in_pairs.intersection(unequal) else []),
        *_describe("the seeds also differ in", [name for name in unequal if name not in (*in_pairs, *outdated)]),
    ]
    if num_lost:
        lines.append(f"origin.json of {pluralize(num_lost, 'run')} is lost, so it is unknown with which files they ran")
    notes = [ComparisonNote(NoteKind.other_origin, runs.all_variants, line) for line in lines]
    study = [trial.origin for trial in origins.by_run.values()]
    caches = select_used_caches(origins.stale_caches, [trial.origin for trial in compared], study)
    stale = sorted({f"{cache.name} (from {cache.source})" for cache in caches})
    if names := list(dict.fromkeys([*causes, *changed, *outdated, *(cache.source for cache in caches)])):
        reasons = [
            *_describe(also_differ, causes),
            *_describe("runs may have read an edit of", changed),
            *_describe("runs have not used the submitted version of", outdated),
            *_describe("runs have read an outdated cache, which you must delete:", stale),
        ]
        return [make_origin_failure(runs, ", and ".join(reasons), _suggest_accepting(names))], notes
    if num_unknown and not num_lost and not runs.are_planned:  # such as a baseline file, which stands for other code
        return [], notes
    if num_unknown:
        reason = f"there is no record of {pluralize(num_unknown, 'run')}"
        return [Condition(SAME_ORIGIN, ConditionState.unknown, reason, is_unrecorded=not num_lost)], notes
    outputs = sorted({*found.outputs, *origins.outputs.intersection([*found.unequal, *found.changed])})
    details = [
        *_describe("accepted as harmless:", found.accepted, len(found.accepted)),
        *_describe("taken for outputs, since every run changed them:", outputs, len(outputs)),
    ]
    return [Condition(SAME_ORIGIN, reason="; ".join(details))], notes


def _describe(start: str, names: Sequence[str], limit: int = _MAX_NAMED) -> list[str]:
    return [f"{start} {escape_unprintable(join_truncated(names, limit))}"] if names else []


def _suggest_accepting(names: Sequence[str]) -> str:
    options = " ".join(f"--accept-edit {shlex.quote(name)}" for name in names)
    if len(names) > _MAX_NAMED:
        options = "--accept-edit FILE for each"
    return escape_unprintable(f", or with {options} if this changes no result")
