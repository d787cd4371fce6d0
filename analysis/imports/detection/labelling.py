"""Gives each piece of a family its variant, seed and axes, from its columns, its name, its path or its settings."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import product
from pathlib import Path

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.detection.name_doubts import check_labels, check_training_seed
from minrl.analysis.imports.detection.names import (
    KEEP_NAMES_OPTION,
    ParsedRunName,
    parse_names_with_pattern,
    parse_run_names,
)
from minrl.analysis.imports.detection.parts import FileFamily, FilePart, FoundPiece
from minrl.analysis.imports.detection.roles import RUN_NAME_COLUMNS
from minrl.analysis.imports.detection.tables import RUN_PER_COLUMN
from minrl.analysis.imports.groups import group_into_lists, group_into_sets
from minrl.analysis.imports.labels import to_unreserved_axis_name
from minrl.analysis.imports.numbers import parse_seed
from minrl.analysis.imports.pieces import ImportDoubt, ImportNote
from minrl.analysis.imports.scores import metrics_conflict
from minrl.analysis.measures.name_words import SEED_COLUMNS, SETTING_NAME, VARIANT_COLUMNS, join_with_slashes
from minrl.analysis.measures.variant_names import sanitize_label
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError
from minrl.core.values import join_truncated

_FILE_SUFFIXES = re.compile(
    r"(\.(csv|tsv|parquet|jsonl?|ndjson|xlsx?|arrow|feather|md|markdown|log|txt|out|eval|gz))+$", re.I
)


def label_family(parts: Sequence[FilePart], root: Path, options: ReadOptions) -> FileFamily:
    """Builds a family with variants, seeds and axes. Raises `ConfigError` if only some pieces fit an option."""
    family = FileFamily(parts, [piece for part in parts for piece in part.pieces])
    paths = _parse_names(family, [_split_path(part, root) for part in parts for _ in part.pieces], options, True)
    names = _parse_names(family, list(map(_split_logged_name, family.pieces)), options, False)
    has_one_seed = options.seed is None and len({piece.seed for piece in family.pieces}) == 1
    for index, (piece, name, path) in enumerate(zip(family.pieces, names, paths, strict=True)):
        family.pieces[index] = _apply_names(piece, name, path, root, has_one_seed)
    if options.pattern is None:
        family.doubts += check_labels(family.pieces)
        if has_one_seed:
            family.doubts += check_training_seed(family)
    _apply_settings(family, options)
    _apply_axes(family, options)
    if not options.newest:
        _separate_equal_names(family, paths)
    family.pieces = [replace(piece, variant=sanitize_label(piece.variant)) for piece in family.pieces]
    return family


def _split_path(part: FilePart, root: Path) -> tuple[str, ...]:
    """The folders below `root`, and the name of the file without its suffix."""
    if part.named_by is None:
        return ()
    is_inside = part.named_by.is_relative_to(root) and part.named_by != root
    *folders, name = part.named_by.relative_to(root).parts if is_inside else (part.named_by.name,)
    return *folders, _FILE_SUFFIXES.sub("", name)


def _split_logged_name(piece: FoundPiece) -> tuple[str, ...]:
    """The name in the content. A variant next to a seed stays as it is written."""
    if piece.run.name:
        return tuple(piece.run.name.split("/"))
    return (piece.variant,) if piece.variant and piece.seed is None else ()


def _parse_names(
    family: FileFamily, raw_names: Sequence[tuple[str, ...]], options: ReadOptions, are_paths: bool
) -> list[ParsedRunName]:
    """The name of each piece, read with the user's pattern or else by its words. It is empty if the piece has none."""
    keys = [(raw, piece.benchmark) for raw, piece in zip(raw_names, family.pieces, strict=True)]
    by_key = {key: ParsedRunName(list(key[0]), benchmark=key[1]) for key in dict.fromkeys(keys) if key[0]}
    names = list(by_key.values())
    if options.pattern and parse_names_with_pattern(names, options.pattern):
        family.used_options.add("--pattern")
    elif names:
        parse_run_names(names, any(piece.run.has_curves for piece in family.pieces), are_paths)
    return [by_key.get(key) or ParsedRunName([]) for key in keys]


