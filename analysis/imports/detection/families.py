"""Groups the parts of all files by their form, chooses the main family, and adds the families that have its runs."""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

import numpy as np

from minrl.analysis.imports.detection.labelling import label_family
from minrl.analysis.imports.detection.parts import GENERIC_KINDS, FileFamily, FilePart, FoundPiece
from minrl.analysis.imports.detection.sources import SourceContents
from minrl.analysis.imports.formats import EVALUATION_KINDS
from minrl.analysis.imports.formats.sheet import SkipReason
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.pieces import ImportDoubt
from minrl.analysis.imports.scores import equal_up_to_rounding
from minrl.analysis.imports.study_file.auto_names import has_several_benchmarks
from minrl.analysis.measures.name_words import get_metric_priority, is_result_metric
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated


@dataclass
class FamilySelection:
    """The families that form the study (`used`, the main one first), and the others with a reason (`left_out`)."""

    used: list[FileFamily]
    left_out: list[tuple[FileFamily, str]] = field(default_factory=list)


def select_file_families(contents: SourceContents, options: ReadOptions) -> FamilySelection:
    """Groups the files into families, and selects the main family and those that fit it.

    Raises `ConfigError` if the largest family does not fit the options.
    """
    families, errors = [], []
    for parts in _group_similar_parts(contents.parts):
        try:
            families.append(label_family(parts, contents.root, options))
        except ConfigError as error:
            errors.append((parts, error))
    families.sort(key=lambda family: _rank_family(family, options), reverse=True)
    for parts, failure in errors:
        if not families or len(parts) >= len(families[0].parts):
            raise failure
        contents.errors |= {part.file: failure for part in parts if part.file is not None}
    selection = FamilySelection(families[:1])
    for family in families[1:]:
        if reason := _align_family_to_study(family, selection.used):
            selection.left_out.append((family, reason))
        else:
            selection.used.append(family)
    _ask_about_different_tasks(selection)
    return selection


def _group_similar_parts(parts: Sequence[FilePart]) -> list[list[FilePart]]:
    """The parts of each tool, and other parts of one form with similar metrics. An empty log is a failed run."""
    groups: list[list[FilePart]] = []
    for part in sorted(parts, key=lambda part: not part.metrics):
        group = next((group for group in groups if _are_similar(part, group[0])), None)
        if group is None:
            groups.append([part])
        else:
            group.append(part)
    return groups


def _are_similar(part: FilePart, first: FilePart) -> bool:
    if part.kind != first.kind or part.kind not in GENERIC_KINDS or not part.metrics:
        return part.kind == first.kind
    if _get_form(part) != _get_form(first):
        return False
    shared = part.metrics & first.metrics
    return any(map(is_result_metric, shared)) or 2 * len(shared) > min(len(part.metrics), len(first.metrics))


def _get_form(part: FilePart) -> tuple[object, ...]:
    title = part.title if part.named_by == part.file else ""
    has_steps, has_problems = (
        any(piece.has_steps for piece in part.pieces),
        any(piece.problems for piece in part.pieces),
    )
    return title, has_steps, has_problems, any(piece.variant or piece.run.name for piece in part.pieces)


def _rank_family(family: FileFamily, options: ReadOptions) -> tuple[object, ...]:
    """A sort key. The main family fits the options, and has several variants, the best result and the most runs."""
    return (
        bool(family.metrics),
        len(family.used_options),
        len(family.variants) > 1,
        len(family.metrics & set(options.metrics)),
        family.parts[0].kind != "markdown",
        family.parts[0].kind not in GENERIC_KINDS,
        -min(map(get_metric_priority, family.metrics), default=0),
        len({piece.run_key for piece in family.pieces}),
        any(piece.run.has_curves for piece in family.pieces),
    )


def _align_family_to_study(family: FileFamily, used: Sequence[FileFamily]) -> str | None:
    """Gives the runs of a family the seeds that the study has for them. Returns why it does not belong to the study.

    A family that the user has named as a further source may have other runs.
    """
    pieces = [piece for other in used for piece in other.pieces]
    is_new_source = family.parts[0].source not in {part.source for other in used for part in other.parts}
    seeds, study_seeds = (group_into_sets((p.variant, p.seed) for p in side) for side in (family.pieces, pieces))
    single = {name: min(study_seeds[name], key=str) for name in seeds if len(study_seeds[name]) == 1}
    aligned = [
        replace(piece, seed=single[piece.variant])
        if piece.variant in single and len(seeds[piece.variant]) == 1 and None in (piece.seed, single[piece.variant])
        else piece
        for piece in family.pieces
    ]
    by_run = group_into_lists((piece.run_key, piece) for piece in pieces)
    # Repeats may be numbered by their order, so a missing one would shift the results of the others.
    has_gaps = any(piece.is_numbered and seeds[piece.variant] != study_seeds[piece.variant] for piece in aligned)
    if not is_new_source and (has_gaps or not all(piece.run_key in by_run for piece in aligned)):
        if not (results := set(filter(is_result_metric, family.metrics))):
            return SkipReason.NO_NUMBERS
        return "other runs" if results & used[0].metrics else "other runs and metrics"
    if not is_new_source and family.parts[0].kind == "markdown" != used[0].parts[0].kind:
        return "other values"
    if {tuple(piece.axes) for piece in aligned} != {tuple(piece.axes) for piece in pieces}:
        return "other settings"
    if any(_contradict(piece, other) for piece in aligned for other in by_run[piece.run_key]):
        return "other values"
    family.pieces = [
        replace(piece, is_numbered=by_run[piece.run_key][0].is_numbered) if by_run[piece.run_key] else piece
        for piece in aligned
    ]
    return None


def _contradict(first: FoundPiece, second: FoundPiece) -> bool:
    """Whether both have the same metric, and nothing shows that they mean the same by it."""
    if first.benchmark and second.benchmark and first.benchmark != second.benchmark:
        return False
    if None not in (first.step, second.step) and first.step != second.step:
        return False
    for key in first.run.metrics.keys() & second.run.metrics.keys():
        (first_steps, first_values), (second_steps, second_values) = first.run.metrics[key], second.run.metrics[key]
        if first.has_steps and second.has_steps:
            _, first_rows, second_rows = np.intersect1d(first_steps, second_steps, return_indices=True)
            if not len(first_rows) or not equal_up_to_rounding(first_values[first_rows], second_values[second_rows]):
                return True
        elif not equal_up_to_rounding(first_values[-1], second_values[-1]):
            return True
    return False


def _ask_about_different_tasks(selection: FamilySelection) -> None:
    """Asks if each run has one evaluation, and only some of these name their benchmark."""
    if has_several_benchmarks([piece for family in selection.used for piece in family.pieces]):
        return
    for family in selection.used:
        is_from_tool = family.parts[0].kind in EVALUATION_KINDS
        sets = {piece.benchmark or "none": piece.variant for piece in family.pieces if piece.problems or is_from_tool}
        if len(sets) > 1 and "none" in sets:
            tasks = join_truncated([f"{variant}: {name}" for name, variant in sets.items()], 3, "; ")
            family.doubts.append(ImportDoubt(f"the files name different tasks ({tasks}). Are the problems the same?"))
