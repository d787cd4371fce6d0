"""Gives each piece of a family its variant, seed and axes, from its columns, its name, its path or its settings."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import combinations, product
from pathlib import Path

import numpy as np

from minrl.analysis.measures.name_words import (
    GENERIC_WORDS,
    REPEAT_PREFIX,
    SEED_COLUMNS,
    SPLIT_WORDS,
    VARIANT_COLUMNS,
    WORD_END,
    WORD_START,
    is_method_name,
    split_words,
)
from minrl.analysis.measures.variant_names import sanitize_label
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated
from minrl.extras.imports import LoggedRun
from minrl.extras.imports.detection.clashes import (
    PER_RUN_SETTING,
    apply_dimension_columns,
    get_collision_key,
    metrics_conflict,
    resolve_clashes,
)
from minrl.extras.imports.detection.names import (
    KEEP_NAMES_OPTION,
    TIMESTAMP,
    ParsedRunName,
    parse_names_with_pattern,
    parse_run_names,
)
from minrl.extras.imports.detection.roles import RUN_NAME_COLUMNS, RUN_PER_COLUMN
from minrl.extras.imports.groups import common_prefix_length, group_into_lists, group_into_sets
from minrl.extras.imports.pieces import FileFamily, FilePart, ImportDoubt, ImportNote, LabelledPiece, RunPiece
from minrl.extras.imports.scores import merge_shard_scores

GENERIC_KINDS = ("table", "json", "jsonl", "markdown", "console")  # kinds of files that any script may have written
_FILE_SUFFIXES = re.compile(
    r"(\.(csv|tsv|parquet|jsonl?|ndjson|xlsx?|arrow|feather|md|markdown|log|txt|out|eval|gz))+$", re.I
)


@dataclass(frozen=True)
class _NamedPiece:
    """A piece with its two names, which are taken apart: the path of its file, and the name in the content."""

    part: FilePart
    piece: RunPiece
    path: ParsedRunName
    inner: ParsedRunName

    def to_labelled_piece(self, variant: str, seed: int | None, root: Path, has_splits: bool) -> LabelledPiece:
        """Labels the piece. With `has_splits`, a word such as ``eval`` in the path is the split."""
        piece = self.piece
        path = self.path
        inner = self.inner
        if piece.has_steps:
            step = None
        elif inner.step is not None:
            step = inner.step
        else:
            step = path.step
        split = piece.split or next((word for word in split_words(self.part.title) if word in SPLIT_WORDS), "")
        split = split or (path.split if has_splits else "")
        benchmark = piece.benchmark or inner.benchmark or path.benchmark
        label = "/".join(inner.raw or path.raw)
        is_numbered = piece.is_numbered or any(name.is_numbered and name.seed == seed for name in (inner, path))
        entry = LabelledPiece(piece, variant or self._default_variant(label, seed, root), seed, step, split, benchmark)
        return replace(entry, label=label, is_numbered=is_numbered and seed is not None, file=self.part.file)

    def _default_variant(self, label: str, seed: int | None, root: Path) -> str:
        if seed is not None and seed == self.path.seed and not self.inner.raw:  # the path names only the seed
            return root.name
        return _FILE_SUFFIXES.sub("", label or root.name) if self.part.named_by else label


def assign_variants_and_seeds(parts: Sequence[FilePart], root: Path, options: ReadOptions) -> FileFamily:
    """Builds a family with variants, seeds and axes. Raises `ConfigError` if only some pieces fit an option."""
    family = FileFamily(parts)
    parts = _infer_benchmarks_by_problems(_merge_shard_parts(parts, family.notes))
    pieces = [(part, _clear_training_dataset(part, piece)) for part in parts for piece in part.pieces]
    paths = _parse_piece_names(family, pieces, lambda part, _: _get_path_parts(part, root), options, are_paths=True)
    inner = _parse_piece_names(family, pieces, _get_logged_name_parts, options, are_paths=False)
    named_pieces = [_NamedPiece(part, piece, paths[index], inner[index]) for index, (part, piece) in enumerate(pieces)]
    variants, prefixes = _split_metric_subfolders(_infer_variants(family, named_pieces, options))
    seeds = _infer_seeds(family, named_pieces, options)
    seeds = seeds if options.seed else _fill_seeds_from_variant(variants, seeds, named_pieces)
    axes = {
        axis: values
        for axis in options.axes
        if (values := _resolve_option_values(family, named_pieces, axis, "--axis"))
    }
    splits = [path.split for path in paths]
    has_splits = all(splits) or len(set(zip(variants, splits, strict=True))) >= 1.5 * len(set(variants))
    for index, entry in enumerate(named_pieces):
        placed = entry.to_labelled_piece(variants[index], seeds[index], root, has_splits)
        family.placed.append(replace(placed, prefix=prefixes[index], axes={axis: axes[axis][index] for axis in axes}))
    before = list(family.placed)
    apply_dimension_columns(family, is_named=len(set(variants)) > 1)
    if not options.newest and options.seed is None and options.pattern is None:
        _number_repeats(family, ["/".join(name.raw) for name in paths])
    resolve_clashes(family, [name.text for name in inner], [name.text for name in paths], options.newest)
    _check_split_variants(family, before, options)
    family.placed = [replace(entry, variant=sanitize_label(entry.variant)) for entry in family.placed]
    return family


def _check_split_variants(family: FileFamily, original: Sequence[LabelledPiece], options: ReadOptions) -> None:
    """Adds a doubt if variants needed longer names to keep their results apart.

    Raises `ConfigError` instead if the user has chosen the names with `--variant`.
    """
    split: dict[str, dict[str, LabelledPiece]] = defaultdict(dict)
    for before, after in zip(original, family.placed, strict=True):
        split[before.variant].setdefault(after.variant, after)
    split_variants = {
        name: list(longer.values()) for name, longer in split.items() if len(longer) > 1 and len(split) > 1
    }
    if not split_variants:
        return
    name, (first, second, *_) = next(iter(split_variants.items()))
    first_settings, second_settings = ({**entry.run.settings, **entry.piece.dimensions} for entry in (first, second))
    differing = (
        join_truncated([key for key in first_settings if first_settings[key] != second_settings.get(key)], 3)
        or "their paths"
    )
    if f"--variant {options.variant}" in family.used_options:
        raise ConfigError(
            f"--variant {options.variant}: several rows or runs are {name}, and differ in {differing}. Name that with "
            "--axis, or choose rows in a study file (`minrl describe`)"
        )
    question = (
        f"several results are called {name}, and differ in {differing}. Are {first.variant!r} and {second.variant!r} "
        "different variants, or must --variant name another column?"
    )
    affected = tuple(sanitize_label(entry.variant) for longer in split_variants.values() for entry in longer)
    family.doubts.append(ImportDoubt(question, affected))


def _split_metric_subfolders(variants: Sequence[str]) -> tuple[list[str], list[str]]:
    """Splits ``grpo/eval`` into the variant ``grpo`` and the metric prefix ``eval``. Returns both for each name.

    This applies if ``grpo`` is a variant, too, and several variants have such a subfolder. It then holds more metrics
    of the same run.
    """
    names = set(variants)
    inside = [name.rpartition("/") for name in names if name.rpartition("/")[0] in names]
    shared = {
        last for _, _, last in inside if sum(other[2] == last for other in inside) > 1 and not is_method_name(last)
    }
    splits = {f"{run}/{last}": (run, last) for run, _, last in inside if last in shared}
    pairs = [splits.get(name, (name, "")) for name in variants]
    return [name for name, _ in pairs], [folder for _, folder in pairs]


def _fill_seeds_from_variant(
    variants: Sequence[str], seeds: Sequence[int | None], named_pieces: Sequence[_NamedPiece]
) -> list[int | None]:
    """Gives a file without a seed the seed of its variant, if the variant has only one, from its settings.

    For example, ``grpo/train/`` has a ``config.json`` with the seed, while ``grpo/eval/`` of the same run has none.
    """
    recorded = group_into_sets(
        (variant, seed if entry.piece.seed is None and seed == _get_recorded_seed(entry.piece) else None)
        for variant, seed, entry in zip(variants, seeds, named_pieces, strict=True)
        if seed is not None
    )
    return [
        next(iter(recorded[variant])) if seed is None and len(recorded[variant]) == 1 else seed
        for variant, seed in zip(variants, seeds, strict=True)
    ]


def _clear_training_dataset(part: FilePart, piece: RunPiece) -> RunPiece:
    """Clears the benchmark of a training log that names only one dataset: the run has trained on it."""
    is_trained_on = part.kind in GENERIC_KINDS and piece.run.has_curves and not piece.problems
    if piece.benchmark and is_trained_on and len({other.benchmark for other in part.pieces}) == 1:
        return replace(piece, benchmark="")
    return piece


def _get_path_parts(part: FilePart, root: Path) -> tuple[str, ...]:
    if part.named_by is None:
        return ()
    inside = part.named_by.relative_to(root).parts if part.named_by.is_relative_to(root) else ()
    return (root.name, *inside[:-1], _FILE_SUFFIXES.sub("", inside[-1])) if inside else (part.named_by.name,)


def _get_logged_name_parts(_: FilePart, piece: RunPiece) -> tuple[str, ...]:
    """The name in the content. A variant next to a seed stays as it is written."""
    if piece.run.name:
        return tuple(piece.run.name.split("/"))
    return (str(piece.variant),) if _variant_is_run_name(piece) else ()


def _variant_is_run_name(piece: RunPiece) -> bool:
    return piece.variant is not None and piece.seed is None and not piece.run.name


def _parse_piece_names(
    family: FileFamily,
    pieces: Sequence[tuple[FilePart, RunPiece]],
    get_name_parts: Callable[[FilePart, RunPiece], tuple[str, ...]],
    options: ReadOptions,
    are_paths: bool,
) -> list[ParsedRunName]:
    """The name of each piece, taken apart; an empty one if it has none."""
    keys: list[tuple[tuple[str, ...], int | None, int | None, str]] = []
    for part, piece in pieces:
        name_parts = get_name_parts(part, piece)
        if are_paths and part.names_runs:
            keys.append((name_parts, None, None, ""))
        else:
            seed, step, benchmark = _get_seed_step_benchmark(piece)
            keys.append((name_parts, seed, step, benchmark))
    names = {
        key: ParsedRunName(list(key[0]), key[1], key[2], benchmark=key[3]) for key in dict.fromkeys(keys) if key[0]
    }
    _parse_names_in_place(
        family, list(names.values()), any(piece.run.has_curves for _, piece in pieces), options, are_paths
    )
    return [names.get(key) or ParsedRunName([]) for key in keys]


def _parse_names_in_place(
    family: FileFamily, names: Sequence[ParsedRunName], has_steps: bool, options: ReadOptions, are_paths: bool
) -> None:
    """Reads the names with the user's pattern, or else by their words. The shared top folder names no run."""
    if are_paths and len({name.raw for name in names}) > 1:
        for name in names:
            name.parts = name.parts[1:] or name.parts
            name.raw = name.raw[1:] or name.raw
    if options.pattern and parse_names_with_pattern(names, options.pattern):
        family.used_options.add("--pattern")
    elif names:
        notes = parse_run_names(names, has_steps, are_paths)
        if options.variant is None and options.seed is None:
            family.notes += notes
    if are_paths and len({name.raw for name in names}) == 1:
        for name in names:
            name.parts = name.parts[1:] or name.parts


