"""The stored results of evaluations after training, which have more responses than those during training.

A result is evaluation.json, and step_<k>.parquet in final/, averaged/ and responses/. That of the planned evaluation is
in the trial's folder, and each further one in a folder of evaluations/. The trial's folder stands for the weights, and
a result's key for the evaluation. No result replaces another: `records.planned_results` decides which ones count, and
under which name. So the name of a result's folder is only a label for people.
"""

import shutil
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from typing import TYPE_CHECKING, Any

from minrl.core import keys
from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import read_checksummed_json
from minrl.core.private_versions import mask_versions
from minrl.core.rollout import Group
from minrl.records.backup import read_existing_files, update_backup
from minrl.records.directory import AVERAGED_DIR, FINAL_DIR, MIRROR_FILE, RESULT_FOLDERS, MetricLine, TrialRecord
from minrl.records.planned_results import HEADLINE, PlannedResults, read_planned_results
from minrl.records.upgrade import has_replaced_evaluation, upgrade_replaced_key, upgrade_result_request

if TYPE_CHECKING:  # it brings pyarrow
    from minrl.records.samples import ResponseRow

FINAL_EVAL_FILE = "evaluation.json"
TO_EVALUATE, EVALUATION_FAILED = "to evaluate", "evaluation failed"  # for a finished trial that lacks a result


@dataclass(frozen=True)
class StoredResult:
    """The content of an evaluation.json.

    prefix: the path of its folder in the trial's, with a slash; empty for the trial's own folder.
    name: the one under which it was measured. key: None if the trial's own settings describe the evaluation.
    asked: its size and settings, as they are stored.
    """

    prefix: str
    name: str
    key: str | None
    line: MetricLine
    asked: Mapping[str, Any]

    def describe_files(self) -> dict[str, Any]:
        """What its code has read and written, as this may leave the runs folder."""
        written = self.asked.get("written", [])
        read = {name: version for name, version in self.asked.get("files", {}).items() if name not in written}
        return {"files": tuple(mask_versions(read, self.asked.get("private", ())).items()), "written": tuple(written)}


def list_stored_results(record: TrialRecord) -> list[StoredResult]:
    """All results of the trial, oldest first. Raises `DamagedError` for the one in its own folder.

    Another corrupted one counts as missing. The sweep then shows it as left to do, and repeats it.
    """
    results = [_read_result(record, HEADLINE)]
    for label in record.list_evaluation_records():
        with suppress(DamagedError):
            results.append(_read_result(record, label))
    return sorted(filter(None, results), key=lambda result: result.line.timestamp_ms)


def select_results(record: TrialRecord, planned: PlannedResults | None = None) -> dict[str, StoredResult]:
    """The results that count, sorted by their names in the plan. Every reader gets them here. Raises `DamagedError`.

    planned: in place of what the sweep's folder has, for a plan that is not yet written.
    """
    stored = list_stored_results(record)
    if any(result.key is not None for result in stored):
        planned = planned or read_planned_results(record.path)
    planned = planned or PlannedResults()
    selected = {
        result.name: result
        for result in stored
        if planned.shows_any(result.name) or (result.key is None and result.name not in planned.keys)
    }
    for name, key in planned.keys.items():
        if equal := [result for result in stored if result.key == key]:
            selected[name] = next((result for result in equal if result.name == name), equal[0])
    return dict(sorted(selected.items()))


def list_missing_evaluations(record: TrialRecord, wanted: Mapping[str, str]) -> list[str]:
    """The names in `wanted` whose key no result of the trial has. Raises `DamagedError`."""
    stored = {result.key for result in list_stored_results(record)} if wanted else set()
    return [name for name, key in wanted.items() if key not in stored]


def choose_result_folder(record: TrialRecord, name: str, key: str) -> TrialRecord:
    """A folder that has no result yet: that of the name, or else one with a part of the key. It may not exist."""
    if name == HEADLINE and not (record.path / FINAL_EVAL_FILE).exists():
        return record
    for number in count(0 if name else 1):
        suffix = "" if number == 0 else f"-{key[-8:]}" + (f"-{number}" if number > 1 else "")
        folder = record.evaluation_record((name or "evaluate") + suffix)
        if not (folder.path / FINAL_EVAL_FILE).exists():
            break
    return folder


def read_final_eval_settings(record: TrialRecord) -> Mapping[str, Any] | None:
    """The settings of the result in this folder; None if there is none. Raises `DamagedError`."""
    return None if (content := _read_evaluation_file(record)) is None else dict(content["asked"])


def read_replacing_eval_settings(record: TrialRecord) -> Mapping[str, Any] | None:
    """Those of a trial with `has_replaced_evaluation`; otherwise None. Raises `DamagedError`."""
    content = _read_evaluation_file(record)
    if content is None or not has_replaced_evaluation(content["asked"], content["metrics"]):
        return None
    return {name: content["asked"][name] for name in ("k", "problems", "overrides")}


