"""Reads ``trainer_state.json`` of Hugging Face's trainers, including TRL's."""

import re
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from minrl.analysis.imports import LoggedRun, MetricCollector
from minrl.core.errors import ConfigError
from minrl.core.limits import LimitError, parse_json

FILE_NAME = "trainer_state.json"
_CHECKPOINT = re.compile(r"checkpoint-\d+")
_NON_METRIC_KEYS = ("step", "epoch", "total_flos")
_SETTINGS = ("train_batch_size", "max_steps", "num_train_epochs")


def get_run_folder(file: Path) -> Path:
    """The folder of the file, or the one above if the file is in a ``checkpoint-100``."""
    return file.parent.parent if _CHECKPOINT.fullmatch(file.parent.name) else file.parent


def select_newest_states(files: Iterable[Path]) -> dict[Path, Path]:
    """The newest state of each run folder, which contains all steps. Those of checkpoints end earlier."""
    newest: dict[Path, Path] = {}
    for file in files:
        folder = get_run_folder(file)
        if folder not in newest or _read_global_step(file) > _read_global_step(newest[folder]):
            newest[folder] = file
    return newest


def read_trainer_state(file: Path) -> LoggedRun:
    """The run in this file. Raises `ConfigError` if it has another format."""
    state = _load_state_json(file)
    log = MetricCollector()
    for row in state["log_history"]:
        log.add_row(int(row["step"]), {key: value for key, value in row.items() if key not in _NON_METRIC_KEYS})
    metrics, repeated = log.build_metrics()
    settings = {key: str(state[key]) for key in _SETTINGS if state.get(key) is not None}
    return LoggedRun("", str(file), settings, metrics, round(1000 * file.stat().st_mtime), repeated)


def _read_global_step(file: Path) -> int:
    return int(_load_state_json(file).get("global_step", 0))


def _load_state_json(file: Path) -> dict[str, Any]:
    try:
        state: dict[str, Any] = parse_json(file.read_bytes())
        if all("step" in row for row in state["log_history"]):
            return state
    except LimitError as error:
        raise LimitError(f"{file}: {error}") from None
    except (ValueError, KeyError, TypeError) as error:
        raise ConfigError(f"{file} is not a trainer's state: it has no log_history that can be read") from error
    raise ConfigError(f"{file}: a row of log_history has no step")
