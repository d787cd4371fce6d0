"""The fields of a trial's environment.json: what it ran on, what it began with, and what happened to it.

`TrialRecord` reads and writes the file. To add a field, add it here, and say what its absence means.
"""

from typing import Any, NotRequired, TypedDict

FIELDS_WITH_SETTINGS = ("program", "changes", "given")  # they can have secrets


class StoredInputs(TypedDict):
    hashes: dict[str, str]  # of the data and the custom code, by label
    id: NotRequired[str]  # only earlier releases wrote and read this


class StoredCommand(TypedDict):
    """The command that trained in place of minrl's trainer."""

    command: str | None
    files: dict[str, str]  # the hashes of the files that it names
    named: NotRequired[dict[str, str]]  # the same with its placeholders filled. Absent: only `files` are known
    wrote: NotRequired[list[str]]  # of earlier releases: `upgrade_environment` turns it into `watched_files`


class StoredTrainingEnd(TypedDict):
    reason: str  # why it ended; empty if it took all steps


class StoredChange(TypedDict):
    """An edit with which the trial was resumed."""

    step: int
    at: float  # in seconds since the epoch
    settings: NotRequired[dict[str, Any]]  # the old and the new value of each
    code_hash: NotRequired[list[str]]  # only earlier releases resumed a trial with another trainer, and wrote this


class StoredWatchedFile(TypedDict):
    """A `file_changes.WatchedFile`."""

    start: str | None
    has_changed: NotRequired[bool]  # absent: it has not
    is_redirected: NotRequired[bool]  # absent: it is not


class StoredWatchedFiles(TypedDict):
    """A `file_changes.WatchedFiles`."""

    code: NotRequired[str]  # absent: unknown
    files: dict[str, StoredWatchedFile]


class TrialEnvironment(TypedDict, total=False):
    """The content of environment.json.

    Any field may be absent: a trial adds some while it runs, and a restored trial has only those of its archive. An
    absent list or mapping is empty, and any other absent value is unknown, unless its comment says otherwise.
    """

    # The machine on which it began
    python: str
    versions: dict[str, str]  # of the packages that can change results
    platform: str
    hardware: str  # its GPUs, or else its cores, in one line
    cpu: str
    cores: int
    gpus: list[str]  # the name of each
    host: str

    # The version of minrl
    git_commit: str | None  # None without a repository
    git_dirty: bool | None
    code_hash: str  # the `RESULTS_VERSION` of its release
    format: int  # the `RUNS_FORMAT_VERSION` of its release. Absent: the first

    # What it began with
    config_crc32: int  # the checksum of config.yaml, kept out of the readable file. Absent: it is not checked
    given: list[str]  # the settings of `minrl train`, as the user wrote them
    inputs: StoredInputs
    task_code: dict[str, str]  # the hash of each custom module, which counts as the user's consent to run it
    task_code_folder: str  # where these modules were found, seen from the trial's folder
    model_contents: str | None  # the hash of a pretrained model; None for a toy model
    model_commits: list[str]  # each commit of a Hub model that it started or resumed with
    base_id: str  # the name of the trained base model's folder
    base_weights: str  # the hash of that model's weights
    prompt_frame: str  # the text that the chat template puts around a prompt
    system_text: str | None  # what the template adds by itself; None if the task sets a system text
    heldout_problems: int  # their number
    program: StoredCommand  # absent: minrl trained it
    private_versions: list[str]  # the hashes in this file that must stay in the runs folder
    origin: str  # the digest of origin.json. Absent: it has no such record

    # What happened to it
    changes: list[StoredChange]
    died: int  # how often its process died without reporting an error. Absent: never
    code_warnings: list[str]  # on custom code that has no effect, or may not resume exactly
    watched_files: StoredWatchedFiles
    deterministic: str  # the result of taking a step twice
    rehearsal_s: float  # how long that took. Absent: no step was taken twice
    trained: StoredTrainingEnd  # only while a command has trained, and its evaluation is left
    taken_from: str  # the sweep from which it was copied. Absent: it was not
    restored_from: str  # the archive from which it was restored. Absent: it was not
    restored_weights: bool  # that archive had its models. Absent: it had none

    # Only earlier releases wrote these, and only `records.upgrade` reads them
    episode_version: int | None
    written_files: list[str]
