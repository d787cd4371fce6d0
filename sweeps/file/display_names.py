"""Reads and checks the key ``display_names`` of a sweep file."""

from collections.abc import Collection, Mapping
from typing import Any

from minrl.core.errors import ConfigError, did_you_mean
from minrl.records.display_names import UNTRAINED_VARIANT, DisplayNames

MAX_NAME_LENGTH = 80


def parse_display_names(content: Mapping[str, Any]) -> DisplayNames:
    """content: the whole file, with a checked schema. Only the data know all benchmarks, so they are checked later."""
    given = content.get("display_names") or {}
    variants = list(map(str, content["variants"]))
    names = DisplayNames(_parse_names(given, "variants"), _parse_names(given, "benchmarks"))
    check_names("variants", names.variants, [*variants, UNTRAINED_VARIANT])
    _check_distinct("benchmarks", names.benchmarks, ())
    return names


def _parse_names(given: Mapping[str, Any], section: str) -> dict[str, str]:
    names = {str(label): " ".join(name.split()) for label, name in (given.get(section) or {}).items()}
    for label, name in names.items():
        if not name or not name.isprintable() or len(name) > MAX_NAME_LENGTH:
            raise ConfigError(f"display_names.{section}.{label} must have 1 to {MAX_NAME_LENGTH} printable characters")
    return names


def check_names(section: str, names: Mapping[str, str], known: Collection[str]) -> None:
    """Raises `ConfigError` if an id is not `known`, or gets the name of another."""
    for label in names:
        if label not in known:
            raise ConfigError(
                f"display_names.{section}: unknown {section.removesuffix('s')} {label!r}"
                f"{did_you_mean(label, list(known))}; the sweep has {', '.join(dict.fromkeys(known))}"
            )
    _check_distinct(section, names, known)


def _check_distinct(section: str, names: Mapping[str, str], labels: Collection[str]) -> None:
    owners: dict[str, str] = {}
    for label in dict.fromkeys([*labels, *names]):
        name = names.get(label, label)
        if owners.setdefault(name, label) != label:
            raise ConfigError(
                f"display_names.{section}: {owners[name]} and {label} are both called {name!r}: give each its own name"
            )
