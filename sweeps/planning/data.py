"""Prepares all datasets that a sweep needs, from the Hub or from local copies."""

import re
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from rich.console import Console

from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.files import parse_user_path
from minrl.sweeps.file.spec import SweepSpec
from minrl.trainer.custom_code.permission import check_task_code_allowed
from minrl.trainer.custom_code.task_loading import data_path_parameters, data_paths
from minrl.trainer.data.prepare.display import describe_split, prepare_with_progress
from minrl.trainer.data.prepare.prepare import PrepareRequest, find_columns
from minrl.trainer.data.prepare.published_datasets import (
    NO_CUSTOM_COLUMNS,
    PUBLISHED_DATASETS,
    CustomColumns,
    get_dataset_spec,
)
from minrl.trainer.data.prepare.required_datasets import (
    RequiredDataset,
    find_mismatched_dataset,
    list_required_datasets,
    read_prepared_split,
)
from minrl.trainer.data.prepare.sources import DatasetSource, open_dataset_source
from minrl.trainer.data.prepared import read_manifest, was_excluded
from minrl.trainer.evaluation.named import apply_evaluation_settings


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


def prepare_sweep_datasets(spec: SweepSpec, options: DataOptions, console: Console) -> list[Path]:
    """Prepares the missing datasets, held-out ones first. Returns the folders of all datasets.

    Raises `ConfigError` before anything is written for a source that cannot be opened, and for a set that is there but
    does not fit the task. Replacing it would give other ids to the trials that have used it.
    """
    declared = _list_sweep_datasets(spec)
    sources = _resolve_source_options(declared, options.sources)
    datasets = [replace(dataset, source=sources.get(dataset.folder, dataset.source)) for dataset in declared]
    if not datasets:
        console.print(f"{spec.name} has no dataset to prepare")
        return []
    to_prepare: list[RequiredDataset] = []
    for dataset in datasets:
        is_prepared = read_manifest(dataset.folder) is not None
        mismatch = None
        if is_prepared:
            mismatch = (
                _describe_task_mismatch(dataset, [other.folder for other in to_prepare])
                or _describe_source_mismatch(dataset, is_given=dataset.folder in sources)
                or _describe_option_mismatch(_build_prepare_request(dataset, options))
            )
        if mismatch is not None and not options.replace:
            raise ConfigError(
                f"{dataset.folder} {mismatch}: add --replace to prepare it again. Sweeps that have used it would "
                "then train anew; to avoid that, work in another folder"
            )
        if mismatch is not None or not is_prepared:
            _open_and_check_source(dataset)
            to_prepare.append(dataset)
    for dataset in to_prepare:
        console.print(f"preparing {dataset.folder}", style="bold", soft_wrap=True)
        prepare_with_progress(_build_prepare_request(dataset, options), console)
        console.print()
    for dataset in datasets:
        console.print(_describe_dataset(dataset, is_new=dataset in to_prepare), soft_wrap=True)
    return [dataset.folder for dataset in datasets]


def _list_sweep_datasets(spec: SweepSpec) -> list[RequiredDataset]:
    """The sets of all tasks. A training set that several share excludes the held-out sets of all."""
    datasets: dict[Path, RequiredDataset] = {}
    trained = {repr(config.task): config for config in spec.trainer.iter_unchecked_configs(spec)}.values()
    evaluated = [apply_evaluation_settings(config, named) for named in spec.evaluations.values() for config in trained]
    for task in {repr(config.task): config.task for config in (*trained, *evaluated)}.values():
        check_task_code_allowed(task, spec.allowed_code, spec.folder)
        for dataset in list_required_datasets(task):
            first = datasets.setdefault(dataset.folder, dataset)
            if (first.source, first.split) != (dataset.source, dataset.split):
                raise ConfigError(
                    f"{spec.source} needs two sources or splits in {dataset.folder}: give each its own folder"
                )
            if first.settings != dataset.settings:
                raise ConfigError(f"{spec.source} reads the columns of {dataset.folder} in two ways: use two folders")
            datasets[dataset.folder] = replace(first, exclude=tuple(dict.fromkeys(first.exclude + dataset.exclude)))
        for parameter in data_path_parameters(task.name):
            for path in data_paths(task, parameter).values():
                if path not in datasets and not path.exists():
                    raise ConfigError(
                        f"there is no {path}, and its source is unknown: correct task.params.{parameter} in "
                        f"{spec.source}, or add task.data.{path.name}.source=PATH"
                    )
    return sorted(datasets.values(), key=lambda dataset: dataset.is_training)


def _resolve_source_options(datasets: Sequence[RequiredDataset], sources: Sequence[str]) -> dict[Path, str]:
    """The sources that --source gives, by the folder of their set. A set also has the name of its repository."""
    names = [dataset.folder.name for dataset in datasets]
    repositories = [Path(dataset.source).name for dataset in datasets]
    paths_by_name = {}
    folders = []
    for source in sources:
        name, is_pair, path = source.partition("=")
        if parse_user_path(source, "--source").is_dir():
            folders.append(parse_user_path(source, "--source"))
        elif not is_pair:
            raise ConfigError(f"--source {source} is no folder: for one set, write --source SET=PATH")
        elif name not in names and repositories.count(name) == 1:
            paths_by_name[names[repositories.index(name)]] = path
        elif name not in names:
            raise ConfigError(
                f"--source {source}: no set {name!r}{did_you_mean(name, names)}; the sweep has {', '.join(names)}"
            )
        else:
            paths_by_name[name] = path
    by_folder = {
        dataset.folder: paths_by_name.get(dataset.folder.name) or _find_local_copy(folders, dataset)
        for dataset in datasets
    }
    return {folder: source for folder, source in by_folder.items() if source}


