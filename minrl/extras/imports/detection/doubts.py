"""Decides whether a detected layout is certain. Each of four conditions that fails gives a question.

1. Every result is used, and only problems and responses are averaged.
2. Variants and seeds have one source: a format, columns, or a pattern that fits all names.
3. No other split of the names gives a more regular table (`splits`).
4. The headline is a known result that all variants have, without a rival.

A layout that is read wrongly needs a study file, and no further rule.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Sequence

import numpy as np

from minrl.analysis.measures.headlines import may_be_same_result
from minrl.analysis.measures.name_words import HELD_OUT_WORDS, get_metric_priority, has_word, is_result_metric
from minrl.analysis.runs import IMPORTED
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.values import join_truncated
from minrl.extras.imports.detection.families import ExclusionReason, FamilySelection
from minrl.extras.imports.detection.labelling import GENERIC_KINDS
from minrl.extras.imports.detection.layouts import DEFAULT_METRIC
from minrl.extras.imports.detection.report import list_main_metric_keys
from minrl.extras.imports.detection.sources import SourceContents
from minrl.extras.imports.detection.splits import find_name_split_doubt
from minrl.extras.imports.detection.tables import NoNumbersError
from minrl.extras.imports.formats.sheet import format_relative_path
from minrl.extras.imports.groups import common_prefix_length, group_into_lists, group_into_sets
from minrl.extras.imports.pieces import FileFamily, FilePart, ImportDoubt, ImportNote
from minrl.extras.imports.scores import equal_up_to_rounding
from minrl.extras.imports.study import ImportedStudy, StudyCell

_DERIVED_NAME = re.compile(r"(improvement|delta|diff|difference|gain|change|comparison)s?|.+[-_ ]vs\.?[-_ ].+", re.I)
# Such files sum up the study's own runs, or show some of their responses.
_ABOUT_THE_SAME_RUNS = (ExclusionReason.DIFFERENCES, ExclusionReason.EXAMPLES)


def collect_detection_doubts(
    study: ImportedStudy,
    contents: SourceContents,
    selection: FamilySelection,
    notes: Sequence[ImportNote],
    options: ReadOptions,
) -> list[ImportDoubt]:
    """All open questions, first those that came up while the files were read. Options answer some in advance."""
    doubts = [ImportDoubt(note.question) for note in notes if note.question]
    for family in selection.used:
        doubts += [*family.doubts, *(doubt for part in family.parts for doubt in part.doubts)]
    doubts += _check_skipped_results(study, selection)
    doubts += _check_unreadable_files(contents)
    if options.variant is None and options.pattern is None:
        doubts += _check_variant_names(study, selection.used[0])
    if options.pattern is None:
        doubts += _check_resumed_logs(study)
    if not options.metrics:
        doubts += _check_main_metric(study, selection.used[0])
    for axis in study.plan[IMPORTED].get("guessed_axes", ()):
        question = f"each run has results for several values of {axis}. Does one count (--at), or their mean (--axis)?"
        doubts.append(ImportDoubt(question, axis=axis))
    return list(dict.fromkeys(doubts))


def _check_skipped_results(study: ImportedStudy, selection: FamilySelection) -> Iterator[ImportDoubt]:
    """Asks about skipped files with results that the study does not have."""
    main = selection.used[0].parts[0]
    best = min(get_metric_priority(key) for family in selection.used for key in family.metrics)
    for family, reason in selection.left_out:
        first, results = family.parts[0], list(filter(is_result_metric, family.metrics))
        if not results or reason in _ABOUT_THE_SAME_RUNS or _duplicates_study_results(family, study):
            continue
        if first.kind == "markdown" and main.kind != "markdown":  # a report about the data
            continue
        is_lesser = reason in (ExclusionReason.FEWER_SEEDS, ExclusionReason.NO_STEPS) or (
            first.kind in GENERIC_KINDS and main.kind not in GENERIC_KINDS
        )
        if is_lesser and min(map(get_metric_priority, results)) >= best:
            continue
        question = (
            f"{_format_source(first)} has results of other runs ({join_truncated(family.variants, 3)}) than "
            f"{_format_source(main)}."
        )
        affected = tuple(family.variants) if len(family.variants) == 1 else ()
        yield ImportDoubt(f"{question} Which files are the study?", affected, is_of_headline=is_lesser)


def _check_unreadable_files(contents: SourceContents) -> Iterator[ImportDoubt]:
    """Asks about files that cannot be read, if they are named like results or are most of the files."""
    unreadable = [file for file, error in contents.errors.items() if not isinstance(error, NoNumbersError)]
    if len(unreadable) <= len({part.file for part in contents.parts}):
        unreadable = [file for file in unreadable if is_result_metric(file.stem)]
    if unreadable:
        yield ImportDoubt(
            f"{join_truncated(list(map(format_relative_path, unreadable)), 2)} cannot be read. Are results of the "
            "study missing?"
        )


def _duplicates_study_results(family: FileFamily, study: ImportedStudy) -> bool:
    """Whether each of its results is the last value of a run, or a variant's mean of these."""
    last_values = group_into_lists(
        ((cell.point, key), values[-1])
        for cell in study.cells
        for key, (_, values) in cell.run.metrics.items()
        if is_result_metric(key) and len(values)
    )
    known = np.array([value for values in last_values.values() for value in (*values, np.mean(values))])
    family_values = (
        values[-1] for entry in family.placed for key, (_, values) in entry.run.metrics.items() if is_result_metric(key)
    )
    return all(np.isclose(known, value, rtol=0, atol=5e-5).any() for value in family_values)


