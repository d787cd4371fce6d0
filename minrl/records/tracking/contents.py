"""Derives from a trial's directory what MLflow should contain.

Used to send it, to find what is missing, and to read results without MLflow.
"""

import json
import math
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple, TypedDict, cast

from minrl.config.compose import flatten_config, flatten_config_dict
from minrl.config.run_names import build_run_description
from minrl.core import keys
from minrl.core.errors import DamagedError
from minrl.core.file_hashes import hash_json
from minrl.core.files import read_checksummed_json
from minrl.core.masking import mask_digest, mask_for_name, mask_secrets
from minrl.core.run_score import (
    AVERAGED,
    CURVE,
    FINAL,
    Measure,
    choose_measure,
    compute_late_result,
    find_scored_weights,
)
from minrl.core.values import select_evenly
from minrl.records.directory import (
    GROUPS_DIR,
    MIRROR_FILE,
    ORIGIN_FILE,
    REHEARSALS_DIR,
    LifecycleState,
    MetricLine,
    TrialIdentity,
    TrialRecord,
    list_saved_steps,
)
from minrl.records.environment import TrialEnvironment
from minrl.records.owner import resolve_state
from minrl.records.planned_results import HEADLINE, NO_FOLDER, mask_result_key
from minrl.records.reevaluation import (
    FINAL_EVAL_FILE,
    StoredResult,
    read_all_metric_lines,
    read_replacing_eval_settings,
    select_results,
)
from minrl.records.source import read_trial_source
from minrl.records.tracking.annotations import build_source_tags
from minrl.records.tracking.sending import MAX_PARAM_LENGTH, LoggedMetricValue

SAMPLES_TABLE, GROUPS_TABLE = "samples.json", "training_responses.json"
BENCHMARKS_TABLE = "benchmark_responses.json"
_MAX_FILES_LENGTH = 4000  # of the files of all results in a tag, which may have 8,000 characters
_GROUPS_TABLE_STEPS = 5  # a browser loads the whole table
_TABLE_COLUMNS = ["step", "problem_id", "prompt", "response", "answer", "verdict", "reward", "advantage", "kept"]
_RESPONSE_COLUMNS = ["benchmark", "weights", "greedy", *_TABLE_COLUMNS[1:6], "score", "finish_reason", "tokens"]
RUN_STATUS = {
    LifecycleState.running: "RUNNING",
    LifecycleState.done: "FINISHED",
    LifecycleState.diverged: "FAILED",
    LifecycleState.stopped: "KILLED",
    LifecycleState.failed: "FAILED",
    LifecycleState.interrupted: "KILLED",
}


class RunEnd(NamedTuple):
    """How a trial ended; at_ms is milliseconds since the epoch."""

    state: LifecycleState
    reason: str | None
    at_ms: int


class TrialScore(NamedTuple):
    """A trial's result (`minrl.core.run_score`), from the metric `key`, and the weights that earned it."""

    key: str
    value: float
    step: int
    timestamp_ms: int
    weights: Path | None
    measure: Measure
    logged: Mapping[str, float]  # the newest value of each metric

    @property
    def page_metrics(self) -> dict[str, float]:
        return build_result_metrics(self.measure, self.value, self.logged)


def build_result_metrics(measure: Measure, result: float, logged: Mapping[str, float]) -> dict[str, float]:
    """The result and that of each named evaluation, under readable names for MLflow's table."""
    results = {measure.name: result}
    for name in filter(None, dict.fromkeys(keys.split_evaluation_key(key)[0] for key in logged)):
        value = measure.read(logged, [keys.evaluation_key(name, weights) for weights in (AVERAGED, FINAL)])
        if value is not None:
            results[f"{measure.name}/{name}"] = value
    return {key: measure.to_mlflow_value(value) for key, value in results.items()}


