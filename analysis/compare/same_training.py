"""Checks that one version of minrl's training made the compared runs, and that no corrected bug affected only some.

Several sweeps must also have cleaned their data files alike, because runs do not record whether that changed a row.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import replace
from pathlib import PurePath

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.conditions import SAME_TRAINING, Condition, make_acceptable_failure, make_origin_failure
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.runs.comparability import list_varied_settings
from minrl.analysis.runs.stores.history import matches_any_glob
from minrl.analysis.runs.upgrade import TrainingVersion, read_training_versions
from minrl.core.values import pluralize

_CLEAN = "task.clean"


def check_same_training(runs: ComparedRuns) -> tuple[list[Condition], list[ComparisonNote]]:
    """A failed condition or none. If all runs are older than the correction of a bug, it only gets a note."""
    by_run = read_training_versions(runs.histories.runs)
    sides = [[by_run[run] for run in side if run in by_run] for side in runs.sides]
    versions = [*sides[0], *sides[1]]
    reasons = []
    if any(version.is_recent for version in versions):
        reasons = [
            line for name, side in zip(runs.names, sides, strict=True) for line in _describe_outdated(name, side)
        ]
    if not reasons and len({version.family for version in versions}) > 1:
        reasons = ["different versions of minrl's training made the runs"]
    if reasons:
        return [make_origin_failure(runs, ", and ".join(reasons), name=SAME_TRAINING)], []
    return _check_same_cleaning(runs), [
        ComparisonNote(NoteKind.replaced_rewards, variants, line)
        for name, variants, side in zip(runs.names, runs.variants, sides, strict=True)
        for line in _describe_outdated(name, (version for version in side if version.is_wrong))
    ]


def _check_same_cleaning(runs: ComparedRuns) -> list[Condition]:
    pool = runs.histories.runs
    if len(pool.pooled_from) < 2 or matches_any_glob(_CLEAN, list_varied_settings(pool.pooled_from)):
        return []
    paths = pool.runs.filter(regex=r"^task\.params\.(?:train$|eval)").to_numpy().ravel()
    if not any(PurePath(str(path)).suffix for path in paths):
        return []
    cleans = dict(zip(pool.read_column("run_id"), pool.read_column(_CLEAN), strict=True))
    if all(len({cleans[run] for run in group} - {None}) < 2 for group in runs.groups):
        return []
    values = runs.format_by_side(*([str(cleans[run]).lower() for run in side] for side in runs.sides))
    reason = f"the runs may have used different rows of their data files, by {_CLEAN} ({values})"
    failure = make_acceptable_failure(SAME_TRAINING, reason, f"train both with the same {_CLEAN}", "other cleaning")
    return [replace(failure, keeps_numbers=True)]


def _describe_outdated(name: str, side: Iterable[TrainingVersion]) -> Iterator[str]:
    for reason, count in Counter(version.outdated for version in side if version.outdated).items():
        yield f"{name} has {pluralize(count, 'outdated run')} ({reason})"
