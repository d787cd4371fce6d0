"""Groups the parts of all files by their form, chooses the main family, and matches the runs of the others to it."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from math import log2
from pathlib import Path

from minrl.analysis.imports.cells import core_words, distinct_words, label_of, shared_words
from minrl.analysis.imports.detection.clashes import only_real_benchmarks
from minrl.analysis.imports.detection.layouts import VALUE
from minrl.analysis.imports.detection.placing import GENERAL, place
from minrl.analysis.imports.detection.sources import SourceContents
from minrl.analysis.imports.detection.tables import NoNumbersError
from minrl.analysis.imports.groups import lists_by_key, sets_by_key
from minrl.analysis.imports.options import ReadOptions
from minrl.analysis.imports.pieces import Family, Note, Part, Placed, ReadingDoubt
from minrl.analysis.imports.words import (
    BENCHMARK,
    HELD_OUT,
    SEED_MARK,
    SETTING,
    SPLITS,
    TRAINING,
    has_word,
    is_accuracy,
    is_result,
    join_names,
    names_measure,
    names_method,
    rank,
)
from minrl.analysis.measures.headlines import Meaning
from minrl.core.errors import ConfigError
from minrl.core.values import few

_MIN_PROBLEMS = 20  # fewer problems are examples to look at, and no evaluation


class Mismatch(StrEnum):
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
class Choice:
    """The families that form the study (`used`, the main one first), and the others with a reason (`left_out`)."""

    used: list[Family] = field(default_factory=list)
    left_out: list[tuple[Family, str]] = field(default_factory=list)


def choose(contents: SourceContents, options: ReadOptions) -> Choice:
    """Groups the files into families, and selects the main family and those that fit it.

    Raises `ConfigError` if a file of the main family cannot be read, or if no family fits the options.
    """
    families, errors = [], []
    for parts in _grouped(contents.parts):
        try:
            families.append(place(parts, contents.root, options))
        except ConfigError as error:
            errors.append((parts, error))
    families.sort(key=lambda family: _merit(family, options), reverse=True)
    for parts, failure in errors:
        if not families or len(parts) >= len(families[0].parts):
            raise failure
        contents.errors |= {part.file: failure for part in parts if part.file is not None}
    _check_members(families[0], contents.errors)
    selection = Choice(families[:1])
    for family in families[1:]:
        is_new_source = family.parts[0].source not in {part.source for used in selection.used for part in used.parts}
        if (reason := _match(family, selection.used, is_new_source)) is None:
            selection.used.append(family)
        else:
            selection.left_out.append((family, reason))
    only_real_benchmarks(selection.used)
    return selection


def _grouped(parts: Sequence[Part]) -> list[list[Part]]:
    """Parts of one kind with similar metrics. An empty log belongs to the first group of its kind."""
    groups: dict[tuple[object, ...], list[tuple[frozenset[str], list[Part]]]] = defaultdict(list)
    for part in parts:
        if part.metrics or part.named_by is None or part.pieces[0].run.unused:
            metrics, same_structure = part.metrics, groups[_form(part)]
            group = next((group for keys, group in same_structure if _are_alike(part, metrics, group[0], keys)), None)
            if group is None:
                same_structure.append((metrics, [part]))
            else:
                group.append(part)
    families = [group for same_structure in groups.values() for _, group in same_structure]
    grouped = {id(part) for group in families for part in group}
    for part in parts:
        if id(part) not in grouped:
            candidates = [group for group in families if group[0].kind == part.kind and _is_member(part.file, group)]
            if candidates:
                max(candidates, key=len).append(part)
            else:
                families.append([part])
    return families


def _form(part: Part) -> tuple[object, ...]:
    stem = part.named_by.stem if part.named_by and part.named_by == part.file else ""
    role = "" if core_words(stem) or has_word(stem, SPLITS) else stem  # such as "summary"
    has_steps, has_problems = (any(getattr(piece, name) for piece in part.pieces) for name in ("has_steps", "problems"))
    is_named = any(piece.variant or piece.run.name for piece in part.pieces)
    title = part.title if part.kind in GENERAL and part.named_by == part.file else ""
    return part.kind, title, role, has_steps, has_problems, is_named, part.is_counted


def _are_alike(part: Part, metrics: frozenset[str], first: Part, first_metrics: frozenset[str]) -> bool:
    if part.kind not in GENERAL or part.file is None or first.file is None or not metrics or not first_metrics:
        return True
    shared = metrics & first_metrics
    has_same_name = part.file.name == first.file.name and part.file != first.file
    if has_same_name or 2 * len(shared) >= len(metrics | first_metrics):
        return True
    best = min(map(rank, metrics | first_metrics))
    has_same_result = best < Meaning.unknown and any(rank(key) == best for key in shared)
    is_close = part.file.parent == first.file.parent or 2 * len(shared) >= min(len(metrics), len(first_metrics))
    return has_same_result and is_close


def _is_member(file: Path | None, parts: Sequence[Part]) -> bool:
    """Whether a file has the name of others in this family, or a seed in its name as they have."""
    others = [part.file for part in parts if part.file is not None and part.file != file]
    if file is None or not others or others[0].suffix != file.suffix:
        return False
    seeded = re.compile(r"(?<![a-z])" + SEED_MARK, re.IGNORECASE)
    has_seeds = all(seeded.search(path.name) for path in (file, others[0])) and file.parent == others[0].parent
    return has_seeds or any(path.name == file.name for path in others)


def _check_members(main: Family, errors: Mapping[Path, ConfigError]) -> None:
    """Raises the error of a file that cannot be read and belongs to the main family, so that no run is lost."""
    for file, error in errors.items():
        if not isinstance(error, NoNumbersError) and main.parts[0].kind in GENERAL and _is_member(file, main.parts):
            raise error


def is_evaluation(family: Family) -> bool:
    """Whether its files hold evaluations alone, and no log of training."""
    return all(
        entry.split.lower() not in TRAINING
        and (not entry.piece.has_steps or entry.piece.problems or entry.split in HELD_OUT)
        for entry in family.placed
    )


def _merit(family: Family, options: ReadOptions) -> tuple[object, ...]:
    """A sort key for how well a family shows which variant is better. It ends in a weighted sum of features."""
    metrics, first, placed = family.metrics, family.parts[0], family.placed
    are_methods = 2 * sum(map(names_method, family.variants)) >= len(family.variants)
    values = [name for name in family.variants if names_measure(name) or SETTING.search(name)]
    is_plain = len(metrics) == 1 and min(metrics).lower() == VALUE  # the columns or keys were the variants
    results = [key for key in metrics if is_result(key) or (is_plain and are_methods and len(family.variants) <= 12)]
    features = (
        (3, bool(results)),
        (2, _are_held_out(family, results)),
        (2, len({(entry.variant, entry.seed) for entry in placed}) >= 1.5 * len(family.variants)),
        (1, log2(min(len(family.variants), 8))),
        (0.7, log2(min(len({part.file for part in family.parts}), 32))),
        (1, any(entry.run.has_curves for entry in placed)),
        (-0.5, any(entry.piece.problems for entry in placed)),
        (-3, _is_sample(family)),
        (-2, first.is_counted),
        (-2, _lacks_benchmarks(family)),
        (2.5, first.kind not in GENERAL),
        (-4, first.kind == "markdown"),
        (1, first.kind == "markdown" and first.title in ("", "1") and bool(results)),
        (-3, is_plain and (3 * len(values) > len(family.variants) or not results)),
    )
    user_metrics = sum(name in metrics for name in options.metrics)
    score = sum(weight * feature for weight, feature in features)
    return bool(metrics), len(family.used_options), len(family.variants) > 1, user_metrics, score


def _are_held_out(family: Family, results: Sequence[str]) -> bool:
    """Whether these results are of held-out problems: by their names, by their split, or as final accuracies."""
    if any(has_word(key, HELD_OUT) for key in results) or any(entry.split in HELD_OUT for entry in family.placed):
        return True
    return is_evaluation(family) and family.parts[0].kind != "console" and any(map(is_accuracy, results))


def _lacks_benchmarks(family: Family) -> bool:
    """Whether many variants have only some of the benchmarks."""
    measured = {(entry.variant, entry.benchmark) for entry in family.placed}
    return len(measured) < 0.8 * len(family.variants) * len({benchmark for _, benchmark in measured})


def _is_sample(family: Family) -> bool:
    """Whether it holds examples and no evaluation: a few problems for each run, or one file for each response."""
    series = [(key, values) for entry in family.placed for key, (_, values) in entry.run.metrics.items()]
    verdicts = [values for key, values in series if is_accuracy(key)]
    are_single = len(family.parts) >= 10 and not any(entry.run.has_curves for entry in family.placed)
    are_responses = are_single and bool(verdicts) and all(float(values[0]).is_integer() for values in verdicts)
    are_responses = are_responses and any(values[0] <= 1 for values in verdicts) and not family.placed[0].piece.problems
    return are_responses or all(0 < len(entry.piece.problems) < _MIN_PROBLEMS for entry in family.placed)


def is_side_note(family: Family) -> bool:
    """Whether its metrics must not be the main result: they are from a few examples, or from printed text."""
    is_printed = family.parts[0].kind == "console" and not any(entry.has_steps for entry in family.placed)
    return is_printed or _is_sample(family)


def _match(family: Family, used: Sequence[Family], is_new_source: bool) -> Mismatch | None:
    """Gives the runs of a family the names that the study has for them. Returns why it does not belong to the study.

    is_new_source: the study has no other files from the same argument of the command. The user has asked for these
    files, so they are included even if their runs have other names.
    """
    if not family.metrics:
        return Mismatch.NO_RESULTS
    study_variants = list(dict.fromkeys(variant for other in used for variant in other.variants))
    main = used[0]
    names, placed = _renamed(family, study_variants)
    if not is_new_source and (reason := _mismatch_of_files(family, used, names, study_variants)):
        return reason
    is_better = min(map(rank, family.metrics)) < min(map(rank, main.metrics))
    if not (is_new_source or is_better or family.metrics & _results(main)):  # other runs would have nothing to compare
        unmatched = [name for name in family.variants if name not in names]
        placed = [entry for entry in placed if entry.variant not in unmatched]
        if not placed:
            return Mismatch.OTHER_NAMES
        if unmatched:
            question = f"only further files have {few(unmatched, 3)}. Are these runs part of the study?"
            text = f"left out, because only further files have them: {few(unmatched, 6)}"
            family.notes.append(Note(text))
            if any(map(is_result, family.metrics)):
                family.doubts.append(ReadingDoubt(question, tuple(unmatched)))
    in_order = {names.get(name, name) for other in (family, *used) for name in map(label_of, other.in_order)}
    if reason := _mismatch_of_runs(placed, used, in_order):
        return reason
    family.placed = _with_study_seeds(placed, used, is_new_source)
    return None


def _renamed(family: Family, variants: Sequence[str]) -> tuple[dict[str, str], list[Placed]]:
    """For each variant that matches one of the study's `variants`, this name. Also the pieces with these names."""
    names = _same_variants(family.variants, variants) if len(family.variants) > 1 else _single_run(family, variants)
    prefixes = {}
    for name in family.variants:
        folder, _, last = name.rpartition("/")
        if folder in variants and name not in names and not names_method(last):  # a further file or table of that run
            names[name], prefixes[name] = folder, last
    placed = []
    for entry in family.placed:
        prefix = join_names(prefixes.get(entry.variant), entry.prefix)
        placed.append(replace(entry, variant=names.get(entry.variant, entry.variant), prefix=prefix))
    return names, placed


