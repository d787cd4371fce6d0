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

from minrl.analysis.imports.detection.account import headline_keys
from minrl.analysis.imports.detection.families import Choice, Mismatch
from minrl.analysis.imports.detection.layouts import VALUE
from minrl.analysis.imports.detection.placing import GENERAL
from minrl.analysis.imports.detection.sources import SourceContents
from minrl.analysis.imports.detection.splits import other_split
from minrl.analysis.imports.detection.tables import NoNumbersError
from minrl.analysis.imports.formats.sheet import shown
from minrl.analysis.imports.groups import lists_by_key, sets_by_key, shared_length
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.pieces import Family, Note, Part, ReadingDoubt
from minrl.analysis.imports.scores import agree
from minrl.analysis.imports.study import Imported, StudyCell
from minrl.analysis.imports.words import HELD_OUT, has_word, is_result, rank
from minrl.analysis.measures.headlines import are_rivals
from minrl.analysis.runs import IMPORTED
from minrl.core.values import few

_CALCULATED = re.compile(r"(improvement|delta|diff|difference|gain|change|comparison)s?|.+[-_ ]vs\.?[-_ ].+", re.I)
# Such files sum up the study's own runs, or show some of their responses.
_ABOUT_THE_SAME_RUNS = (Mismatch.DIFFERENCES, Mismatch.EXAMPLES)


def doubts_of(
    study: Imported, contents: SourceContents, selection: Choice, notes: Sequence[Note], options: ReadOptions
) -> list[ReadingDoubt]:
    """All open questions, first those that came up while the files were read. Options answer some in advance."""
    doubts = [ReadingDoubt(note.question) for note in notes if note.question]
    for family in selection.used:
        doubts += [*family.doubts, *(doubt for part in family.parts for doubt in part.doubts)]
    doubts += _unused_results(study, selection)
    doubts += _unreadable_results(contents)
    if options.variant is None and options.pattern is None:
        doubts += _of_names(study, selection.used[0])
    if options.pattern is None:
        doubts += _of_second_logs(study)
    if not options.metrics:
        doubts += _of_headline(study, selection.used[0])
    for axis in study.plan[IMPORTED].get("guessed_axes", ()):
        question = f"each run has results for several values of {axis}. Does one count (--at), or their mean (--axis)?"
        doubts.append(ReadingDoubt(question, axis=axis))
    return list(dict.fromkeys(doubts))


def _unused_results(study: Imported, selection: Choice) -> Iterator[ReadingDoubt]:
    """Asks about skipped files with results that the study does not have."""
    main = selection.used[0].parts[0]
    best = min(rank(key) for family in selection.used for key in family.metrics)
    for family, reason in selection.left_out:
        first, results = family.parts[0], list(filter(is_result, family.metrics))
        if not results or reason in _ABOUT_THE_SAME_RUNS or _repeats_study(family, study):
            continue
        if first.kind == "markdown" and main.kind != "markdown":  # a report about the data
            continue
        is_lesser = reason in (Mismatch.FEWER_SEEDS, Mismatch.NO_STEPS) or (
            first.kind in GENERAL and main.kind not in GENERAL
        )
        if is_lesser and min(map(rank, results)) >= best:
            continue
        question = f"{_source(first)} has results of other runs ({few(family.variants, 3)}) than {_source(main)}."
        affected = tuple(family.variants) if len(family.variants) == 1 else ()
        yield ReadingDoubt(f"{question} Which files are the study?", affected, is_of_headline=is_lesser)


def _unreadable_results(contents: SourceContents) -> Iterator[ReadingDoubt]:
    """Asks about files that cannot be read, if they are named like results or are most of the files."""
    unreadable = [file for file, error in contents.errors.items() if not isinstance(error, NoNumbersError)]
    if len(unreadable) <= len({part.file for part in contents.parts}):
        unreadable = [file for file in unreadable if is_result(file.stem)]
    if unreadable:
        yield ReadingDoubt(f"{few(list(map(shown, unreadable)), 2)} cannot be read. Are results of the study missing?")


def _repeats_study(family: Family, study: Imported) -> bool:
    """Whether each of its results is the last value of a run, or a variant's mean of these."""
    last_values = lists_by_key(
        ((cell.point, key), values[-1])
        for cell in study.cells
        for key, (_, values) in cell.run.metrics.items()
        if is_result(key) and len(values)
    )
    known = np.array([value for values in last_values.values() for value in (*values, np.mean(values))])
    family_values = (
        values[-1] for entry in family.placed for key, (_, values) in entry.run.metrics.items() if is_result(key)
    )
    return all(np.isclose(known, value, rtol=0, atol=5e-5).any() for value in family_values)


