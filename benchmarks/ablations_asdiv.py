"""Prints the tables of the study of the three ablations, from its archive.

    python -m benchmarks.ablations_asdiv [ARCHIVE]

The tables use pandas and SciPy, but no code of minrl, so they also check `minrl claims`.
"""

from __future__ import annotations

import sys
import zipfile
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pandas as pd
from scipy import stats

ARCHIVE = Path(__file__).parents[1] / "analysis" / "shipped" / "ablations_asdiv.zip"
ACCURACY = "averaged/all/average_at_4"
GREEDY = "averaged/all/greedy_accuracy"
LAST_WEIGHTS = "final/all/average_at_1"
ENTROPY = "rollout/entropy"
KL = "rollout/kl_k1"
SCORES = {"Sampled": ACCURACY, "Greedy": GREEDY, "pass@4": "averaged/all/pass_at_4", "Last weights": LAST_WEIGHTS}
BASE_RESPONSES = 200 * 4
OPERATIONS = ("addition", "subtraction", "multiplication", "division")
SEEDS = range(12, 20)
VARIANTS = {
    "grpo": "GRPO",
    "raftpp": "RAFT++",
    "raft": "RAFT",
    "reinforce": "Reinforce",
    "reinforce_remove_all_wrong": "Remove all wrong",
    "reinforce_remove_all_correct": "Remove all correct",
    "reinforce_rej": "Reinforce-Rej",
    "reinforce_rej_std": "Reinforce-Rej + std",
    "reinforce_mean_zero": "Mean Zero",
    "grpo_higher_lr": "GRPO at 1.4 times the learning rate",
    "grpo_long": "GRPO for 72 steps",
    "raftpp_long": "RAFT++ for 72 steps",
}
# The mean of the first variants minus the mean of the second ones.
CONTRASTS = {
    "RAFT++ minus GRPO": (["raftpp"], ["grpo"]),
    "RAFT++ minus Reinforce": (["raftpp"], ["reinforce"]),
    "RAFT++ minus RAFT": (["raftpp"], ["raft"]),
    "GRPO minus Reinforce": (["grpo"], ["reinforce"]),
    "Dropping all-wrong groups": (
        ["reinforce_remove_all_wrong", "reinforce_rej"],
        ["reinforce", "reinforce_remove_all_correct"],
    ),
    "Dropping all-correct groups": (
        ["reinforce_remove_all_correct", "reinforce_rej"],
        ["reinforce", "reinforce_remove_all_wrong"],
    ),
    "Normalization: GRPO minus Reinforce-Rej": (["grpo"], ["reinforce_rej"]),
    "Subtracting the group's mean": (["reinforce_mean_zero"], ["reinforce_rej"]),
    "Dividing by the standard deviation": (["grpo", "reinforce_rej_std"], ["reinforce_mean_zero", "reinforce_rej"]),
    "1.4 times GRPO's learning rate": (["grpo_higher_lr"], ["grpo"]),
    "RAFT++ minus this faster GRPO": (["raftpp"], ["grpo_higher_lr"]),
    "RAFT++ minus GRPO after 72 steps": (["raftpp_long"], ["grpo_long"]),
}


class UnfinishedStudyError(ValueError):
    """The plan has one test at the end, so unfinished runs are not compared."""


def read_runs_and_metrics(archive: Path) -> tuple[pd.DataFrame, pd.DataFrame]:
    """The runs of an archive's only sweep, and their metrics with variant and seed."""
    with zipfile.ZipFile(archive) as zip_file:
        [name] = [member for member in zip_file.namelist() if member.endswith("/runs.parquet")]
        runs, metrics = (
            pd.read_parquet(zip_file.open(member)) for member in (name, name.replace("/runs.", "/metrics."))
        )
    return runs, metrics.merge(runs[["run_id", "variant", "seed"]], on="run_id")


def read_study_metrics(archive: Path = ARCHIVE) -> pd.DataFrame:
    """The metrics of all runs, with variant and seed."""
    runs, metrics = read_runs_and_metrics(archive)
    finished = runs[runs["state"] == "done"]
    planned = {(variant, seed) for variant in VARIANTS for seed in SEEDS}
    missing = planned - set(zip(finished["variant"], finished["seed"], strict=True))
    if missing:
        raise UnfinishedStudyError(f"{archive} lacks {len(missing)} of {len(planned)} trials: finish the sweep first")
    return metrics[metrics["run_id"].isin(finished["run_id"])]


def last_quarter_means(metrics: pd.DataFrame, key: str) -> pd.DataFrame:
    """The mean over the last quarter of the steps [seeds, variants]. Final evaluations have only the last step."""
    last = metrics.groupby("run_id")["step"].transform("max")
    rows = metrics[(metrics["key"] == key) & (metrics["step"] > 0.75 * last)]
    means: pd.DataFrame = rows.pivot_table(index="seed", columns="variant", values="value")
    return means


def get_base_score(metrics: pd.DataFrame, key: str) -> float:
    """The base model's value of a metric of the final evaluation. All runs have the same."""
    [score] = metrics.loc[metrics["key"] == f"base_final/{key.partition('/')[2]}", "value"].unique()
    return float(score)


