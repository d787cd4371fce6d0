"""Groups the parts of all files by their form, chooses the main family, and matches the runs of the others to it."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from math import log2
from pathlib import Path

from minrl.analysis.measures.headlines import MetricCategory
from minrl.analysis.measures.name_words import (
    BENCHMARK_NAME,
    HELD_OUT_WORDS,
    SEED_PREFIX,
    SETTING_NAME,
    SPLIT_WORDS,
    TRAINING_WORDS,
    get_metric_priority,
    has_word,
    is_accuracy_metric,
    is_method_name,
    is_metric_name,
    is_result_metric,
    join_with_slashes,
)
from minrl.analysis.measures.variant_names import (
    find_shared_words,
    list_non_generic_words,
    sanitize_label,
    strip_shared_words,
)
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated
from minrl.extras.imports.detection.clashes import drop_single_benchmark_labels
from minrl.extras.imports.detection.labelling import GENERIC_KINDS, assign_variants_and_seeds
from minrl.extras.imports.detection.layouts import DEFAULT_METRIC
from minrl.extras.imports.detection.sources import SourceContents
from minrl.extras.imports.detection.tables import NoNumbersError
from minrl.extras.imports.groups import group_into_lists, group_into_sets
from minrl.extras.imports.pieces import FileFamily, FilePart, ImportDoubt, ImportNote, LabelledPiece

_MIN_PROBLEMS = 20  # fewer problems are examples to look at, and no evaluation


class ExclusionReason(StrEnum):
    """Why a family is not part of the study. Each is also the text for the user."""

    OTHER_NAMES = "other names of runs"
    NO_RESULTS = "no results in it"
    DIFFERENCES = "differences between runs"
    EXAMPLES = "only a few examples"
    MARKDOWN = "notes in Markdown"
    NO_STEPS = "rows without steps"
    MORE_SEEDS = "several seeds for runs that have none"
    FEWER_SEEDS = "no value for each seed"
    OTHER_AXES = "other settings"


@dataclass
class FamilySelection:
    """The families that form the study (`used`, the main one first), and the others with a reason (`left_out`)."""

    used: list[FileFamily] = field(default_factory=list)
    left_out: list[tuple[FileFamily, str]] = field(default_factory=list)


def select_file_families(contents: SourceContents, options: ReadOptions) -> FamilySelection:
    """Groups the files into families, and selects the main family and those that fit it.

    Raises `ConfigError` if a file of the main family cannot be read, or if no family fits the options.
    """
    families, errors = [], []
    for parts in _group_similar_parts(contents.parts):
        try:
            families.append(assign_variants_and_seeds(parts, contents.root, options))
        except ConfigError as error:
            errors.append((parts, error))
    families.sort(key=lambda family: _score_family(family, options), reverse=True)
    for parts, failure in errors:
        if not families or len(parts) >= len(families[0].parts):
            raise failure
        contents.errors |= {part.file: failure for part in parts if part.file is not None}
    _raise_for_unreadable_member(families[0], contents.errors)
    selection = FamilySelection(families[:1])
    for family in families[1:]:
        is_new_source = family.parts[0].source not in {part.source for used in selection.used for part in used.parts}
        if (reason := _align_family_to_study(family, selection.used, is_new_source)) is None:
            selection.used.append(family)
        else:
            selection.left_out.append((family, reason))
    drop_single_benchmark_labels(selection.used)
    return selection


def _group_similar_parts(parts: Sequence[FilePart]) -> list[list[FilePart]]:
    """Parts of one kind with similar metrics. An empty log belongs to the first group of its kind."""
    groups: dict[tuple[object, ...], list[tuple[frozenset[str], list[FilePart]]]] = defaultdict(list)
    for part in parts:
        if part.metrics or part.named_by is None or part.pieces[0].run.unused:
            metrics, same_structure = part.metrics, groups[_get_structure_key(part)]
            group = next(
                (group for keys, group in same_structure if _have_similar_metrics(part, metrics, group[0], keys)), None
            )
            if group is None:
                same_structure.append((metrics, [part]))
            else:
                group.append(part)
    families = [group for same_structure in groups.values() for _, group in same_structure]
    grouped = {id(part) for group in families for part in group}
    for part in parts:
        if id(part) not in grouped:
            candidates = [
                group for group in families if group[0].kind == part.kind and _is_named_like_family(part.file, group)
            ]
            if candidates:
                max(candidates, key=len).append(part)
            else:
                families.append([part])
    return families


def _get_structure_key(part: FilePart) -> tuple[object, ...]:
    stem = part.named_by.stem if part.named_by and part.named_by == part.file else ""
    role = "" if list_non_generic_words(stem) or has_word(stem, SPLIT_WORDS) else stem  # such as "summary"
    has_steps, has_problems = (any(getattr(piece, name) for piece in part.pieces) for name in ("has_steps", "problems"))
    is_named = any(piece.variant or piece.run.name for piece in part.pieces)
    title = part.title if part.kind in GENERIC_KINDS and part.named_by == part.file else ""
    return part.kind, title, role, has_steps, has_problems, is_named, part.is_counted


def _have_similar_metrics(
    part: FilePart, metrics: frozenset[str], first: FilePart, first_metrics: frozenset[str]
) -> bool:
    if part.kind not in GENERIC_KINDS or part.file is None or first.file is None or not metrics or not first_metrics:
        return True
    shared = metrics & first_metrics
    has_same_name = part.file.name == first.file.name and part.file != first.file
    if has_same_name or 2 * len(shared) >= len(metrics | first_metrics):
        return True
    best = min(map(get_metric_priority, metrics | first_metrics))
    has_same_result = best < MetricCategory.unknown and any(get_metric_priority(key) == best for key in shared)
    is_close = part.file.parent == first.file.parent or 2 * len(shared) >= min(len(metrics), len(first_metrics))
    return has_same_result and is_close


def _is_named_like_family(file: Path | None, parts: Sequence[FilePart]) -> bool:
    """Whether a file has the name of others in this family, or a seed in its name as they have."""
    others = [part.file for part in parts if part.file is not None and part.file != file]
    if file is None or not others or others[0].suffix != file.suffix:
        return False
    seeded = re.compile(r"(?<![a-z])" + SEED_PREFIX, re.IGNORECASE)
    has_seeds = all(seeded.search(path.name) for path in (file, others[0])) and file.parent == others[0].parent
    return has_seeds or any(path.name == file.name for path in others)


def _raise_for_unreadable_member(main: FileFamily, errors: Mapping[Path, ConfigError]) -> None:
    """Raises the error of a file that cannot be read and belongs to the main family, so that no run is lost."""
    for file, error in errors.items():
        if (
            not isinstance(error, NoNumbersError)
            and main.parts[0].kind in GENERIC_KINDS
            and _is_named_like_family(file, main.parts)
        ):
            raise error


def has_only_evaluations(family: FileFamily) -> bool:
    """Whether its files hold evaluations alone, and no log of training."""
    return all(
        entry.split.lower() not in TRAINING_WORDS
        and (not entry.piece.has_steps or entry.piece.problems or entry.split in HELD_OUT_WORDS)
        for entry in family.placed
    )


def _score_family(family: FileFamily, options: ReadOptions) -> tuple[object, ...]:
    """A sort key for how well a family shows which variant is better. It ends in a weighted sum of features."""
    metrics, first, placed = family.metrics, family.parts[0], family.placed
    are_methods = 2 * sum(map(is_method_name, family.variants)) >= len(family.variants)
    values = [name for name in family.variants if is_metric_name(name) or SETTING_NAME.search(name)]
    is_plain = len(metrics) == 1 and min(metrics).lower() == DEFAULT_METRIC  # the columns or keys were the variants
    results = [
        key for key in metrics if is_result_metric(key) or (is_plain and are_methods and len(family.variants) <= 12)
    ]
    features = (
        (3, bool(results)),
        (2, _are_held_out(family, results)),
        (2, len({(entry.variant, entry.seed) for entry in placed}) >= 1.5 * len(family.variants)),
        (1, log2(min(len(family.variants), 8))),
        (0.7, log2(min(len({part.file for part in family.parts}), 32))),
        (1, any(entry.run.has_curves for entry in placed)),
        (-0.5, any(entry.piece.problems for entry in placed)),
        (-3, _has_only_examples(family)),
        (-2, first.is_counted),
        (-2, _lacks_benchmarks(family)),
        (2.5, first.kind not in GENERIC_KINDS),
        (-4, first.kind == "markdown"),
        (1, first.kind == "markdown" and first.title in ("", "1") and bool(results)),
        (-3, is_plain and (3 * len(values) > len(family.variants) or not results)),
    )
    user_metrics = sum(name in metrics for name in options.metrics)
    score = sum(weight * feature for weight, feature in features)
    return bool(metrics), len(family.used_options), len(family.variants) > 1, user_metrics, score


def _are_held_out(family: FileFamily, results: Sequence[str]) -> bool:
    """Whether these results are of held-out problems: by their names, by their split, or as final accuracies."""
    if any(has_word(key, HELD_OUT_WORDS) for key in results) or any(
        entry.split in HELD_OUT_WORDS for entry in family.placed
    ):
        return True
    return has_only_evaluations(family) and family.parts[0].kind != "console" and any(map(is_accuracy_metric, results))


def _lacks_benchmarks(family: FileFamily) -> bool:
    """Whether many variants have only some of the benchmarks."""
    measured = {(entry.variant, entry.benchmark) for entry in family.placed}
    return len(measured) < 0.8 * len(family.variants) * len({benchmark for _, benchmark in measured})


def _has_only_examples(family: FileFamily) -> bool:
    """Whether it holds examples and no evaluation: a few problems for each run, or one file for each response."""
    series = [(key, values) for entry in family.placed for key, (_, values) in entry.run.metrics.items()]
    verdicts = [values for key, values in series if is_accuracy_metric(key)]
    are_single = len(family.parts) >= 10 and not any(entry.run.has_curves for entry in family.placed)
    are_responses = are_single and bool(verdicts) and all(float(values[0]).is_integer() for values in verdicts)
    are_responses = are_responses and any(values[0] <= 1 for values in verdicts) and not family.placed[0].piece.problems
    return are_responses or all(0 < len(entry.piece.problems) < _MIN_PROBLEMS for entry in family.placed)


def is_secondary_source(family: FileFamily) -> bool:
    """Whether its metrics must not be the main result: they are from a few examples, or from printed text."""
    is_printed = family.parts[0].kind == "console" and not any(entry.has_steps for entry in family.placed)
    return is_printed or _has_only_examples(family)


def _align_family_to_study(
    family: FileFamily, used: Sequence[FileFamily], is_new_source: bool
) -> ExclusionReason | None:
    """Gives the runs of a family the names that the study has for them. Returns why it does not belong to the study.

    is_new_source: the study has no other files from the same argument of the command. The user has asked for these
    files, so they are included even if their runs have other names.
    """
    if not family.metrics:
        return ExclusionReason.NO_RESULTS
    study_variants = list(dict.fromkeys(variant for other in used for variant in other.variants))
    main = used[0]
    names, placed = _rename_to_study_variants(family, study_variants)
    if not is_new_source and (reason := _find_file_mismatch(family, used, names, study_variants)):
        return reason
    is_better = min(map(get_metric_priority, family.metrics)) < min(map(get_metric_priority, main.metrics))
    if not (is_new_source or is_better or family.metrics & _select_result_metrics(main)):
        # Other runs would have nothing to compare.
        unmatched = [name for name in family.variants if name not in names]
        placed = [entry for entry in placed if entry.variant not in unmatched]
        if not placed:
            return ExclusionReason.OTHER_NAMES
        if unmatched:
            question = f"only further files have {join_truncated(unmatched, 3)}. Are these runs part of the study?"
            text = f"left out, because only further files have them: {join_truncated(unmatched, 6)}"
            family.notes.append(ImportNote(text))
            if any(map(is_result_metric, family.metrics)):
                family.doubts.append(ImportDoubt(question, tuple(unmatched)))
    in_order = {names.get(name, name) for other in (family, *used) for name in map(sanitize_label, other.in_order)}
    if reason := _find_run_mismatch(placed, used, in_order):
        return reason
    family.placed = _adopt_study_seeds(placed, used, is_new_source)
    return None


def _rename_to_study_variants(
    family: FileFamily, variants: Sequence[str]
) -> tuple[dict[str, str], list[LabelledPiece]]:
    """For each variant that matches one of the study's `variants`, this name. Also the pieces with these names."""
    names = (
        _match_variant_names(family.variants, variants)
        if len(family.variants) > 1
        else _match_single_variant(family, variants)
    )
    prefixes = {}
    for name in family.variants:
        folder, _, last = name.rpartition("/")
        if folder in variants and name not in names and not is_method_name(last):  # a further file or table of that run
            names[name], prefixes[name] = folder, last
    placed = []
    for entry in family.placed:
        prefix = join_with_slashes(prefixes.get(entry.variant), entry.prefix)
        placed.append(replace(entry, variant=names.get(entry.variant, entry.variant), prefix=prefix))
    return names, placed


