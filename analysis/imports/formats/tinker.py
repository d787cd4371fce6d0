"""Reads ``metrics.jsonl`` and ``config.json`` of tinker-cookbook. Checked in the source of 0.8.1."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import Unused, logs_of, numbers, object_in
from minrl.analysis.imports.formats.settings import flat
from minrl.analysis.imports.formats.sheet import Format, Sheet

_MARKS = (b'"progress/batch"', b'"progress/done_frac"', b'"env/all/', b'"train_mean_nll"')
_BOOKKEEPING = ("step", "epoch", "progress", "progress/batch", "progress/done_frac")
_OF_A_RUN = ("log_path", "wandb_name")


def _recognises(file: Path, start: bytes) -> bool:
    return file.name == "metrics.jsonl" and b'"step"' in start and any(mark in start for mark in _MARKS)


def _read(files: Sequence[Path]) -> tuple[list[Sheet], Unused]:
    return logs_of(files, "step", lambda row: numbers(row, without=_BOOKKEEPING), _settings)


def _settings(folder: Path) -> dict[str, str]:
    """Reads ``config.json``. The recipes keep their seed in `dataset_builder.seed`."""
    file = folder / "config.json"
    settings = flat(object_in(file)) if file.is_file() else {}
    if "seed" not in settings and "dataset_builder.seed" in settings:
        settings["seed"] = settings.pop("dataset_builder.seed")
    return {key: text for key, text in settings.items() if key not in _OF_A_RUN}


FORMAT = Format("tinker", _recognises, _read)
