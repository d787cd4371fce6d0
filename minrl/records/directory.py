"""The directory of one trial, which is the source of truth. MLflow (`records.tracking.parent`) gets a copy.

    config.yaml        the whole configuration
    trial.json         sweep, variant, seed, axes, trial id
    environment.json   what it ran on and began with (`records.environment`)
    status.json        state, step, steps, times, reason; written atomically by the trial's process
    metrics.jsonl      one line per step: step, timestamp_ms, metrics, checksum
    samples/step_<k>.parquet   eval/step_<k>.json, .parquet   checkpoints/step_<k>/   policy/   policies/step_<k>/
    groups/step_<k>.parquet    a few groups of each training step
    evaluation.json   final/step_<k>.parquet   the final evaluation (`records.reevaluation`)
    evaluations/<label>/   the same files for each further result   evaluating/  the status of the job that adds them
    policies/averaged/   averaged/step_<k>.parquet   the averaged weights, and their part of that evaluation
    ends/step_<k>/     the trial as it had finished before it took more steps (`records.earlier_ends`)
    SHA256SUMS         checksums of a finished trial's permanent files, for `sha256sum --check`
    records.bak        copies of the small records (`records.backup`)
    abandoned/<time>/  what minrl has moved aside (`records.abandoned`)

Metric lines never change. A resumed trial that repeats a step keeps the existing line with its timestamp, so that
sending the file to MLflow again adds no second point. A line that a crash cut off fails its checksum and is removed.
"""

import json
import os
import pickle
import re
import time
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from enum import StrEnum
from functools import cached_property, lru_cache
from pathlib import Path
from typing import Any, cast

import yaml

from minrl.config import TrialConfig
from minrl.config.compose import config_from_dict, config_to_dict, flatten_config
from minrl.config.run_names import RunDescription, build_run_description
from minrl.core import keys
from minrl.core.errors import DamagedError, make_damaged_error
from minrl.core.files import CHECKSUM_KEY, format_checksummed_json, read_bytes, read_checksummed_json, write_atomically
from minrl.core.masking import drop_mask_hashes, find_secrets, mask_secrets
from minrl.core.values import format_axis_values
from minrl.records.backup import read_existing_files, update_backup, write_record
from minrl.records.checksums import CHECKSUMS_FILE
from minrl.records.environment import TrialEnvironment
from minrl.records.upgrade import REPLACED_FOLDERS, upgrade_environment

END_FILES = ("status.json", "metrics.jsonl", CHECKSUMS_FILE)  # have copies only once the trial has ended
MAX_NAME_LENGTH = 200  # characters; file systems allow 255, and temporary files add a suffix
_STEP_NAME = re.compile(r"step_(\d+)")
_STEP_FIELD = re.compile(rb'{"step": (\d+),')
_SECTION_START = re.compile(rb"(?<=\n)(?=\w+:\s)")  # of a top-level entry of config.yaml
_NOT_IN_A_FOLDER_NAME = re.compile(r"[^A-Za-z0-9_.+=-]")
MIRROR_FILE = "mlflow.json"  # finds the trial's run in MLflow: the value of its tag, and its last known id
ORIGIN_FILE = "origin.json"  # the versions of all that the trial's score came from
SUPERSEDED_DIR = ".superseded"  # next to the trials: the folder of those that were trained again
GROUPS_DIR = "groups"  # the folder of the responses that `trainer.record_groups` keeps
STEP_DIRS = ("samples", "eval", GROUPS_DIR)  # these get files step_<k>.* during training
POLICIES_DIR = "policies"  # the folder of the policies that `trainer.keep_policy_every` keeps
FINAL_DIR, AVERAGED_DIR = keys.FINAL_FOLDERS  # for the last weights, and for the averaged ones
RESULT_FOLDERS = (*keys.FINAL_FOLDERS, keys.RESPONSES_FOLDER, *REPLACED_FOLDERS)  # they belong to evaluation.json
OUTPUT_DIR = "output"  # what a trainer writes in a layout of its own
ENDS_DIR = "ends"
EVALUATING_DIR = "evaluating"
AVERAGED_POLICY_DIR = f"{POLICIES_DIR}/averaged"  # the folder of the policy with these weights
REHEARSALS_DIR = ".rehearsals"  # in place of a sweep's name, for the trials of a rehearsal; no sweep can have it
REWARD_REPORT_FILE = "rewards.txt"
# The C versions, if PyYAML has them.
_Loader = getattr(yaml, "CSafeLoader", yaml.SafeLoader)
_Dumper = getattr(yaml, "CSafeDumper", yaml.SafeDumper)


