"""Prepares all data sets that a sweep needs, from the Hub or from local copies."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from rich.console import Console

from minrl.core.errors import ConfigError, nearest
from minrl.core.files import local_path
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import tasks_of
from minrl.trainer.custom_code.task_loading import data_parameters, data_paths
from minrl.trainer.data.prepare.display import describe_split, prepare_and_show
from minrl.trainer.data.prepare.prepare import Request, find_columns
from minrl.trainer.data.prepare.published_datasets import DATA_SETS, NOT_OWN, OwnColumns, data_set
from minrl.trainer.data.prepare.required_datasets import NeededSet, needed_sets, other_set, split_of
from minrl.trainer.data.prepare.sources import Source, open_source
from minrl.trainer.data.prepared import read_manifest, was_excluded


@dataclass(frozen=True)
class DataOptions:
    """The options of `minrl data prepare`. sources: folders with local copies, and texts of the form SET=PATH.

    The limit on tokens applies only to training sets, because a benchmark stays complete.
    """

    sources: Sequence[str] = ()
    replace: bool = False
    processes: int = 2
    test_all: bool = False
    allow_loss: float | None = None
    tokenizer: str | None = None
    max_prompt_tokens: int | None = None


def prepare_for(spec: SweepSpec, options: DataOptions, console: Console) -> list[Path]:
    """Prepares the sets that are not there yet, held-out ones first. Returns the folders of all sets.

    Raises `ConfigError` before anything is written for a source that cannot be opened, and for a set that is there but
    does not fit the task. Replacing it would give other ids to the trials that have used it.
    """
    stated = _sets_of(spec)
    given = _find_given_sources(stated, options.sources)
    needed = [replace(one, source=given.get(one.folder, one.source)) for one in stated]
    if not needed:
        console.print(f"{spec.name} has no data set to prepare")
        return []
    to_prepare: list[NeededSet] = []
    for each in needed:
        is_there = read_manifest(each.folder) is not None
        fault = None
        if is_there:
            fault = (
                _fault(each, [other.folder for other in to_prepare])
                or _compare_source(each, is_given=each.folder in given)
                or _compare_options(_request(each, options))
            )
        if fault is not None and not options.replace:
            raise ConfigError(
                f"{each.folder} {fault}: add --replace to prepare it again. Sweeps that have used it would then train "
                "anew; to avoid that, work in another folder"
            )
        if fault is not None or not is_there:
            _open_checked(each)
            to_prepare.append(each)
    for each in to_prepare:
        console.print(f"preparing {each.folder}", style="bold", soft_wrap=True)
        prepare_and_show(_request(each, options), console)
        console.print()
    for each in needed:
        console.print(_summary(each, is_new=each in to_prepare), soft_wrap=True)
    return [each.folder for each in needed]


def _sets_of(spec: SweepSpec) -> list[NeededSet]:
    """The sets of all tasks. A training set that several share excludes the held-out sets of all."""
    if spec.program is not None:
        return []
    sets: dict[Path, NeededSet] = {}
    for task in tasks_of(spec):
        for needed in needed_sets(task):
            first = sets.setdefault(needed.folder, needed)
            if (first.source, first.split) != (needed.source, needed.split):
                raise ConfigError(
                    f"{spec.source} needs two sources or splits in {needed.folder}: give each its own folder"
                )
            if first.settings != needed.settings:
                raise ConfigError(f"{spec.source} reads the columns of {needed.folder} in two ways: use two folders")
            sets[needed.folder] = replace(first, exclude=tuple(dict.fromkeys(first.exclude + needed.exclude)))
        for parameter in data_parameters(task.name):
            for path in data_paths(task, parameter).values():
                if path not in sets and not path.exists():
                    raise ConfigError(
                        f"there is no {path}, and its source is unknown: correct task.params.{parameter} in "
                        f"{spec.source}, or add task.data.{path.name}.source=PATH"
                    )
    return sorted(sets.values(), key=lambda needed: needed.is_training)


def _find_given_sources(needed: Sequence[NeededSet], sources: Sequence[str]) -> dict[Path, str]:
    """The sources that --source gives, by the folder of their set. A set also has the name of its repository."""
    names = [each.folder.name for each in needed]
    repositories = [Path(one.source).name for one in needed]
    named, folders = {}, []
    for source in sources:
        name, is_pair, path = source.partition("=")
        if local_path(source, "--source").is_dir():
            folders.append(local_path(source, "--source"))
        elif not is_pair:
            raise ConfigError(f"--source {source} is no folder: for one set, write --source SET=PATH")
        elif name not in names and repositories.count(name) == 1:
            named[names[repositories.index(name)]] = path
        elif name not in names:
            raise ConfigError(
                f"--source {source}: no set {name!r}{nearest(name, names)}; the sweep has {', '.join(names)}"
            )
        else:
            named[name] = path
    given = {one.folder: named.get(one.folder.name) or _copy_in(folders, one) for one in needed}
    return {folder: source for folder, source in given.items() if source}


def _copy_in(folders: Sequence[Path], needed: NeededSet) -> str | None:
    """The file or folder that is named like the set or its repository, perhaps with the split: gsm8k_test.jsonl."""
    names = {_letters(name) for name in (needed.folder.name, needed.kind, Path(needed.source).name, needed.source)}
    names |= {name + _letters(needed.split) for name in names}
    entries = [entry for folder in folders for entry in sorted(folder.iterdir()) if read_manifest(entry) is None]
    found = [entry for entry in entries if _letters(entry.name.partition(".")[0]) in names]
    other_sets = set(DATA_SETS) - {needed.kind, needed.folder.name}  # two versions can share a repository's name
    found = [entry for entry in found if entry.name.partition(".")[0] not in other_sets] or found
    if len(found) > 1:
        name = needed.folder.name
        raise ConfigError(f"both {found[0]} and {found[1]} may be {name}: choose with --source {name}=PATH")
    return str(found[0]) if found else None


def _letters(name: str) -> str:
    return re.sub(r"[\W_]", "", name).casefold()


def _fault(needed: NeededSet, changing: Sequence[Path]) -> str | None:
    """Why a set that is already prepared does not fit the task. `changing` are the folders that will be written."""
    split = split_of(needed.folder)
    if split not in (None, needed.split):
        return f"has the {split} split, but the task needs the {needed.split} split"
    for folder in needed.exclude:
        if folder in changing or not was_excluded(folder, needed.folder):
            return f"was prepared without excluding {folder}"
    return None


def _compare_source(needed: NeededSet, is_given: bool) -> str | None:
    """How the source of a prepared set differs from the wanted one. `is_given`: whether --source names that one."""
    manifest = read_manifest(needed.folder) or {}
    before = manifest.get("source", "an unknown source")
    if needed.has_usual_source and not is_given:
        kind = other_set(needed)
        return None if kind is None else f"has {kind} from {before}, but the task needs {needed.kind}"
    path = local_path(needed.source, "--source")
    has_same_name = path.resolve() == Path(before).resolve()
    is_same = has_same_name
    if path.exists():
        source = _open_checked(needed)
        if "source_sha256" in manifest:
            is_same = source.hash_files() == manifest["source_sha256"]
        elif has_same_name:  # earlier releases recorded no hashes
            is_same = sum(1 for _ in source.rows(source.columns[:1])) == manifest.get("counts", {}).get("read")
    if is_same:
        return None
    if has_same_name:
        return f"was prepared before {needed.source} changed"
    return f"was prepared from {before}, not from {needed.source}"


def _compare_options(request: Request) -> str | None:
    """Names an option of the command line with which the set was not prepared."""
    manifest = read_manifest(request.out) or {}
    for key, value in (("max_prompt_tokens", request.max_prompt_tokens), ("tokenizer", request.tokenizer)):
        if value not in (None, manifest.get(key)):
            return f"was prepared without --{key.replace('_', '-')} {value}"
    if request.clean_version < manifest.get("clean_version", request.clean_version):
        return f"was prepared without task.clean_version={request.clean_version}"
    if request.own.settings.given not in ({}, manifest.get("column_settings")):
        return "was prepared with other settings for its columns"
    if request.test_all and not request.keep_all and manifest.get("counts", {}).get("untested"):
        return "was prepared without --test-all"
    return None


def _open_checked(needed: NeededSet) -> Source:
    """Opens the source. Raises `ConfigError` if it cannot be read, or lacks the columns of the set."""
    described = data_set(needed.kind, NOT_OWN)
    try:
        source = open_source(needed.source, described, needed.split, if_any=True, has_header=needed.settings.has_header)
    except ConfigError as error:
        name = needed.folder.name
        cause = str(error).removeprefix("--source ").replace("--split", f"task.data.{name}.split")
        raise ConfigError(f"{name}: {cause}. For a local copy, add --source {name}=PATH") from error
    find_columns(needed.kind, described, source, OwnColumns(settings=needed.settings))
    return source


def _request(needed: NeededSet, options: DataOptions) -> Request:
    request = Request(
        name=needed.kind,
        source=needed.source,
        out=needed.folder,
        split=needed.split,
        split_if_any=True,
        exclude=needed.exclude,
        processes=options.processes,
        allow_loss=needed.allow_loss if options.allow_loss is None else options.allow_loss,
        test_all=options.test_all,
        own=OwnColumns(settings=needed.settings),
        clean_version=needed.clean_version,
    )
    if needed.is_training:
        return replace(request, tokenizer=options.tokenizer, max_prompt_tokens=options.max_prompt_tokens)
    return replace(request, keep_all=True)


def _summary(needed: NeededSet, is_new: bool) -> str:
    manifest = read_manifest(needed.folder) or {}
    use = "training" if needed.is_training else "held-out"
    parts = [f"{manifest.get('problems', 0):,} {use} problems", describe_split(manifest)]
    if needed.exclude:
        parts.append(f"without the questions of {', '.join(folder.name for folder in needed.exclude)}")
    if not is_new:
        parts.append(f"prepared before, from {manifest.get('source')}")
    return f"{needed.folder}: {'; '.join(parts)}"
