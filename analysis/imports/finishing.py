"""Gives each run of another tool its seed and state, places values without a step, and collects what checks need."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count

import numpy as np

from minrl.analysis.imports import LoggedRun, StepSeries
from minrl.analysis.imports.checks import check_imported_runs, format_run_list
from minrl.analysis.imports.endings import assign_run_states, find_reported_failure
from minrl.analysis.imports.groups import group_into_sets
from minrl.analysis.imports.pieces import PLACEHOLDER_STEP, ImportNote
from minrl.analysis.imports.scores import (
    LoggedProblemScores,
    ScoresByStep,
    equal_up_to_rounding,
    select_scores_matching_means,
    values_by_step,
)
from minrl.analysis.imports.study import StudyCell
from minrl.analysis.measures.evaluation_settings import (
    is_numeric_eval_setting,
    is_problem_count,
    is_training_length,
    may_affect_score,
)
from minrl.analysis.measures.histories import MIN_COMPLETE_SHARE
from minrl.analysis.measures.name_words import is_result_metric
from minrl.records.imported import ImportMetadata


@dataclass
class JoinedRun:
    """A run with the values of all its pieces.

    run: the curves. finals: the values without a step.
    problems: for each metric that is a mean over problems, their ids. scores: the result on each.
    is_numbered: `seed` only numbers repeated runs, so it gives no pairs.
    """

    variant: str
    seed: int | None
    axes: Mapping[str, str]
    run: LoggedRun
    finals: dict[str, float] = field(default_factory=dict)
    problems: dict[str, frozenset[str]] = field(default_factory=dict)
    scores: dict[str, ScoresByStep] = field(default_factory=dict)
    is_numbered: bool = False

    @property
    def has_seed(self) -> bool:
        return self.seed is not None and not self.is_numbered

    @property
    def keys(self) -> set[str]:
        return {*self.run.metrics, *self.finals}


def finalize_runs(
    runs: Sequence[JoinedRun], reference: str | None, notes: list[ImportNote], study_warnings: list[str]
) -> list[StudyCell]:
    """Gives each run its seed and state, and each value a step. Appends to `notes` and `study_warnings`.

    reference: the variant whose one result applies to every seed and step, such as the untrained model.
    """
    _assign_steps_to_finals(runs, reference, notes)
    return assign_run_states(_assign_seeds(runs, reference, notes, study_warnings))


def run_import_checks(
    cells: Sequence[StudyCell], is_cut: bool, is_described: bool = False
) -> tuple[ImportMetadata, list[str], list[str]]:
    """Runs the checks. Returns entries for the study's metadata, the settings for the run table, and import warnings.

    is_cut: the user has dropped later steps with `until`.
    is_described: a study file states the metrics. Other numbers, such as the count of problems, are then settings.
    """
    study_warnings, import_warnings, settings = check_imported_runs(cells)
    metadata = ImportMetadata(warnings=study_warnings)
    if reported := _collect_reported_failures(cells, is_cut):
        metadata["reported"] = reported
    if evaluations := _collect_evaluation_settings(cells, is_described):
        metadata["evaluations"] = evaluations
    return metadata, settings, [*_describe_failed_runs(cells), *import_warnings]


def _collect_reported_failures(cells: Sequence[StudyCell], is_cut: bool) -> dict[str, str]:
    """By run_id, the status of runs that look complete, but are marked as failed or ended before `max_steps`."""
    by_run = {}
    for cell in cells:
        if cell.state == "done":
            planned = cell.run.settings.get("max_steps", "")
            is_short = (
                cell.run.has_curves and planned.isdecimal() and cell.run.last_step < MIN_COMPLETE_SHARE * int(planned)
            )
            if word := find_reported_failure(cell):
                by_run[cell.run_id] = word
            elif is_short and not is_cut:
                by_run[cell.run_id] = "unfinished"
    return by_run


def _collect_evaluation_settings(cells: Sequence[StudyCell], with_numbers: bool) -> dict[str, dict[str, str]]:
    """By run_id, the settings that show whether runs are comparable, such as the number of shots.

    The run table cannot provide them, because it only has settings with one value in each variant.
    """
    predicates = [may_affect_score, is_training_length]
    if with_numbers:
        predicates += [is_problem_count, is_numeric_eval_setting]
    all_names = {name for cell in cells for name in cell.run.settings}
    names = {name for name in all_names if any(predicate(name) for predicate in predicates)}
    unlimited = {name: "none" for name in names if name.startswith("limit.")}
    by_run = {
        cell.run_id: unlimited | {name: cell.run.settings[name] for name in sorted(names & cell.run.settings.keys())}
        for cell in cells
    }
    return {run: settings for run, settings in by_run.items() if settings}


def _assign_steps_to_finals(runs: Sequence[JoinedRun], reference: str | None, notes: list[ImportNote]) -> None:
    """Puts values without a step at the end of their run. Those of the reference apply to every step."""
    others = [entry for entry in runs if entry.variant != reference]
    max_step = max((entry.run.last_step for entry in others), default=0) or PLACEHOLDER_STEP
    differing = {
        key
        for entry in others
        for key, final in entry.finals.items()
        if key in entry.run.metrics and not equal_up_to_rounding(final, entry.run.metrics[key][1][-1])
    }
    for entry in others:
        last, metrics = entry.run.last_step or max_step, dict(entry.run.metrics)
        for key, value in entry.finals.items():
            if key not in metrics or key in differing:  # otherwise every run repeats the end of its curve
                metrics[key] = _append_final_value(metrics.get(key), value, last, notes)
        entry.run = replace(entry.run, metrics=metrics)
    for entry in runs:
        if entry.variant == reference:
            _repeat_at_all_steps(entry, [other.run for other in others], max_step)


def _repeat_at_all_steps(reference: JoinedRun, others: Sequence[LoggedRun], max_step: int) -> None:
    """Gives the reference its last value of each metric at all steps at which other runs have that metric."""
    last_values = {key: float(values[-1]) for key, (_, values) in reference.run.metrics.items()} | reference.finals
    metrics = {}
    for key, value in last_values.items():
        logged = [run.metrics[key][0] for run in others if key in run.metrics]
        steps = np.unique(np.concatenate(logged)) if logged else np.array([max_step])
        metrics[key] = steps.astype(np.int64), np.full(len(steps), value)
    reference.run = replace(reference.run, metrics=metrics)
    scores = {key: by_step for key, by_step in reference.scores.items() if by_step}
    reference.scores = {key: {None: by_step.get(None) or list(by_step.values())[-1]} for key, by_step in scores.items()}


def _append_final_value(curve: StepSeries | None, value: float, last: int, notes: list[ImportNote]) -> StepSeries:
    if curve is None:
        return np.array([last]), np.array([value])
    steps, values = curve
    if last <= steps[-1]:
        last = int(steps[-1] + (steps[-1] - steps[-2] if len(steps) > 1 else 1))
        notes.append(ImportNote("a final evaluation without a step counts as the next one after the last numbered one"))
    return np.append(steps, last), np.append(values, value)


def _assign_seeds(
    runs: Sequence[JoinedRun], reference: str | None, notes: list[ImportNote], study_warnings: list[str]
) -> list[StudyCell]:
    """Gives every run a seed, because comparisons pair runs by it. The reference gets a copy for each."""
    by_variant = group_into_sets((entry.variant, entry.seed) for entry in runs)
    study_seeds = sorted({entry.seed for entry in runs if entry.seed is not None and entry.variant != reference})
    are_single = all(len(seeds) == 1 for seeds in by_variant.values())
    if are_single and len(study_seeds) > 1:
        notes.append(ImportNote("each variant has one run, with different seeds: these runs are compared"))
        study_seeds = study_seeds[:1]
    if reference is not None and len(by_variant[reference]) == 1 < len(study_seeds):
        warning = f"{reference} has one result, which counts as exact: intervals show only how the others vary"
        study_warnings.append(warning)
    cells: list[StudyCell] = []
    metrics = [entry.run.metrics for entry in runs]
    matching = [select_scores_matching_means(entry.run.metrics, entry.scores) for entry in runs]
    scores = _add_summary_metric_scores(metrics, matching)
    for entry, by_problem in zip(runs, scores, strict=True):
        run = replace(entry.run, settings={key: value for key, value in entry.run.settings.items() if value})
        is_reference = entry.variant == reference
        cell = StudyCell(run, entry.variant, 0, entry.axes, "done", is_reference, are_single, entry.problems)
        seeds = _choose_seeds_for_run(entry.seed, by_variant[entry.variant], study_seeds, is_reference, notes)
        cells += [replace(cell, seed=seed, has_seed=entry.has_seed, scores=by_problem) for seed in seeds]
    return cells


def _choose_seeds_for_run(
    seed: int | None,
    variant_seeds: set[int | None],
    study_seeds: list[int],
    is_reference: bool,
    notes: list[ImportNote],
) -> list[int]:
    """The seeds for which a run counts. study_seeds: those of all runs except the reference."""
    if is_reference and len(variant_seeds) == 1:
        return study_seeds or [seed or 0]
    if variant_seeds == {None}:
        return study_seeds[:1] or [0]
    if seed is None:
        seed = next(number for number in count() if number not in variant_seeds)
        notes.append(ImportNote(f"a run without a seed next to others with one gets the number {seed}"))
    return [seed]


def _describe_failed_runs(cells: Sequence[StudyCell]) -> list[str]:
    groups = {
        "diverged": [cell for cell in cells if cell.state == "diverged"],
        "without any value, counted as failed": [cell for cell in cells if not cell.run.metrics],
    }
    return [f"{outcome}: {format_run_list(group)}" for outcome, group in groups.items() if group]


def _add_summary_metric_scores(
    metrics: Sequence[Mapping[str, StepSeries]], scores: Sequence[Mapping[str, Mapping[int, LoggedProblemScores]]]
) -> list[dict[str, Mapping[int, LoggedProblemScores]]]:
    """Adds the scores of summaries with another name, such as ``accuracy`` next to the column ``correct``.

    Both arguments have an entry for each run. A summary must be the column's mean, or this in percent, wherever a run
    has both. If several columns fit, they must have the same values.
    """
    extended = [dict(run) for run in scores]
    columns = list(dict.fromkeys(key for run in scores for key in run))
    for key in dict.fromkeys(key for run in metrics for key in run if columns and is_result_metric(key)):
        logged = [values_by_step(run[key]) if key in run else {} for run in metrics]
        candidates = ((name, unit) for name in columns for unit in (1, 100) if name != key)
        fitting = [(name, unit) for name, unit in candidates if _is_mean_of_column(logged, scores, name, unit)]
        if not fitting:
            continue
        for index, run in enumerate(scores):
            if added := _find_scores_for_summary(run, key, logged[index], fitting):
                extended[index][key] = {**run.get(key, {}), **added}
    return extended


def _find_scores_for_summary(
    run: Mapping[str, Mapping[int, LoggedProblemScores]],
    key: str,
    logged: Mapping[int, float],
    fitting: Sequence[tuple[str, int]],
) -> dict[int, LoggedProblemScores]:
    """The scores for each step at which `key` has none. fitting: the columns and their units."""
    added = {}
    for step in logged.keys() - run.get(key, {}).keys():
        columns = [
            run[name][step].match_logged_mean(logged[step], unit) for name, unit in fitting if step in run.get(name, {})
        ]
        candidates = list(filter(None, columns))
        if candidates and all(np.array_equal(column.values, candidates[0].values) for column in candidates):
            added[step] = candidates[0]
    return added


def _is_mean_of_column(
    logged: Sequence[Mapping[int, float]],
    scores: Sequence[Mapping[str, Mapping[int, LoggedProblemScores]]],
    name: str,
    unit: int,
) -> bool:
    """Whether the logged summary is the mean of the column `name` times `unit`, wherever a run has both.

    Means of 0 or 1 are no evidence, because many columns have them. A column whose name is not that of a result must
    match at least twice.
    """
    pairs = [
        (result, values[step])
        for values, run in zip(logged, scores, strict=True)
        for step, result in run.get(name, {}).items()
        if step in values
    ]
    has_evidence = sum(result.mean not in (0, 1) for result, _ in pairs) >= (1 if is_result_metric(name) else 2)
    return has_evidence and all(result.match_logged_mean(value, unit) for result, value in pairs)
