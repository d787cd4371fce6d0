"""Turns the name of a published benchmark, or the path of a file, into the settings of an evaluation."""

import re
from collections.abc import Sequence
from pathlib import PurePath

from minrl.core.errors import ConfigError, did_you_mean
from minrl.sweeps.grid.overrides import format_override_value

DATA_FOLDER = "data"  # where `minrl data prepare` puts the datasets of a sweep
_FILE_NAMES = ("test", "dev", "validation", "valid", "val", "train", "problems")  # which say nothing without a folder


def is_benchmark(item: str) -> bool:
    """Whether an item of an evaluation names a benchmark, and is no setting."""
    return "=" not in item and not re.fullmatch(r"~\w+(\.\w+)*", item)


def name_benchmark(item: str) -> str:
    """``gpqa`` for ``files/gpqa.csv`` and for ``gpqa/test.jsonl``."""
    path = PurePath(item)
    name = PurePath(path.name.removesuffix(".gz")).stem
    if name in _FILE_NAMES and path.parent.name not in ("", "..", DATA_FOLDER):
        name = path.parent.name
    return re.sub(r"[^A-Za-z0-9_-]+", "_", name).strip("_-") or "benchmark"


def expand_benchmarks(items: Sequence[str]) -> tuple[str, ...]:
    """The settings, with those that each name or path stands for in its place.

    Raises `ConfigError` for an unknown name, and for two benchmarks with one name.
    """
    names = [name_benchmark(item) for item in items if is_benchmark(item)]
    if repeated := next((name for name in names if names.count(name) > 1), None):
        raise ConfigError(f"two benchmarks are called {repeated}: give each its own line and name under evaluations")
    return tuple(setting for item in items for setting in (_list_settings(item) if is_benchmark(item) else [item]))


def _list_settings(item: str) -> list[str]:
    from minrl.trainer.data.prepare.published_datasets import PUBLISHED_DATASETS  # only here, because it brings pyarrow

    key = f"task.params.eval.{name_benchmark(item)}"
    known = [name for name, spec in PUBLISHED_DATASETS.items() if not spec.splits or "test" in spec.splits]
    if item not in known:
        if "/" not in item and "." not in item:
            raise ConfigError(
                f"unknown benchmark {item!r}{did_you_mean(item, known)}: write the path of a file, ./{item} for a "
                f"folder, or one of {', '.join(known)}"
            )
        if item.partition(".")[0] in ("task", "evaluation", "rollout", "engine") and "/" not in item:
            raise ConfigError(f"{item} has no value: write {item}=VALUE, or ./{item} for a file")
        return [f"{key}={format_override_value(item)}"]
    spec = PUBLISHED_DATASETS[item]
    if not spec.splits or spec.split == "test":
        return [f"{key}={DATA_FOLDER}/{item}"]
    folder = f"{item}_test"  # the folder with the plain name may have the training split
    return [f"{key}={DATA_FOLDER}/{folder}", f"task.data.{folder}.set={item}", f"task.data.{folder}.split=test"]