class LifecycleState(StrEnum):
    """The state of a trial. A killed trial stays `running`; `records.owner` checks whether its process runs.

    `stopped` trials ended for good, by a bound in `trainer.stop_below` or by the user.
    """

    running = "running"
    interrupted = "interrupted"
    done = "done"
    diverged = "diverged"
    stopped = "stopped"
    failed = "failed"

    @property
    def final(self) -> bool:
        """Whether the trial has ended for good, so that submitting it again does nothing."""
        return self in keys.ENDED


@dataclass(frozen=True)
class TrialIdentity:
    """Identifies a trial. `axes` holds the values of the sweep's axes, by dotted name."""

    sweep: str
    variant: str
    seed: int
    trial_id: str
    axes: Mapping[str, Any] = field(default_factory=dict)

    @property
    def run_name(self) -> str:
        """A name for people; nothing parses it."""
        return "-".join([self.variant, *format_axis_values(self.axes), f"seed{self.seed}"])

    @property
    def point(self) -> str:
        """The variant with the values of its axes: one curve of the sweep, over all seeds."""
        return ", ".join([self.variant, *format_axis_values(self.axes)])

    @cached_property
    def folder(self) -> str:
        """The name of the trial's folder. The id at its end tells trials apart whose names become equal here."""
        name = _NOT_IN_A_FOLDER_NAME.sub("_", drop_mask_hashes(self.run_name))
        return f"{name[:MAX_NAME_LENGTH]}-{self.trial_id[:8]}"


@dataclass(frozen=True)
class TrialStatus:
    """The content of status.json. Times are in seconds since the epoch.

    `reason` is one line, for trials that ended early. `metrics` repeats the newest values that live tables show, so
    that watching a sweep reads only one small file per trial.
    """

    state: LifecycleState
    step: int
    steps: int
    started_at: float
    updated_at: float
    pid: int
    host: str
    reason: str | None = None
    metrics: Mapping[str, float] = field(default_factory=dict)


@dataclass(frozen=True)
class MetricLine:
    """The metrics of one step, with the time when the line was first written."""

    step: int
    timestamp_ms: int
    metrics: Mapping[str, float]