def _get_seed_step_benchmark(piece: RunPiece) -> tuple[int | None, int | None, str]:
    """The seed, the only step and the benchmark, as far as the content has them."""
    step = piece.run.last_step if piece.has_steps and not piece.run.has_curves else None
    return _get_recorded_seed(piece), step, piece.benchmark


def _get_recorded_seed(piece: RunPiece) -> int | None:
    text = piece.seed or _find_setting(piece.run, SEED_COLUMNS)
    return _parse_seed(text) if text else None


def _parse_seed(text: str) -> int | None:
    match = re.fullmatch(r"\s*[^\d\s-]*[-_= ]?(\d{1,18})(?:\.0+)?\s*", text)
    return None if match is None else int(match[1])


def _find_setting(run: LoggedRun, names: Iterable[str]) -> str:
    """The first of these settings or tags that the run has with one value, also below a prefix; "" if there is none."""
    for name, settings in product(names, (run.settings, run.tags)):
        values = {value for key, value in settings.items() if key.lower() == name}
        values = values or {value for key, value in settings.items() if key.lower().endswith((f".{name}", f"/{name}"))}
        if len(values) == 1 and (value := values.pop()):
            return value
    return ""


def _resolve_option_values(
    family: FileFamily, named_pieces: Sequence[_NamedPiece], name: str, option: str
) -> list[str]:
    """The setting that the user named, for each run; nothing if no run has it."""
    runs = [entry.piece.run for entry in named_pieces]
    alias = "model.path" if name.lower() in ("model", "model_name") else name.lower()
    values = [run.settings.get(name) or run.tags.get(name) or _find_setting(run, (name.lower(), alias)) for run in runs]
    if not any(values):
        return []
    family.used_options.add(f"{option} {name}")
    lacking = [run for run, value in zip(runs, values, strict=True) if run.metrics and not value]
    if lacking and option != "--seed":
        run_label = f"the run {lacking[0].name!r}" if lacking[0].name else "a run"
        raise ConfigError(f"{lacking[0].source}: {run_label} has no {name!r} ({option})")
    return values


