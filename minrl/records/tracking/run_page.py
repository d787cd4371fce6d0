"""Completes the page of a trial's run: its description, tags, datasets, accuracy, system metrics, log and code.

No result is read from these. So a run that lacks them is not damaged, and any later sync adds them.
"""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any

from minrl.config.compose import flatten_config
from minrl.config.run_names import append_final_problem_count
from minrl.core import keys
from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import DamagedError
from minrl.core.masking import mask_secrets
from minrl.core.private_versions import mask_versions
from minrl.records.directory import ENDS_DIR, GROUPS_DIR, LifecycleState, MetricLine, TrialRecord
from minrl.records.earlier_ends import list_earlier_end_steps
from minrl.records.log import LOG_FILE
from minrl.records.masked_copies import mask_file_content, read_masked_file
from minrl.records.source import CODE_DIR, TrialSource, list_private_files, read_trial_source
from minrl.records.system_metrics import SYSTEM_FILE, read_system_metrics
from minrl.records.tracking.annotations import (
    apply_file_tags,
    build_description_tags,
    compute_checksum,
    escape_markup,
    format_code_block,
    format_run_link,
)
from minrl.records.tracking.contents import (
    BENCHMARKS_TABLE,
    GROUPS_TABLE,
    SAMPLES_TABLE,
    TrialScore,
    build_run_settings,
    iter_metric_values,
    read_trial_score,
)
from minrl.records.tracking.run_state import add_former_notice
from minrl.records.tracking.sending import clean_key, send_metric_values, set_changed_tags
from minrl.records.tracking.store import (
    MlflowTarget,
    send_file_content,
    store_error_types,
    wrap_file_store_errors,
)

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run

MAX_LOG_BYTES = 5_000_000  # of a longer log, MLflow gets the end
MAX_EXCERPT_BYTES, MAX_EXCERPT_LINES = 2000, 5  # of the log, in the description of a failed trial
MAX_DIGEST_LENGTH, MAX_DATASET_NAME_LENGTH = 36, 500  # MLflow's limits


def update_run_page(client: MlflowClient, run: Run, record: TrialRecord, tracking: MlflowTarget) -> None:
    """Sends nothing if nothing has changed. Raises what the store raises; files come last."""
    if tracking.tags is not None:
        apply_file_tags(client, run, tracking.tags)
    is_local = parse_sqlite_path(tracking.uri) is not None and run.info.artifact_uri.startswith(("file:", "/"))
    files = list_private_files(
        record.path, logs=is_local or "logs" in tracking.upload, code=is_local or "code" in tracking.upload
    )
    sizes = [file.stat().st_size for file in (*files, record.path / SYSTEM_FILE) if file.exists()]
    state = run.data.tags.get(keys.TAG_STATE)
    trial_keys = sorted(key for key in run.data.metrics if not keys.is_page_metric(key))
    version = compute_checksum(
        repr([sizes, state, run.info.end_time, trial_keys, record.path.resolve(), record.names()])
    )
    if run.data.tags.get(keys.TAG_PAGE_VERSION) == version:
        return
    source = read_trial_source(record.path)
    score = read_trial_score(record) if state in keys.ENDED else None
    system = read_system_metrics(record.path)
    _send_page_metrics(client, run, system, score)
    _send_datasets(client, run, record, source)
    description = add_former_notice(_describe_run(run, record, source, score, system, files), run.data.tags)
    set_changed_tags(client, run, build_description_tags(run, description))
    if state == LifecycleState.running and keys.TAG_PAGE_VERSION in run.data.tags:  # its code does not change meanwhile
        files = [file for file in files if file == record.path / LOG_FILE]
    with wrap_file_store_errors():
        _send_private_files(client, run.info.run_id, record, files)
    client.set_tag(run.info.run_id, keys.TAG_PAGE_VERSION, version)


