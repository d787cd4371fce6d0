"""Names of earlier releases. They keep working, and the first use of each prints its current name.

Each kind has one table: `core.keys.FORMER` for metrics, and `analysis.claims.former` for keys of claims files. If a
setting is renamed, add its table here. `tests/compatibility/` has the names of earlier releases and tests them.
"""

from __future__ import annotations

import sys
from collections.abc import Mapping
from operator import attrgetter

from minrl.core.keys import FORMER

_printed: set[str] = set()


def print_note_once(line: str) -> None:
    """Prints the line once per process, on stderr, because a program may read stdout."""
    if line not in _printed:
        _printed.add(line)
        print(f"note: {line}", file=sys.stderr)


def current_metric_name(name: str) -> str:
    """The current name of a metric that the user has named."""
    if name in FORMER:
        print_note_once(f"the metric {name} is now called {FORMER[name]}")
    return FORMER.get(name, name)


def rename_former_metrics(values: Mapping[str, float]) -> dict[str, float]:
    """Replaces former metric names in the keys by the current ones."""
    return {current_metric_name(name): value for name, value in values.items()}


def former_name_of(member: str) -> property:
    """Keeps the former name of a method or property working, without a note. Assign it in the body of the class."""
    return property(attrgetter(member), doc=f"The former name of `{member}`.")
