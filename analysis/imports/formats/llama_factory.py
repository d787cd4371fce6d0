"""Reads ``trainer_log.jsonl`` of LLaMA-Factory. Checked in the source of 0.9.5."""

from __future__ import annotations

import re
from functools import partial
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import Row, logs_of, numbers
from minrl.analysis.imports.formats.printed_dicts import BOOKKEEPING
from minrl.analysis.imports.formats.sheet import Format

# The log shortens these names of the trainer. Its `accuracy` is the share of preference pairs in the right order.
_NAMES = {"accuracy": "rewards/accuracies", "lr": "learning_rate"}
_SEED = re.compile(rb"^seed: *(\d+)\s*$", re.MULTILINE)


def _recognises(file: Path, start: bytes) -> bool:
    return file.name == "trainer_log.jsonl" and b'"current_steps"' in start


def _metrics(row: Row) -> dict[str, float]:
    return {_NAMES.get(key, key): value for key, value in numbers(row, without=BOOKKEEPING).items()}


def _settings(folder: Path) -> dict[str, str]:
    """Reads the seed from ``training_args.yaml``, which only the web interface saves."""
    file = folder / "training_args.yaml"
    seed = _SEED.search(file.read_bytes()) if file.is_file() else None
    return {"seed": seed[1].decode()} if seed else {}


FORMAT = Format(
    "llama_factory", _recognises, partial(logs_of, step="current_steps", metrics=_metrics, settings=_settings)
)
