"""Describes on which responses entropy and KL were measured."""

import numpy as np
import pandas as pd

from minrl.analysis.runs import Runs
from minrl.config.required_passes import count_scored_problems, count_scored_responses
from minrl.core import keys

_SIZE_KEYS = ["rollout.score_problems", "rollout.prompts_per_step", "rollout.n"]


def describe_scored_sample(runs: Runs) -> str:
    """``KL was measured on a sample of 32 of each step's 256 responses``; "" if no run took a sample."""
    sizes = runs.runs.reindex(columns=_SIZE_KEYS).apply(pd.to_numeric, errors="coerce").astype(float)
    # Up to 0.9, the sample had whole groups, and runs logged no error of k1.
    is_spread = np.isin(runs.logged_positions, runs.get_metric_arrays(keys.ROLLOUT_KL_K1_ERROR)[0])
    has_kl = np.isin(runs.logged_positions, runs.get_metric_arrays(keys.ROLLOUT_KL_K1)[0])
    described = [
        _describe_sample(setting, problems, n, spread)
        for (setting, problems, n), spread in zip(sizes.to_numpy()[has_kl], is_spread[has_kl], strict=True)
    ]
    samples = list(filter(None, described))
    if not samples:
        return ""
    run_count = "" if len(samples) == len(described) else f" in {len(samples)} of {len(described)} runs"
    entropy_errors = runs.get_metric_arrays(keys.ROLLOUT_ENTROPY_ERROR)[2]
    subject = "KL was" if len(entropy_errors) and not entropy_errors.any() else "Entropy and KL were"
    return f"{subject} measured on {', and in other runs on '.join(sorted(set(samples)))}{run_count}"


def _describe_sample(setting: float, problems: float, n: float, is_spread: bool) -> str:
    """The sample of one run; "" if it has measured all responses."""
    if np.isnan(setting + problems):
        return ""
    if is_spread and not np.isnan(n):
        scored, total = count_scored_responses(setting, int(problems), int(problems * n)), problems * n
        text = f"a sample of {scored:,} of each step's {total:,.0f} responses"
    else:
        scored, total = count_scored_problems(setting, int(problems)), problems
        text = f"a random sample of {scored:,} of each step's {total:,.0f} problems"
    return text if scored < total else ""


def list_scored_sample_notes(runs: Runs) -> list[str]:
    """The note for a caption; empty if all runs measured all responses."""
    sample = describe_scored_sample(runs)
    return [sample] if sample else []
