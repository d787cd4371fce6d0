"""Summarises a finished sweep, with the numbers and the sentence of `minrl compare`."""

from __future__ import annotations

from pathlib import Path

from sweeps.progress.table import Outcome
from trainer.errors import ConfigError, MachineError


def outcome(sweep: str, runs_dir: Path, uri: str | None) -> Outcome | None:
    """The results of a sweep. None with a single variant, an axis with several values, or no held-out accuracy."""
    # Imported here, because this takes a second, and trials should not wait for it.
    from analysis.compare.beside import Column, difference_text, marks
    from analysis.compare.comparisons import Comparisons
    from analysis.compare.dependence import caveat
    from analysis.compare.ranking import ranking, told
    from analysis.figures.differences import reference
    from analysis.measures.ends import STEADY
    from analysis.runs.source import open_sources

    try:
        [runs] = open_sources([sweep], runs_dir, uri)
        variants = list(map(str, runs.runs["variant"].unique()))
        if len(variants) < 2 or len(runs.points) > len(variants):
            return None
        comparisons, against = Comparisons([runs]), reference(runs)
        ranked = ranking(comparisons, against, STEADY)
        names = {variant: variant for variant in comparisons.variants}
        at_tokens = caveat(comparisons, against, names)
    except (ConfigError, MachineError):  # `minrl compare` reports these errors
        return None
    if not any(each.difference.n for each in ranked):
        return None
    shown = (STEADY, "entropy_late", "kl_late")
    return Outcome(
        against,
        {variant: [comparisons.level(variant, endpoint) for endpoint in shown] for variant in variants},
        {each.difference.of: difference_text(each, digits=3) for each in ranked},
        told(ranked, names),
        all(each.difference.is_tested for each in ranked if each.difference.n),
        at_tokens,
        marks([Column(STEADY, comparisons.level(against, STEADY), ranked)]),
    )
