"""Reads ``metrics.jsonl`` and ``config.json`` of tinker-cookbook. Checked in the source of 0.8.1."""

from collections.abc import Sequence
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import (
    UnusedFiles,
    read_json_object,
    read_jsonl_logs,
    select_numeric_fields,
)
from minrl.analysis.imports.formats.settings import flatten_settings
from minrl.analysis.imports.formats.sheet import Sheet, ToolFormat

_MARKS = (b'"progress/batch"', b'"progress/done_frac"', b'"env/all/', b'"train_mean_nll"')
_BOOKKEEPING = ("step", "epoch", "progress", "progress/batch", "progress/done_frac")
_PER_RUN_SETTINGS = ("log_path", "wandb_name")


def _is_tinker_log(file: Path, start: bytes) -> bool:
    return file.name == "metrics.jsonl" and b'"step"' in start and any(mark in start for mark in _MARKS)


def _read_tinker_logs(files: Sequence[Path]) -> tuple[list[Sheet], UnusedFiles]:
    return read_jsonl_logs(files, "step", lambda row: select_numeric_fields(row, without=_BOOKKEEPING), _read_settings)


def _read_settings(folder: Path) -> dict[str, str]:
    """Reads ``config.json``. The recipes keep their seed in `dataset_builder.seed`."""
    file = folder / "config.json"
    settings = flatten_settings(read_json_object(file)) if file.is_file() else {}
    if "seed" not in settings and "dataset_builder.seed" in settings:
        settings["seed"] = settings.pop("dataset_builder.seed")
    return {key: text for key, text in settings.items() if key not in _PER_RUN_SETTINGS}


FORMAT = ToolFormat("tinker", _is_tinker_log, _read_tinker_logs)
