"""Reads ``trainer_log.jsonl`` of LLaMA-Factory. Checked in the source of 0.9.5."""

import re
from functools import partial
from pathlib import Path

from minrl.analysis.imports.formats.json_rows import JsonRow, read_jsonl_logs, select_numeric_fields
from minrl.analysis.imports.formats.printed_dicts import BOOKKEEPING_KEYS
from minrl.analysis.imports.formats.sheet import ToolFormat

# The log shortens these names of the trainer. Its `accuracy` is the share of preference pairs in the right order.
_FULL_METRIC_NAMES = {"accuracy": "rewards/accuracies", "lr": "learning_rate"}
_SEED = re.compile(rb"^seed: *(\d+)\s*$", re.MULTILINE)


def _is_llama_factory_log(file: Path, start: bytes) -> bool:
    return file.name == "trainer_log.jsonl" and b'"current_steps"' in start


def _extract_metrics(row: JsonRow) -> dict[str, float]:
    return {
        _FULL_METRIC_NAMES.get(key, key): value
        for key, value in select_numeric_fields(row, without=BOOKKEEPING_KEYS).items()
    }


def _read_seed_setting(folder: Path) -> dict[str, str]:
    """Reads the seed from ``training_args.yaml``, which only the web interface saves."""
    file = folder / "training_args.yaml"
    seed = _SEED.search(file.read_bytes()) if file.is_file() else None
    return {"seed": seed[1].decode()} if seed else {}


FORMAT = ToolFormat(
    "llama_factory",
    _is_llama_factory_log,
    partial(read_jsonl_logs, step="current_steps", metrics=_extract_metrics, settings=_read_seed_setting),
)
