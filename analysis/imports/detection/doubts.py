"""Collects the open questions about a reading, each of which makes the study a draft."""

import re
from collections.abc import Collection, Iterator, Sequence

import numpy as np

from minrl.analysis.imports.detection.families import FamilySelection
from minrl.analysis.imports.detection.name_doubts import (
    check_file_words,
    check_name_endings,
    check_variant_names,
    check_variant_words,
)
from minrl.analysis.imports.detection.parts import GENERIC_KINDS, FileFamily, FilePart, FoundPiece
from minrl.analysis.imports.detection.sources import SourceContents
from minrl.analysis.imports.formats.sheet import NoNumbersError, format_relative_path
from minrl.analysis.imports.groups import common_prefix_length, group_into_lists, group_into_sets
from minrl.analysis.imports.pieces import ImportDoubt
from minrl.analysis.imports.scores import equal_up_to_rounding
from minrl.analysis.imports.study import ImportedStudy, StudyCell
from minrl.analysis.imports.summary import find_main_metrics
from minrl.analysis.measures.headlines import MetricCategory, may_be_same_result
from minrl.analysis.measures.name_words import (
    HELD_OUT_WORDS,
    get_metric_priority,
    has_word,
    is_accuracy_metric,
    is_benchmark_accuracy,
    is_method_name,
    is_result_metric,
    split_benchmark_name,
)
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.values import join_truncated

_AVERAGE = re.compile(r"(avg|average|mean)\W*", re.IGNORECASE)  # a column that sums up others


def collect_detection_doubts(
    study: ImportedStudy,
    contents: SourceContents,
    selection: FamilySelection,
    options: ReadOptions,
    guessed_axes: Sequence[str],
) -> list[ImportDoubt]:
    """All open questions, first those that came up while the files were read. Options answer some in advance."""
    main, doubts = selection.used[0], list[ImportDoubt]()
    for family in selection.used:
        doubts += [*family.doubts, *(doubt for part in family.parts for doubt in part.doubts)]
    doubts += _check_skipped_results(study, selection)
    doubts += _check_unreadable_files(contents, main)
    if options.pattern is None:
        doubts += _check_resumed_logs(study)
        if options.variant is None:
            doubts += _check_variant_names(study, main)
        doubts += check_file_words(_list_trained_pieces(study, main))
    if not options.metrics:
        doubts += _check_main_metric(study, main)
    for axis in guessed_axes:
        question = f"each run has results for several values of {axis}. Does one count (--at), or their mean (--axis)?"
        doubts.append(ImportDoubt(question, axis=axis))
    return list(dict.fromkeys(doubts))


def _check_skipped_results(study: ImportedStudy, selection: FamilySelection) -> Iterator[ImportDoubt]:
    """Asks about skipped files with results that the study does not have. Markdown next to data is a report."""
    main = selection.used[0].parts[0]
    for family, reason in selection.left_out:
        first = family.parts[0]
        if (first.kind != "markdown" or main.kind == "markdown") and not _duplicates_study_results(family, study):
            question = f"{_format_source(first)} has {reason} than {_format_source(main)}."
            yield ImportDoubt(f"{question} Which files are the study?")


def _check_unreadable_files(contents: SourceContents, main: FileFamily) -> Iterator[ImportDoubt]:
    """Asks about files that cannot be read, if they are named like results or have the suffix of the study's files."""
    suffixes = {part.file.suffix for part in main.parts if part.file is not None}
    unreadable = [
        format_relative_path(file)
        for file, error in contents.errors.items()
        if not isinstance(error, NoNumbersError) and (file.suffix in suffixes or is_result_metric(file.stem))
    ]
    if unreadable:
        yield ImportDoubt(f"{join_truncated(unreadable, 2)} cannot be read. Are results of the study missing?")


def _check_variant_names(study: ImportedStudy, main: FileFamily) -> Iterator[ImportDoubt]:
    """Asks if the names of variants may contain something else, or if variants may be in the names of metrics."""
    if main.parts[0].kind in GENERIC_KINDS and not any(part.names_runs for part in main.parts):
        columns = sorted(key for key in main.metrics if is_method_name(key) and "loss" not in key.lower())
        if len(columns) > 1 and len(main.variants) == 1:
            yield ImportDoubt(f"are {join_truncated(columns, 3)} metrics of one run, or variants (--variant columns)?")
    pieces = _list_trained_pieces(study, main)
    are_stated = all({"variant", "seed"} <= part.roles.keys() for part in main.parts)
    word_doubts = list(check_variant_words(pieces, are_stated))
    yield from word_doubts
    if not are_stated:
        yield from check_variant_names(pieces)
        if not word_doubts and main.parts[0].kind in GENERIC_KINDS:  # a tool names its files after the model
            yield from check_name_endings(pieces)


