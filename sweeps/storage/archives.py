"""Implements --reuse: restores finished trials from an archive of `minrl export`, so that they are not trained again.

A restored trial has the archive's metrics, evaluations and samples. It has no weights, so it cannot be evaluated again
or trained further.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import read_archive, read_extra_table
from minrl.analysis.runs.frames import SYSTEM_TEXT, as_written
from minrl.analysis.runs.samples import AVERAGED, FINAL, SAMPLES, SOLVED
from minrl.analysis.runs.source import split_archive
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.files import FORMAT
from minrl.sweeps.planning.trials import Trial
from minrl.sweeps.storage.sharing import HALF_COPIED
from minrl.trainer.config.compose import flatten, to_dict
from minrl.trainer.evaluation.size import Size
from minrl.trainer.record.directory import (
    BASE_WEIGHTS,
    HELDOUT,
    MODEL_CONTENTS,
    PROGRAM,
    RESTORED,
    MetricLine,
    State,
    Status,
    TrialRecord,
)
from minrl.trainer.record.identity import program_code
from minrl.trainer.record.reevaluation import write_metrics
from minrl.trainer.record.results import computed_otherwise
from minrl.trainer.record.sums import write_sums

# A trial's id does not depend on these, but its results do.
LENGTH_AND_EVALUATION = ("trainer.steps", "evaluation.every", "evaluation.final_k", "evaluation.final_problems")
# Entries of environment.json. An archive has them once for each combination of `_CODE_AND_HARDWARE`.
_MACHINE = ("python", "versions", "platform", "cpu", "cores", "gpus")
_CODE_AND_HARDWARE = ("git_commit", "code_hash", "hardware")


@dataclass(frozen=True)
class Archived:
    """A finished trial in an archive. `row` is its row of the run table."""

    runs: Runs
    row: Mapping[Any, Any]


def archived_trials(archives: Sequence[str], trials: Sequence[Trial]) -> dict[str, Archived]:
    """The finished trials of these archives that have the results of `trials`, by trial id.

    Raises `ConfigError` if an archive cannot be read.
    """
    wanted = {trial.identity.trial_id: trial for trial in trials}
    found: dict[str, Archived] = {}
    for given in archives:
        path, sweep = split_archive(given)
        if path is None:
            raise ConfigError(f"--reuse {given!r} must be an archive that `minrl export` wrote, such as {given}.zip")
        for runs in read_archive(path, sweep):
            for row in runs.runs[runs.runs["trial_id"].isin(wanted)].to_dict("records"):
                if _has_results_of(row, wanted[row["trial_id"]]):
                    found.setdefault(row["trial_id"], Archived(runs, row))
    return found


def _has_results_of(row: Mapping[Any, Any], trial: Trial) -> bool:
    if row["state"] not in keys.ENDED:
        return False
    if trial.config.program.command is not None:  # minrl's version and settings do not affect a custom trainer
        return True
    settings = flatten(trial.config)
    same = all(as_written(row.get(key)) == as_written(settings[key]) for key in LENGTH_AND_EVALUATION)
    power = row.get("evaluation.average_power")  # a trial without an average is compared by its last policy
    same = same and (pd.isna(power) or power == trial.config.evaluation.average_power)
    return same and computed_otherwise(row, to_dict(trial.config)) is None


def restore(found: Mapping[str, Archived], trials: Sequence[Trial], sweep_dir: Path) -> dict[str, str]:
    """Writes the folders of those `trials` that are in `found`. Returns the name of the archive for each trial id.

    Trials that the sweep has already started are not replaced. They resume.
    """
    tables: dict[tuple[str, str], dict[str, pa.Table | None]] = {}
    restored = {}
    for trial in trials:
        archived = found.get(trial.identity.trial_id)
        target = sweep_dir / trial.directory
        if archived is None or TrialRecord(target).exists:
            continue
        where = archived.runs.source, archived.runs.sweep
        if where not in tables:
            tables[where] = {kind: read_extra_table(*where, kind) for kind in (SOLVED, FINAL, AVERAGED, SAMPLES)}
        half = sweep_dir / f"{HALF_COPIED}.{target.name}"
        shutil.rmtree(half, ignore_errors=True)
        _write(TrialRecord(half), trial, archived, tables[where])
        shutil.rmtree(target, ignore_errors=True)  # at most the log of a process that was waiting for its base model
        half.rename(target)
        restored[trial.identity.trial_id] = Path(archived.runs.source).name
    return restored


def _write(record: TrialRecord, trial: Trial, archived: Archived, tables: Mapping[str, pa.Table | None]) -> None:
    by_step = {kind: _by_step(table, archived.row["run_id"]) for kind, table in tables.items()}
    record.create(trial.config, trial.identity, _environment(archived, trial, by_step[SOLVED]))
    for kind, steps in by_step.items():
        for step, table in steps.items():
            (record.path / kind).mkdir(exist_ok=True)
            rows = table if kind == SAMPLES else table.drop_columns(["step"])
            pq.write_table(rows, record.path / kind / f"step_{step}.parquet", write_page_checksum=True)
    metrics = archived.runs.metrics
    points = metrics[metrics["run_id"] == archived.row["run_id"]]
    is_final = points["key"].astype(str).str.startswith(keys.AFTER_TRAINING) & bool(by_step[FINAL])
    lines = _lines(points[~is_final])
    record.replace_metrics(_without_gaps(lines))
    for line in _lines(points[is_final]):
        responses = by_step[FINAL][line.step]["responses"][0].as_py()
        write_metrics(record, line, Size(responses, trial.config.evaluation.final_problems).plain())
    write_sums(record.path, record.kept_files())
    record.write_status(_status(archived.row, trial, lines))


def _by_step(table: pa.Table | None, run_id: str) -> dict[int, pa.Table]:
    """The rows of one run, without the parts of scores that only other runs have."""
    if table is None:
        return {}
    rows = table.filter(pc.field("run_id") == run_id)
    others = [name for name in rows.column_names if name.startswith(keys.PART) and rows[name].null_count == len(rows)]
    rows = rows.drop_columns(["run_id", *others])
    return {step: rows.filter(pc.field("step") == step) for step in rows["step"].unique().to_pylist()}


def _lines(points: pd.DataFrame) -> list[MetricLine]:
    return [
        MetricLine(
            int(of["step"].iloc[0]),
            round(of["timestamp"].max().timestamp() * 1000),
            dict(zip(of["key"], of["value"], strict=True)),
        )
        for _, of in points.groupby("step")
    ]


def _without_gaps(lines: Sequence[MetricLine]) -> list[MetricLine]:
    """Adds empty lines for steps without metrics, because a finished trial must have a line for every step."""
    filled: list[MetricLine] = []
    for line in lines:
        filled += [*(MetricLine(step, line.timestamp_ms, {}) for step in range(len(filled), line.step)), line]
    return filled


def _environment(archived: Archived, trial: Trial, solved: Mapping[int, pa.Table]) -> dict[str, Any]:
    """The content of environment.json: where the trial was trained, not where it is restored."""
    row = {name: value for name, value in archived.row.items() if not pd.isna(value)}
    machine: Mapping[str, Any] = next(
        (each for each in archived.runs.environments if all(each.get(k) == row.get(k) for k in _CODE_AND_HARDWARE)), {}
    )
    program = trial.config.program
    content = {
        **{name: machine.get(name) for name in _MACHINE},
        **{name: row.get(name) for name in (*_CODE_AND_HARDWARE, "git_dirty", SYSTEM_TEXT)},
        MODEL_CONTENTS: row.get(keys.PARAM_CONTENTS),
        BASE_WEIGHTS: row.get(keys.PARAM_BASE_WEIGHTS),
        HELDOUT: next(map(len, solved.values()), None),
        PROGRAM: program_code(program) if program.command is not None else None,
        "format": FORMAT,
        RESTORED: Path(archived.runs.source).name,
    }
    return {name: value for name, value in content.items() if value is not None}


def _status(row: Mapping[Any, Any], trial: Trial, lines: Sequence[MetricLine]) -> Status:
    started_at = row["started"].timestamp()
    step = lines[-1].step if lines else 0
    reason = row["finish_reason"]
    return Status(
        state=State(row["state"]),
        step=step,
        steps=trial.config.trainer.steps if trial.config.program.command is None else step,
        started_at=started_at,
        updated_at=lines[-1].timestamp_ms / 1000 if lines else started_at,
        pid=0,
        host="",
        reason=None if pd.isna(reason) or reason == row["state"] else reason,
        metrics={key: value for line in lines for key, value in line.metrics.items() if pd.notna(value)},
    )
