"""The condition that both sides have the same problems, apart from a few that cannot change the result."""

from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.compare.conditions import (
    SAME_PROBLEMS,
    Condition,
    ConditionState,
    make_acceptable_failure,
    merge_failed_conditions,
)
from minrl.analysis.compare.notes import ComparisonNote, NoteKind
from minrl.analysis.compare.provenance import read_hashed_problem_ids, read_problem_set_hashes
from minrl.analysis.measures.benchmarks import MEAN_OF_SETS
from minrl.analysis.measures.evaluation_settings import PROBLEM_SET_WORDS, is_data_file, is_problem_count
from minrl.analysis.measures.headlines import infer_better_direction
from minrl.analysis.measures.metric_aliases import split_into_word_set
from minrl.analysis.measures.name_words import BENCHMARK_NAME
from minrl.analysis.runs.stores.history import matches_any_glob
from minrl.config.measurement import SettingRole, classify_setting
from minrl.core import keys

MAX_UNSHARED_SHARE = 0.05  # of a run's problems


class UnsharedProblems(NamedTuple):
    """A few problems that only some runs have. reach: the most that they can change the difference."""

    reach: float
    note: ComparisonNote


def bound_unshared_effect(runs: ComparedRuns) -> UnsharedProblems | None:
    """Computes how far a few problems that only some runs have can move the difference.

    None if all runs have the same problems, if many differ, or if their influence has no limit.
    Without ids, a slightly smaller count is taken for the same set with a few results missing.
    """
    if runs.are_planned or not runs.is_held_out or not runs.is_accuracy or not runs.measurements:
        return None
    by_metric = [_unshared_share_from_ids(runs, key) for key in runs.metrics]
    if any(shares is None for shares in by_metric):
        return None
    counts = [
        name for name in (*runs.histories.runs.logged, *runs.varying_settings) if _is_problem_count_column(runs, name)
    ]
    evidence = [*filter(None, by_metric), *(_unshared_share_from_counts(runs, name) for name in counts)]
    shares = {
        run: max((by_run.get(run, 0.0) for by_run in evidence), default=0.0) for side in runs.sides for run in side
    }
    if not 0 < max(shares.values()) <= MAX_UNSHARED_SHARE:
        return None
    # A run's mean over the shared problems differs from its score by at most the share of its other problems.
    max_shift = sum(float(np.mean([shares[run] for run in side])) for side in runs.sides)
    max_share = max(shares.values())
    text = f"up to {max_share:.1%} of a run's, which move the difference by at most {100 * max_shift:.2g} points"
    return UnsharedProblems(
        max_shift * runs.max_score,
        ComparisonNote(NoteKind.problems, runs.all_variants, text, "problems that other runs lack"),
    )


def _unshared_share_from_ids(runs: ComparedRuns, key: str) -> dict[str, float] | None:
    """For each run, the share of its problems that others of its group lack. None if only a hash shows a difference."""
    shares = {}
    for group in runs.groups:
        if len({_list_run_problem_sets(runs, key, run) for run in group} - {frozenset()}) < 2:
            continue
        ids = read_hashed_problem_ids(runs.histories.runs, key)
        evaluations = [(run, step) for run in group for step in _steps_with_ids(runs, key, run)]
        if any(evaluation not in ids for evaluation in evaluations):
            return None
        shared = frozenset.intersection(*(ids[evaluation] for evaluation in evaluations))
        for run, step in sorted(evaluations, key=lambda evaluation: len(ids[evaluation])):
            shares[run] = 1 - len(shared) / len(ids[run, step])
    return shares


def _unshared_share_from_counts(runs: ComparedRuns, name: str) -> dict[str, float]:
    counts = runs.read_counts(name)
    shares: dict[str, float] = {}
    for group in runs.groups:
        group_counts = {run: counts[run] for run in group if run in counts}
        shares |= {run: 1 - min(group_counts.values()) / count for run, count in group_counts.items() if count > 0}
    return shares


def _is_problem_count_column(runs: ComparedRuns, name: str) -> bool:
    return is_problem_count(name) and not runs.is_group_size(name)


def check_same_problems(runs: ComparedRuns, are_few_unshared: bool) -> Condition:
    """Checks that both sides have the same problems. Ids or minrl's settings show this; counts cannot.

    are_few_unshared: ids or counts differ, but only by `bound_unshared_effect`.
    """
    failures = []
    if evidence := "; ".join(filter(None, _list_problem_mismatches(runs, are_few_unshared))):
        reason = f"the runs were evaluated on different problems: {evidence}"
        failures.append(
            make_acceptable_failure(SAME_PROBLEMS, reason, "evaluate all on the same ones", "other problems")
        )
    is_score = bool(infer_better_direction(runs.endpoint))
    if is_score and not runs.is_held_out and _step_chose_problems(runs):
        reason = "a step function chose the problems behind this training score"
        failures.append(make_acceptable_failure(SAME_PROBLEMS, reason, "compare held-out accuracy", "other problems"))
    if failure := merge_failed_conditions(failures):
        return failure
    if (
        is_score
        and runs.has_standard_settings
        and (setting := runs.describe_setting_mismatch(lambda name: name.startswith("task.params.")))
    ):
        return Condition(SAME_PROBLEMS, ConditionState.unknown, f"{setting} may change the held-out problems")
    have_ids = all(_list_run_problem_sets(runs, runs.metrics[-1], run) for side in runs.sides for run in side)
    return Condition(SAME_PROBLEMS) if have_ids or runs.has_standard_settings else _NO_IDS


