"""The versions of a trial's datasets, as its origin records them."""

from collections.abc import Collection
from pathlib import Path

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.file_versions import VERSION_DIGITS
from minrl.records.origin import read_origin
from minrl.trainer.custom_code.task_loading import canonical_task_name, data_paths, load_task
from minrl.trainer.custom_code.task_protocols import CleaningTask
from minrl.trainer.data.copies import CopyKind
from minrl.trainer.data.heldout_sample import split_for_tuning
from minrl.trainer.recording.content_hashes import hash_path_contents
from minrl.trainer.recording.input_hashes import list_data_paths

_lookalikes: dict[str, dict[str, object]] = {}  # by a task's settings and its data's hashes, because reading is slow


def hash_datasets(config: TrialConfig, kinds: Collection[CopyKind] = tuple(CopyKind)) -> dict[Path, str]:
    """A hash of each dataset's content.

    That of the training set also covers the copies of held-out questions that are left out, if they are of these
    `kinds`. They follow from a rule of minrl, which neither the content nor a setting shows.
    """
    hashes = {path: hash_path_contents(path) for path in list_data_paths(config).values()}
    task = config.task
    if canonical_task_name(task.name) not in ("math", "data"):
        return hashes
    key = repr((task, config.evaluation.tuning, hashes))
    if key not in _lookalikes:
        _lookalikes[key] = _list_left_out_lookalikes(config)
    if ids := [id for id, kind in _lookalikes[key].items() if kind in kinds]:
        for path in map(Path.resolve, data_paths(task, "train").values()):
            hashes[path] = hash_json([hashes[path], ids])
    return hashes


def has_trained_on_lookalikes(folder: Path, config: TrialConfig) -> bool:
    """Whether the trial in a folder began with rows that are now left out, although its files are the same."""
    origin = read_origin(folder)
    if origin is None:
        return False
    recorded = {version for history in origin.setup.values() for _, version in history}
    hashes = hash_datasets(config)
    return any(
        digest != hashes[path] and digest[:VERSION_DIGITS] in recorded
        for kinds in ((), (CopyKind.respelled,))  # what earlier rules left out
        for path, digest in hash_datasets(config, kinds).items()
    )


def _list_left_out_lookalikes(config: TrialConfig) -> dict[str, object]:
    try:
        task = load_task(config.task)
        if not isinstance(task, CleaningTask):
            return {}
        for_tuning = sorted(split_for_tuning(task)[2]) if config.evaluation.tuning else []
        return {**task.list_left_out_lookalikes(), **dict.fromkeys(for_tuning, CopyKind.wrapped)}
    except ConfigError:  # no trial can start with these data, and `check_data` reports why
        return {}