def _mismatch_of_files(
    family: Family, used: Sequence[Family], names: Mapping[str, str], study_variants: Sequence[str]
) -> Mismatch | None:
    """Why these files are about something else than the study. names: from `_renamed`."""
    first = family.parts[0]
    if 2 * len(names) < min(len(family.variants), len(study_variants)) and not _has_more_runs(family, used[0]):
        return Mismatch.OTHER_NAMES
    if any(re.search(r"(?i)[_ ](vs\.?|minus)[_ ]", name) for name in family.variants if name not in names):
        return Mismatch.DIFFERENCES
    if _is_sample(family) and (first.title or len(names) < len(family.variants)):
        return Mismatch.EXAMPLES
    if first.kind == "markdown" and used[0].parts[0].kind != "markdown":
        return Mismatch.MARKDOWN
    if first.is_counted and any(entry.has_steps for other in used for entry in other.placed):
        return Mismatch.NO_STEPS
    return None


def _has_more_runs(family: Family, main: Family) -> bool:
    """Whether both have a file of the same kind for each run, with the same main result."""
    if family.parts[0].kind != main.parts[0].kind or any(part.names_runs for part in (*family.parts, *main.parts)):
        return False
    best = min(map(rank, main.metrics))
    return best < Meaning.unknown and best in map(rank, family.metrics & main.metrics)


