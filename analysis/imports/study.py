"""Converts logged runs to minrl's data frames, which all commands on results read."""

import json
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any

import numpy as np
import pandas as pd
import pyarrow as pa

from minrl.analysis.imports import LoggedRun
from minrl.analysis.imports.pieces import ImportDoubt
from minrl.analysis.imports.scores import LoggedProblemScores, build_problems_table
from minrl.analysis.runs import UNTRAINED_SUFFIX, Runs
from minrl.analysis.runs.frames import build_metric_table, build_run_table
from minrl.analysis.runs.replicates import BASE_SEED
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.history import MetricHistory, concat_histories
from minrl.core import keys
from minrl.records.imported import ImportMetadata

IMPORTED_RUN_STATES = ("done", "diverged", "failed", "interrupted")


@dataclass(frozen=True)
class StudyCell:
    """A run at its place in the study's grid of variants, seeds and axes.

    is_reference: it has one result, which applies to every seed and step, as that of the untrained model does.
    is_alone: every variant has one run, so messages need not name seeds.
    problems: for each metric that is a mean over problems, their ids.
    has_seed: the files record its seed. Otherwise `seed` only numbers the run.
    scores: for each metric that is a mean over problems, the result on each problem by step.
    """

    run: LoggedRun
    variant: str
    seed: int
    axes: Mapping[str, str]
    state: str = "done"
    is_reference: bool = False
    is_alone: bool = False
    problems: Mapping[str, frozenset[str]] = field(default_factory=dict)
    has_seed: bool = True
    scores: Mapping[str, Mapping[int, LoggedProblemScores]] = field(default_factory=dict)

    @property
    def point(self) -> str:
        """The name of the grid cell: ``grpo, lr=1e-6``."""
        return ", ".join([self.variant, *(f"{name}={value}" for name, value in self.axes.items())])

    @property
    def label(self) -> str:
        """``grpo, seed 0``, for messages."""
        return f"{self.point}, seed {self.seed}"

    @property
    def run_id(self) -> str:
        if self.is_reference:
            return self.label + UNTRAINED_SUFFIX
        return self.label


@dataclass(frozen=True)
class ImportedStudy:
    """A study before it is written: its run table, and the logged values of each run.

    names: minrl's name for each metric that has one, by the tool's name.
    """

    name: str
    cells: Sequence[StudyCell]
    names: Mapping[str, str]
    table: pd.DataFrame
    axes: tuple[str, ...]
    metadata: ImportMetadata

    def iter_histories(self) -> Iterator[MetricHistory]:
        """The logged values of each run, in the order of the table."""
        by_id = {cell.run_id: cell for cell in self.cells}
        for run_id in self.table["run_id"]:
            yield _to_metric_history(run_id, by_id[run_id].run, self.names)

    def problems(self) -> pa.Table | None:
        """The results on each problem, as `analysis.runs.problems` describes them. None if the files have none."""
        return _collect_problem_scores(self.cells, self.names)

    def runs(self) -> Runs:
        """The study as `Runs`, in memory."""
        history = concat_histories(list(self.iter_histories()))
        names = tuple(dict.fromkeys(self.table["point"]))
        metrics = build_metric_table(history, self.table, self.axes)
        # Without their metrics, so that these are not kept in memory twice.
        cells = [replace(cell, run=replace(cell.run, metrics={})) for cell in self.cells if cell.scores]
        problems, source = partial(_collect_problem_scores, cells, self.names), self.cells[0].run.source
        return Runs(
            self.name, self.table, metrics, self.axes, names, source=source, problems=problems, imported=self.metadata
        )


def build_imported_study(
    name: str, cells: Sequence[StudyCell], settings: Sequence[str], names: Mapping[str, str], metadata: ImportMetadata
) -> ImportedStudy:
    """Builds the study. The run table keeps `settings`. metadata: what else every command must know."""
    table, axes = build_run_table([_to_stored_run(name, cell, settings) for cell in cells])
    if numbered := sorted(cell.run_id for cell in cells if not cell.has_seed and not cell.is_reference):
        metadata = {**metadata, "without_seed": numbered}
    return ImportedStudy(name, cells, names, table, axes, {"names": dict(names), **metadata})


def _collect_problem_scores(cells: Sequence[StudyCell], names: Mapping[str, str]) -> pa.Table | None:
    return build_problems_table(
        (cell.run_id, names.get(key, key), step, scores)
        for cell in cells
        for key, by_step in cell.scores.items()
        for step, scores in sorted(by_step.items())
    )


def _to_stored_run(name: str, cell: StudyCell, settings: Sequence[str]) -> StoredRun:
    tags = {
        keys.TAG_SWEEP: name,
        keys.TAG_VARIANT: cell.variant,
        keys.TAG_SEED: str(cell.seed),
        keys.TAG_AXES: json.dumps(dict(cell.axes)),
        keys.TAG_STATE: cell.state,
    }
    params = {key: cell.run.settings[key] for key in (*settings, BASE_SEED) if key in cell.run.settings}
    return StoredRun(cell.run_id, tags, params, cell.run.started_ms)


def _to_metric_history(run_id: str, run: LoggedRun, names: Mapping[str, str]) -> MetricHistory:
    metrics = sorted((names.get(key, key), series) for key, series in run.metrics.items())
    counts = [len(steps) for _, (steps, _) in metrics]
    total = sum(counts)
    return MetricHistory(
        (run_id,),
        tuple(key for key, _ in metrics),
        np.zeros(total, np.int32),
        np.repeat(np.arange(len(metrics), dtype=np.int32), counts),
        np.concatenate([np.empty(0, np.int64), *(steps for _, (steps, _) in metrics)]),
        np.concatenate([np.empty(0), *(values for _, (_, values) in metrics)]),
        np.full(total, run.started_ms, np.int64),
    )


@dataclass(frozen=True)
class ImportResult:
    """A study, and how it was read.

    lines: a few lines for the user: runs, variants, seeds, steps, the headline, skipped files and other readings.
    warnings: about this import. Those that apply to every result are in the study's metadata.
    doubts, description: after detection, its open questions, and the study file that was read; none for a server.
    """

    study: ImportedStudy
    lines: Sequence[str]
    warnings: Sequence[str]
    doubts: Sequence[ImportDoubt] = ()
    description: Mapping[str, Any] = field(default_factory=dict)