def read_trial_score(record: TrialRecord) -> TrialScore | None:
    """The score of a finished trial; None without a held-out evaluation, or before that of its custom trainer."""
    lines = read_all_metric_lines(record)
    logged = {key: value for line in lines for key, value in line.metrics.items()}
    measure = choose_measure(logged)
    key = measure.find_key(logged)
    if key is None:
        return None
    curve = {line.step: line.metrics[key] for line in lines if key in line.metrics}
    value: float | None = curve[max(curve)]
    last = lines[-1]
    if key.startswith(CURVE):
        config = record.config()
        if config.program.evaluate and not any(name.startswith(keys.AFTER_TRAINING) for name in logged):
            return None  # MLflow cannot remove a value when the evaluation replaces it
        value = compute_late_result(curve, last.step, config.trainer.steps or last.step)
    if value is None:
        return None
    return TrialScore(key, value, last.step, last.timestamp_ms, find_scored_weights(record.path, key), measure, logged)


def read_final_status(record: TrialRecord) -> RunEnd | None:
    """How the trial ended. None if it never started or still runs, because then its process writes to MLflow."""
    status = record.status()
    if status is None or (state := resolve_state(status, record.path)) is LifecycleState.running:
        return None
    return RunEnd(state, status.reason, int(status.updated_at * 1000))


def iter_metric_values(lines: Iterable[MetricLine]) -> Iterator[LoggedMetricValue]:
    """All values of these lines. NaN is kept. Infinity is left out, because MLflow would store it as 1.8e308."""
    return (
        LoggedMetricValue(key, line.step, line.timestamp_ms, value)
        for line in lines
        for key, value in line.metrics.items()
        if not math.isinf(value)
    )


def list_artifact_files(record: TrialRecord) -> list[Path]:
    """The artifacts of a trial that has ended."""
    return [*record.artifacts(), record.path / "environment.json", *record.path.glob(ORIGIN_FILE)]


def read_samples_table(record: TrialRecord, step: int | None = None) -> dict[str, list[Any]] | None:
    """The responses of a step, by default the newest, as a table: `columns`, and `data` with one list per row.

    None if there are none yet, and for a damaged file. That file is sent as it is, and `minrl doctor` reports it.
    """
    folder = record.path / "samples"
    steps = list_saved_steps(folder, ".parquet")
    if not steps or step not in (None, *steps):
        return None
    return _read_table(folder, [steps[0] if step is None else step], _TABLE_COLUMNS)


def read_groups_table(record: TrialRecord) -> dict[str, list[Any]] | None:
    """Like `read_samples_table`, for the training responses of a few steps from the first to the newest."""
    folder = record.path / GROUPS_DIR
    steps = select_evenly(sorted(list_saved_steps(folder, ".parquet")), _GROUPS_TABLE_STEPS)
    return _read_table(folder, steps, [*_TABLE_COLUMNS, "tokens"]) if steps else None


def read_benchmarks_table(record: TrialRecord) -> dict[str, list[Any]] | None:
    """Like `read_samples_table`, for the responses of all evaluations after training."""
    rows: list[list[Any]] = []
    for name, result in select_results(record).items():
        folder = record.path / result.prefix / keys.RESPONSES_FOLDER
        table = _read_table(folder, list_saved_steps(folder, ".parquet")[:1], _RESPONSE_COLUMNS)
        rows += [[name or keys.PLANNED_EVALUATION, *row] for row in table["data"]] if table else []
    return {"columns": ["evaluation", *_RESPONSE_COLUMNS], "data": rows} if rows else None


def _read_table(folder: Path, steps: list[int], columns: list[str]) -> dict[str, list[Any]] | None:
    # Imported here, because it imports pyarrow, which `minrl status` does not need.
    from minrl.records.samples import read_parquet_rows

    try:
        rows = [row for step in steps for row in read_parquet_rows(folder / f"step_{step}.parquet", columns)]
    except DamagedError:
        return None
    return {"columns": columns, "data": [[row[name] for name in columns] for row in rows]}