def _find_file_mismatch(
    family: FileFamily, used: Sequence[FileFamily], names: Mapping[str, str], study_variants: Sequence[str]
) -> ExclusionReason | None:
    """Why these files are about something else than the study. names: from `_rename_to_study_variants`."""
    first = family.parts[0]
    if 2 * len(names) < min(len(family.variants), len(study_variants)) and not _extends_main_family(family, used[0]):
        return ExclusionReason.OTHER_NAMES
    if any(re.search(r"(?i)[_ ](vs\.?|minus)[_ ]", name) for name in family.variants if name not in names):
        return ExclusionReason.DIFFERENCES
    if _has_only_examples(family) and (first.title or len(names) < len(family.variants)):
        return ExclusionReason.EXAMPLES
    if first.kind == "markdown" and used[0].parts[0].kind != "markdown":
        return ExclusionReason.MARKDOWN
    if first.is_counted and any(entry.has_steps for other in used for entry in other.placed):
        return ExclusionReason.NO_STEPS
    return None


def _extends_main_family(family: FileFamily, main: FileFamily) -> bool:
    """Whether both have a file of the same kind for each run, with the same main result."""
    if family.parts[0].kind != main.parts[0].kind or any(part.names_runs for part in (*family.parts, *main.parts)):
        return False
    best = min(map(get_metric_priority, main.metrics))
    return best < MetricCategory.unknown and best in map(get_metric_priority, family.metrics & main.metrics)