def _check_variant_names(study: ImportedStudy, main: FileFamily) -> Iterator[ImportDoubt]:
    """Asks unless all variants and seeds come from one source, and their names have no other split."""
    if any(part.edits.moved for part in main.parts) and DEFAULT_METRIC in main.metrics and len(main.metrics) > 1:
        example = next(name for part in main.parts for name in part.edits.moved)
        yield ImportDoubt(
            f"the column {example} is a run. Is {min(main.metrics - {DEFAULT_METRIC})} one, too, or a metric?"
        )
    if any(entry.piece.variant is not None and entry.piece.seed for entry in main.placed):
        return
    references = {cell.variant for cell in study.cells if cell.is_reference}
    seeds = group_into_sets((entry.variant, entry.seed) for entry in main.placed if entry.variant not in references)
    if calculated := tuple(filter(_DERIVED_NAME.fullmatch, seeds)):
        yield ImportDoubt(f"is {calculated[0]} a variant, or calculated from others?", calculated)
    if main.parts[0].columns.get("variant") == "variant":
        return
    if mixed := tuple(
        name for name, variant_seeds in seeds.items() if None in variant_seeds and len(variant_seeds) > 1
    ):
        yield ImportDoubt(f"one result of {mixed[0]} has no seed. Is it another run, or a summary?", mixed)
    depths = Counter(name.count("/") for name in seeds)
    if len(depths) > 1 and not any(part.names_runs for part in main.parts):
        irregular = tuple(name for name in seeds if name.count("/") != depths.most_common(1)[0][0])
        yield ImportDoubt(
            f"the path of {irregular[0]} has another form than the others. Is it a variant like them?", irregular
        )
    if doubt := find_name_split_doubt(seeds):
        yield doubt


def _check_resumed_logs(study: ImportedStudy) -> Iterator[ImportDoubt]:
    """Asks about a variant whose runs may all be the second logs of runs that have stopped."""
    trained = [cell for cell in study.cells if cell.run.metrics and not cell.is_reference]
    interrupted = [cell for cell in trained if cell.state == "interrupted"]
    for variant, cells in group_into_lists((cell.variant, cell) for cell in trained).items():
        first_logs = list(filter(None, (_find_log_before_resume(cell, trained, interrupted) for cell in cells)))
        if len(first_logs) == len(cells):
            first = first_logs[0]
            question = f"{first.label if first.has_seed else first.point} ends at step {first.run.last_step}."
            affected = tuple(dict.fromkeys([variant, *(cell.variant for cell in first_logs)]))
            yield ImportDoubt(f"{question} Does {variant} resume this run, or is it another variant?", affected)


