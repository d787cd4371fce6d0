"""Reads W&B's run files. An offline run is stored completely in ``run-<id>.wandb``."""

import json
import struct
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np

from minrl.analysis.imports import LoggedRun, MetricCollector, StepSeries, sort_and_deduplicate
from minrl.analysis.imports.formats.json_rows import JsonRow
from minrl.analysis.imports.formats.settings import flatten_settings
from minrl.core.errors import ConfigError
from minrl.core.limits import MAX_NESTING, parse_json

FILE_GLOB = "*.wandb"
# Counters of training steps. W&B's own step counts calls of `log`, and a training step may have several.
STEP_COUNTERS = ("train/global_step", "training/global_step", "eval/global_step", "global_step", "trainer/global_step")
_PLAIN_STEP = "step"  # prime-rl's counter. Other scripts may mean something else, so most rows must have it.
_WANDB_STEP = "_step"
_TIMING_PREFIX = "profiling/"  # TRL logs them for each micro-batch
_BLOCK_BYTES, _HEADER_BYTES = 32_768, 7  # bytes, in LevelDB's log format, which W&B uses
_MAGIC = b":W&B"
_WHOLE, _FIRST, _MIDDLE, _LAST = 1, 2, 3, 4  # which part of a record a chunk holds


def read_wandb_file(file: Path, step: str | None = None) -> LoggedRun:
    """The run in this file. If the file was cut off, it has the steps up to there.

    step: the metric that counts steps. Raises `ConfigError` if the run lacks it, and for a corrupted file.
    """
    from google.protobuf.message import DecodeError  # only here, because other formats do not need protobuf

    from minrl.analysis.imports.formats.protobuf_messages import get_wandb_record_class

    rows: list[JsonRow] = []
    config: dict[str, Any] = {}
    name, run_id, group, started = file.stem, file.stem, "", 0
    record_class = get_wandb_record_class()
    try:
        for content in _iter_records(file.read_bytes()):
            record = record_class.FromString(content)
            if record.HasField("run"):
                run = record.run
                run_id, group = run.run_id.decode(), run.run_group.decode()
                name = run.display_name.decode() or run_id
                started = 1000 * run.start_time.seconds
                config |= _decode_items(run.config.update)
            elif record.HasField("config"):
                config |= _decode_items(record.config.update)
            elif record.HasField("history"):
                rows.append({_WANDB_STEP: record.history.step.num} | _decode_items(record.history.item))
    except (ConfigError, DecodeError, ValueError) as error:
        raise ConfigError(f"{file} cannot be read as a run file of W&B: {error}") from error
    metrics, repeated = collect_wandb_history(rows, step, str(file)).build_metrics()
    config.pop("_wandb", None)
    tags = {"group": group, "run_id": run_id}
    return LoggedRun(name, str(file), flatten_settings(config), metrics, started, repeated, tags)


def _iter_records(content: bytes) -> Iterator[bytes]:
    """The complete records of a W&B file. Raises `ConfigError` for other files."""
    if not content.startswith(_MAGIC):
        raise ConfigError("it is not a W&B run file")
    offset, parts = len(_MAGIC) + 3, bytearray()
    while offset + _HEADER_BYTES <= len(content):
        remaining = _BLOCK_BYTES - offset % _BLOCK_BYTES
        if remaining < _HEADER_BYTES:
            offset += remaining
            continue
        _, size, kind = struct.unpack_from("<IHB", content, offset)
        start = offset + _HEADER_BYTES
        if start + size > len(content):
            return
        offset = start + size
        if kind in (_WHOLE, _FIRST):
            parts.clear()
        if kind in (_WHOLE, _FIRST, _MIDDLE, _LAST):
            parts += content[start:offset]
        if kind in (_WHOLE, _LAST):
            yield bytes(parts)


