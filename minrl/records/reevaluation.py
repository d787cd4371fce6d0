"""The evaluations of a trained policy, with more responses than the evaluations during training.

A trial runs its planned one at its end (`evaluation.final_k`). That writes separate files, so the training metrics do
not change: evaluation.json, and step_<k>.parquet in final/, averaged/ and responses/. Each named evaluation has
the same files in its own folder, and its metrics are read with the prefix of `keys.evaluation_key`.
"""

import shutil
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Any

from minrl.core import keys
from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import read_checksummed_json
from minrl.core.rollout import Group
from minrl.records.abandoned import copy_aside, move_aside
from minrl.records.backup import read_existing_files, update_backup
from minrl.records.directory import (
    AVERAGED_DIR,
    FINAL_DIR,
    MIRROR_FILE,
    RESULT_FOLDERS,
    MetricLine,
    TrialRecord,
)
from minrl.records.upgrade import has_replaced_evaluation, upgrade_replaced_key

if TYPE_CHECKING:  # it brings pyarrow
    from minrl.records.samples import ResponseRow

FINAL_EVAL_FILE = "evaluation.json"
FINGERPRINT_KEY = "fingerprint"  # among the settings of a named evaluation


def read_final_eval_settings(record: TrialRecord) -> Mapping[str, Any] | None:
    """The settings of the final evaluation; None if there was none. Raises `DamagedError`."""
    return None if (content := _read_evaluation_file(record)) is None else dict(content["asked"])


def read_replacing_eval_settings(record: TrialRecord) -> Mapping[str, Any] | None:
    """Those of a trial with `has_replaced_evaluation`; otherwise None. Raises `DamagedError`."""
    content = _read_evaluation_file(record)
    if content is None or not has_replaced_evaluation(content):
        return None
    return {name: content["asked"][name] for name in ("k", "problems", "overrides")}


def read_named_eval_settings(record: TrialRecord) -> dict[str, Mapping[str, Any]]:
    """The settings of each named evaluation that the trial has, by name."""
    return {name: content["asked"] for name, content in _iter_named_evaluations(record)}


def list_missing_evaluations(record: TrialRecord, fingerprints: Mapping[str, str]) -> list[str]:
    """Those of these named evaluations that the trial lacks, or has with other settings or data."""
    stored = read_named_eval_settings(record) if fingerprints else {}
    return [name for name, digest in fingerprints.items() if stored.get(name, {}).get(FINGERPRINT_KEY) != digest]


def read_final_metrics(record: TrialRecord) -> Mapping[str, float]:
    """The metrics of the final evaluation and of the named ones; empty if there was none. Raises `DamagedError`."""
    content = _read_evaluation_file(record)
    metrics = {} if content is None else content["metrics"]
    if content is not None and has_replaced_evaluation(content):
        metrics = {upgrade_replaced_key(key): value for key, value in metrics.items()}
    return metrics | {key: value for line in _read_named_lines(record) for key, value in line.metrics.items()}


def read_average_power(record: TrialRecord) -> float | None:
    """The power with which the trial has averaged its weights; None if it has not. Raises `DamagedError`."""
    return None if (content := _read_evaluation_file(record)) is None else content["metrics"].get(keys.AVERAGE_POWER)


def clear_named_evaluation(record: TrialRecord, name: str) -> TrialRecord:
    """The empty folder of a named evaluation. Call this just before it is written.

    Results with other settings are moved aside. MLflow then gets a new run, because it keeps every value of a metric.
    """
    evaluation = record.evaluation_record(name)
    if move_aside(record.path, [evaluation.path], f"the evaluation {name} was changed or incomplete, and is repeated"):
        (record.path / MIRROR_FILE).unlink(missing_ok=True)
    evaluation.path.mkdir(parents=True, exist_ok=True)
    return evaluation


