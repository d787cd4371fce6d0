"""Implements --reuse: restores finished trials from an archive of `minrl export`, so that they are not trained again.

A restored trial has the archive's metrics, evaluations, samples and earlier ends. With the archive's weights, it can be
evaluated again. It has no checkpoint, so it cannot be trained further.
"""

import shutil
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any, cast

import pandas as pd
import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.parquet as pq

from minrl.analysis.runs.archive import read_extra_table
from minrl.analysis.runs.archive_weights import read_packed_models
from minrl.analysis.runs.earlier_ends import read_earlier_ends
from minrl.analysis.runs.evaluations import (
    HEADLINE,
    list_evaluation_folders,
    read_logged_evaluations,
)
from minrl.analysis.runs.frames import SYSTEM_TEXT
from minrl.analysis.runs.samples import AVERAGED_FOLDER, FINAL_FOLDER, RESPONSE_FOLDERS, SOLVED_FOLDER
from minrl.analysis.runs.step_tables import find_archived_table
from minrl.core import keys
from minrl.core.file_hashes import hash_json
from minrl.core.files import RUNS_FORMAT_VERSION
from minrl.records.cached_folders import ensure_cached_folder
from minrl.records.checksums import write_checksums
from minrl.records.directory import (
    ENDS_DIR,
    LifecycleState,
    MetricLine,
    TrialRecord,
    TrialStatus,
)
from minrl.records.environment import TrialEnvironment
from minrl.records.origin import write_origin
from minrl.records.reevaluation import write_final_metrics
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.storage.archived_trials import ArchivedTrial, list_read_files
from minrl.sweeps.storage.trial import BASES_DIR
from minrl.sweeps.storage.trial_reuse import STAGING_PREFIX
from minrl.trainer.evaluation.size import EvaluationSize
from minrl.trainer.recording.content_hashes import weights_hash

# Entries of environment.json. An archive has them once for each combination of `_CODE_AND_HARDWARE`.
_MACHINE_KEYS = ("python", "versions", "platform", "cpu", "cores", "gpus")
_CODE_AND_HARDWARE = ("git_commit", "code_hash", "hardware")


def restore_archived_trials(
    matches_by_id: Mapping[str, ArchivedTrial], trials: Sequence[PlannedTrial], sweep_dir: Path
) -> dict[str, str]:
    """Writes the folders of the trials that an archive has. Returns the archive's name for each trial id.

    Trials that the sweep has already started are not replaced. They resume.
    """
    read_table = cache(read_extra_table)
    restored = {}
    for trial in trials:
        archived = matches_by_id.get(trial.identity.trial_id)
        target = sweep_dir / trial.directory
        if archived is None or TrialRecord(target).exists or (target / "metrics.jsonl").exists():
            continue
        staging_dir = sweep_dir / f"{STAGING_PREFIX}.{target.name}"
        shutil.rmtree(staging_dir, ignore_errors=True)
        try:
            models = _unpack_models(archived, trial, staging_dir, sweep_dir.parent / BASES_DIR)
            for folder, version, at_end in _iter_ends(staging_dir, trial, archived):
                _write_trial_record(TrialRecord(folder), version, at_end, _read_tables(at_end, read_table), models)
        except BaseException:  # unpacked weights are large
            shutil.rmtree(staging_dir, ignore_errors=True)
            raise
        shutil.rmtree(target, ignore_errors=True)  # at most the log of a process that was waiting for its base model
        staging_dir.rename(target)
        restored[trial.identity.trial_id] = Path(archived.runs.source).name
    return restored