def read_run_settings(record: TrialRecord) -> dict[str, Any]:
    """The flattened configuration, and hashes that tell models of the same name apart."""
    return build_run_settings(flatten_config(record.config()) | read_evaluated_settings(record), record.environment())


def read_evaluated_settings(record: TrialRecord) -> dict[str, Any]:
    """The settings that belong to the trial's main result, and replace those of config.yaml."""
    result = select_results(record).get(HEADLINE)
    return {} if result is None else dict(result.asked.get("settings", {}))


def build_run_settings(settings: Mapping[str, Any], environment: TrialEnvironment) -> dict[str, Any]:
    """The settings of a run, from its flattened configuration and its environment.json. Secrets are masked."""
    hashes = {
        keys.PARAM_CONTENTS: environment.get("model_contents"),
        keys.PARAM_BASE_WEIGHTS: environment.get("base_weights"),
    }
    recorded = {key: digest for key, digest in hashes.items() if digest is not None}
    if settings.get("program.command") is not None:  # another trainer does not read minrl's settings
        prefixes: tuple[str, ...] = ("program.", "resources.", "seed")
        if settings.get("evaluation.tuning"):
            prefixes += ("evaluation.tuning",)
        settings = {key: value for key, value in settings.items() if key.startswith(prefixes)}
    return {**_mask_settings(settings), **recorded}


def _mask_settings(settings: Mapping[str, Any]) -> dict[str, Any]:
    return {name: mask_secrets(value, name) for name, value in settings.items()}


def read_run_params(record: TrialRecord) -> dict[str, str]:
    """`read_run_settings` as texts, for MLflow."""
    return {key: format_mlflow_param(value) for key, value in read_run_settings(record).items()}


def read_config_keys(record: TrialRecord) -> set[str]:
    """The dotted names of the settings in config.yaml: those that existed in the release that wrote it."""
    return set(flatten_config_dict(record.read_config_dict()))


def format_mlflow_param(value: str | int | float | bool | None) -> str:
    """The value as in JSON, but text without quotes: ``null``, ``true``, ``0.2``, ``group_std``."""
    text = value if isinstance(value, str) else json.dumps(value)
    return text[:MAX_PARAM_LENGTH]


def read_run_tags(record: TrialRecord, parent_run_id: str | None) -> dict[str, str]:
    """The tags of the trial's run: its identity, model, task, environment and source."""
    tags = build_run_tags(flatten_config(record.config()), record.environment(), record.identity(), parent_run_id)
    tags |= read_evaluation_tags(record)
    if (source := read_trial_source(record.path)) is not None:
        tags |= {keys.TAG_MINRL_COMMIT: tags.get(keys.TAG_GIT_COMMIT, ""), **build_source_tags(source)}
    return tags


def read_evaluation_tags(record: TrialRecord) -> dict[str, str]:
    """The tags that describe the trial's further evaluations. Raises `DamagedError`."""
    results = select_results(record)
    named = {name: _describe_result(name, result, record) for name, result in results.items() if result.key is not None}
    labels = [*record.list_evaluation_records(), *([HEADLINE] if (record.path / FINAL_EVAL_FILE).exists() else [])]
    named |= {
        label: {"settings": [], "fingerprint": "", "folder": NO_FOLDER} for label in labels if label not in results
    }
    named = mask_secrets(named, keys.EVALUATIONS)
    max_length = _MAX_FILES_LENGTH // max(len(results), 1)
    for name in named.keys() & results.keys():
        named[name] |= _describe_result_files(results[name], max_length)
    replacing = mask_secrets(read_replacing_eval_settings(record), keys.EVALUATIONS)
    tags = {keys.TAG_EVALUATIONS: named, keys.TAG_REEVALUATION: replacing}
    return {tag: json.dumps(content) for tag, content in tags.items() if content}


