"""Reads W&B's run files. An offline run is stored completely in ``run-<id>.wandb``."""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
from google.protobuf.message import DecodeError

from analysis.imports import Log, LoggedRun, Series, ordered
from analysis.imports.messages import wandb_record
from analysis.imports.records import wandb_records
from analysis.imports.settings import flat
from trainer.errors import ConfigError

PATTERN = "*.wandb"
# Counters of training steps. W&B's own step counts calls of `log`, and a training step may have several.
COUNTERS = ("train/global_step", "training/global_step", "eval/global_step", "global_step", "trainer/global_step")


def read_wandb(file: Path) -> LoggedRun:
    """The run in this file. If the file was cut off, it has the steps up to there.

    Raises `ConfigError` for a corrupted file.
    """
    log = Log()
    config: dict[str, Any] = {}
    name, run_id, group, started = file.stem, file.stem, "", 0
    kind = wandb_record()
    try:
        for content in wandb_records(file.read_bytes()):
            record = kind.FromString(content)
            if record.HasField("run"):
                run = record.run
                run_id, group = run.run_id.decode(), run.run_group.decode()
                name, started = run.display_name.decode() or run_id, 1000 * run.start_time.seconds
                config |= _items(run.config.update)
            elif record.HasField("config"):
                config |= _items(record.config.update)
            elif record.HasField("history"):
                add_row(log, _items(record.history.item), record.history.step.num)
    except (ConfigError, DecodeError, ValueError) as error:
        raise ConfigError(f"{file} cannot be read as a run file of W&B: {error}") from error
    metrics, repeated = log.metrics()
    config.pop("_wandb", None)
    tags = {"group": group, "run_id": run_id}
    return LoggedRun(name, str(file), flat(config), metrics, started, repeated, tags)


def joined(runs: Sequence[LoggedRun]) -> list[LoggedRun]:
    """Joins the files of a resumed run, which has one file for each start. For repeated steps, the newest counts."""
    found: dict[str, LoggedRun] = {}
    for run in sorted(runs, key=lambda run: run.started_ms):
        before = found.get(run.tags["run_id"])
        if before is not None:
            both = {key: _after(before.metrics.get(key), run.metrics.get(key)) for key in before.metrics | run.metrics}
            metrics, repeated = ordered(both, is_log=True)
            settings = before.settings | run.settings
            run = replace(
                run, settings=settings, metrics=metrics, repeated=max(before.repeated, run.repeated, repeated)
            )
        found[run.tags["run_id"]] = run
    return list(found.values())


def _after(first: Series | None, second: Series | None) -> Series:
    parts = [series for series in (first, second) if series is not None]
    steps, values = (np.concatenate(column) for column in zip(*parts, strict=True))
    return steps, values


def add_row(log: Log, row: dict[str, Any], step: int) -> None:
    """Adds a row of a run's history, at the training step that it contains. Sizes of tables and images are left out."""
    counted = next((row[name] for name in COUNTERS if isinstance(row.get(name), int | float)), row.get("_step", step))
    media = tuple(key.removesuffix("_type") for key in row if key.endswith("._type"))
    metrics = {key: value for key, value in row.items() if key[0] != "_" and not key.startswith(media)}
    log.add_row(int(counted), {key: value for key, value in metrics.items() if key not in COUNTERS})


def _items(items: Iterable[Any]) -> dict[str, Any]:
    found = {}
    for item in items:
        key = ".".join(part.decode() for part in item.nested_key) or item.key.decode()
        if key:
            found[key] = json.loads(item.value_json)
    return found
