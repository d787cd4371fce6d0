"""A trial's files and a sweep's plan as they leave the runs folder: with their secrets masked."""

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import yaml

from minrl.core.masking import mask_secrets
from minrl.trainer.records.directory import CHANGES_KEY, PROGRAM_KEY, TrialIdentity, TrialRecord, parse_config_yaml


def read_masked_file(record: TrialRecord, file: Path) -> bytes:
    """The content of a trial's file: its config.yaml, environment.json, log or code. Other files have no settings."""
    content = file.read_bytes()
    if file == record.path / "config.yaml":
        config = parse_config_yaml(content)
        return content if (masked := mask_secrets(config)) == config else yaml.dump(masked, sort_keys=False).encode()
    if file == record.path / "environment.json":
        environment = json.loads(content)
        masked = mask_environment(environment)
        return content if masked == environment else json.dumps(masked, indent=1).encode()
    if file.parent == record.path and file.suffix == ".json":
        return content
    return mask_file_content(record, content, is_python=file.suffix == ".py")


def mask_file_content(record: TrialRecord, content: bytes, is_python: bool = False) -> bytes:
    """Masks the trial's secrets wherever they appear, and other secrets by their form. All other bytes stay."""
    text = content.decode(errors="surrogateescape")
    return mask_secrets(text, known=record.read_secrets(), only_quoted=is_python).encode(errors="surrogateescape")


def mask_environment(environment: Mapping[str, Any]) -> dict[str, Any]:
    """Only a custom trainer's command and the changed settings can have secrets. The rest are versions and hashes."""
    return {
        key: mask_secrets(value) if key in (PROGRAM_KEY, CHANGES_KEY) else value for key, value in environment.items()
    }


def mask_plan(plan: Mapping[str, Any]) -> dict[str, Any]:
    """The plan without secrets. The names of trials' folders may have the values of axes, too."""
    masked = mask_secrets(dict(plan))
    for entry, original in zip(masked.get("trials", ()), plan.get("trials", ()), strict=True):
        if entry.get("axes") != original.get("axes") and "directory" in entry:
            entry["directory"] = TrialIdentity(
                "", entry["variant"], entry["seed"], entry["trial_id"], entry["axes"]
            ).folder
    return masked