class TrialRecord:
    """Reads and writes one trial's directory. Only the process that runs the trial calls the writing methods."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._config: TrialConfig | None = None

    # --- identity and settings --------------------------------------------------------------------------------------

    def create(self, config: TrialConfig, identity: TrialIdentity, environment: TrialEnvironment) -> None:
        """Writes the trial's files, trial.json last: if that file is there (`exists`), the others are too."""
        for folder in ("samples", "eval", "checkpoints"):
            (self.path / folder).mkdir(parents=True, exist_ok=True)
        self.write_json("environment.json", environment)
        self.write_config(config)
        self.write_identity(identity)

    def write_json(self, name: str, content: Mapping[str, Any]) -> None:
        """Writes a record with its checksum, and its copy."""
        write_record(self.path, name, format_checksummed_json(content))

    def write_identity(self, identity: TrialIdentity) -> None:
        self.write_json("trial.json", asdict(identity))

    @property
    def exists(self) -> bool:
        return (self.path / "trial.json").is_file()

    def write_config(self, config: TrialConfig) -> None:
        """Writes config.yaml, and its checksum to environment.json, which must exist already."""
        text = yaml.dump(config_to_dict(config), Dumper=_Dumper, sort_keys=False)
        write_record(self.path, "config.yaml", text.encode())
        self.update_environment({"config_crc32": zlib.crc32(text.encode())})
        self._config = None

    def config(self) -> TrialConfig:
        """The configuration, which is read only once. This method and all below raise `DamagedError`."""
        if self._config is None:
            try:
                self._config = config_from_dict(self.read_config_dict())
            except (ValueError, TypeError) as error:  # written by a version without checksums
                raise make_damaged_error(self.path / "config.yaml", "it holds no configuration") from error
        return self._config

    def read_config_dict(self) -> dict[str, Any]:
        """The content of config.yaml. Settings that its release did not have are missing."""
        return parse_config_yaml(self.config_text())

    def config_text(self) -> bytes:
        """The content of config.yaml, after comparing it with its checksum."""
        file = self.path / "config.yaml"
        text = read_bytes(file)
        if not text or self.environment().get("config_crc32", zlib.crc32(text)) != zlib.crc32(text):
            raise make_damaged_error(file, "its checksum does not match")
        return text

    def identity(self) -> TrialIdentity:
        file = self.path / "trial.json"
        try:
            return TrialIdentity(**read_checksummed_json(file))
        except TypeError as error:
            raise make_damaged_error(file, "an entry is missing or unknown") from error

    def environment(self) -> TrialEnvironment:
        return upgrade_environment(cast(TrialEnvironment, read_checksummed_json(self.path / "environment.json")))

    def write_environment(self, environment: TrialEnvironment) -> None:
        if environment != self.environment():
            self.write_json("environment.json", environment)

    def update_environment(self, fields: TrialEnvironment) -> None:
        """Sets these fields, and keeps the others."""
        self.write_environment(self.environment() | fields)

    def write_heldout_count(self, problems: int) -> None:
        """Records the number of held-out problems in evaluations, which is known only once the task has been built."""
        self.update_environment({"heldout_problems": problems})

    def names(self) -> RunDescription:
        """Readable names of the model, the task and the held-out problems."""
        settings = mask_secrets(flatten_config(self.config()))
        return build_run_description(settings, self.environment().get("heldout_problems"))

    def read_secrets(self) -> set[str]:
        """The secrets in the trial's present and earlier settings. A lost or corrupted file contributes none."""
        secrets: set[str] = set()
        with suppress(FileNotFoundError, ValueError):
            secrets |= _find_config_secrets(read_bytes(self.path / "config.yaml"))
        with suppress(FileNotFoundError, DamagedError):
            secrets |= find_secrets(self.environment().get("changes"))
        return secrets

    def mask_message(self, message: str) -> str:
        """Masks secrets in an error of the trial, which may quote its settings."""
        return mask_secrets(message, known=self.read_secrets())

    # --- status -----------------------------------------------------------------------------------------------------

    def status(self) -> TrialStatus | None:
        """The newest status; None before the trial's process has written one."""
        file = self.path / "status.json"
        try:
            status = parse_status(read_checksummed_json(file))
        except FileNotFoundError:
            return None
        except (KeyError, TypeError, ValueError) as error:
            raise make_damaged_error(file, "an entry is missing or unknown") from error
        return status if status.reason is None else replace(status, reason=self.mask_message(status.reason))

    def write_status(self, status: TrialStatus) -> None:
        content = format_checksummed_json(asdict(status))
        copies = {}
        if status.state.final:
            copies = read_existing_files(self.path, (self.path / name for name in END_FILES)) | {"status.json": content}
        update_backup(self.path, copies, drop=END_FILES.__contains__)
        write_atomically(self.path / "status.json", content)

    def job_record(self) -> TrialRecord:
        """The record that has the status of the trial's job. A finished trial keeps its own while it is evaluated."""
        status = self.status()
        return TrialRecord(self.path / EVALUATING_DIR) if status is not None and status.state.final else self

    def checkpoint_step(self) -> int | None:
        """The step of the checkpoint that the trial resumes from; None without a checkpoint."""
        return next(iter(list_saved_steps(self.path / "checkpoints")), None)

    # --- metrics ----------------------------------------------------------------------------------------------------

    def metric_lines(self) -> list[MetricLine]:
        """All intact lines, in the order of writing. A line that a crash cut off is left out."""
        try:
            raw = read_bytes(self.path / "metrics.jsonl")
        except FileNotFoundError:
            return []
        return _parse_metric_lines(raw)

    def count_corrupted_lines(self) -> int:
        """The number of lines that `metric_lines` leaves out."""
        try:
            raw = read_bytes(self.path / "metrics.jsonl")
        except FileNotFoundError:
            return 0
        return sum(_verified_line_body(text) is None for text in raw.split(b"\n") if text)

    def metrics_since(self, offset: int) -> tuple[list[MetricLine], int]:
        """The lines after the first `offset` bytes, and where the last of them ends. For following a running trial.

        Returns no lines and 0 if the file is shorter than before, because it was rewritten.
        """
        try:
            raw = read_bytes(self.path / "metrics.jsonl")
        except FileNotFoundError:
            return [], 0
        end = raw.rfind(b"\n") + 1
        if end < offset:
            return [], 0
        return _parse_metric_lines(raw[offset:end]), end

    def first_metrics(self) -> MetricLine | None:
        """The line of the first step; None if it is missing or damaged."""
        try:
            with open(self.path / "metrics.jsonl", "rb") as file:
                return next(iter(_parse_metric_lines(file.readline())), None)
        except FileNotFoundError:
            return None

    def append_metrics(self, step: int, metrics: Mapping[str, float]) -> MetricLine:
        """Writes one step's line durably and returns it. Call `repair_metrics` once before the first append."""
        line = MetricLine(step, time.time_ns() // 1_000_000, dict(metrics))
        with open(self.path / "metrics.jsonl", "ab") as file:
            file.write(_format_metric_line(line))
            file.flush()
            os.fsync(file.fileno())
        return line

    def replace_metrics(self, lines: Iterable[MetricLine]) -> None:
        """Rewrites the file with these lines.

        Other trainers may log more values of a step after the next step has started.
        """
        write_atomically(self.path / "metrics.jsonl", b"".join(map(_format_metric_line, lines)))

    def has_steps(self, last: int) -> bool:
        """Whether the file has an intact line for every step from 0 to `last`.

        A trial that plans no steps may log any, so only the last one is required.
        """
        try:
            lines = read_bytes(self.path / "metrics.jsonl").split(b"\n")
        except FileNotFoundError:
            return False
        steps = {
            int(match[1])
            for line in lines
            if (body := _verified_line_body(line)) and (match := _STEP_FIELD.match(body))
        }
        if len(steps) > last:
            return steps >= set(range(last + 1))
        with suppress(DamagedError, FileNotFoundError):
            is_intact = len(steps) == len([line for line in lines if line])
            return not self.config().trainer.steps and is_intact and (last in steps or not last)
        return False

    def repair_metrics(self) -> list[MetricLine]:
        """Removes a line that a crash cut off, and returns the intact ones."""
        lines = self.metric_lines()
        self.replace_metrics(lines)
        return lines

    def write_reward_report(self, text: str) -> None:
        write_atomically(self.path / REWARD_REPORT_FILE, f"{text}\n".encode(errors="replace"))

    def read_reward_report(self) -> str:
        """What the reward functions received and returned before training, only for display; "" without them."""
        file = self.path / REWARD_REPORT_FILE
        return file.read_bytes().decode(errors="replace").rstrip() if file.is_file() else ""

    def permanent_files(self) -> list[Path]:
        """The files of a finished trial that nobody changes afterwards."""
        folders = (self.path / name for name in (*STEP_DIRS, "policy", POLICIES_DIR))
        files = [file for folder in folders for file in folder.rglob("*") if file.is_file()]
        return [self.path / "config.yaml", self.path / "metrics.jsonl", *files]

    def artifacts(self) -> Iterator[Path]:
        """The files that MLflow gets as artifacts."""
        yield from sorted(self.path.glob("*.yaml"))
        yield from self.step_files()
        for record in (self, *self.list_evaluation_records().values()):
            yield from record.final_files()

    def step_files(self) -> list[Path]:
        """The responses and evaluations of single steps."""
        return [file for folder in STEP_DIRS for file in sorted((self.path / folder).glob("step_*"))]

    def final_files(self) -> list[Path]:
        """The files that show which problems the final evaluation solved, and its saved responses."""
        return [file for folder in RESULT_FOLDERS for file in sorted((self.path / folder).glob("step_*"))]

    def evaluation_record(self, label: str) -> TrialRecord:
        """The folder of a further result, which has the files of a final evaluation (`records.reevaluation`)."""
        return TrialRecord(self.path / keys.EVALUATIONS / label)

    def list_evaluation_records(self) -> dict[str, TrialRecord]:
        return {folder.name: TrialRecord(folder) for folder in sorted(self.path.glob(f"{keys.EVALUATIONS}/[!.]*/"))}


class CachedTrialRecord(TrialRecord):
    """Reads each small file of a trial once, although several checks ask for it. Only for readers."""

    def __init__(self, path: Path) -> None:
        super().__init__(path)
        self._environment: TrialEnvironment | None = None
        self._identity: TrialIdentity | None = None
        self._config_text: bytes | None = None
        self._status: TrialStatus | None = None

    def environment(self) -> TrialEnvironment:
        self._environment = self._environment or super().environment()
        return self._environment

    def identity(self) -> TrialIdentity:
        self._identity = self._identity or super().identity()
        return self._identity

    def config_text(self) -> bytes:
        self._config_text = self._config_text or super().config_text()
        return self._config_text

    def status(self) -> TrialStatus | None:
        """A running trial is read again. If it has just ended, its old status would make it look killed."""
        if self._status is None or self._status.state is LifecycleState.running:
            self._status = super().status()
        return self._status


def parse_status(content: Mapping[str, Any]) -> TrialStatus:
    """From the entries of status.json."""
    entries = {key: value for key, value in content.items() if key != CHECKSUM_KEY}
    return TrialStatus(**{**entries, "state": LifecycleState(content["state"])})


def parse_config_yaml(text: bytes) -> dict[str, Any]:
    """The entries of config.yaml. Raises ValueError for other text.

    Parsing is slow, and the trials of a sweep share most sections. So each section is parsed once.
    """
    try:
        sections = [pickle.loads(_pickle_config_section(section)) for section in _SECTION_START.split(text)]
    except ValueError:  # an edited file may begin with a comment, or refer to another section
        return _parse_yaml_mapping(text)
    return {name: value for section in sections for name, value in section.items()}


@lru_cache(maxsize=4096)
def _pickle_config_section(text: bytes) -> bytes:
    """As a pickle, so that each caller gets its own copy."""
    return pickle.dumps(_parse_yaml_mapping(text))


def _parse_yaml_mapping(text: bytes) -> dict[str, Any]:
    try:
        content = yaml.load(text, _Loader)
    except yaml.YAMLError as error:
        raise ValueError(str(error)) from error
    if not isinstance(content, dict):
        raise ValueError("no mapping")
    return content


@lru_cache(maxsize=1024)  # displays read the status of a failed trial every second
def _find_config_secrets(text: bytes) -> frozenset[str]:
    return frozenset(find_secrets(parse_config_yaml(text)))


def list_saved_steps(folder: Path, suffix: str = "") -> list[int]:
    """The number k of each entry named ``step_<k>`` plus `suffix`, newest first."""
    matches = (_STEP_NAME.fullmatch(path.name.removesuffix(suffix)) for path in folder.glob(f"step_*{suffix}"))
    return sorted((int(match[1]) for match in matches if match), reverse=True)


def _format_metric_line(line: MetricLine) -> bytes:
    body = json.dumps({"step": line.step, "timestamp_ms": line.timestamp_ms, "metrics": dict(line.metrics)})
    return f'{{"crc32": {zlib.crc32(body.encode())}, "line": {body}}}\n'.encode()


def _verified_line_body(text: bytes) -> bytes | None:
    """The JSON object of a line, or None if its checksum is wrong."""
    prefix, separator, rest = text.partition(b', "line": ')
    if not separator or not rest.endswith(b"}"):
        return None
    body = rest[:-1]
    if prefix != f'{{"crc32": {zlib.crc32(body)}'.encode():
        return None
    return body


def _parse_metric_lines(text: bytes) -> list[MetricLine]:
    """The intact lines. They are parsed as one list, so that they share the names of their metrics."""
    bodies = filter(None, map(_verified_line_body, text.split(b"\n")))
    return [MetricLine(**entries) for entries in json.loads(b"[%b]" % b",".join(bodies))]


def get_rehearsal_report(runs_dir: Path, sweep: str) -> Path:
    return runs_dir / "reports" / f"{sweep}-rehearsal.json"
