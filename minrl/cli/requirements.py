"""Implements `minrl compare --require`, which returns an exit code for CI jobs, and `--save-baseline`."""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from minrl.core.errors import ConfigError

if TYPE_CHECKING:
    from minrl.analysis.compare.comparisons import Comparisons
    from minrl.analysis.compare.require import Requirement
    from minrl.analysis.runs import Runs


def only_other(sources: Sequence[Runs], against: str | None, purpose: str = "--require tests") -> str:
    """The only variant other than the baseline."""
    from minrl.analysis.compare.beside import everyone

    others = sorted(set(everyone(sources, against or "")) - {against or ""})
    if len(others) != 1:
        raise ConfigError(f"{purpose} one variant: name it with --of ({', '.join(others) or 'there is no other'})")
    return others[0]


def store(comparisons: Comparisons, variant: str, path: Path, metrics: Sequence[str]) -> None:
    """Writes a baseline file, and prints the margins that suit it."""
    from minrl.analysis.baselines import save_baseline

    for line in save_baseline(comparisons, variant, path, metrics):
        typer.echo(line)


def check(
    comparisons: Comparisons, of: str, against: str, required: Sequence[Requirement], runs: int | None = None
) -> int:
    """Prints each requirement with its result, and returns the exit code."""
    from minrl.analysis.compare.methods import collapse_lines, method_lines, not_excluded
    from minrl.analysis.compare.require import judge, lines, overall

    found = judge(comparisons, of, against, required, runs)
    for each in found:
        for line in lines(each):
            typer.echo(line)
    compared = [each.difference for each in found if not each.flaws]
    notes = [line for each in compared for line in (*each.notes, *collapse_lines([each]))]
    for line in dict.fromkeys(filter(None, [*notes, not_excluded(compared), *method_lines(compared)])):
        typer.echo(line)
    return int(overall(found))