def _infer_variants(family: FileFamily, named_pieces: Sequence[_NamedPiece], options: ReadOptions) -> list[str]:
    """The variant of each piece, from the first source with different values: option, column, name or setting."""
    if options.variant is not None and (
        user_variants := _resolve_variant_option(family, named_pieces, options.variant)
    ):
        return user_variants
    names = [entry.inner.text or entry.path.text for entry in named_pieces]
    if "--pattern" in family.used_options and "{variant}" in str(options.pattern):
        return names
    from_column = [
        entry.inner.text
        if _variant_is_run_name(entry.piece)
        else entry.piece.variant or _find_setting(entry.piece.run, VARIANT_COLUMNS[:1])
        for entry in named_pieces
    ]
    from_settings = _select_varying_settings(named_pieces, (*VARIANT_COLUMNS[1:], "group"))
    if not all(from_column) and (setting := _find_variant_setting(named_pieces, names, from_settings)):
        family.notes.append(
            ImportNote(f"variants are the values of {setting}", "For the runs' names", KEEP_NAMES_OPTION)
        )
        return from_settings[setting]
    from_run_names = (
        _select_varying_settings(named_pieces, (*RUN_NAME_COLUMNS, "model.path")) if len(set(names)) == 1 else {}
    )
    from_column = [value or name for value, name in zip(from_column, names, strict=True)]
    choices = [from_column, names, *from_settings.values(), *from_run_names.values()]
    return next((variants for variants in choices if len(set(variants)) > 1), from_column)


