"""Reads the names of runs with the pattern that the user gives to `--pattern`."""

from __future__ import annotations

import re
from collections.abc import Sequence

from minrl.analysis.imports.detection.names import Name, without_shared
from minrl.core.errors import ConfigError

_FIELDS = {"variant": r".+?", "seed": r"\d+", "step": r"\d+", "benchmark": r"[^/]+?", "split": r"[^/]+?"}


def by_pattern(names: Sequence[Name], pattern: str) -> bool:
    """Reads the names with the user's pattern. Other fields, such as ``{date}``, are skipped.

    Returns False if no name matches. Raises `ConfigError` if only some do, or if the pattern is not valid.
    """
    parts = re.split(r"\{(\w*)\}", pattern)
    fields = [name for name in parts[1::2] if name]
    if not {*_FIELDS} & {*fields}:
        raise ConfigError(f"--pattern {pattern!r} must hold {{variant}} or {{seed}}, as in '{{variant}}-s{{seed}}'")
    if len({*fields}) < len(fields):
        raise ConfigError(f"--pattern {pattern!r} names a part twice: use each name once")
    groups = {name: f"(?P<{name}>{form})" for name, form in _FIELDS.items()} | {"": r"(?:\D.*)?"}
    expression = re.compile(
        "".join(groups.get(part, ".*?") if at % 2 else re.escape(part) for at, part in enumerate(parts))
    )
    matches = [next(filter(None, map(expression.fullmatch, forms)), None) for forms in _forms(names)]
    if not any(matches):
        return False
    for name, match in zip(names, matches, strict=True):
        if match is None:
            raise mismatch("/".join(name.raw), pattern)
        found = match.groupdict()
        name.parts = [found.get("variant") or ""]
        name.seed = int(found["seed"]) if "seed" in found else name.seed
        name.step = int(found["step"]) if "step" in found else name.step
        name.split, name.benchmark = found.get("split", ""), found.get("benchmark", name.benchmark)
    return True


def mismatch(name: str, pattern: str) -> ConfigError:
    return ConfigError(f"the run's name {name!r} does not match --pattern {pattern!r}")


def _forms(names: Sequence[Name]) -> list[list[str]]:
    """Each name without the folders and files that all have, then with them."""
    copies = [Name(list(name.raw)) for name in names]
    without_shared(copies)
    return [
        [copy.text, *("/".join(name.raw[start:]) for start in reversed(range(len(name.raw))))]
        for name, copy in zip(names, copies, strict=True)
    ]
