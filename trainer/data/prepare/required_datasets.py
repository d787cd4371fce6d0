"""The prepared datasets that a task needs: their folders, sources, splits and exclusions.

`task.data` has an entry for each folder name. A folder that is named like a published dataset needs no entry.
"""

import json
import shlex
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from minrl.config import TaskConfig
from minrl.core.errors import ConfigError, MissingError, did_you_mean
from minrl.trainer.custom_code.task_loading import canonical_task_name, data_path_parameters, data_paths
from minrl.trainer.data import columns
from minrl.trainer.data.cleaning.counts import MAX_LOST_SHARE
from minrl.trainer.data.prepare.published_datasets import CUSTOM_DATASET, NO_COLUMN_OPTIONS, PUBLISHED_DATASETS
from minrl.trainer.data.prepared import read_manifest

DATA_ENTRY_KEYS: Mapping[str, tuple[type | tuple[type, ...], str]] = {  # key: its type, and how to describe that
    "set": (str, "the name of a published set, or own"),
    "source": (str, "a path or a name on the Hub"),
    "split": (str, "a name such as test"),
    "exclude": (list, "a list of sets, such as [math500]"),
    "allow_loss": ((int, float), "a share between 0 and 1"),
}


@dataclass(frozen=True)
class RequiredDataset:
    """A set to prepare in `folder`. `kind` is the name of a published set, or own."""

    folder: Path
    kind: str
    source: str
    split: str
    allow_loss: float
    exclude: tuple[Path, ...] = ()
    is_training: bool = False
    settings: columns.ColumnSettings = NO_COLUMN_OPTIONS

    @property
    def has_usual_source(self) -> bool:
        """Whether the source is where the set is published. A local copy can then stand in for it."""
        return self.kind in PUBLISHED_DATASETS and self.source == PUBLISHED_DATASETS[self.kind].hub

    @property
    def command(self) -> str:
        """The command that prepares only this set."""
        words = ["minrl", "data", "prepare", self.kind, "--source", self.source, "--split", self.split]
        words += ["--out", str(self.folder)]
        for folder in self.exclude:
            words += ["--exclude", str(folder)]
        if self.allow_loss != MAX_LOST_SHARE:
            words += ["--allow-loss", f"{self.allow_loss:g}"]
        for key, value in self.settings.explicit_values.items():
            if key == "question" and self.settings.question_file:
                words += [NO_COLUMN_OPTIONS.name("question_file"), self.settings.question_file]
                continue
            words += [NO_COLUMN_OPTIONS.name(key), json.dumps(value) if isinstance(value, list) else str(value)]
        return shlex.join(words)


def list_required_datasets(task: TaskConfig) -> list[RequiredDataset]:
    """The task's datasets whose source is known, in the order in which to prepare them.

    The training set excludes all held-out sets, and those that its entry in `task.data` names. Raises `ConfigError` for
    an invalid entry.
    """
    for name, entry in task.data.items():
        _check_data_entry(name, entry)
    held_out = list(_dataset_paths(task, "eval").values())
    training = []
    for folder in _dataset_paths(task, "train").values():
        dataset = _find_required_dataset(task, folder, "train")
        if dataset is None:
            continue
        for name in task.data.get(folder.name, {}).get("exclude", ()):
            if name not in _dataset_paths(task, "eval") and name not in [path.name for path in held_out]:
                held_out.append(folder.with_name(name))
        training.append(replace(dataset, exclude=tuple(held_out), is_training=True))
    sets = [dataset for folder in held_out if (dataset := _find_required_dataset(task, folder, "test"))] + training
    return sets


def count_published_heldout(task: TaskConfig) -> int | None:
    """The number of held-out problems by the published sizes of their sets; None if one is unknown."""
    total = 0
    for folder in _dataset_paths(task, "eval").values():
        dataset = _find_required_dataset(task, folder, "test")
        if dataset is None or dataset.kind == CUSTOM_DATASET or not PUBLISHED_DATASETS[dataset.kind].sizes:
            return None
        spec = PUBLISHED_DATASETS[dataset.kind]
        total += spec.splits.get(dataset.split) or spec.sizes[0]
    return total or None


def require_prepared_datasets(task: TaskConfig) -> None:
    """Raises `MissingError`, with all commands in order, if sets that the task reads are not prepared yet."""
    missing = [dataset for dataset in list_required_datasets(task) if not dataset.folder.exists()]
    used_folders = {*_dataset_paths(task, "train").values(), *_dataset_paths(task, "eval").values()}
    if any(dataset.folder in used_folders for dataset in missing):
        folders = ", ".join(str(dataset.folder) for dataset in missing)
        commands = " && ".join(dataset.command for dataset in missing)
        raise MissingError(f"there is no {folders}: run `minrl data prepare` with the sweep file, or `{commands}`")


