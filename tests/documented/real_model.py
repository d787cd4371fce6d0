"""The tables of docs/real_model.md that no `minrl compare` prints."""

from __future__ import annotations

from analysis.runs.archive import BUILT_IN, read_archive
from analysis.tables.spread import spread_markdown
from benchmarks import seeds_needed

ARCHIVE = BUILT_IN / "word_problems.zip"


def spread() -> str:
    [runs] = read_archive(ARCHIVE)
    return "\n".join(line for line in str(spread_markdown(runs)).splitlines() if line.startswith("|"))


def needed() -> str:
    return seeds_needed.tables(seeds_needed.final_evaluations(str(ARCHIVE)))