def _resolve_variant_option(family: FileFamily, named_pieces: Sequence[_NamedPiece], name: str) -> list[str]:
    """The values of the column or setting that `--variant` names; nothing if no run has it."""
    pieces = [entry.piece for entry in named_pieces]
    column = "name" if name == RUN_PER_COLUMN else name.lower()
    if all(piece.variant is not None for piece in pieces) and any(
        _find_setting(piece.run, [column]) for piece in pieces
    ):
        family.used_options.add(f"--variant {name}")
        return [str(piece.variant) for piece in pieces]
    return _resolve_option_values(family, named_pieces, name, "--variant")


def _select_varying_settings(named_pieces: Sequence[_NamedPiece], keys: Iterable[str]) -> dict[str, list[str]]:
    """The value for each run, of those settings that all runs have and that differ."""
    settings = {key: [_find_setting(entry.piece.run, (key,)) for entry in named_pieces] for key in keys}
    return {key: values for key, values in settings.items() if all(values) and len(set(values)) > 1}


def _find_variant_setting(
    named_pieces: Sequence[_NamedPiece], names: Sequence[str], settings: Mapping[str, Sequence[str]]
) -> str | None:
    """The setting that names the variants if every run has a different name, such as those that W&B invents."""
    seeds = [_get_recorded_seed(entry.piece) for entry in named_pieces]
    in_names = [{entry.inner.seed, entry.path.seed} for entry in named_pieces]
    if None in seeds or any(in_name - {None, seed} for in_name, seed in zip(in_names, seeds, strict=True)):
        return None
    count = len(set(zip(names, seeds, strict=True)))
    fitting = (
        key for key, values in settings.items() if len(set(values)) < len(set(zip(values, seeds, strict=True))) == count
    )
    return next(fitting, None) if len(set(names)) == count else None


