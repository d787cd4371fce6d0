"""Implements `minrl compare --require`, which returns an exit code for CI jobs."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

import typer

from trainer.errors import ConfigError

if TYPE_CHECKING:
    from analysis.compare.comparisons import Comparisons
    from analysis.compare.require import Requirement
    from analysis.runs import Runs


def only_other(sources: Sequence[Runs], against: str) -> str:
    """The variant to compare with the baseline, if there are only these two."""
    from analysis.compare.beside import everyone

    others = sorted(set(everyone(sources, against)) - {against})
    if len(others) != 1:
        raise ConfigError(
            f"--require tests one variant: name it with --of ({', '.join(others) or 'there is no other'})"
        )
    return others[0]


def check(
    comparisons: Comparisons, of: str, against: str, required: Sequence[Requirement], runs: int | None = None
) -> int:
    """Prints each requirement with its result, and returns the exit code."""
    from analysis.compare.require import judge, lines, overall

    found = judge(comparisons, of, against, required, runs)
    for each in found:
        for line in lines(each):
            typer.echo(line)
    for line in dict.fromkeys(line for each in found if not each.flaws for line in each.difference.notes):
        typer.echo(line)
    return int(overall(found))
