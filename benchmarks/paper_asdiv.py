"""Prints the tables of the study on ASDiv, from its archive.

    python -m benchmarks.paper_asdiv

The tables use pandas and SciPy, but no code of minrl, so they also check `minrl claims`.
"""

from __future__ import annotations

import numpy as np
import pandas as pd
from scipy import stats

from benchmarks.all_wrong import (
    ENTROPY,
    KL,
    LENGTH,
    MEASURED,
    ROOT,
    format_markdown_table,
    format_points,
    last_quarter_means,
    read_runs_and_metrics,
)

ARCHIVE = ROOT / "analysis" / "shipped" / "paper_asdiv.zip"
# 1 or 0 for each problem, with a column for the base model and for each seed.
GREEDY = MEASURED / "paper_asdiv" / "greedy.csv"
ACCURACY = "averaged/all/average_at_4"
PASS_AT_4 = "averaged/all/pass_at_4"
BASE_RESPONSES = 200 * 4
VARIANTS = {
    "grpo": "GRPO",
    "raftpp": "RAFT++",
    "reinforce": "Reinforce",
    "reinforce_remove_all_wrong": "Reinforce without all-wrong groups",
    "reinforce_rej": "Reinforce-Rej",
    "shuffled_rewards": "Control: shuffled rewards",
}


def read_finished_metrics() -> pd.DataFrame:
    """The metrics of the finished runs, with variant and seed."""
    runs, metrics = read_runs_and_metrics(ARCHIVE)
    return metrics[metrics["run_id"].isin(runs.loc[runs["state"] == "done", "run_id"])]


def get_base_score(metrics: pd.DataFrame, key: str) -> float:
    """The base model's value of a metric of the averaged weights. All runs share its evaluation."""
    [score] = metrics.loc[metrics["key"] == key.replace("averaged/", "base_final/"), "value"].unique()
    return float(score)


def compute_gain(metrics: pd.DataFrame, variant: str) -> tuple[float, float]:
    """Accuracy minus the base model's, and half of its 95% interval. This includes the base model's sampling noise."""
    base = get_base_score(metrics, ACCURACY)
    scores = last_quarter_means(metrics, ACCURACY)[variant].dropna().to_numpy()
    variance = scores.var(ddof=1) / len(scores) + base * (1 - base) / BASE_RESPONSES
    return float(scores.mean() - base), float(stats.t.ppf(0.975, len(scores) - 1) * np.sqrt(variance))


def format_variants_table() -> str:
    metrics = read_finished_metrics()
    formats = {ACCURACY: ".1%", PASS_AT_4: ".1%", ENTROPY: ".2f", KL: ".3f", LENGTH: ".1f"}
    means = {key: last_quarter_means(metrics, key).mean() for key in formats}
    all_wrong = metrics[metrics["key"] == "group/all_wrong_frac"].groupby("variant")["value"].mean()
    rows = [["Base model", *(f"{get_base_score(metrics, key):.1%}" for key in (ACCURACY, PASS_AT_4)), "", "", "", ""]]
    for variant, name in VARIANTS.items():
        cells = [format(means[key][variant], spec) for key, spec in formats.items()]
        rows.append([name, *cells, f"{all_wrong[variant]:.0%}"])
    return format_markdown_table(["", "Accuracy", "pass@4", "Entropy", "KL", "Length", "Groups all wrong"], rows)


def format_decoding_table() -> str:
    """GRPO's gain with sampling and with greedy decoding, from the same weights and problems."""
    metrics = read_finished_metrics()
    base = get_base_score(metrics, ACCURACY)
    gain, half_width = compute_gain(metrics, "grpo")
    seeds = last_quarter_means(metrics, ACCURACY)["grpo"].dropna().index
    greedy = pd.read_csv(GREEDY, index_col="problem_id").mean()
    trained = greedy.loc[[f"seed{seed}" for seed in seeds]]
    rows = [
        ["temperature 1", f"{base:.1%}", f"{base + gain:.1%}", f"{100 * gain:+.1f} ± {100 * half_width:.1f}"],
        ["greedy", f"{greedy['base']:.1%}", f"{trained.mean():.1%}", format_points(trained - greedy["base"])],
    ]
    return format_markdown_table(["Decoding", "Base model", "GRPO", "Gain, points"], rows)


def main() -> None:
    print(format_variants_table(), format_decoding_table(), sep="\n\n")


if __name__ == "__main__":
    main()