def _infer_seeds(family: FileFamily, named_pieces: Sequence[_NamedPiece], options: ReadOptions) -> list[int | None]:
    pieces = [entry.piece for entry in named_pieces]
    texts = [piece.seed or "" for piece in pieces]
    if options.seed is not None:
        if any(texts):
            family.used_options.add(f"--seed {options.seed}")
        else:
            texts = _resolve_option_values(family, named_pieces, options.seed, "--seed") or texts
    for piece, text in zip(pieces, texts, strict=True):
        if text and _parse_seed(text) is None:
            raise ConfigError(f"{piece.run.source}: the seed {text!r} must be a whole number")
    seeds = [
        _parse_seed(text) if text else _get_recorded_seed(piece) for piece, text in zip(pieces, texts, strict=True)
    ]
    are_different = len(set(seeds) - {None}) > 1 and "--pattern" not in family.used_options
    if are_different or f"--seed {options.seed}" in family.used_options:
        return seeds
    return [
        next((seed for seed in (entry.inner.seed, entry.path.seed) if seed not in (None, recorded)), recorded)
        for entry, recorded in zip(named_pieces, seeds, strict=True)
    ]


# --- repeats ----------------------------------------------------------------------------------------------------------
# Finds repeated runs of one variant among runs without seeds.


_ID = re.compile(REPEAT_PREFIX + r"\d+|(?=.*[a-f])(?=.*\d)[\da-f][\da-f-]{7,}", re.IGNORECASE)
RepeatId = tuple[str, str, int]  # label, source, and the position among the runs that have both in common


def _number_repeats(family: FileFamily, paths: Sequence[str]) -> None:
    """Numbers the runs of a variant that have the same settings, and differ in nothing but a start time or an id.

    Results on problems are no repeats, because they may be evaluations of one model. Other results without curves may
    be that, too, so they count only next to a column of variants, or if several variants have them.

    paths: of the file of each piece.
    """
    by_variant = group_into_lists(
        ((entry.variant, *entry.axes.items()), index) for index, entry in enumerate(family.placed)
    )
    same_path_groups = [
        indices
        for indices in by_variant.values()
        if len({_list_words_without_ids(paths[index]) for index in indices}) == 1
    ]
    repeats = [
        (indices, runs)
        for indices in same_path_groups
        if (runs := _identify_repeats([family.placed[index] for index in indices]))
    ]
    pieces = [family.placed[index].piece for indices, _ in repeats for index in indices]
    are_runs = any(piece.run.has_curves or piece.variant is not None for piece in pieces)
    if len(by_variant) < 2 or len(repeats) < (1 if are_runs else 2):
        return
    for indices, runs in repeats:
        numbers = {run: number for number, run in enumerate(sorted(set(runs)))}
        for index, run in zip(indices, runs, strict=True):
            family.placed[index] = replace(family.placed[index], seed=numbers[run], is_numbered=True)
        family.in_order.add(family.placed[indices[0]].variant)
    family.notes.append(ImportNote("runs of one name without seeds count as repeats", "For the newest", ("--newest",)))


def _identify_repeats(pieces: Sequence[LabelledPiece]) -> list[RepeatId]:
    """The run of each piece; nothing unless they are several repeats."""
    if any(entry.seed is not None or entry.piece.problems or not entry.run.metrics for entry in pieces):
        return []
    slots = group_into_lists((get_collision_key(entry), entry) for entry in pieces)
    runs, seen = [], defaultdict[object, int](int)
    for entry in pieces:
        run = entry.label, entry.run.source
        runs.append((*run, seen[run, get_collision_key(entry)]))
        seen[run, get_collision_key(entry)] += 1
    count = len(set(runs))
    return runs if count > 1 and all(len(same) == count and _are_repeats(same) for same in slots.values()) else []


def _are_repeats(pieces: Sequence[LabelledPiece]) -> bool:
    """Whether these are independent runs, and not copies of a log, resumed runs or failed attempts."""
    runs = [entry.run for entry in pieces]
    lengths = sorted(run.last_step for run in runs)
    if len({max(1, run.first_step) for run in runs}) > 1 or lengths[-1] != lengths[-2]:
        return False
    settings = {
        frozenset(
            (key, value)
            for key, value in entry.run.settings.items()
            if value != entry.label and not PER_RUN_SETTING.search(key)
        )
        | {("model", entry.run.settings.get("model.path", ""))}
        for entry in pieces
    }
    is_alike = len(settings) == 1 and len({_list_words_without_ids(entry.label) for entry in pieces}) == 1
    return is_alike and all(metrics_conflict(first.metrics, second.metrics) for first, second in combinations(runs, 2))