def _find_run_mismatch(
    placed: Sequence[LabelledPiece], used: Sequence[FileFamily], in_order: set[str]
) -> ExclusionReason | None:
    """Why these pieces do not fit the study's seeds or axes.

    in_order: variants whose repeats are numbered by their order. Both sides must have all of these runs, because a
    missing one would shift the numbers.
    """
    seeds, study_seeds = _group_seeds_by_variant(placed), _group_seeds_by_variant(*(family.placed for family in used))
    if any(study_seeds[variant] == {None} and len(seeds[variant]) > 1 for variant in seeds):
        return ExclusionReason.MORE_SEEDS
    has_gaps = any(study_seeds[variant] and seeds[variant] != study_seeds[variant] for variant in in_order & set(seeds))
    if has_gaps or any(seeds[variant] == {None} and len(study_seeds[variant]) > 1 for variant in seeds):
        return ExclusionReason.FEWER_SEEDS
    axes, study_axes = ({axis for entry in entries for axis in entry.axes} for entries in (placed, used[0].placed))
    return ExclusionReason.OTHER_AXES if axes != study_axes else None


def _adopt_study_seeds(
    placed: Sequence[LabelledPiece], used: Sequence[FileFamily], is_new_source: bool
) -> list[LabelledPiece]:
    """A variant with one run on both sides gets the study's seed, unless another source records a different one."""
    seeds, study_seeds = _group_seeds_by_variant(placed), _group_seeds_by_variant(*(family.placed for family in used))
    single = [variant for variant in seeds if len(seeds[variant]) == 1 == len(study_seeds[variant])]
    single = [name for name in single if not is_new_source or None in seeds[name] | study_seeds[name]]
    seed_by_variant = {name: next(iter(study_seeds[name])) for name in single}
    return [
        replace(entry, seed=seed_by_variant[entry.variant]) if entry.variant in seed_by_variant else entry
        for entry in placed
    ]


