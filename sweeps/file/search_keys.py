"""The keys `search`, `search_by` and `search_beyond` of a sweep file.

A sweep holds the searched values among its axes, because its trials are planned alike.
"""

from collections.abc import Mapping
from typing import Any

from minrl.core.errors import ConfigError
from minrl.records.plan import Plan, PlannedSearch

DEFAULT_MAX_ADDED = 2


def parse_search(content: Mapping[str, Any]) -> PlannedSearch | None:
    """None if the file has no search. The content must fit the schema."""
    settings = _list_settings(content.get("search"))
    if not settings:
        for key in content.keys() & {"search_by", "search_beyond"}:
            raise ConfigError(f"{key} needs the key search, e.g. search: {{optim.lr_scale: [0.333, 1, 3]}}")
        return None
    for setting in set(settings).intersection(_list_settings(content.get("axes"))):
        raise ConfigError(f"{setting} is under both axes and search: keep it in one of them")
    max_added = content.get("search_beyond", DEFAULT_MAX_ADDED)
    return {"settings": settings, "by": content.get("search_by"), "max_added": max_added}


def merge_axes(axes: Mapping[str, Any] | None, more: Mapping[str, Any] | None) -> dict[str, Any]:
    """Joins two contents that are written like `axes`. Values in `more` replace others."""
    merged = dict(axes or {})
    for key, entry in (more or {}).items():
        is_own = isinstance(entry, dict) and isinstance(merged.get(key), dict)
        merged[key] = merged[key] | entry if is_own else entry
    return merged


def filter_axes(axes: Mapping[str, Any], settings: list[str], keep: bool) -> dict[str, Any]:
    """A content that is written like `axes`, with only these settings or without them."""
    filtered = {}
    for key, entry in axes.items():
        if not isinstance(entry, dict):
            filtered[key] = entry if (key in settings) == keep else None
        else:
            filtered[key] = filter_axes(entry, settings, keep)
    return {key: entry for key, entry in filtered.items() if entry}


def format_axes_and_search(plan: Plan) -> dict[str, Any]:
    """The keys of a sweep file that give the plan's axes and search. Empty ones are left out."""
    if "search" not in plan:
        return {"axes": plan["axes"]} if plan.get("axes") else {}
    search = plan["search"]
    content = {
        "axes": filter_axes(plan["axes"], search["settings"], keep=False) or None,
        "search": filter_axes(plan["axes"], search["settings"], keep=True),
        "search_by": search["by"],
        "search_beyond": None if search["max_added"] == DEFAULT_MAX_ADDED else search["max_added"],
    }
    return {key: value for key, value in content.items() if value is not None}


def _list_settings(axes: Mapping[str, Any] | None) -> list[str]:
    groups = (entry if isinstance(entry, dict) else [key] for key, entry in (axes or {}).items())
    return list(dict.fromkeys(setting for group in groups for setting in group))
