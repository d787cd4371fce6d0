"""Checks that compared runs had the same project files, data, base model and libraries.

If runs that are subtracted from each other differ in these, the difference gets no verdict. Nor does it if they have
read another version of a file than the submitted one, or may have read an old cache. The files of the compared results
count, too. Another type of GPU, and other differences only between seeds, get a note.
"""

import shlex
from collections.abc import Iterable, Sequence

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.conditions import SAME_ORIGIN, Condition, ConditionState, make_origin_failure
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.runs.evaluations import HEADLINE, read_logged_evaluations
from minrl.analysis.runs.origins import read_run_origins
from minrl.core.private_versions import is_same_version
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated, pluralize
from minrl.records.origin_differences import (
    GPU_TYPE,
    OriginDifferences,
    find_origin_differences,
    list_outdated_files,
)
from minrl.records.possible_caches import select_stale_caches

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
    explained = {*causes, *changed, *origins.outputs}
    outdated = [name for name in list_outdated_files(compared, origins.open_edits) if name not in explained]
    lines = [
        *_describe(also_differ, [GPU_TYPE] if GPU_TYPE in in_pairs.intersection(unequal) else []),
        *_describe("the seeds also differ in", [name for name in unequal if name not in (*in_pairs, *outdated)]),
    ]
    if num_lost:
        lines.append(f"origin.json of {pluralize(num_lost, 'run')} is lost, so it is unknown with which files they ran")
    notes = [ComparisonNote(NoteKind.other_origin, runs.all_variants, line) for line in lines]
    study = [trial.origin for trial in origins.by_run.values()]
    stale = select_stale_caches(origins.stale_caches, [trial.origin for trial in compared], study)
    old_files = sorted({name for trial in compared for name in origins.caches.list_caches(trial)} - explained)
    graders = _list_other_result_files(runs)
    if names := list(dict.fromkeys([*causes, *changed, *outdated, *old_files, *(entry["source"] for entry in stale)])):
        caches = sorted({*old_files, *(f"{entry['name']} (from {entry['source']})" for entry in stale)})
        reasons = [
            *_describe(also_differ, list(dict.fromkeys([*causes, *graders]))),
            *_describe("runs may have read an edit of", changed),
            *_describe("runs have not used the submitted version of", outdated),
            *_describe("runs may have read an old cache in", caches),
        ]
        how = " with --retrain" + (" after deleting the cache" if caches else "") + _suggest_accepting(names)
        return [make_origin_failure(runs, ", and ".join(reasons), how)], notes
    if graders:
        [reason] = _describe("the evaluations also differ in", graders)
        return [make_origin_failure(runs, reason, " again, which repeats them")], notes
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


def _list_other_result_files(runs: ComparedRuns) -> list[str]:
    """The files and variables of which the compared results have used different versions, except for their outputs."""
    if not runs.uses_final_evaluation:
        return []
    name, by_run = runs.evaluation or HEADLINE, read_logged_evaluations(runs.histories.runs)
    outputs = {file for logged in by_run.values() for result in logged.values() for file in result.written}
    results = [by_run[run][name] for side in runs.sides for run in side if name in by_run.get(run, ())]
    first: dict[str, str] = {}
    used = (entry for result in results for entry in result.files if entry[0] not in outputs)
    return sorted({file for file, version in used if not is_same_version(first.setdefault(file, version), version)})


def _describe(start: str, names: Sequence[str], limit: int = _MAX_NAMED) -> list[str]:
    return [f"{start} {escape_unprintable(join_truncated(names, limit))}"] if names else []


def _suggest_accepting(names: Sequence[str]) -> str:
    options = " ".join(f"--accept-edit {shlex.quote(name)}" for name in names)
    if len(names) > _MAX_NAMED:
        options = "--accept-edit FILE for each"
    return escape_unprintable(f", or with {options} if this changes no result")