def check_splits(task: TaskConfig) -> list[str]:
    """Raises `ConfigError` for a prepared set of another split than the task states.

    If it states none, returns a note for a training split that is held out, or a test split that is trained on.
    """
    notes = []
    for parameter, unusual, use in (("eval", "train", "held out"), ("train", "test", "trained on")):
        for name, folder in _dataset_paths(task, parameter).items():
            split = read_prepared_split(folder)
            if split is None:
                continue
            key = folder.name if folder.name in task.data else name
            expected = task.data.get(key, {}).get("split")
            if expected is not None and expected != split:
                raise ConfigError(
                    f"{folder} has the {split} split, but the task needs the {expected} split: prepare it again with "
                    f"--split {expected}, or set task.data.{key}.split={split} if you mean it"
                )
            if expected is None and split == unusual:
                notes.append(f"{folder} has the {split} split of its dataset, and is {use}")
    return notes


def check_sources(task: TaskConfig) -> list[str]:
    """Returns a note for each prepared folder that has another published set or source than the task states."""
    notes = []
    for dataset in list_required_datasets(task):
        manifest = read_manifest(dataset.folder) or {}
        source = manifest.get("source")
        if source is None or Path(source).resolve() == Path(dataset.source).expanduser().resolve():
            continue
        if find_mismatched_dataset(dataset) or not dataset.has_usual_source:
            notes.append(
                f"{dataset.folder} has {manifest.get('set')} from {source}, but the task names {dataset.kind} from "
                f"{dataset.source}: prepare it again, or set task.data.{dataset.folder.name}.source={source}"
            )
    return notes


def find_mismatched_dataset(dataset: RequiredDataset) -> str | None:
    """The published set in the folder, if it is not the published set that is needed."""
    kind: str = (read_manifest(dataset.folder) or {}).get("set", CUSTOM_DATASET)
    return None if kind == dataset.kind or CUSTOM_DATASET in (kind, dataset.kind) else kind


def read_prepared_split(folder: Path) -> str | None:
    """The split of a prepared set. None if it is unknown, or if the set is published with only one."""
    manifest = read_manifest(folder) or {}
    split: str | None = manifest.get("split")
    spec = PUBLISHED_DATASETS.get(manifest.get("set", CUSTOM_DATASET))
    if spec is None:
        return split
    if not spec.splits:
        return None
    return split or spec.find_split_by_size(manifest.get("counts", {}).get("read", 0))


def _dataset_paths(task: TaskConfig, parameter: str) -> dict[str, Path]:
    """An evaluation names one of its benchmarks as the training set, too. That is no dataset to train on."""
    paths = data_paths(task, parameter) if parameter in data_path_parameters(task.name) else {}
    held_out = () if parameter == "eval" else _dataset_paths(task, "eval").values()
    return {name: path for name, path in paths.items() if path not in held_out}


def _find_required_dataset(task: TaskConfig, folder: Path, default_split: str) -> RequiredDataset | None:
    entry = task.data.get(folder.name, {})
    kind = entry.get("set", folder.name)
    allow_loss = entry.get("allow_loss", MAX_LOST_SHARE)
    if folder.is_file():
        return None
    if kind in PUBLISHED_DATASETS:
        spec = PUBLISHED_DATASETS[kind]
        split = default_split if spec.splits else spec.split
        return RequiredDataset(folder, kind, entry.get("source", spec.hub), entry.get("split", split), allow_loss)
    if "source" in entry:
        split = entry.get("split", default_split)
        return RequiredDataset(
            folder, CUSTOM_DATASET, entry["source"], split, allow_loss, settings=_find_column_settings(task, folder)
        )
    return None


def _find_column_settings(task: TaskConfig, folder: Path) -> columns.ColumnSettings:
    """The task's settings for the columns of a source. Those of other tasks than math refer to the prepared set."""
    if canonical_task_name(task.name) != "math":
        return NO_COLUMN_OPTIONS
    values: dict[str, Any] = {key: task.params.get(key) for key in columns.COLUMN_SETTING_KEYS}
    shared = columns.ColumnSettings(**values).with_question_file(task.params.get("question_file"))
    held_out = _dataset_paths(task, "eval")
    name = next((name for name, path in held_out.items() if path == folder), columns.TRAIN_SET_NAME)
    return columns.assign_column_settings(shared, task.params.get("columns"), held_out)[name]


def _check_data_entry(name: str, entry: Any) -> None:
    setting = f"task.data.{name}"
    if not isinstance(entry, Mapping):
        raise ConfigError(f"{setting} must have keys, as in {setting}.source={entry}")
    for key, value in entry.items():
        if key not in DATA_ENTRY_KEYS:
            raise ConfigError(
                f"unknown key '{setting}.{key}'{did_you_mean(key, list(DATA_ENTRY_KEYS))}; known: "
                f"{', '.join(DATA_ENTRY_KEYS)}"
            )
        kind, meaning = DATA_ENTRY_KEYS[key]
        if not isinstance(value, kind) or not _is_valid_entry_value(key, value):
            raise ConfigError(f"{setting}.{key}={value} must be {meaning}")


def _is_valid_entry_value(key: str, value: Any) -> bool:
    if key == "set":
        return value == CUSTOM_DATASET or value in PUBLISHED_DATASETS
    if key == "exclude":
        return all(isinstance(name, str) and name and Path(name).name == name for name in value)
    if key == "allow_loss":
        return bool(0 <= value <= 1)
    return True