def mean_with_t_interval(differences: pd.Series[float]) -> tuple[float, float, float]:
    """The mean, and the ends of its 95% t interval."""
    low, high = stats.ttest_1samp(differences, 0).confidence_interval()
    return float(differences.mean()), float(low), float(high)


def compute_contrast(values: pd.DataFrame, variants: Sequence[str], baselines: Sequence[str]) -> pd.Series[float]:
    """For each seed, the mean of `variants` minus the mean of `baselines`. `values` is [seeds, variants]."""
    return values[list(variants)].mean(axis=1, skipna=False) - values[list(baselines)].mean(axis=1, skipna=False)


def compute_share_of_gain(metrics: pd.DataFrame, variant: str, key: str) -> tuple[float, float, float]:
    """A variant's gain over GRPO's gain, with Fieller's 95% interval.

    Both gains subtract the same score of the base model. Its sampling noise counts, and greedy decoding has none.
    """
    base = get_base_score(metrics, key)
    base_variance = 0.0 if key == GREEDY else base * (1 - base) / BASE_RESPONSES
    gains = last_quarter_means(metrics, key)[[variant, "grpo"]].to_numpy() - base
    means = gains.mean(axis=0)
    covariance = np.cov(gains.T) / len(gains) + base_variance
    form = np.outer(means, means) - stats.t.ppf(0.975, len(gains) - 1) ** 2 * covariance
    if form[1, 1] <= 0:  # GRPO's gain may be 0
        return float(means[0] / means[1]), -np.inf, np.inf
    low, high = sorted(np.roots([form[1, 1], -2 * form[0, 1], form[0, 0]]))
    return float(means[0] / means[1]), float(low), float(high)


def format_points(differences: pd.Series[float]) -> str:
    mean, _, high = mean_with_t_interval(100 * differences)
    return f"{mean:+.1f} ± {high - mean:.1f}".replace("-", "\N{MINUS SIGN}")


def format_ratio(log_ratios: pd.Series[float]) -> str:
    return "\N{MULTIPLICATION SIGN}{:.2f} ({:.2f} to {:.2f})".format(*np.exp(mean_with_t_interval(log_ratios)))


def format_markdown_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows))


def format_variants_table(metrics: pd.DataFrame) -> str:
    formats = dict.fromkeys(SCORES.values(), ".1%") | {ENTROPY: ".2f", KL: ".3f"}
    means = {key: last_quarter_means(metrics, key).mean() for key in formats}
    rows = [["Base model", *(f"{get_base_score(metrics, key):.1%}" for key in SCORES.values()), "", ""]]
    for variant, name in VARIANTS.items():
        rows.append([name, *(format(means[key][variant], spec) for key, spec in formats.items())])
    return format_markdown_table(["", *SCORES, "Entropy", "KL"], rows)


def format_contrasts_table(metrics: pd.DataFrame) -> str:
    """Differences of scores in points, and ratios of late entropy and KL."""
    scores = [last_quarter_means(metrics, key) for key in SCORES.values()]
    logarithms = [last_quarter_means(metrics, key).map(np.log) for key in (ENTROPY, KL)]
    rows = []
    for name, (variants, baselines) in CONTRASTS.items():
        differences = [format_points(compute_contrast(values, variants, baselines)) for values in scores]
        ratios = [format_ratio(compute_contrast(values, variants, baselines)) for values in logarithms]
        rows.append([name, *differences, *ratios])
    return format_markdown_table(["", *SCORES, "Entropy", "KL"], rows)


def format_shares_table(metrics: pd.DataFrame) -> str:
    rows = []
    for variant in ("raftpp", "reinforce_rej", "reinforce"):
        shares = [compute_share_of_gain(metrics, variant, key) for key in (ACCURACY, GREEDY)]
        rows.append([VARIANTS[variant], *(f"{share:.0%} ({low:.0%} to {high:.0%})" for share, low, high in shares)])
    return format_markdown_table(["Share of GRPO's gain", "Sampled", "Greedy"], rows)


def format_operations_table(metrics: pd.DataFrame) -> str:
    """The greedy accuracy of the base model for each operation, and each variant's gain in points."""
    keys = [GREEDY.replace("/all/", f"/level_{operation}/") for operation in OPERATIONS]
    gains = [last_quarter_means(metrics, key) - get_base_score(metrics, key) for key in keys]
    rows = [["Base model", *(f"{get_base_score(metrics, key):.1%}" for key in keys)]]
    for variant, name in VARIANTS.items():
        rows.append([name, *(format_points(values[variant]) for values in gains)])
    return format_markdown_table(["", *(operation.capitalize() for operation in OPERATIONS)], rows)


def main() -> None:
    try:
        metrics = read_study_metrics(Path(sys.argv[1]) if len(sys.argv) > 1 else ARCHIVE)
    except UnfinishedStudyError as error:
        print(f"error: {error}", file=sys.stderr)
        sys.exit(2)
    for format_table in (format_variants_table, format_contrasts_table, format_shares_table, format_operations_table):
        print(format_table(metrics), end="\n\n")


if __name__ == "__main__":
    main()
