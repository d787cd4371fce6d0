"""Writes the one file about a rehearsal that a user can send to others. It must hold no secrets."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any

from minrl.core.addresses import without_secrets
from minrl.core.files import write_json
from minrl.core.installation import installed_version
from minrl.sweeps.studies.rehearsal.results import Rehearsal
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.compose import flatten, is_free_form
from minrl.trainer.config.machine import total_memory
from minrl.trainer.config.schema import TRUNKS
from minrl.trainer.record.environment import environment

HIDDEN = "***"
SHORTEST_SECRET = 6  # characters; hiding a value such as 1 or true would garble the messages
_SECRET_NAME = re.compile(r"token|key|secret|pass|credential|auth|cookie|notify|hook|header", re.IGNORECASE)
_SECRET_TEXT = re.compile(r"\b(?:hf_|sk-|ghp_|AKIA)[\w-]{8,}|(?<=Bearer )\S+|(?<=://)[^\s'\"]+")


def write_report(rehearsal: Rehearsal, configs: Sequence[TrialConfig], uri: str | None) -> None:
    """Writes the results, the machine, the versions, and the real settings of each rehearsed trial."""
    machine = environment()
    del machine["host"], machine["format"]
    content = asdict(rehearsal)
    del content["report"]
    for trial, config in zip(content["trials"], configs, strict=True):
        trial["settings"] = {key: HIDDEN if _is_free_text(key, it) else it for key, it in flatten(config).items()}
    machine["memory_bytes"] = total_memory()
    content = {"format": 1, "minrl": installed_version(), "passed": rehearsal.passed, **content, "machine": machine}
    write_json(rehearsal.report, _with_texts(content, _hider(configs, uri)))


def _is_free_text(key: str, value: object) -> bool:
    """Parameters of tasks and of custom code may hold anything."""
    return isinstance(value, str) and (is_free_form(key) or key == TRUNKS)


def _hider(configs: Sequence[TrialConfig], uri: str | None) -> Callable[[str], str]:
    """A function that removes secrets, addresses and the home folder from a text, such as an error message."""
    secrets = {value for name, value in os.environ.items() if _SECRET_NAME.search(name)}
    for config in configs:
        for key, value in flatten(config).items():
            if _is_free_text(key, value) and ("_params." in key or _SECRET_NAME.search(key)):
                secrets.add(str(value))

    def hide(text: str) -> str:
        if uri is not None:
            text = without_secrets(text, uri)
        for secret in sorted(secrets, key=len, reverse=True):
            if len(secret) >= SHORTEST_SECRET:
                text = text.replace(secret, HIDDEN)
        return _SECRET_TEXT.sub(HIDDEN, text).replace(f"{Path.home()}/", "~/")

    return hide


def _with_texts(value: Any, change: Callable[[str], str]) -> Any:
    if isinstance(value, Mapping):
        return {key: _with_texts(each, change) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [_with_texts(each, change) for each in value]
    return change(value) if isinstance(value, str) else value
