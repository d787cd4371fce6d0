"""Measures which share of the built-in claims is decided at equal processor time, with and without final evaluations.

    python -m benchmarks.decided SWEEP... [--runs-dir runs] [--subsets 50]

SWEEPs are built-in sweeps, or archives of them. Their trials need a final evaluation. Prints a table in Markdown. Each
pair of rows has the same processor time. The first row takes final accuracy from the evaluations in the last quarter of
training, the second row from the final evaluation. The final evaluation takes time, so the second row has fewer seeds.

A share is a mean over random subsets of the seeds. If the time is enough for 8.8 seeds, it is interpolated between the
shares for 8 and 9.
"""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import numpy as np

from benchmarks.page import format_markdown_table
from minrl.analysis.claims.decision import ClaimStatus, decide_claims
from minrl.analysis.claims.literature import evaluate_paper_claims
from minrl.analysis.claims.verdicts import ClaimFinding, ClaimVerdict
from minrl.analysis.measures.cumulative_cost import pivot_metric_by_step
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES
from minrl.analysis.measures.evaluation_time import (
    count_logged_evaluations,
    estimate_evaluation_seconds,
    estimate_final_eval_seconds,
)
from minrl.analysis.runs import Runs
from minrl.analysis.runs.source import open_sources
from minrl.analysis.statistics.means import MIN_UNITS, MeanEstimate, choose_inference_scope, estimate_mean
from minrl.core import keys
from minrl.core.errors import ConfigError

HEAD = ("Processor hours", "Final accuracy from", "Seeds")
SUBSETS = 50


def format_decided_table(sources: Sequence[Runs], subsets: int = SUBSETS) -> str:
    """The shares of decided claims in Markdown. Raises `ConfigError` for a sweep without final evaluations."""
    hours = np.sum([_cpu_hours_per_seed(source) for source in sources], axis=0)  # for one seed of all sweeps
    verdicts_by_source = {
        "last evaluations": _list_tested_verdicts([_drop_final_evaluation(source) for source in sources]),
        "final": _list_tested_verdicts(sources),
    }
    uses_end_score = [
        any(test.endpoint in END_SCORE_ALIASES for test in verdict.claim.tests)
        for verdict in verdicts_by_source["final"]
    ]
    max_seeds = min(
        len(_list_common_seeds(verdict)) for verdicts in verdicts_by_source.values() for verdict in verdicts
    )
    lines = []
    for seeds in range(max_seeds, MIN_UNITS, -1):
        for (name, verdicts), cost in zip(verdicts_by_source.items(), (hours[0], hours.sum()), strict=True):
            affordable_seeds = seeds * hours[0] / cost
            shares = np.array([_interpolate_decided_share(verdict, affordable_seeds, subsets) for verdict in verdicts])
            cells = [f"{shares.mean():.0%}", f"{shares[uses_end_score].mean():.0%}"]
            lines.append([f"{seeds * hours[0]:.2f}", name, f"{affordable_seeds:.1f}", *cells])
    return format_markdown_table(
        [*HEAD, f"All {len(uses_end_score)} claims", f"{sum(uses_end_score)} claims on final accuracy"], lines
    )


def _cpu_hours_per_seed(source: Runs) -> tuple[float, float]:
    """Processor hours for one seed of all variants: for training, and for final evaluations."""
    final = estimate_final_eval_seconds(source) * len(source.runs)
    if not final > 0:
        raise ConfigError(f"{source.sweep} has no final evaluations: run `minrl reevaluate {source.sweep}` first")
    steps = float(pivot_metric_by_step(source, keys.PERF_WALL_TIME).max().sum())
    training = steps + count_logged_evaluations(source) * estimate_evaluation_seconds(source)
    cores = float(source.runs["resources.cpus"].median()) / source.runs["seed"].nunique() / 3600
    return training * cores, final * cores


def _drop_final_evaluation(source: Runs) -> Runs:
    """The same runs without their final evaluation, so that claims use the evaluations during training."""
    training_keys = [name for name in source.logged if not name.startswith("final/")]
    return replace(source, metrics=source.metrics[source.metrics["key"].isin(training_keys)])


def _list_tested_verdicts(sources: Sequence[Runs]) -> list[ClaimVerdict]:
    """The verdicts on all built-in claims that these sweeps can test."""
    verdicts = [verdict for result in evaluate_paper_claims(sources).values() for verdict in result.verdicts]
    return [verdict for verdict in verdicts if verdict.status is not ClaimStatus.not_tested]


def _interpolate_decided_share(verdict: ClaimVerdict, seeds: float, subsets: int) -> float:
    """How often the claim is decided with this number of seeds."""
    low, fraction = divmod(seeds, 1)
    share_at_low = _estimate_decided_share(verdict, int(low), subsets)
    return (
        share_at_low
        if fraction == 0
        else (1 - fraction) * share_at_low + fraction * _estimate_decided_share(verdict, int(low) + 1, subsets)
    )


def _estimate_decided_share(verdict: ClaimVerdict, seeds: int, subsets: int) -> float:
    rng = np.random.default_rng(seeds)  # the same subsets for all claims
    all_seeds = _list_common_seeds(verdict)
    seed_subsets = [
        rng.choice(all_seeds, seeds, replace=False).tolist() for _ in range(subsets if seeds < len(all_seeds) else 1)
    ]
    tests = (
        [(finding.request, _estimate_on_seeds(finding, subset)) for finding in verdict.findings]
        for subset in seed_subsets
    )
    return float(
        np.mean(
            [decide_claims([estimates], verdict.family).status(0) is not ClaimStatus.undecided for estimates in tests]
        )
    )


def _list_common_seeds(verdict: ClaimVerdict) -> list[int]:
    """The seeds that all tests of the claim have."""
    return sorted(set.intersection(*(set(finding.pairs.seeds) for finding in verdict.findings)))


def _estimate_on_seeds(finding: ClaimFinding, seeds: Sequence[int]) -> MeanEstimate:
    chosen = np.isin(finding.pairs.seeds, seeds)
    bases = np.array(finding.pairs.bases)[chosen].tolist()
    return estimate_mean(finding.pairs.values[chosen], bases, choose_inference_scope(bases))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("sweeps", nargs="+", metavar="SWEEP")
    parser.add_argument("--runs-dir", type=Path, default=Path("runs"))
    parser.add_argument("--subsets", type=int, default=SUBSETS)
    args = parser.parse_args()
    try:
        print(format_decided_table(open_sources(args.sweeps, args.runs_dir), args.subsets))
    except ConfigError as error:
        parser.exit(2, f"{error}\n")


if __name__ == "__main__":
    main()