def _group_seeds_by_variant(*placed: Sequence[LabelledPiece]) -> dict[str, set[int | None]]:
    return group_into_sets((entry.variant, entry.seed) for entries in placed for entry in entries)


def _select_result_metrics(family: FileFamily) -> frozenset[str]:
    """Its accuracies and rewards, or all of its metrics if it has none."""
    return frozenset(filter(is_result_metric, family.metrics)) or family.metrics


def _match_variant_names(variants: Sequence[str], study_variants: Sequence[str]) -> dict[str, str]:
    """Matches names to the study's, ignoring separators and words that all names of one side have."""
    matched = {name: name for name in variants if name in study_variants}
    family_words = find_shared_words(variants)
    study_words = find_shared_words(study_variants)
    family_core, study_core = map(_drop_benchmark_words, (family_words, study_words))
    ignored_words = [frozenset[str]()]
    if family_core <= study_core or study_core <= family_core:
        ignored_words.append(family_words | study_words)
    for shared in ignored_words:
        new = _group_names_by_words((name for name in variants if name not in matched), shared)
        old = _group_names_by_words((name for name in study_variants if name not in matched.values()), shared)
        matched |= {names[0]: old[key][0] for key, names in new.items() if len(names) == 1 == len(old.get(key, ()))}
    return matched


def _group_names_by_words(names: Iterable[str], shared: frozenset[str]) -> dict[str, list[str]]:
    """Groups names by their words without spaces. Only numbers stay apart."""
    return group_into_lists((re.sub(r"(?<!\d) | (?!\d)", "", strip_shared_words(name, shared)), name) for name in names)


def _drop_benchmark_words(words: frozenset[str]) -> set[str]:
    return {word for word in words if not BENCHMARK_NAME.fullmatch(word)}


def _match_single_variant(family: FileFamily, study_variants: Sequence[str]) -> dict[str, str]:
    """The study's variant to which the only run of a family belongs, by its name or one of its folders."""
    (name,), shared = family.variants, find_shared_words(study_variants)
    parts = name.split("/")
    ranges = [parts[start:end] for start in range(len(parts)) for end in range(len(parts), start, -1)]
    for text in map("/".join, ranges):
        for words in (frozenset[str](), shared):
            distinct = strip_shared_words(text, words)
            matching = [
                variant for variant in study_variants if distinct and strip_shared_words(variant, words) == distinct
            ]
            if len(matching) == 1:
                return {name: matching[0]}
    return {}