def _apply_names(
    piece: FoundPiece, name: ParsedRunName, path: ParsedRunName, root: Path, has_one_seed: bool
) -> FoundPiece:
    """Fills in what the columns have left open, from the name in the content, or else from the path.

    has_one_seed: all files have the same seed in a column, such as that of the evaluation. Names then come first.
    """
    label = "/".join(name.raw or path.raw)
    variant = piece.variant if piece.run.name or piece.seed is not None else ""
    if not (variant := variant or name.text or path.text):
        variant = root.name if path.seed is not None or path.step is not None else label
    sources = (name, path, piece) if has_one_seed else (piece, name, path)
    seeded = next((source for source in sources if source.seed is not None), piece)
    step = path.step if name.step is None else name.step
    return replace(
        piece,
        variant=variant,
        seed=seeded.seed,
        is_numbered=seeded.is_numbered and seeded.seed is not None,
        step=None if piece.has_steps else step,
        split=piece.split or name.split or path.split,
        benchmark=piece.benchmark or name.benchmark or path.benchmark,
        condition=name.condition or path.condition,
        label=label,
    )


def _apply_settings(family: FileFamily, options: ReadOptions) -> None:
    """Takes seeds and variants from the settings of the runs, if the user asks for it or the names lack them."""
    pieces, has_named_seeds = family.pieces, any(piece.seed is not None for piece in family.pieces)
    texts = _read_option_setting(family, "--seed", options.seed)
    for index, piece in enumerate(pieces):
        if texts and texts[index] and parse_seed(texts[index]) is None:
            raise ConfigError(f"{piece.run.source}: the seed {texts[index]!r} must be a whole number")
        if texts or piece.seed is None:
            seed = parse_seed(texts[index] if texts else _find_setting(piece.run, SEED_COLUMNS))
            pieces[index] = replace(piece, seed=piece.seed if seed is None else seed)
    if options.variant == RUN_PER_COLUMN and any(piece.run.name for piece in pieces):
        family.used_options.add(f"--variant {RUN_PER_COLUMN}")
    variants = _read_option_setting(family, "--variant", options.variant)
    if options.variant is None and options.pattern is None:
        variants = _find_variant_setting(family, has_named_seeds)
    if variants:
        family.pieces = [replace(piece, variant=variant) for piece, variant in zip(pieces, variants, strict=True)]


def _find_variant_setting(family: FileFamily, has_named_seeds: bool) -> list[str]:
    """The variant of each piece from a setting such as ``algorithm``; nothing if the names show the variants.

    They do not if all are equal, or if each run has another name, such as those that W&B invents.
    """
    pieces, num_names = family.pieces, len(family.variants)
    num_runs = len({(piece.variant, piece.seed) for piece in pieces})
    are_invented = not has_named_seeds and num_names == num_runs and all(piece.seed is not None for piece in pieces)
    for key in (*VARIANT_COLUMNS, "group", *((*RUN_NAME_COLUMNS, "model.path") if num_names == 1 else ())):
        values = [_find_setting(piece.run, (key,)) for piece in pieces] if num_names == 1 or are_invented else []
        if all(values) and len(set(values)) > 1:
            runs = {(value, piece.seed) for value, piece in zip(values, pieces, strict=True)}
            if num_names == 1 or len(set(values)) < len(runs) == num_runs:
                note = ImportNote(f"variants are the values of {key}", "For the runs' names", KEEP_NAMES_OPTION)
                family.notes.append(note)
                return values
    return []


def _find_setting(run: LoggedRun, names: Iterable[str]) -> str:
    """The first of these settings or tags that the run has with one value, also below a prefix; "" if there is none."""
    for name, settings in product(names, (run.settings, run.tags)):
        values = {value for key, value in settings.items() if key.lower() == name}
        values = values or {value for key, value in settings.items() if key.lower().endswith((f".{name}", f"/{name}"))}
        if len(values) == 1 and (value := values.pop()):
            return value
    return ""


def _read_option_setting(family: FileFamily, option: str, name: str | None) -> list[str]:
    """The column or setting that the user has named, for each piece; nothing if no piece has it."""
    if name is None:
        return []
    runs = [piece.run for piece in family.pieces]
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