def _unpack_models(archived: ArchivedTrial, trial: PlannedTrial, folder: Path, bases_dir: Path) -> TrialEnvironment:
    """Unpacks the trial's models into `folder`, and its base model. Returns what its environment.json says of them."""
    if not archived.packs_models:
        return {}
    packed, run_id = read_packed_models(archived.runs), archived.row["run_id"]
    packed.unpack_trial(run_id, folder)
    if "base" not in packed.by_run[run_id]:
        return {"restored_weights": True}
    base, recorded = bases_dir / trial.base, archived.row.get(keys.PARAM_BASE_WEIGHTS)
    if base.is_dir() and isinstance(recorded, str) and weights_hash(base) != recorded:  # trained on another processor
        base = bases_dir / hash_json([trial.base, recorded])
    ensure_cached_folder(base, "the base model", partial(packed.unpack_base, run_id))
    return {"restored_weights": True, "base_id": base.name}


def _iter_ends(
    folder: Path, trial: PlannedTrial, archived: ArchivedTrial
) -> Iterator[tuple[Path, PlannedTrial, ArchivedTrial]]:
    """The trial at its last end and at each earlier one, with the folder for that."""
    yield folder, trial, archived
    for step, runs in archived.runs.cached(read_earlier_ends, partial(read_earlier_ends, archived.runs)).items():
        for row in runs.runs[runs.runs["run_id"] == archived.row["run_id"]].to_dict("records"):
            config = replace(trial.config, trainer=replace(trial.config.trainer, steps=step))
            yield (
                folder / ENDS_DIR / f"step_{step}",
                replace(trial, config=config),
                replace(archived, runs=runs, row=row),
            )


def _read_tables(
    archived: ArchivedTrial, read_table: Callable[[str, str, str], pa.Table | None]
) -> dict[str, pa.Table | None]:
    runs, run_id = archived.runs, archived.row["run_id"]
    kinds = (SOLVED_FOLDER, *list_evaluation_folders(runs, with_responses=True), *RESPONSE_FOLDERS)
    return {kind: read_table(runs.source, runs.sweep, find_archived_table(kind, runs, run_id)) for kind in kinds}


def _write_trial_record(
    record: TrialRecord,
    trial: PlannedTrial,
    archived: ArchivedTrial,
    tables: Mapping[str, pa.Table | None],
    models: TrialEnvironment,
) -> None:
    by_step = {kind: _split_run_by_step(table, archived.row["run_id"]) for kind, table in tables.items()}
    record.create(trial.config, trial.identity, _build_environment(archived, trial, by_step[SOLVED_FOLDER]) | models)
    if archived.origin is not None:
        write_origin(record, archived.origin)
    for kind, steps in by_step.items():
        for step, table in steps.items():
            (record.path / kind).mkdir(parents=True, exist_ok=True)
            rows = table if kind in RESPONSE_FOLDERS else table.drop_columns(["step"])
            pq.write_table(rows, record.path / kind / f"step_{step}.parquet", write_page_checksum=True)
    metrics = archived.runs.metrics
    metric_rows = metrics[metrics["run_id"] == archived.row["run_id"]]
    names = metric_rows["key"].astype(str)
    main = archived.results.get(HEADLINE)
    is_named = names.str.startswith(f"{keys.EVALUATIONS}/")
    is_planned = names.str.startswith(keys.PLANNED_SECTIONS) & (main is not None or bool(by_step[FINAL_FOLDER]))
    lines = _build_metric_lines(metric_rows[~(is_named | is_planned)])
    record.replace_metrics(_fill_step_gaps(lines))
    for line in _build_metric_lines(metric_rows[is_planned]):
        if main is not None:
            write_final_metrics(record, line, {"name": HEADLINE, "key": main.key} | list_read_files(main).to_request())
            continue
        last_k = by_step[FINAL_FOLDER][line.step]["responses"][0].as_py()
        k = (by_step[AVERAGED_FOLDER] or by_step[FINAL_FOLDER])[line.step]["responses"][0].as_py()
        size = EvaluationSize(k, trial.config.evaluation.final_problems, last_weights_k=last_k if last_k < k else None)
        write_final_metrics(record, line, size.to_dict())
    for name, logged in read_logged_evaluations(archived.runs)[archived.row["run_id"]].items():
        prefix = f"{keys.EVALUATIONS}/{name}/"
        named_rows = metric_rows.assign(key=names.str.removeprefix(prefix))[names.str.startswith(prefix)]
        settings = {"overrides": list(logged.settings), "fingerprint": logged.fingerprint, "key": logged.key}
        settings |= list_read_files(logged).to_request()
        for line in _build_metric_lines(named_rows):
            write_final_metrics(record.evaluation_record(name), line, settings)
    write_checksums(record.path, record.permanent_files())
    record.write_status(_build_status(archived.row, trial, lines))