def _list_trained_pieces(study: ImportedStudy, main: FileFamily) -> list[FoundPiece]:
    references = {cell.variant for cell in study.cells if cell.is_reference}
    return [piece for piece in main.pieces if piece.variant not in references]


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
    keys, benchmarks = find_main_metrics(study)
    if not benchmarks and not any(is_result_metric(study.names.get(key, key)) for key in keys):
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
    yield from _check_unshared_held_out_results(study, keys, variants)
    if main.parts[0].kind not in GENERIC_KINDS:  # a format defines its metrics
        return
    common = [key for key, key_variants in variants_by_key.items() if 2 * len(key_variants) > len(variants)]
    yield from _check_left_out_benchmarks(study, keys, common)
    if benchmarks:
        return
    for other in variants_by_key:
        if may_be_same_result(keys[0], other) and _final_values_differ(study, keys[0], other):
            # The word "accuracy" stands for the held-out one, which the headline or a column of that name may not be.
            is_unclear = other == "accuracy" if has_word(keys[0], HELD_OUT_WORDS) else has_word(other, HELD_OUT_WORDS)
            ambiguous = ("accuracy",) if is_unclear else ()
            question = f"is {keys[0]} the result, or {other}? Name one with --metric."
            yield ImportDoubt(question, is_of_headline=True, ambiguous=ambiguous)
            return


def _check_unshared_held_out_results(
    study: ImportedStudy, main_keys: Sequence[str], variants: Collection[str]
) -> Iterator[ImportDoubt]:
    """Asks if the main result is one of training only because the variants name their held-out results differently."""

    def is_held_out(key: str) -> bool:
        return get_metric_priority(study.names.get(key, key)) <= MetricCategory.held_out_reward

    if any(map(is_held_out, main_keys)):
        return
    cells = (cell for cell in study.cells if cell.variant in variants)
    by_variant = {cell.variant: key for cell in cells for key in reversed(cell.run.metrics) if is_held_out(key)}
    if len(set(by_variant.values())) > 1 and 2 * len(by_variant) > len(variants):
        listed = join_truncated([f"{variant}: {key}" for variant, key in by_variant.items()], 3, "; ")
        question = (
            f"the variants have different held-out results ({listed}). Are these one metric (name them in a study "
            f"file), or is {main_keys[0]} of training the result (--metric)?"
        )
        yield ImportDoubt(question, is_of_headline=True, ambiguous=("accuracy",))


def _check_left_out_benchmarks(
    study: ImportedStudy, main_keys: Sequence[str], common: Sequence[str]
) -> Iterator[ImportDoubt]:
    """Asks if the main result has only some of the benchmarks. common: the metrics that most variants have."""
    benchmarks = {key: parts[0].lower() for key in (*main_keys, *common) if (parts := split_benchmark_name(key))}
    if not benchmarks.keys() >= set(main_keys):
        return
    covered, listed = {benchmarks[key] for key in main_keys}, join_truncated(main_keys, 3)
    results = (key for key in benchmarks if is_benchmark_accuracy(key) or is_accuracy_metric(key))
    if left_out := [key for key in results if benchmarks[key] not in covered]:
        problem = f"the main result has {listed}, but not {join_truncated(left_out, 3)}"
    elif averages := [key for key in common if _AVERAGE.fullmatch(key) and not _is_mean_of(study, key, main_keys)]:
        problem = f"the main result has {listed}, but {averages[0]} is the mean of other columns"
    else:
        return
    yield ImportDoubt(f"{problem}. Which --metric is the result?", is_of_headline=True, ambiguous=("accuracy",))


def _is_mean_of(study: ImportedStudy, average: str, parts: Sequence[str]) -> bool:
    """Whether each run ends with the mean of `parts` in `average`, up to the rounding to whole points."""
    metrics = [cell.run.metrics for cell in study.cells if {average, *parts} <= cell.run.metrics.keys()]
    stated = np.array([run[average][1][-1] for run in metrics])
    means = np.array([np.mean([run[key][1][-1] for key in parts]) for run in metrics])
    return not (np.abs(stated - means) > (1 if (means > 1).any() else 0.01)).any()


def _final_values_differ(study: ImportedStudy, first: str, second: str) -> bool:
    """Whether a run ends with other values of these metrics, also if one is in percent."""
    metrics = [cell.run.metrics for cell in study.cells if {first, second} <= cell.run.metrics.keys()]
    first_values, second_values = (np.array([run[key][1][-1] for run in metrics]) for key in (first, second))
    return not any(equal_up_to_rounding(first_values * unit, second_values) for unit in (1, 100, 0.01))


def _format_source(part: FilePart) -> str:
    if part.file is None:
        return "a server"
    return f"{format_relative_path(part.file)}#{part.title}" if part.title else format_relative_path(part.file)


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
        values[-1] for piece in family.pieces for key, (_, values) in piece.run.metrics.items() if is_result_metric(key)
    )
    return all(np.isclose(known, value, rtol=0, atol=5e-5).any() for value in family_values)
