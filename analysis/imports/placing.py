"""Gives each piece of a family its variant, seed and axes, from its columns, its name, its path or its settings."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from analysis.imports import LoggedRun
from analysis.imports.cells import label_of
from analysis.imports.clashes import tell_apart, use_dimensions
from analysis.imports.names import AS_WRITTEN, Name, read_names
from analysis.imports.options import ReadOptions
from analysis.imports.patterns import by_pattern
from analysis.imports.pieces import Family, Note, Part, Piece, Placed
from analysis.imports.problems import with_benchmarks, without_shards
from analysis.imports.repeats import number_repeats
from analysis.imports.roles import COLUMNS, RUNS
from analysis.imports.words import (
    HELD_OUT,
    SEEDS,
    TRAINING,
    VARIANTS,
    names_method,
    words_of,
)
from trainer.errors import ConfigError

GENERAL = ("table", "json", "jsonl", "markdown", "console")  # kinds of files that any script may have written
_ENDINGS = re.compile(
    r"(\.(csv|tsv|parquet|jsonl?|ndjson|xlsx?|arrow|feather|md|markdown|log|txt|out|eval|gz))+$", re.I
)


def place(parts: Sequence[Part], root: Path, options: ReadOptions) -> Family:
    """Raises `ConfigError` if only some pieces fit an option."""
    family = Family(parts)
    parts = with_benchmarks(without_shards(parts, family.notes))
    pieces = [(part, _own_benchmark(part, piece)) for part in parts for piece in part.pieces]
    paths = _names(family, pieces, lambda part, _: _path(part, root), options, are_paths=True)
    inner = _names(family, pieces, _inner, options, are_paths=False)
    runs = [piece.run for _, piece in pieces]
    variants = _variants(family, [piece for _, piece in pieces], paths, inner, options)
    seeds = _seeds(family, [piece for _, piece in pieces], paths, inner, options)
    variants, prefixes = _without_subfolders(variants)
    seeds = seeds if options.seed else _of_whole_runs(variants, seeds, [piece for _, piece in pieces])
    axes = {axis: values for axis in options.axes if (values := _asked(family, runs, axis, "--axis"))}
    has_splits = all(path.split for path in paths) or len(
        {*zip(variants, (path.split for path in paths), strict=True)}
    ) >= 1.5 * len({*variants})
    for at, (part, piece) in enumerate(pieces):
        own, path = inner[at], paths[at]
        step = None if piece.has_steps else own.step if own.step is not None else path.step
        benchmark = piece.benchmark or own.benchmark or path.benchmark
        label = "/".join(own.raw or path.raw)
        at_axes = {axis: values[at] for axis, values in axes.items()}
        fallback = _ENDINGS.sub("", label or root.name) if part.named_by else label
        split = piece.split or next((word for word in words_of(part.title) if word in HELD_OUT | TRAINING), "")
        split = split or (path.split if has_splits else "")
        found = Placed(piece, variants[at] or fallback, seeds[at], step, split, benchmark, prefixes[at], at_axes, label)
        is_numbered = piece.is_numbered or any(name.is_numbered and name.seed == seeds[at] for name in (own, path))
        family.placed.append(replace(found, is_numbered=is_numbered and seeds[at] is not None))
    use_dimensions(family, is_named=len({*variants}) > 1)
    if not options.newest and options.seed is None and options.pattern is None:
        number_repeats(family, ["/".join(name.raw) for name in paths])
    tell_apart(family, [name.text for name in inner], [name.text for name in paths], options.newest)
    family.placed = [replace(each, variant=label_of(each.variant)) for each in family.placed]
    return family


def _without_subfolders(variants: Sequence[str]) -> tuple[list[str], list[str]]:
    """The variants, and the folder of each that several runs have within their own. It has more of their metrics."""
    known = {*variants}
    inside = [name.rpartition("/") for name in known if name.rpartition("/")[0] in known]
    shared = {last for _, _, last in inside if sum(each[2] == last for each in inside) > 1 and not names_method(last)}
    found = {f"{run}/{last}": (run, last) for run, _, last in inside if last in shared}
    pairs = [found.get(name, (name, "")) for name in variants]
    return [name for name, _ in pairs], [folder for _, folder in pairs]


def _of_whole_runs(variants: Sequence[str], seeds: Sequence[int | None], pieces: Sequence[Piece]) -> list[int | None]:
    """Gives all files of a variant its only seed, if that is from settings which only some of the files have."""
    found = defaultdict(set)
    for variant, seed, piece in zip(variants, seeds, pieces, strict=True):
        if seed is not None:
            found[variant].add(seed if piece.seed is None and seed == _recorded(piece) else None)
    return [
        next(iter(found[variant])) if seed is None and len(found[variant]) == 1 else seed
        for variant, seed in zip(variants, seeds, strict=True)
    ]


def _own_benchmark(part: Part, piece: Piece) -> Piece:
    """A log with one data set has trained on it: it is no benchmark."""
    is_trained_on = part.kind in GENERAL and piece.run.has_curves and not piece.problems
    if piece.benchmark and is_trained_on and len({each.benchmark for each in part.pieces}) == 1:
        return replace(piece, benchmark="")
    return piece


def _path(part: Part, root: Path) -> tuple[str, ...]:
    if part.named_by is None:
        return ()
    inside = part.named_by.relative_to(root).parts if part.named_by.is_relative_to(root) else ()
    return (root.name, *inside[:-1], _ENDINGS.sub("", inside[-1])) if inside else (part.named_by.name,)


def _inner(_: Part, piece: Piece) -> tuple[str, ...]:
    """The name in the content. A variant next to a seed stays as it is written."""
    if piece.run.name:
        return tuple(piece.run.name.split("/"))
    return (str(piece.variant),) if _is_name(piece) else ()


def _is_name(piece: Piece) -> bool:
    return piece.variant is not None and piece.seed is None and not piece.run.name


def _names(
    family: Family,
    pieces: Sequence[tuple[Part, Piece]],
    parts_of: Callable[[Part, Piece], tuple[str, ...]],
    options: ReadOptions,
    are_paths: bool,
) -> list[Name]:
    """The name of each piece, taken apart; an empty one if it has none."""
    keys = [
        (parts_of(part, piece), *((None, None, "") if are_paths and part.names_runs else _of_content(piece)))
        for part, piece in pieces
    ]
    names = {key: Name(list(key[0]), key[1], key[2], benchmark=key[3]) for key in dict.fromkeys(keys) if key[0]}
    found = [*names.values()]
    if are_paths and len({name.raw for name in found}) > 1:  # the shared top folder names no run
        for name in found:
            name.parts, name.raw = name.parts[1:] or name.parts, name.raw[1:] or name.raw
    if options.pattern and by_pattern(found, options.pattern):
        family.used.add("--pattern")
    elif found:
        notes = read_names(found, any(piece.run.has_curves for _, piece in pieces), are_paths)
        family.notes += notes if options.variant is None and options.seed is None else []
    if are_paths and len({name.raw for name in found}) == 1:
        for name in found:
            name.parts = name.parts[1:] or name.parts
    return [names.get(key) or Name([]) for key in keys]


def _of_content(piece: Piece) -> tuple[int | None, int | None, str]:
    """The seed, the only step and the benchmark, as far as the content has them."""
    return (
        _recorded(piece),
        piece.run.last_step if piece.has_steps and not piece.run.has_curves else None,
        piece.benchmark,
    )


def _recorded(piece: Piece) -> int | None:
    text = piece.seed or known(piece.run, SEEDS)
    return seed_of(text) if text else None


def seed_of(text: str) -> int | None:
    found = re.fullmatch(r"\s*[^\d\s-]*[-_= ]?(\d{1,18})(?:\.0+)?\s*", text)
    return None if found is None else int(found[1])


def known(run: LoggedRun, names: Iterable[str]) -> str:
    """The first of these settings or tags that the run has with one value, also below a prefix; "" if there is none."""
    for name in names:
        for settings in (run.settings, run.tags):
            exact = {value for key, value in settings.items() if key.lower() == name}
            found = exact or {
                value for key, value in settings.items() if key.lower().endswith((f".{name}", f"/{name}"))
            }
            if len(found) == 1 and (value := found.pop()):
                return value
    return ""


def _asked(family: Family, runs: Sequence[LoggedRun], name: str, option: str) -> list[str]:
    """The setting that the user named, for each run; nothing if no run has it."""
    wanted = "model.path" if name.lower() in ("model", "model_name") else name.lower()
    found = [run.settings.get(name) or run.tags.get(name) or known(run, (name.lower(), wanted)) for run in runs]
    if not any(found):
        return []
    family.used.add(f"{option} {name}")
    if option != "--seed" and (
        lacking := [run for run, value in zip(runs, found, strict=True) if run.metrics and not value]
    ):
        named = f"the run {lacking[0].name!r}" if lacking[0].name else "a run"
        raise ConfigError(f"{lacking[0].source}: {named} has no {name!r} ({option})")
    return found


def _variants(
    family: Family, pieces: Sequence[Piece], paths: Sequence[Name], inner: Sequence[Name], options: ReadOptions
) -> list[str]:
    """The first source of names that tells runs apart."""
    runs = [piece.run for piece in pieces]
    if options.variant is not None:
        column = "name" if options.variant == COLUMNS else options.variant.lower()
        if all(piece.variant is not None for piece in pieces) and any(known(run, [column]) for run in runs):
            family.used.add(f"--variant {options.variant}")
            return [str(piece.variant) for piece in pieces]
        if found := _asked(family, runs, options.variant, "--variant"):
            return found
    of_column = [
        name.text if _is_name(piece) else piece.variant or known(piece.run, VARIANTS[:1])
        for piece, name in zip(pieces, inner, strict=True)
    ]
    named = [own.text or path.text for own, path in zip(inner, paths, strict=True)]
    if "--pattern" in family.used and "{variant}" in str(options.pattern):
        return named
    of_settings = {name: [known(run, (name,)) for run in runs] for name in (*VARIANTS[1:], "group")}
    of_settings = {name: found for name, found in of_settings.items() if all(found) and len({*found}) > 1}
    if not all(of_column) and (
        setting := _naming_setting(pieces, named, [*zip(inner, paths, strict=True)], of_settings)
    ):
        family.notes.append(Note(f"variants are the values of {setting}", "For the runs' names", AS_WRITTEN))
        return of_settings[setting]
    others = [[known(run, (name,)) for run in runs] for name in (*RUNS, "model.path")]
    from_column = [value or name for value, name in zip(of_column, named, strict=True)]
    choices = [
        from_column,
        named,
        *of_settings.values(),
        *(found for found in others if all(found) and len({*named}) == 1),
    ]
    return next((found for found in choices if len({*found}) > 1), from_column)


def _naming_setting(
    pieces: Sequence[Piece],
    named: Sequence[str],
    names: Sequence[Sequence[Name]],
    settings: Mapping[str, Sequence[str]],
) -> str | None:
    """The setting that names the variants if every run has a different name, such as those that W&B invents."""
    seeds = [_recorded(piece) for piece in pieces]
    if None in seeds or any(
        name.seed not in (None, seed) for own, seed in zip(names, seeds, strict=True) for name in own
    ):
        return None
    count = len({*zip(named, seeds, strict=True)})
    fitting = (
        key for key, values in settings.items() if len({*values}) < len({*zip(values, seeds, strict=True)}) == count
    )
    return next(fitting, None) if len({*named}) == count else None


def _seeds(
    family: Family, pieces: Sequence[Piece], paths: Sequence[Name], inner: Sequence[Name], options: ReadOptions
) -> list[int | None]:
    texts = [piece.seed or "" for piece in pieces]
    if options.seed is not None:
        if any(texts):
            family.used.add(f"--seed {options.seed}")
        else:
            texts = _asked(family, [piece.run for piece in pieces], options.seed, "--seed") or texts
    for piece, text in zip(pieces, texts, strict=True):
        if text and seed_of(text) is None:
            raise ConfigError(f"{piece.run.source}: the seed {text!r} must be a whole number")
    given = [seed_of(text) if text else _recorded(piece) for piece, text in zip(pieces, texts, strict=True)]
    if f"--seed {options.seed}" in family.used or (len({*given} - {None}) > 1 and "--pattern" not in family.used):
        return given
    return [
        next((seed for seed in (own.seed, path.seed, recorded) if seed is not None and seed != recorded), recorded)
        for own, path, recorded in zip(inner, paths, given, strict=True)
    ]
