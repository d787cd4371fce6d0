"""Upgrades the settings that earlier releases stored in trials, plans and archives."""

from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import Any

import yaml

from minrl.config.model import TOY_SIZE_SETTINGS
from minrl.config.pretrained import HUB_NAMES


def upgrade_settings(content: Mapping[str, Any]) -> dict[str, Any]:
    """Stored settings, as nested dictionaries, with the keys of today's schema."""
    upgraded = _fill_missing(content, read_added_settings())
    model = upgraded["model"]
    if isinstance(model, dict):
        if short_name := model.pop("fetched", None):
            model["path"] = HUB_NAMES.get(short_name, short_name)
        # Up to 0.8, a pretrained model had sizes for estimates. No training has read them.
        for name in ("vocab_size", *(TOY_SIZE_SETTINGS if isinstance(model.get("path"), str) else ())):
            model.pop(name, None)
    if isinstance(task := upgraded["task"], dict):
        task.pop("group_lookalikes", None)
        task.pop("scores_confirmed", None)
        if task.pop("clean_version", None) and task["reward"]:  # up to 0.8, a reward function turned the cleaning off
            task["clean"] = False
    return upgraded


@cache
def read_added_settings() -> Mapping[str, Any]:
    """The values with which trials trained before a setting existed."""
    added: Mapping[str, Any] = yaml.safe_load(Path(__file__).with_name("added_settings.yaml").read_text())
    return added


def _fill_missing(content: Mapping[str, Any], added: Mapping[str, Any]) -> dict[str, Any]:
    filled = dict(content)
    for key, value in added.items():
        if not isinstance(value, Mapping):
            filled.setdefault(key, value)
        elif isinstance(section := content.get(key, {}), Mapping):  # the schema rejects anything else
            filled[key] = _fill_missing(section, value)
    return filled