def _list_words_without_ids(label: str) -> tuple[str, ...]:
    parts = [part for part in TIMESTAMP.sub("", label).split("/") if not _ID.fullmatch(part)]
    return tuple(word for part in parts for word in split_words(part) if word not in GENERIC_WORDS | SPLIT_WORDS)


# --- problems ---------------------------------------------------------------------------------------------------------
# Uses the problems of evaluation files: joins shards such as ``shard_0.jsonl``, and finds benchmarks.


SHARD_SUFFIX = re.compile(
    r"[-_.]?" + WORD_START + r"(?:shard|part|chunk|gpu|worker)[-_]?\d+(?:[-_]?of[-_]?\d+)?" + WORD_END, re.I
)


def _merge_shard_parts(parts: Sequence[FilePart], notes: list[ImportNote]) -> list[FilePart]:
    """One part for all shards of an evaluation. Each shard counts with its number of problems."""
    groups: dict[object, list[FilePart]] = defaultdict(list)
    for part in parts:
        is_plain = len(part.pieces) == 1 and part.pieces[0].problems and not part.pieces[0].run.has_curves
        groups[_strip_shard_suffix(part.named_by) if is_plain and part.named_by else id(part)].append(part)
    joined = []
    for path, shards in groups.items():
        if isinstance(path, Path) and len({part.named_by for part in shards}) == len(shards) > 1:
            piece = _merge_shard_pieces([part.pieces[0] for part in shards])
            joined.append(replace(shards[0], named_by=path, pieces=[piece]))
            notes.append(ImportNote("numbered shards of an evaluation count as one"))
        else:
            joined += shards
    return joined


def _infer_benchmarks_by_problems(parts: Sequence[FilePart]) -> list[FilePart]:
    """Finds benchmarks by their problems: files with the same problems belong to one.

    Its name is the start or end that their names share: ``hard`` for ``grpo_hard`` and ``raft_hard``.
    """
    pieces = [(part, piece) for part in parts for piece in part.pieces]
    if not all(piece.problems and not piece.benchmark for _, piece in pieces):
        return list(parts)
    groups = defaultdict(list)
    for part, piece in pieces:
        name = piece.run.name or (part.named_by.with_suffix("") if part.named_by else "")
        groups[piece.problems].append(re.split(r"(?<=[-_/])", f"{name}_"))
    for direction in (1, -1):  # the names are read from their start, then from their end
        num_shared = common_prefix_length(name[::direction] for names in groups.values() for name in names)
        titles = {}
        for problems, names in groups.items():
            words = names[0][::direction][num_shared : common_prefix_length(name[::direction] for name in names)]
            titles[problems] = "".join(words[::direction]).strip("-_/")
        are_titles = all(titles.values()) and len(set(titles.values())) == len(groups) > 1
        if are_titles and min(map(len, groups.values())) > 1:
            return [
                replace(part, pieces=[replace(piece, benchmark=titles[piece.problems]) for piece in part.pieces])
                for part in parts
            ]
    return list(parts)


def _strip_shard_suffix(path: Path) -> Path:
    name = SHARD_SUFFIX.sub("", path.stem)
    return path if name == path.stem else path.parent / f"{name or 'results'}{path.suffix}"


def _merge_shard_pieces(pieces: Sequence[RunPiece]) -> RunPiece:
    metrics, scores = {}, {}
    for key in dict.fromkeys(key for piece in pieces for key in piece.run.metrics):
        with_key = [piece for piece in pieces if key in piece.run.metrics]
        values = [piece.run.metrics[key][1][0] for piece in with_key]
        weights = [len(piece.problems) for piece in with_key]
        metrics[key] = with_key[0].run.metrics[key][0], np.array([np.average(values, weights=weights)])
        shards = [shard for piece in with_key for shard in piece.scores.get(key, {}).values()]
        scores[key] = dict.fromkeys(with_key[0].scores.get(key, {}), merge_shard_scores(shards)) if shards else {}
    problems = frozenset(problem for piece in pieces for problem in piece.problems)
    return replace(pieces[0], run=replace(pieces[0].run, metrics=metrics), problems=problems, scores=scores)