def read_final_metrics(record: TrialRecord, planned: PlannedResults | None = None) -> Mapping[str, float]:
    """The metrics of `select_results`; empty if there are none. Raises `DamagedError`."""
    metrics: dict[str, float] = {}
    for name, result in select_results(record, planned).items():
        values = _name_metrics(name, result).metrics
        is_replaced = name == HEADLINE and has_replaced_evaluation(result.asked, values)
        metrics |= {upgrade_replaced_key(key): value for key, value in values.items()} if is_replaced else values
    return metrics


def read_average_power(record: TrialRecord) -> float | None:
    """The power with which the trial has averaged its weights; None if it has not. Raises `DamagedError`."""
    return None if (content := _read_evaluation_file(record)) is None else content["metrics"].get(keys.AVERAGE_POWER)


def write_final_evaluation(
    record: TrialRecord,
    line: MetricLine,
    settings: Mapping[str, Any],
    groups: Sequence[Group],
    averaged: Sequence[Group] = (),
    responses: Sequence[ResponseRow] = (),
) -> None:
    """Writes a result into this folder. `groups` are those of the last policy, `averaged` of the averaged weights.

    The folder has one already only if its trial was killed just before its end. MLflow then gets a new run, because it
    keeps every value of a metric.
    """
    # Imported here, because it brings pyarrow, which reading does not need.
    from minrl.records.samples import write_responses
    from minrl.records.solve_counts import write_solve_counts

    if (record.path / FINAL_EVAL_FILE).exists():
        (record.path / MIRROR_FILE).unlink(missing_ok=True)
    for folder, graded_groups in ((FINAL_DIR, groups), (AVERAGED_DIR, averaged)):
        if graded_groups:
            (record.path / folder).mkdir(parents=True, exist_ok=True)
            write_solve_counts(record.path / folder / f"step_{line.step}.parquet", graded_groups)
        else:
            shutil.rmtree(record.path / folder, ignore_errors=True)
    shutil.rmtree(record.path / keys.RESPONSES_FOLDER, ignore_errors=True)
    if responses:
        (record.path / keys.RESPONSES_FOLDER).mkdir(parents=True)
        write_responses(record.path / keys.RESPONSES_FOLDER / f"step_{line.step}.parquet", responses)
    write_final_metrics(record, line, settings)


def write_final_metrics(record: TrialRecord, line: MetricLine, settings: Mapping[str, Any]) -> None:
    """Writes evaluation.json. Call it last, because this file makes the result complete."""
    record.path.mkdir(parents=True, exist_ok=True)
    content = {"step": line.step, "timestamp_ms": line.timestamp_ms, "metrics": dict(line.metrics)}
    solved = read_existing_files(record.path, record.final_files())
    update_backup(record.path, solved, drop=_is_evaluation_file)
    record.write_json(FINAL_EVAL_FILE, {**content, "asked": dict(settings)})


def _is_evaluation_file(name: str) -> bool:
    return name.partition("/")[0] in (FINAL_EVAL_FILE, *RESULT_FOLDERS)


def delete_final_evaluation(record: TrialRecord) -> None:
    """Removes all results of a trial that gets other weights. Call `save_earlier_end` first, which keeps them."""
    update_backup(record.path, {}, drop=_is_evaluation_file)
    (record.path / FINAL_EVAL_FILE).unlink(missing_ok=True)
    for folder in (*RESULT_FOLDERS, keys.EVALUATIONS):
        shutil.rmtree(record.path / folder, ignore_errors=True)


def read_all_metric_lines(record: TrialRecord) -> list[MetricLine]:
    """The metric lines of training and of `select_results`. Raises `DamagedError`."""
    final_lines = read_final_metric_lines(record)
    return [*record.metric_lines(), *final_lines]


def read_final_metric_lines(record: TrialRecord) -> list[MetricLine]:
    """The lines of `select_results`, without an upgrade. Raises `DamagedError`."""
    return [_name_metrics(name, result) for name, result in select_results(record).items()]


def _name_metrics(name: str, result: StoredResult) -> MetricLine:
    line = result.line
    if name == HEADLINE:
        return line
    scores = {key: value for key, value in line.metrics.items() if key.startswith(keys.PLANNED_SECTIONS)}
    return MetricLine(line.step, line.timestamp_ms, {keys.evaluation_key(name, key): scores[key] for key in scores})


def _read_result(record: TrialRecord, label: str) -> StoredResult | None:
    content = _read_evaluation_file(record.evaluation_record(label) if label else record)
    if content is None:
        return None
    name, key = upgrade_result_request(content["asked"], label)
    line = MetricLine(content["step"], content["timestamp_ms"], content["metrics"])
    return StoredResult(keys.evaluation_key(label, ""), name if label else HEADLINE, key, line, content["asked"])


def _read_evaluation_file(record: TrialRecord) -> dict[str, Any] | None:
    try:
        content = read_checksummed_json(record.path / FINAL_EVAL_FILE)
    except FileNotFoundError:
        return None
    if not content.keys() >= {"step", "timestamp_ms", "metrics", "asked"}:
        raise make_damaged_error(record.path / FINAL_EVAL_FILE, "an entry is missing")
    return content