def _find_local_copy(folders: Sequence[Path], dataset: RequiredDataset) -> str | None:
    """The file or folder that is named like the set or its repository, perhaps with the split: gsm8k_test.jsonl."""
    names = {
        _normalize_name(name) for name in (dataset.folder.name, dataset.kind, Path(dataset.source).name, dataset.source)
    }
    names |= {name + _normalize_name(dataset.split) for name in names}
    entries = [entry for folder in folders for entry in sorted(folder.iterdir()) if read_manifest(entry) is None]
    matches = [entry for entry in entries if _normalize_name(entry.name.partition(".")[0]) in names]
    # Two versions can share a repository's name.
    other_sets = set(PUBLISHED_DATASETS) - {dataset.kind, dataset.folder.name}
    matches = [entry for entry in matches if entry.name.partition(".")[0] not in other_sets] or matches
    if len(matches) > 1:
        name = dataset.folder.name
        raise ConfigError(f"both {matches[0]} and {matches[1]} may be {name}: choose with --source {name}=PATH")
    return str(matches[0]) if matches else None


def _normalize_name(name: str) -> str:
    return re.sub(r"[\W_]", "", name).casefold()


def _describe_task_mismatch(dataset: RequiredDataset, changing: Sequence[Path]) -> str | None:
    """Why a set that is already prepared does not fit the task. `changing` are the folders that will be written."""
    split = read_prepared_split(dataset.folder)
    if split not in (None, dataset.split):
        return f"has the {split} split, but the task needs the {dataset.split} split"
    for folder in dataset.exclude:
        if folder in changing or not was_excluded(folder, dataset.folder):
            return f"was prepared without excluding {folder}"
    return None


def _describe_source_mismatch(dataset: RequiredDataset, is_given: bool) -> str | None:
    """How the source of a prepared set differs from the wanted one. `is_given`: whether --source names that one."""
    manifest = read_manifest(dataset.folder) or {}
    recorded_source = manifest.get("source", "an unknown source")
    if dataset.has_usual_source and not is_given:
        kind = find_mismatched_dataset(dataset)
        return None if kind is None else f"has {kind} from {recorded_source}, but the task needs {dataset.kind}"
    path = parse_user_path(dataset.source, "--source")
    has_same_name = path.resolve() == Path(recorded_source).resolve()
    is_same = has_same_name
    if path.exists():
        source = _open_and_check_source(dataset)
        if "source_sha256" in manifest:
            is_same = source.hash_files() == manifest["source_sha256"]
        elif has_same_name:  # earlier releases recorded no hashes
            is_same = sum(1 for _ in source.rows(source.columns[:1])) == manifest.get("counts", {}).get("read")
    if is_same:
        return None
    if has_same_name:
        return f"was prepared before {dataset.source} changed"
    return f"was prepared from {recorded_source}, not from {dataset.source}"


def _describe_option_mismatch(request: PrepareRequest) -> str | None:
    """Names an option of the command line with which the set was not prepared."""
    manifest = read_manifest(request.out) or {}
    for key, value in (("max_prompt_tokens", request.max_prompt_tokens), ("tokenizer", request.tokenizer)):
        if value not in (None, manifest.get(key)):
            return f"was prepared without --{key.replace('_', '-')} {value}"
    if request.own.settings.explicit_values not in ({}, manifest.get("column_settings")):
        return "was prepared with other settings for its columns"
    if request.test_all and not request.keep_all and manifest.get("counts", {}).get("untested"):
        return "was prepared without --test-all"
    return None


def _open_and_check_source(dataset: RequiredDataset) -> DatasetSource:
    """Opens the source. Raises `ConfigError` if it cannot be read, or lacks the columns of the set."""
    definition = get_dataset_spec(dataset.kind, NO_CUSTOM_COLUMNS)
    try:
        source = open_dataset_source(
            dataset.source, definition, dataset.split, if_any=True, has_header=dataset.settings.has_header
        )
    except ConfigError as error:
        name = dataset.folder.name
        cause = str(error).removeprefix("--source ").replace("--split", f"task.data.{name}.split")
        raise ConfigError(f"{name}: {cause}. For a local copy, add --source {name}=PATH") from error
    find_columns(dataset.kind, definition, source, CustomColumns(settings=dataset.settings))
    return source


def _build_prepare_request(dataset: RequiredDataset, options: DataOptions) -> PrepareRequest:
    request = PrepareRequest(
        name=dataset.kind,
        source=dataset.source,
        out=dataset.folder,
        split=dataset.split,
        split_if_any=True,
        exclude=dataset.exclude,
        processes=options.processes,
        allow_loss=dataset.allow_loss if options.allow_loss is None else options.allow_loss,
        test_all=options.test_all,
        own=CustomColumns(settings=dataset.settings),
    )
    if dataset.is_training:
        return replace(request, tokenizer=options.tokenizer, max_prompt_tokens=options.max_prompt_tokens)
    return replace(request, keep_all=True)


def _describe_dataset(dataset: RequiredDataset, is_new: bool) -> str:
    manifest = read_manifest(dataset.folder) or {}
    use = "training" if dataset.is_training else "held-out"
    parts = [f"{manifest.get('problems', 0):,} {use} problems", describe_split(manifest)]
    if dataset.exclude:
        parts.append(f"without the questions of {', '.join(folder.name for folder in dataset.exclude)}")
    if not is_new:
        parts.append(f"prepared before, from {manifest.get('source')}")
    return f"{dataset.folder}: {'; '.join(parts)}"