def _apply_axes(family: FileFamily, options: ReadOptions) -> None:
    """Adds the user's axes. Another column that tells rows apart is an axis if all variants have the same values."""
    named = {axis.lower() for axis in options.axes}
    columns = dict.fromkeys(name for piece in family.pieces for name in piece.axes if name.lower() not in named)
    axes = {axis: values for axis in options.axes if (values := _read_option_setting(family, "--axis", axis))}
    for name in columns:
        values = [piece.axes.get(name, "") for piece in family.pieces]
        by_variant = group_into_sets(zip((piece.variant for piece in family.pieces), values, strict=True))
        if len(by_variant) > 1 and all(values) and all(found == set(values) for found in by_variant.values()):
            axes[name] = values
            family.notes.append(
                ImportNote(f"every variant has the same values of {name}, so it is an axis: --at chooses one")
            )
        else:
            _add_values_to_variants(family, name, values, options)
    family.pieces = [
        replace(piece, axes={to_unreserved_axis_name(axis): values[index] for axis, values in axes.items()})
        for index, piece in enumerate(family.pieces)
    ]


def _add_values_to_variants(family: FileFamily, name: str, values: Sequence[str], options: ReadOptions) -> None:
    """Makes a column a part of the variants that have several values. Raises `ConfigError` after `--variant`."""
    by_variant = group_into_sets(zip((piece.variant for piece in family.pieces), values, strict=True))
    divided = [variant for variant, found in by_variant.items() if len(found) > 1]
    if divided and f"--variant {options.variant}" in family.used_options:
        raise ConfigError(
            f"--variant {options.variant}: several rows are {divided[0]}, and differ in {name}. Name that with --axis, "
            "or choose rows in a study file (`minrl describe`)"
        )
    affected = []
    for index, (piece, value) in enumerate(zip(family.pieces, values, strict=True)):
        if piece.variant in divided:
            affected.append(value if len(by_variant) == 1 else f"{piece.variant} {name}={value}")
            family.pieces[index] = replace(piece, variant=affected[-1])
    family.notes.append(ImportNote(f"{name} tells runs apart: its values are parts of the variants' names"))
    if divided and (len(by_variant) == 1 or not SETTING_NAME.search(name)):
        question = f"several results of {divided[0]} differ in {name}. Are they different variants (--variant {name})?"
        family.doubts.append(ImportDoubt(question, tuple(dict.fromkeys(affected))))


def _separate_equal_names(family: FileFamily, paths: Sequence[ParsedRunName]) -> None:
    """Keeps complete runs with the same name apart, by their paths or as repeats. Both readings are drafts."""
    if not (rivals := _find_rival_runs(family.pieces)):
        return
    first = family.pieces[rivals[0][0]]
    if all(len({paths[index].text for index in group}) == len(group) for group in rivals):
        family.pieces = [
            replace(piece, variant=join_with_slashes(path.text, piece.variant))
            for piece, path in zip(family.pieces, paths, strict=True)
        ]
        family.doubts.append(
            ImportDoubt(f"several files have results of {first.variant}. Are they different variants?")
        )
    elif all(family.pieces[index].seed is None for group in rivals for index in group):
        for group in rivals:
            for number, index in enumerate(group):
                family.pieces[index] = replace(family.pieces[index], seed=number, is_numbered=True)
        question = f"{len(rivals[0])} runs are called {first.variant}, and have no seed."
        second = family.pieces[rivals[0][1]]
        if differing := [name for name, cell in first.cells.items() if second.cells.get(name) != cell]:
            question += f" Their rows differ in {join_truncated(differing, 3)}."
        family.doubts.append(ImportDoubt(f"{question} Are they repeats, or does only the last one count (--newest)?"))


def _find_rival_runs(pieces: Sequence[FoundPiece]) -> list[list[int]]:
    """Groups the indices of pieces that have different values for the same run and steps, up to the same last step."""
    slots = group_into_lists(((piece.slot, piece.run.last_step), index) for index, piece in enumerate(pieces))
    return [
        group
        for group in slots.values()
        if any(metrics_conflict(pieces[group[0]].run.metrics, pieces[index].run.metrics) for index in group[1:])
    ]