def _find_log_before_resume(
    second: StudyCell, trained: Sequence[StudyCell], interrupted: Sequence[StudyCell]
) -> StudyCell | None:
    """A run that ends early, if `second` extends its name or lacks the steps that it has."""
    candidates = [cell for cell in interrupted if cell.variant in second.variant]
    steps = max((steps for steps, _ in second.run.metrics.values()), key=len)
    start, end = second.run.first_step, second.run.last_step
    if len(steps) > 1 and start > steps[1] - steps[0] + 1:
        candidates += [
            cell for cell in trained if cell.run.first_step < start and cell.run.last_step < end and cell.run.has_curves
        ]
    candidates = [
        cell
        for cell in candidates
        if cell.variant != second.variant and (cell.seed == second.seed or not (cell.has_seed and second.has_seed))
    ]
    return max(candidates, key=lambda cell: common_prefix_length([cell.variant, second.variant]), default=None)


def _check_main_metric(study: ImportedStudy, main: FileFamily) -> Iterator[ImportDoubt]:
    """Asks unless the main result is known, shared and without a rival. A single metric leaves no choice."""
    variants_by_key = group_into_sets((key, cell.variant) for cell in study.cells for key in cell.run.metrics)
    if len(variants_by_key) < 2:
        return
    keys = list_main_metric_keys(study)
    has_benchmarks = "benchmarks" in study.plan[IMPORTED]
    if not has_benchmarks and not any(is_result_metric(study.names.get(key, key)) for key in keys):
        question = f"none of {join_truncated(list(variants_by_key), 4)} is known as an accuracy or a reward."
        yield ImportDoubt(f"{question} Which --metric is the result?", is_of_headline=True)
        return
    variants = {cell.variant for cell in study.cells if cell.state == "done" and not cell.is_reference}
    variants_by_name = group_into_sets(
        (study.names.get(key, key), name) for key, key_variants in variants_by_key.items() for name in key_variants
    )
    rarest = min(keys, key=lambda key: len(variants_by_name[study.names.get(key, key)]))
    if lacking := variants - variants_by_name[study.names.get(rarest, rarest)]:
        question = f"only {len(variants - lacking)} of {len(variants)} variants have {rarest}."
        yield ImportDoubt(f"{question} Is another --metric the result?", tuple(sorted(lacking)), is_of_headline=True)
    if main.parts[0].kind not in GENERIC_KINDS or has_benchmarks:  # a format defines its metrics
        return
    for other in variants_by_key:
        if may_be_same_result(keys[0], other) and _final_values_differ(study, keys[0], other):
            # The word "accuracy" stands for the held-out one, which the headline or a column of that name may not be.
            is_unclear = other == "accuracy" if has_word(keys[0], HELD_OUT_WORDS) else has_word(other, HELD_OUT_WORDS)
            ambiguous = ("accuracy",) if is_unclear else ()
            question = f"is {keys[0]} the result, or {other}? Name one with --metric."
            yield ImportDoubt(question, is_of_headline=True, ambiguous=ambiguous)
            return


def _final_values_differ(study: ImportedStudy, first: str, second: str) -> bool:
    """Whether a run ends with other values of these metrics, also if one is in percent."""
    metrics = [cell.run.metrics for cell in study.cells if {first, second} <= cell.run.metrics.keys()]
    first_values, second_values = (np.array([run[key][1][-1] for run in metrics]) for key in (first, second))
    return not any(equal_up_to_rounding(first_values * unit, second_values) for unit in (1, 100, 0.01))


def _format_source(part: FilePart) -> str:
    if part.file is None:
        return "a server"
    return f"{format_relative_path(part.file)}#{part.title}" if part.title else format_relative_path(part.file)