def _mismatch_of_runs(placed: Sequence[Placed], used: Sequence[Family], in_order: set[str]) -> Mismatch | None:
    """Why these pieces do not fit the study's seeds or axes.

    in_order: variants whose repeats are numbered by their order. Both sides must have all of these runs, because a
    missing one would shift the numbers.
    """
    seeds, study_seeds = _seeds(placed), _seeds(*(family.placed for family in used))
    if any(study_seeds[variant] == {None} and len(seeds[variant]) > 1 for variant in seeds):
        return Mismatch.MORE_SEEDS
    has_gaps = any(study_seeds[variant] and seeds[variant] != study_seeds[variant] for variant in in_order & set(seeds))
    if has_gaps or any(seeds[variant] == {None} and len(study_seeds[variant]) > 1 for variant in seeds):
        return Mismatch.FEWER_SEEDS
    axes, study_axes = ({axis for entry in entries for axis in entry.axes} for entries in (placed, used[0].placed))
    return Mismatch.OTHER_AXES if axes != study_axes else None


def _with_study_seeds(placed: Sequence[Placed], used: Sequence[Family], is_new_source: bool) -> list[Placed]:
    """A variant with one run on both sides gets the study's seed, unless another source records a different one."""
    seeds, study_seeds = _seeds(placed), _seeds(*(family.placed for family in used))
    single = [variant for variant in seeds if len(seeds[variant]) == 1 == len(study_seeds[variant])]
    single = [name for name in single if not is_new_source or None in seeds[name] | study_seeds[name]]
    seed_by_variant = {name: next(iter(study_seeds[name])) for name in single}
    return [
        replace(entry, seed=seed_by_variant[entry.variant]) if entry.variant in seed_by_variant else entry
        for entry in placed
    ]