def write_final_evaluation(
    record: TrialRecord,
    line: MetricLine,
    settings: Mapping[str, Any],
    groups: Sequence[Group],
    averaged: Sequence[Group] = (),
    responses: Sequence[ResponseRow] = (),
) -> None:
    """Replaces an earlier evaluation. MLflow then gets a new run, because it keeps every value of a metric.

    `groups` are those of the last policy, `averaged` those of the averaged weights.
    """
    # Imported here, because it brings pyarrow, which reading does not need.
    from minrl.records.samples import write_responses
    from minrl.records.solve_counts import write_solve_counts

    keep_final_evaluation(record, "a new evaluation replaces the last one")
    if (record.path / FINAL_EVAL_FILE).exists():
        (record.path / MIRROR_FILE).unlink(missing_ok=True)
    for folder, graded_groups in ((FINAL_DIR, groups), (AVERAGED_DIR, averaged)):
        if graded_groups:
            (record.path / folder).mkdir(exist_ok=True)
            write_solve_counts(record.path / folder / f"step_{line.step}.parquet", graded_groups)
        else:
            shutil.rmtree(record.path / folder, ignore_errors=True)
    shutil.rmtree(record.path / keys.RESPONSES_FOLDER, ignore_errors=True)
    if responses:
        (record.path / keys.RESPONSES_FOLDER).mkdir()
        write_responses(record.path / keys.RESPONSES_FOLDER / f"step_{line.step}.parquet", responses)
    write_final_metrics(record, line, settings)


def write_final_metrics(record: TrialRecord, line: MetricLine, settings: Mapping[str, Any]) -> None:
    """Writes the metrics and settings of the evaluation, after the file of its problems."""
    content = {"step": line.step, "timestamp_ms": line.timestamp_ms, "metrics": dict(line.metrics)}
    solved = read_existing_files(record.path, record.final_files())
    update_backup(record.path, solved, drop=_is_evaluation_file)
    record.write_json(FINAL_EVAL_FILE, {**content, "asked": dict(settings)})


def _is_evaluation_file(name: str) -> bool:
    return name.partition("/")[0] in (FINAL_EVAL_FILE, *RESULT_FOLDERS)


def keep_final_evaluation(record: TrialRecord, reason: str) -> None:
    """Copies the evaluations aside, if there are any."""
    evaluated = (record, *record.list_evaluation_records().values())
    complete = [part for part in evaluated if (part.path / FINAL_EVAL_FILE).exists()]
    copy_aside(
        record.path, [file for part in complete for file in (part.path / FINAL_EVAL_FILE, *part.final_files())], reason
    )


def delete_final_evaluation(record: TrialRecord) -> None:
    """Removes evaluations that no longer fit the trial. Call `keep_final_evaluation` or `save_earlier_end` first."""
    update_backup(record.path, {}, drop=_is_evaluation_file)
    (record.path / FINAL_EVAL_FILE).unlink(missing_ok=True)
    for folder in (*RESULT_FOLDERS, keys.EVALUATIONS):
        shutil.rmtree(record.path / folder, ignore_errors=True)


def read_all_metric_lines(record: TrialRecord) -> list[MetricLine]:
    """The metric lines of training and of all evaluations. Raises `DamagedError`."""
    final_lines = read_final_metric_lines(record)
    return [*record.metric_lines(), *final_lines]


def read_final_metric_lines(record: TrialRecord) -> list[MetricLine]:
    """The lines of the final evaluation and of the named ones, as they are stored. Raises `DamagedError`."""
    content = _read_evaluation_file(record)
    planned = [] if content is None else [MetricLine(content["step"], content["timestamp_ms"], content["metrics"])]
    return planned + _read_named_lines(record)


def _read_named_lines(record: TrialRecord) -> list[MetricLine]:
    lines = []
    for name, content in _iter_named_evaluations(record):
        results = {key: value for key, value in content["metrics"].items() if key.startswith(keys.PLANNED_SECTIONS)}
        metrics = {keys.evaluation_key(name, key): value for key, value in results.items()}
        lines.append(MetricLine(content["step"], content["timestamp_ms"], metrics))
    return lines


def _iter_named_evaluations(record: TrialRecord) -> Iterator[tuple[str, dict[str, Any]]]:
    """A corrupted one counts as missing. The sweep then shows it as left to do, and repeats it."""
    for name, evaluation in record.list_evaluation_records().items():
        with suppress(DamagedError):
            if (content := _read_evaluation_file(evaluation)) is not None:
                yield name, content


def _read_evaluation_file(record: TrialRecord) -> dict[str, Any] | None:
    try:
        content = read_checksummed_json(record.path / FINAL_EVAL_FILE)
    except FileNotFoundError:
        return None
    if not content.keys() >= {"step", "timestamp_ms", "metrics", "asked"}:
        raise make_damaged_error(record.path / FINAL_EVAL_FILE, "an entry is missing")
    return content