def _send_page_metrics(client: MlflowClient, run: Run, system: Sequence[MetricLine], score: TrialScore | None) -> None:
    newest = {point.key: point.timestamp for point in run.data.to_proto().metrics}
    lines = list(system)
    if score is not None:
        lines.append(MetricLine(score.step, score.timestamp_ms, score.page_metrics))
    unsent = [point for point in iter_metric_values(lines) if point.timestamp_ms > newest.get(clean_key(point.key), -1)]
    send_metric_values(client, run.info.run_id, unsent)


def _send_datasets(client: MlflowClient, run: Run, record: TrialRecord, source: TrialSource | None) -> None:
    """Sends each data file with the hash of its content. A task without files is named instead."""
    from mlflow.entities import Dataset, DatasetInput

    if run.inputs is not None and run.inputs.dataset_inputs:
        return
    recorded = record.environment().get("inputs", {}).get("hashes", {})
    hashes = {label: digest for label, digest in recorded.items() if label.startswith("task.params.")}
    has_task = "task.name" in build_run_settings(flatten_config(record.config()), {})
    if not has_task:  # then all files that it names count
        hashes = dict(source.inputs) if source else {}
    datasets: list[tuple[str, str, str, dict[str, Any]]] = [
        (label.removeprefix("task.params."), digest, "local", {"uri": label.rpartition("=")[2]})
        for label, digest in mask_versions(hashes, record.environment().get("private_versions", ())).items()
    ]
    if not datasets and has_task:
        task = record.config().task
        digest = compute_checksum(json.dumps([task.name, mask_secrets(task.params)], sort_keys=True))
        datasets = [(record.names().task or task.name, digest, "code", {"tags": {"task": task.name}})]
    inputs = [
        DatasetInput(Dataset(name[:MAX_DATASET_NAME_LENGTH], digest[:MAX_DIGEST_LENGTH], kind, json.dumps(origin)))
        for name, digest, kind, origin in datasets
    ]
    if not inputs:
        return
    try:
        client.log_inputs(run.info.run_id, inputs)
    except store_error_types():  # another trial may have added the same dataset at this moment
        client.log_inputs(run.info.run_id, inputs)


def _send_private_files(client: MlflowClient, run_id: str, record: TrialRecord, files: Sequence[Path]) -> None:
    for file in files:
        content = (
            _read_log_end(record, MAX_LOG_BYTES) if file == record.path / LOG_FILE else read_masked_file(record, file)
        )
        send_file_content(client, run_id, file.relative_to(record.path).as_posix(), content)


def _read_log_end(record: TrialRecord, num_bytes: int) -> bytes:
    """The masked end of the log. It begins with a whole line, because a secret that is cut would not be found."""
    with (record.path / LOG_FILE).open("rb") as stream:
        start = stream.seek(max(0, stream.seek(0, os.SEEK_END) - num_bytes))
        content = stream.read(num_bytes)
    if start:
        content = b"[the trial's folder has the beginning]\n" + re.sub(rb"^[^\r\n]*[\r\n]", b"", content, count=1)
    return mask_file_content(record, content)


# --- description ------------------------------------------------------------------------------------------------------


def _describe_run(
    run: Run,
    record: TrialRecord,
    source: TrialSource | None,
    score: TrialScore | None,
    system: Sequence[MetricLine],
    files: Sequence[Path],
) -> str:
    """MLflow shows only the first four lines until the reader asks for more."""
    facts = []
    if score is not None:
        name = score.measure.name.capitalize()
        facts.append(f"**{name}:** {score.measure.format(score.value)}, from `{score.key}`")
    if weights := _describe_weights(record, score):
        facts.append(weights)
    if source is not None:
        facts.append(f"**Source:** {escape_markup(_describe_source(source))}")
    if peaks := _describe_peak_memory(system):
        facts.append(f"**Memory:** up to {peaks}")
    if set(list_private_files(record.path, logs=True, code=True)) - set(files):
        facts.append("To send the log and the code to this server, add `upload: [logs, code]` to the sweep file")
    num_problems = run.data.metrics.get(keys.final_key(keys.VAL_ALL, keys.PROBLEMS))
    facts.append(escape_markup(append_final_problem_count(str(record.names()), [num_problems])))
    paragraphs = [
        " · ".join(_list_links(run, record, files)),
        *_describe_early_end(run.data.tags, record, record.path / LOG_FILE in files),
        "\n".join(f"- {fact}" for fact in facts),
    ]
    return "\n\n".join(filter(None, paragraphs))