def _list_problem_mismatches(runs: ComparedRuns, are_few_unshared: bool) -> Iterator[str | None]:
    """Each kind of evidence that the problems differ; None for a kind that shows no difference."""
    if not are_few_unshared:
        yield _describe_id_mismatch(runs)
    if not infer_better_direction(runs.endpoint):
        return
    if not are_few_unshared:
        yield _describe_count_mismatch(runs)
    yield runs.describe_setting_mismatch(
        lambda name: _setting_selects_problems(runs, name)
    ) or _describe_benchmark_mismatch(runs)


def _describe_id_mismatch(runs: ComparedRuns) -> str | None:
    for key in runs.metrics:
        if not read_problem_set_hashes(runs.histories.runs, key):
            continue
        sets = {run: _list_run_problem_sets(runs, key, run) for side in runs.sides for run in side}
        if any(len({sets[run] for run in group} - {frozenset()}) > 1 for group in runs.groups):
            sizes = ([name.partition(":")[0] for run in side for name in sorted(sets[run])] for side in runs.sides)
            return f"results for other ids, or empty ones ({runs.format_by_side(*sizes)} problems)"
    return None


def _describe_benchmark_mismatch(runs: ComparedRuns) -> str | None:
    """Names the benchmarks of both sides if they differ.

    Sources that were read separately each call their only benchmark "all", so their metrics look the same.
    """
    if not runs.is_held_out:
        return None
    for key in runs.metrics:
        of, against = (sorted({run.find_benchmark(key) for run in runs.provenances(side)} - {""}) for side in (0, 1))
        if of and against and set(map(_normalize_benchmark_name, of)) != set(map(_normalize_benchmark_name, against)):
            return f"benchmark ({runs.format_by_side(of, against)})"
    return None


def _normalize_benchmark_name(name: str) -> str:
    """The same for ``openai/gsm8k`` and ``GSM8K``."""
    without_owner = name.rpartition("/")[2]
    return (without_owner if BENCHMARK_NAME.fullmatch(without_owner) else name).casefold()


_NO_IDS = Condition(SAME_PROBLEMS, ConditionState.unknown, "the files do not name the problems", is_unrecorded=True)


def _step_chose_problems(runs: ComparedRuns) -> bool:
    key = keys.GROUP_OTHER_PROBLEMS
    return key in runs.histories.runs.logged and any(map(any, runs.curves(key).values()))


def _list_run_problem_sets(runs: ComparedRuns, key: str, run: str) -> frozenset[str]:
    return frozenset(
        read_problem_set_hashes(runs.histories.runs, key)[run][step] for step in _steps_with_ids(runs, key, run)
    )


def _steps_with_ids(runs: ComparedRuns, key: str, run: str) -> list[int]:
    """The compared steps whose problems are known, or else the last such step."""
    by_step = read_problem_set_hashes(runs.histories.runs, key).get(run, {})
    steps = [int(step) for step in runs.measurements[run].steps if step in by_step] if run in runs.measurements else []
    return steps or sorted(by_step)[-1:]


def is_problem_set_setting(setting: str) -> bool:
    return bool(split_into_word_set(setting) & PROBLEM_SET_WORDS) or is_problem_count(setting)


def _setting_selects_problems(runs: ComparedRuns, name: str) -> bool:
    if not runs.has_standard_settings:
        names_problems = is_problem_set_setting(name) or (runs.are_evaluations and is_data_file(name))
        applies = runs.is_held_out or (name == "benchmark" and bool(infer_better_direction(runs.endpoint)))
        return applies and names_problems and not is_problem_count(name)
    if name == "heldout":
        return runs.endpoint.key.startswith("val/")
    if name == MEAN_OF_SETS:
        return f"/{keys.VAL_ALL}/" in runs.endpoint.key
    if runs.is_held_out and runs.are_planned:
        return classify_setting(name) is SettingRole.problems
    return matches_any_glob(name, ("task.name", "task.params.*"))


def _describe_count_mismatch(runs: ComparedRuns) -> str | None:
    logged, section = runs.histories.runs.logged, runs.endpoint.key.partition("/")[0]
    count = keys.evaluation_key(runs.evaluation, keys.final_key(keys.VAL_ALL, keys.PROBLEMS))
    names = [count] if runs.endpoint.key.startswith(keys.AFTER_TRAINING) else []
    if runs.is_held_out and not runs.are_planned and section not in ("final", "averaged"):
        names += [
            name for name in logged if _is_problem_count_column(runs, name) and not name.startswith(keys.AFTER_TRAINING)
        ]
    if evidence := runs.describe_numeric_mismatch(names):
        return evidence
    return runs.describe_setting_mismatch(
        lambda name: runs.is_held_out and not runs.has_standard_settings and _is_problem_count_column(runs, name)
    )