def _seeds(*placed: Sequence[Placed]) -> dict[str, set[int | None]]:
    return sets_by_key((entry.variant, entry.seed) for entries in placed for entry in entries)


def _results(family: Family) -> frozenset[str]:
    """Its accuracies and rewards, or all of its metrics if it has none."""
    return frozenset(filter(is_result, family.metrics)) or family.metrics


def _same_variants(variants: Sequence[str], study_variants: Sequence[str]) -> dict[str, str]:
    """Matches names to the study's, ignoring separators and words that all names of one side have."""
    matched = {name: name for name in variants if name in study_variants}
    family_words = shared_words(variants)
    study_words = shared_words(study_variants)
    family_core, study_core = map(_without_benchmarks, (family_words, study_words))
    ignored_words = [frozenset[str]()]
    if family_core <= study_core or study_core <= family_core:
        ignored_words.append(family_words | study_words)
    for shared in ignored_words:
        new = _by_words((name for name in variants if name not in matched), shared)
        old = _by_words((name for name in study_variants if name not in matched.values()), shared)
        matched |= {names[0]: old[key][0] for key, names in new.items() if len(names) == 1 == len(old.get(key, ()))}
    return matched


def _by_words(names: Iterable[str], shared: frozenset[str]) -> dict[str, list[str]]:
    """Groups names by their words without spaces. Only numbers stay apart."""
    return lists_by_key((re.sub(r"(?<!\d) | (?!\d)", "", distinct_words(name, shared)), name) for name in names)


def _without_benchmarks(words: frozenset[str]) -> set[str]:
    return {word for word in words if not BENCHMARK.fullmatch(word)}


def _single_run(family: Family, study_variants: Sequence[str]) -> dict[str, str]:
    """The study's variant to which the only run of a family belongs, by its name or one of its folders."""
    (name,), shared = family.variants, shared_words(study_variants)
    parts = name.split("/")
    ranges = [parts[start:end] for start in range(len(parts)) for end in range(len(parts), start, -1)]
    for text in map("/".join, ranges):
        for words in (frozenset[str](), shared):
            distinct = distinct_words(text, words)
            matching = [
                variant for variant in study_variants if distinct and distinct_words(variant, words) == distinct
            ]
            if len(matching) == 1:
                return {name: matching[0]}
    return {}