def _split_run_by_step(table: pa.Table | None, run_id: str) -> dict[int, pa.Table]:
    """The rows of one run, without the parts of scores that only other runs have."""
    if table is None:
        return {}
    rows = table.filter(pc.field("run_id") == run_id)
    empty_columns = [
        name for name in rows.column_names if name.startswith(keys.PART) and rows[name].null_count == len(rows)
    ]
    rows = rows.drop_columns(["run_id", *empty_columns])
    return {step: rows.filter(pc.field("step") == step) for step in rows["step"].unique().to_pylist()}


def _build_metric_lines(metric_rows: pd.DataFrame) -> list[MetricLine]:
    return [
        MetricLine(
            int(step_rows["step"].iloc[0]),
            round(step_rows["timestamp"].max().timestamp() * 1000),
            dict(zip(step_rows["key"], step_rows["value"], strict=True)),
        )
        for _, step_rows in metric_rows.groupby("step")
    ]


def _fill_step_gaps(lines: Sequence[MetricLine]) -> list[MetricLine]:
    """Adds empty lines for steps without metrics, because a finished trial must have a line for every step."""
    filled: list[MetricLine] = []
    for line in lines:
        filled += [MetricLine(step, line.timestamp_ms, {}) for step in range(len(filled), line.step)]
        filled.append(line)
    return filled


def _build_environment(
    archived: ArchivedTrial, trial: PlannedTrial, solved: Mapping[int, pa.Table]
) -> TrialEnvironment:
    """The content of environment.json: where the trial was trained, not where it is restored."""
    row = {name: value for name, value in archived.row.items() if not pd.isna(value)}
    machine: Mapping[str, Any] = next(
        (
            entry
            for entry in archived.runs.environments
            if all(entry.get(key) == row.get(key) for key in _CODE_AND_HARDWARE)
        ),
        {},
    )
    content = {
        **{name: machine.get(name) for name in _MACHINE_KEYS},
        **{name: row.get(name) for name in (*_CODE_AND_HARDWARE, "git_dirty", SYSTEM_TEXT)},
        "model_contents": row.get(keys.PARAM_CONTENTS),
        "base_weights": row.get(keys.PARAM_BASE_WEIGHTS),
        "heldout_problems": next(map(len, solved.values()), None),
        "format": RUNS_FORMAT_VERSION,
        **trial.files.to_environment(trial.inputs),
        "restored_from": Path(archived.runs.source).name,
    }
    return cast(TrialEnvironment, {name: value for name, value in content.items() if value is not None})


def _build_status(row: Mapping[Any, Any], trial: PlannedTrial, lines: Sequence[MetricLine]) -> TrialStatus:
    started_at = row["started"].timestamp()
    step = lines[-1].step if lines else 0
    reason = row["finish_reason"]
    return TrialStatus(
        state=LifecycleState(row["state"]),
        step=step,
        steps=trial.config.trainer.steps or step,
        started_at=started_at,
        updated_at=lines[-1].timestamp_ms / 1000 if lines else started_at,
        pid=0,
        host="",
        reason=None if pd.isna(reason) or reason == row["state"] else reason,
        metrics={key: value for line in lines for key, value in line.metrics.items() if pd.notna(value)},
    )