def describe_earlier_weights(run: Run, record: TrialRecord) -> str:
    """Where the trial keeps the weights of an earlier run, before it took more steps. Empty if it has none."""
    if run.data.tags.get(keys.TAG_STATE) not in keys.ENDED:
        return ""
    for step in list_earlier_end_steps(record.path):
        with suppress(DamagedError, FileNotFoundError):  # `minrl doctor` reports it
            end = TrialRecord(record.path / ENDS_DIR / f"step_{step}")
            logged = {(point.key, point.step, point.timestamp) for point in run.data.to_proto().metrics}
            if any(point[:3] in logged for point in iter_metric_values(end.metric_lines()[-1:])):
                return _describe_weights(end, read_trial_score(end))
    return ""


def _describe_weights(record: TrialRecord, score: TrialScore | None) -> str:
    scored_weights = score.weights if score is not None else None
    if not (weights := scored_weights or record.path / "policy").is_dir():
        return ""
    host = record.environment().get("host", "its machine")
    label = f"Weights with this {score.measure.word}" if score and scored_weights else "Last weights"
    return f"**{label}:** {escape_markup(record.mask_message(f'{weights.resolve()} (trained on {host})'))}"


def _describe_early_end(tags: Mapping[str, str], record: TrialRecord, with_log: bool) -> Iterator[str]:
    state = tags.get(keys.TAG_STATE)
    if state in (LifecycleState.failed, *keys.ENDED_EARLY):
        yield f"**This trial has {state}:** {escape_markup(tags.get(keys.TAG_FINISH_REASON, '')[:MAX_EXCERPT_BYTES])}"
    if state == LifecycleState.failed and with_log:
        text = _read_log_end(record, MAX_EXCERPT_BYTES).decode(errors="replace").replace("\0", "")
        yield format_code_block("\n".join(text.splitlines()[-MAX_EXCERPT_LINES:]))


def _list_links(run: Run, record: TrialRecord, files: Sequence[Path]) -> Iterator[str]:
    experiment, run_id = run.info.experiment_id, run.info.run_id
    if any((record.path / "samples").glob("*.parquet")):
        yield format_run_link("Responses", experiment, run_id, f"artifacts/{SAMPLES_TABLE}")
    if any(file.parent.name == keys.RESPONSES_FOLDER for file in record.artifacts()):
        yield format_run_link("Benchmark responses", experiment, run_id, f"artifacts/{BENCHMARKS_TABLE}")
    if any((record.path / GROUPS_DIR).glob("*.parquet")):
        yield format_run_link("Training responses", experiment, run_id, f"artifacts/{GROUPS_TABLE}")
    if record.path / LOG_FILE in files and (record.path / LOG_FILE).stat().st_size:
        yield format_run_link("Log", experiment, run_id, f"artifacts/{LOG_FILE}")
    if any(file != record.path / LOG_FILE for file in files):
        yield format_run_link("Code", experiment, run_id, f"artifacts/{CODE_DIR}")
    if keys.TAG_PARENT in run.data.tags:
        yield format_run_link("Result of the sweep", experiment, run.data.tags[keys.TAG_PARENT])


def _describe_source(source: TrialSource) -> str:
    if source.commit is None:
        return f"{source.name}, run by {source.user}, outside a git repository"
    return f"{source.name}, run by {source.user}, commit {source.commit[:8]}{' with changes' if source.dirty else ''}"


def _describe_peak_memory(system: Sequence[MetricLine]) -> str:
    memory = [point for point in iter_metric_values(system) if point.key.endswith("memory_usage_megabytes")]
    peaks = []
    for prefix, place in (("system/trial_", "in the trial's processes"), ("system/gpu_", "on a GPU")):
        if values := [point.value for point in memory if point.key.startswith(prefix)]:
            peaks.append(f"{max(values):,.0f} MB {place}")
    return ", ".join(peaks)