def merge_resumed_runs(runs: Sequence[LoggedRun]) -> list[LoggedRun]:
    """Joins the files of a resumed run, which has one file for each start. For repeated steps, the newest counts."""
    by_id: dict[str, LoggedRun] = {}
    for run in sorted(runs, key=lambda run: run.started_ms):
        earlier = by_id.get(run.tags["run_id"])
        if earlier is not None:
            combined = {key: _concat_metric(key, earlier, run) for key in earlier.metrics | run.metrics}
            metrics, repeated = sort_and_deduplicate(combined, is_log=True)
            settings = earlier.settings | run.settings
            repeated = max(earlier.repeated, run.repeated, repeated)
            run = replace(run, settings=settings, metrics=metrics, repeated=repeated)
        by_id[run.tags["run_id"]] = run
    return list(by_id.values())


def _concat_metric(key: str, *runs: LoggedRun) -> StepSeries:
    parts = [run.metrics[key] for run in runs if key in run.metrics]
    steps, values = (np.concatenate(column) for column in zip(*parts, strict=True))
    return steps, values


def collect_wandb_history(rows: Sequence[JsonRow], step: str | None, source: str) -> MetricCollector:
    """The history of a run by training step. Sizes of tables and images are left out.

    A row without the run's counter belongs to the latest step, or to step 0. A step may have many such rows, and many
    of TRL's timings. Their mean counts.
    """
    counters = _detect_step_counters(rows) if step is None else (_require_step_counter(rows, step, source),)
    log, latest = MetricCollector(), 0
    pending: dict[str, list[float]] = defaultdict(list)

    def flush_means() -> None:
        if pending:
            log.add_row(latest, {key: sum(values) / len(values) for key, values in pending.items()})
            pending.clear()

    skipped = {*STEP_COUNTERS, *counters}
    for row in rows:
        row_step = _get_row_step(row, counters)
        if row_step is not None and row_step != latest:
            flush_means()
            latest = row_step
        media = tuple(key.removesuffix("_type") for key in row if key.endswith("._type"))
        names = [key for key in row if key[0] != "_" and key not in skipped and not key.startswith(media)]
        metrics = {key: row[key] for key in names}
        if row_step is None or all(key.startswith(_TIMING_PREFIX) for key in metrics):
            for key, value in metrics.items():
                if isinstance(value, int | float):
                    pending[key].append(value)
        else:
            log.add_row(latest, metrics)
    flush_means()
    return log


def _detect_step_counters(rows: Sequence[JsonRow]) -> tuple[str, ...]:
    """The names under which the run counts its steps. OpenRLHF has one for training and one for evaluations."""
    names = tuple(name for name in STEP_COUNTERS if any(name in row for row in rows))
    if not names and 2 * sum(_is_whole_number(row.get(_PLAIN_STEP)) for row in rows) > len(rows):
        names = (_PLAIN_STEP,)
    if not names and all(key.startswith(("_", _TIMING_PREFIX)) for row in rows for key in row):
        return ()  # TRL ended before it logged a step
    # verl passes its step to W&B, whose counter is then also right in rows without verl's.
    is_passed = all(_get_row_step(row, names) in (None, row.get(_WANDB_STEP)) for row in rows)
    return (*names, _WANDB_STEP) if is_passed else names


def _require_step_counter(rows: Sequence[JsonRow], step: str, source: str) -> str:
    """The counter that the user has named. Raises `ConfigError` unless it has whole numbers."""
    rows_with_step = [row for row in rows if row.get(step) is not None]
    if rows and not (rows_with_step and all(_get_row_step(row, (step,)) == row[step] for row in rows_with_step)):
        logged = [name for name in (*STEP_COUNTERS, _PLAIN_STEP, _WANDB_STEP) if any(name in row for row in rows)]
        raise ConfigError(f"{source} has no whole numbers for --step {step!r}: choose one of {', '.join(logged)}")
    return step


def _is_whole_number(value: object) -> bool:
    return isinstance(value, int | float) and abs(value) < 2**63 and value == int(value)


def _get_row_step(row: JsonRow, counters: Sequence[str]) -> int | None:
    return next((int(row[name]) for name in counters if _is_whole_number(row.get(name))), None)


def _decode_items(items: Iterable[Any]) -> dict[str, Any]:
    values = {}
    for item in items:
        key = ".".join(part.decode() for part in item.nested_key) or item.key.decode()
        if key:
            text = item.value_json
            values[key] = parse_json(text) if len(text) > MAX_NESTING else json.loads(text)  # most are single numbers
    return values