def _describe_result_files(result: StoredResult, max_length: int) -> dict[str, Any]:
    """One hash stands for files whose names do not fit into the tag."""
    described = {key: entries for key, entries in result.describe_files().items() if entries}
    if len(json.dumps(described)) <= max_length or not described:
        return described
    return {"files": [["the files that they read", hash_json(sorted(described.get("files", ())))]]}


def _describe_result(name: str, result: StoredResult, record: TrialRecord) -> dict[str, Any]:
    """The fields of `analysis.runs.evaluations.LoggedEvaluation`, without those that have their default."""
    settings, fingerprint = result.asked.get("overrides", []), result.asked.get("fingerprint", "")
    described = {"settings": settings, "fingerprint": fingerprint and mask_digest(fingerprint, settings)}
    if result.key != fingerprint:
        described["result"] = mask_result_key(str(result.key), settings if name else record.read_config_dict())
    if result.prefix != keys.evaluation_key(name, ""):
        described["folder"] = result.prefix
    return described


def build_run_tags(
    settings: Mapping[str, Any],
    environment: TrialEnvironment,
    identity: TrialIdentity,
    parent_run_id: str | None = None,
) -> dict[str, str]:
    """The tags of a run, from its flattened configuration, its environment.json and its identity."""
    names = build_run_description(_mask_settings(settings), environment.get("heldout_problems"))
    tags = {
        keys.TAG_KIND: "rehearsal" if identity.sweep == REHEARSALS_DIR else "trial",  # readers take only trials
        keys.TAG_SWEEP: identity.sweep,
        keys.TAG_VARIANT: identity.variant,
        keys.TAG_POINT: identity.point,
        keys.TAG_SEED: identity.seed,
        keys.TAG_TRIAL_ID: identity.trial_id,
        keys.TAG_AXES: json.dumps(mask_for_name(dict(identity.axes))),
        keys.TAG_SCALE: settings.get("scale"),
        keys.TAG_GIT_COMMIT: environment.get("git_commit"),
        keys.TAG_GIT_DIRTY: str(bool(environment.get("git_dirty"))).lower(),
        keys.TAG_CODE_HASH: environment.get("code_hash"),
        keys.TAG_HARDWARE: environment.get("hardware"),
        keys.TAG_ORIGIN: environment.get("origin"),
        keys.TAG_PARENT: parent_run_id,
        keys.TAG_MODEL: names.model,
        keys.TAG_TASK: names.task,
        keys.TAG_HELDOUT: names.heldout,
        keys.TAG_SYSTEM_TEXT: _format_system_text(environment.get("system_text")),
        keys.TAG_DETERMINISTIC: environment.get("deterministic"),
        keys.TAG_DIED: environment.get("died"),
    }
    return {key: str(value) for key, value in tags.items() if value is not None}


def _format_system_text(text: str | None) -> str | None:
    """None if the text is not known, ``none`` if the template adds no text."""
    return None if text is None else text[:MAX_PARAM_LENGTH] or "none"


def final_state_tags(state: LifecycleState, reason: str | None) -> dict[str, str]:
    return {keys.TAG_STATE: str(state), keys.TAG_FINISH_REASON: str(reason or state)}


class MirrorLink(TypedDict, total=False):
    """The content of `MIRROR_FILE`, which finds a trial's run in MLflow."""

    record: str  # the value of the run's tag `keys.TAG_RECORD`
    run_id: str | None  # its last known id; None while it is being created
    uri: str  # of its store, without credentials. Absent: unknown
    complete: bool  # only the first release wrote and read this


def read_mirror_file(path: Path) -> MirrorLink:
    """The content of `MIRROR_FILE`.

    Empty if the trial was never sent or the file is damaged: then a new run is created.
    """
    try:
        return cast(MirrorLink, read_checksummed_json(path / MIRROR_FILE))
    except FileNotFoundError, DamagedError:
        return {}
