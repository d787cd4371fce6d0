"""Describes on which responses entropy and KL were measured."""

from __future__ import annotations

import pandas as pd

from minrl.analysis.runs import Runs

_SCORED_KEY, _BATCH_KEY = "rollout.score_problems", "rollout.prompts_per_step"


def describe_scored_sample(runs: Runs) -> str:
    """``a random sample of 16 of each step's 64 problems``; "" if all runs measured all responses."""
    sizes = runs.runs.reindex(columns=[_SCORED_KEY, _BATCH_KEY]).apply(pd.to_numeric, errors="coerce").astype(float)
    sampled = sizes[sizes[_SCORED_KEY] < sizes[_BATCH_KEY]]
    if sampled.empty:
        return ""
    scored, batch = (
        " or ".join(f"{size:,.0f}" for size in sorted(set(sampled[name]))) for name in (_SCORED_KEY, _BATCH_KEY)
    )
    run_count = "" if len(sampled) == len(sizes) else f" in {len(sampled)} of {len(sizes)} runs"
    return f"a random sample of {scored} of each step's {batch} problems{run_count}"


def list_scored_sample_notes(runs: Runs) -> list[str]:
    """The note for a caption; empty if all runs measured all responses."""
    sample = describe_scored_sample(runs)
    return [f"Entropy and KL come from {sample}"] if sample else []
