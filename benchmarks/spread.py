"""Measures how much results vary between training seeds and between base models, for planning studies.

    python -m benchmarks.spread --seeds SWEEP... --bases SWEEP... [--against grpo] [--runs-dir runs]

SWEEPs are names or archives. Those of --seeds have several seeds on each base model. Those of --bases have a base model
for each seed. Prints a table in Markdown with standard deviations of paired differences: between seeds on one base
model (pooled over base models), and between base models.
"""

from __future__ import annotations

import argparse
from pathlib import Path

from minrl.analysis.compare.comparisons import Comparisons, PairedDifference
from minrl.analysis.measures.endpoints import KEY_PATTERNS, endpoint_of
from minrl.analysis.runs.source import open_sources
from minrl.analysis.statistics.means import About, as_float, estimate
from minrl.core.text_table import TextTable

ENDPOINTS = ("score", "accuracy_late", "entropy_late", "kl_late")


def spread(found: PairedDifference, about: About) -> float:
    """The standard deviation of a comparison's differences, between seeds on one base model or between base models."""
    return as_float(estimate(found.units["difference"], list(found.units["base"]), about).sd)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", nargs="+", required=True)
    parser.add_argument("--bases", nargs="+", required=True)
    parser.add_argument("--against", default="grpo")
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    given = parser.parse_args()
    sides = {
        about: Comparisons(open_sources(sweeps, given.runs_dir, metric_keys=KEY_PATTERNS))
        for about, sweeps in ((About.bases, given.seeds), (About.recipe, given.bases))
    }
    variants = set.intersection(*({str(name) for name in side.runs.runs["variant"]} for side in sides.values()))
    rows = []
    for variant in sorted(variants - {given.against}):
        cells = [
            " / ".join(
                f"{spread(side.difference(variant, given.against, endpoint), about):.4f}"
                for about, side in sides.items()
            )
            for endpoint in ENDPOINTS
        ]
        rows.append([variant, *cells])
    print(TextTable([f"minus {given.against}", *(endpoint_of(each).words for each in ENDPOINTS)], rows).markdown())


if __name__ == "__main__":
    main()
