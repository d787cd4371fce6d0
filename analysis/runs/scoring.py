"""Describes on which responses entropy and KL were measured."""

import math

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.trainer.config.required_passes import count_scored_problems

_SCORED_KEY, _BATCH_KEY = "rollout.score_problems", "rollout.prompts_per_step"


def describe_scored_sample(runs: Runs) -> str:
    """``KL was measured on a random sample of 16 of each step's 64 problems``; "" if no run took a sample."""
    sizes = runs.runs.reindex(columns=[_SCORED_KEY, _BATCH_KEY]).apply(pd.to_numeric, errors="coerce").astype(float)
    sizes[_SCORED_KEY] = [
        math.nan if math.isnan(scored + batch) else count_scored_problems(scored, int(batch))
        for scored, batch in sizes.to_numpy()
    ]
    sampled = sizes[sizes[_SCORED_KEY] < sizes[_BATCH_KEY]]
    if sampled.empty:
        return ""
    scored, batch = (
        " or ".join(f"{size:,.0f}" for size in sorted(set(sampled[name]))) for name in (_SCORED_KEY, _BATCH_KEY)
    )
    run_count = "" if len(sampled) == len(sizes) else f" in {len(sampled)} of {len(sizes)} runs"
    entropy_errors = runs.get_metric_arrays(keys.ROLLOUT_ENTROPY_ERROR)[2]
    subject = "KL was" if len(entropy_errors) and not entropy_errors.any() else "Entropy and KL were"
    return f"{subject} measured on a random sample of {scored} of each step's {batch} problems{run_count}"


def list_scored_sample_notes(runs: Runs) -> list[str]:
    """The note for a caption; empty if all runs measured all responses."""
    sample = describe_scored_sample(runs)
    return [sample] if sample else []