def _of_names(study: Imported, main: Family) -> Iterator[ReadingDoubt]:
    """Asks unless all variants and seeds come from one source, and their names have no other split."""
    if any(part.edits.moved for part in main.parts) and VALUE in main.metrics and len(main.metrics) > 1:
        example = next(name for part in main.parts for name in part.edits.moved)
        yield ReadingDoubt(f"the column {example} is a run. Is {min(main.metrics - {VALUE})} one, too, or a metric?")
    if any(entry.piece.variant is not None and entry.piece.seed for entry in main.placed):
        return
    references = {cell.variant for cell in study.cells if cell.is_reference}
    seeds = sets_by_key((entry.variant, entry.seed) for entry in main.placed if entry.variant not in references)
    if calculated := tuple(filter(_CALCULATED.fullmatch, seeds)):
        yield ReadingDoubt(f"is {calculated[0]} a variant, or calculated from others?", calculated)
    if main.parts[0].columns.get("variant") == "variant":
        return
    if mixed := tuple(
        name for name, variant_seeds in seeds.items() if None in variant_seeds and len(variant_seeds) > 1
    ):
        yield ReadingDoubt(f"one result of {mixed[0]} has no seed. Is it another run, or a summary?", mixed)
    depths = Counter(name.count("/") for name in seeds)
    if len(depths) > 1 and not any(part.names_runs for part in main.parts):
        irregular = tuple(name for name in seeds if name.count("/") != depths.most_common(1)[0][0])
        yield ReadingDoubt(
            f"the path of {irregular[0]} has another form than the others. Is it a variant like them?", irregular
        )
    if doubt := other_split(seeds):
        yield doubt


def _of_second_logs(study: Imported) -> Iterator[ReadingDoubt]:
    """Asks about a variant whose runs may all be the second logs of runs that have stopped."""
    trained = [cell for cell in study.cells if cell.run.metrics and not cell.is_reference]
    interrupted = [cell for cell in trained if cell.state == "interrupted"]
    for variant, cells in lists_by_key((cell.variant, cell) for cell in trained).items():
        first_logs = list(filter(None, (_find_first_log(cell, trained, interrupted) for cell in cells)))
        if len(first_logs) == len(cells):
            first = first_logs[0]
            question = f"{first.label if first.has_seed else first.point} ends at step {first.run.last_step}."
            affected = tuple(dict.fromkeys([variant, *(cell.variant for cell in first_logs)]))
            yield ReadingDoubt(f"{question} Does {variant} resume this run, or is it another variant?", affected)


def _find_first_log(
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
    return max(candidates, key=lambda cell: shared_length([cell.variant, second.variant]), default=None)


def _of_headline(study: Imported, main: Family) -> Iterator[ReadingDoubt]:
    """Asks unless the main result is known, shared and without a rival. A single metric leaves no choice."""
    variants_by_key = sets_by_key((key, cell.variant) for cell in study.cells for key in cell.run.metrics)
    if len(variants_by_key) < 2:
        return
    keys = headline_keys(study)
    has_benchmarks = "benchmarks" in study.plan[IMPORTED]
    if not has_benchmarks and not any(is_result(study.names.get(key, key)) for key in keys):
        question = f"none of {few(list(variants_by_key), 4)} is known as an accuracy or a reward."
        yield ReadingDoubt(f"{question} Which --metric is the result?", is_of_headline=True)
        return
    variants = {cell.variant for cell in study.cells if cell.state == "done" and not cell.is_reference}
    variants_by_name = sets_by_key(
        (study.names.get(key, key), name) for key, key_variants in variants_by_key.items() for name in key_variants
    )
    rarest = min(keys, key=lambda key: len(variants_by_name[study.names.get(key, key)]))
    if lacking := variants - variants_by_name[study.names.get(rarest, rarest)]:
        question = f"only {len(variants - lacking)} of {len(variants)} variants have {rarest}."
        yield ReadingDoubt(f"{question} Is another --metric the result?", tuple(sorted(lacking)), is_of_headline=True)
    if main.parts[0].kind not in GENERAL or has_benchmarks:  # a format defines its metrics
        return
    for other in variants_by_key:
        if are_rivals(keys[0], other) and _differ(study, keys[0], other):
            # The word "accuracy" stands for the held-out one, which the headline or a column of that name may not be.
            is_unclear = other == "accuracy" if has_word(keys[0], HELD_OUT) else has_word(other, HELD_OUT)
            ambiguous = ("accuracy",) if is_unclear else ()
            question = f"is {keys[0]} the result, or {other}? Name one with --metric."
            yield ReadingDoubt(question, is_of_headline=True, ambiguous=ambiguous)
            return


def _differ(study: Imported, first: str, second: str) -> bool:
    """Whether a run ends with other values of these metrics, also if one is in percent."""
    metrics = [cell.run.metrics for cell in study.cells if {first, second} <= cell.run.metrics.keys()]
    first_values, second_values = (np.array([run[key][1][-1] for run in metrics]) for key in (first, second))
    return not any(agree(first_values * unit, second_values) for unit in (1, 100, 0.01))


def _source(part: Part) -> str:
    if part.file is None:
        return "a server"
    return f"{shown(part.file)}#{part.title}" if part.title else shown(part.file)
