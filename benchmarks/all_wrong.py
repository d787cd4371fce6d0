"""Prints the tables of the study of all-wrong groups, from its archives.

    python -m benchmarks.all_wrong

It uses pandas and SciPy, but no code of minrl, so it also checks `minrl claims`. The plans are in length_bias/.
"""

from __future__ import annotations

import json
import zipfile
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pandas as pd
from scipy import stats

ROOT = Path(__file__).parents[1]
MEASURED = ROOT / "benchmarks" / "measured"
ARCHIVE, SMOLLM2, REMEDIES = (MEASURED / f"all_wrong_{name}.zip" for name in ("toy", "smollm2", "remedies"))
TUNING = MEASURED / "all_wrong_remedies_tuning.zip"
CONFIRMATION = MEASURED / "hard_word_problems_confirm.zip"
EARLIER_ARCHIVES = [ROOT / "analysis" / "shipped" / f"{name}.zip" for name in ("word_problems", "hard_word_problems")]
LOSS_AGGREGATIONS = {"per_response": "per response", "token_mean": "token mean", "constant": "constant"}
ACCURACY = "averaged/all/average_at_32"
PASS_AT_8 = "final/all/pass_at_8"
HELD_OUT = "val/all/average_at_4"
ACCURACY_OF_8 = "averaged/all/average_at_8"  # SmolLM2 and the remedies end with 8 responses to each problem
LENGTH = "response_length/mean"
KL = "rollout/kl_k1"
ENTROPY = "rollout/entropy"
TOKENS = "perf/generated_tokens"
GRAD_CLIP = 1.0  # optim.grad_clip of all these studies


def read_runs_and_metrics(archive: Path) -> tuple[pd.DataFrame, pd.DataFrame]:
    """The runs of an archive's only sweep, and their metrics with variant and seed."""
    with zipfile.ZipFile(archive) as zip_file:
        [name] = [member for member in zip_file.namelist() if member.endswith("/runs.parquet")]
        runs, metrics = (
            pd.read_parquet(zip_file.open(member)) for member in (name, name.replace("/runs.", "/metrics."))
        )
    return runs, metrics.merge(runs[["run_id", "variant", "seed"]], on="run_id")


def read_smollm2_metrics() -> pd.DataFrame:
    """The metrics of both sweeps on SmolLM2, with the names of the toy task's variants."""
    names = {"reinforce": "keep_per_response", "reinforce_remove_all_wrong": "drop_per_response"}
    both = pd.concat([read_runs_and_metrics(archive)[1] for archive in (CONFIRMATION, SMOLLM2)], ignore_index=True)
    return both.assign(variant=both["variant"].astype(str).replace(names))


def last_quarter_means(metrics: pd.DataFrame, key: str) -> pd.DataFrame:
    """The mean over the last quarter of the steps [seeds, variants]. Final evaluations have only the last step."""
    last = metrics.groupby("run_id")["step"].transform("max")
    rows = metrics[(metrics["key"] == key) & (metrics["step"] > 0.75 * last)]
    means: pd.DataFrame = rows.pivot_table(index="seed", columns="variant", values="value")
    return means


def all_wrong_effect(values: pd.DataFrame, aggregation: str) -> pd.Series[float]:
    """For each seed, the value with all-wrong groups minus the value without them."""
    return values[f"keep_{aggregation}"] - values[f"drop_{aggregation}"]


def gain_at_equal_tokens(metrics: pd.DataFrame, variant: str) -> pd.Series[float]:
    """Held-out accuracy minus that of drop, for each seed, at the most tokens that both runs have generated."""
    curves = metrics.pivot_table(index=["variant", "seed", "step"], columns="key", values="value")
    curves = curves.dropna(subset=[HELD_OUT, TOKENS])
    differences = {}
    for seed in metrics["seed"].unique():
        pair = [curves.loc[name].loc[seed] for name in (variant, "drop")]
        tokens = min(curve[TOKENS].max() for curve in pair)
        accuracy, baseline = (np.interp(tokens, curve[TOKENS], curve[HELD_OUT]) for curve in pair)
        differences[seed] = accuracy - baseline
    return pd.Series(differences)


def steps_to_equal_tokens(metrics: pd.DataFrame, aggregations: Sequence[str]) -> pd.Series[float]:
    """For each pair, the step at which the run with all groups reaches the other run's total of trained tokens."""
    tokens = metrics[metrics["key"] == "perf/trained_tokens"].pivot_table("value", "step", ["variant", "seed"])
    return pd.Series(
        np.interp(tokens[f"drop_{aggregation}", seed].max(), tokens[f"keep_{aggregation}", seed], tokens.index)
        for aggregation in aggregations
        for seed in metrics["seed"].unique()
    )


def print_equal_tokens(metrics: pd.DataFrame, aggregations: Sequence[str]) -> None:
    steps = steps_to_equal_tokens(metrics, aggregations)
    span = f"{steps.min():.0f} to {steps.max():.0f} of {metrics['step'].max()}"
    print(f"With all groups, equal trained tokens are reached at step {span} (mean {steps.mean():.0f}).")


def mean_with_t_interval(differences: pd.Series[float]) -> tuple[float, float, float]:
    """The mean, and the ends of its 95% t interval."""
    low, high = stats.ttest_1samp(differences, 0).confidence_interval()
    return float(differences.mean()), float(low), float(high)


def ratio_with_fieller_interval(part: pd.Series[float], total: pd.Series[float]) -> tuple[float, float, float]:
    """The ratio of two paired means, with Fieller's 95% interval: the ratios r for which part - r * total may be 0."""
    means = np.array([part.mean(), total.mean()])
    form = np.outer(means, means) - stats.t.ppf(0.975, len(part) - 1) ** 2 * np.cov(part, total) / len(part)
    low, high = sorted(np.roots([form[1, 1], -2 * form[0, 1], form[0, 0]]))
    return float(means[0] / means[1]), float(low), float(high)


def share_of_clipped_steps(metrics: pd.DataFrame) -> float:
    """The share of steps whose gradient norm, a mean over the step's updates, is above the clip."""
    return float((metrics.loc[metrics["key"] == "actor/grad_norm", "value"] > GRAD_CLIP).mean())


def format_points(differences: pd.Series[float]) -> str:
    mean, _, high = mean_with_t_interval(100 * differences)
    return f"{mean:+.1f} ± {high - mean:.1f}".replace("-", "\N{MINUS SIGN}")


def format_ratio(log_ratios: pd.Series[float]) -> str:
    return "\N{MULTIPLICATION SIGN}{:.2f} ({:.2f} to {:.2f})".format(*np.exp(mean_with_t_interval(log_ratios)))


def format_markdown_table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows))


def format_effects_table(metrics: pd.DataFrame, accuracy_key: str = ACCURACY) -> str:
    accuracy, pass_at_8, length, kl = (
        last_quarter_means(metrics, key) for key in (accuracy_key, PASS_AT_8, LENGTH, KL)
    )
    rows = [
        [
            label,
            *(format_points(all_wrong_effect(values, aggregation)) for values in (accuracy, pass_at_8)),
            *(format_ratio(all_wrong_effect(values.apply(np.log), aggregation)) for values in (length, kl)),
        ]
        for aggregation, label in LOSS_AGGREGATIONS.items()
        if f"keep_{aggregation}" in accuracy
    ]
    return format_markdown_table(
        ["Loss aggregation", "Accuracy, points", "pass@8, points", "Response length", "KL to the base"], rows
    )


def format_variants_table(metrics: pd.DataFrame) -> str:
    formats = {ACCURACY: ".1%", PASS_AT_8: ".1%", LENGTH: ".1f", "response_length/clip_ratio": ".0%", KL: ".2f"}
    means = {key: last_quarter_means(metrics, key).mean() for key in formats}
    rows = []
    for variant in (
        f"{groups}_{aggregation}" for groups in ("keep", "drop", "random") for aggregation in LOSS_AGGREGATIONS
    ):
        variant_metrics = metrics[metrics["variant"] == variant]
        curve = variant_metrics[variant_metrics["key"] == HELD_OUT].groupby("step")["value"].mean()
        rows.append(
            [
                f"`{variant}`",
                *(format(means[key][variant], spec) for key, spec in formats.items()),
                f"{variant_metrics.loc[variant_metrics['key'] == 'batch/kept_frac', 'value'].mean():.0%}",
                f"{share_of_clipped_steps(variant_metrics):.1%}",
                ", ".join(f"{curve[step]:.0%}" for step in (0, 10, 50)),
            ]
        )
    head = ["Variant", "Accuracy", "pass@8", "Length", "At the length limit", "KL", "Responses kept", "Steps clipped"]
    return format_markdown_table([*head, "Accuracy at steps 0, 10, 50"], rows)


def format_smollm2_table(metrics: pd.DataFrame) -> str:
    formats = {ACCURACY_OF_8: ".1%", PASS_AT_8: ".1%", LENGTH: ".1f", KL: ".2f", ENTROPY: ".2f"}
    means = {key: last_quarter_means(metrics, key).mean() for key in formats}
    rows = [
        [
            f"`{variant}`",
            *(format(means[key][variant], spec) for key, spec in formats.items()),
            f"{variant_metrics.loc[variant_metrics['key'] == 'group/all_wrong_frac', 'value'].mean():.0%}",
            f"{share_of_clipped_steps(variant_metrics):.0%}",
        ]
        for variant, variant_metrics in metrics.groupby("variant")
    ]
    return format_markdown_table(
        ["Variant", "Accuracy", "pass@8", "Length", "KL", "Entropy", "Groups all wrong", "Steps clipped"], rows
    )


def aggregation_interaction(values: pd.DataFrame) -> pd.Series[float]:
    """The effect of all-wrong groups with the division by length, minus their effect under the token mean."""
    return all_wrong_effect(values, "per_response") - all_wrong_effect(values, "token_mean")


def format_predictions_table(metrics: pd.DataFrame) -> str:
    """The four predictions in length_bias/smollm2_claims.yaml, each as a log ratio that should be above 0."""
    length, entropy = (last_quarter_means(metrics, key).apply(np.log) for key in (LENGTH, ENTROPY))
    predictions = {
        "With all groups, the division gives longer responses": length["keep_per_response"] - length["keep_token_mean"],
        "With all groups, the division gives more entropy": entropy["keep_per_response"] - entropy["keep_token_mean"],
        "All-wrong groups add more length with the division": aggregation_interaction(length),
        "Under the token mean, they still add entropy": all_wrong_effect(entropy, "token_mean"),
    }
    rows = [[text, format_ratio(logs), f"{(logs > 0).sum()} of {len(logs)}"] for text, logs in predictions.items()]
    return format_markdown_table(["Prediction", "Measured", "Seeds that agree"], rows)


def format_remedies_table(metrics: pd.DataFrame) -> str:
    pass_at_8 = last_quarter_means(metrics, PASS_AT_8)
    rows = [
        [
            f"`{variant}`",
            format_points(gain_at_equal_tokens(metrics, variant)),
            format_points(pass_at_8[variant] - pass_at_8["drop"]),
        ]
        for variant in ("sample_more", "hint", "replay", "curriculum")
    ]
    return format_markdown_table(
        ["Minus `drop`, points", "Accuracy at equal generated tokens", "pass@8 at the end"], rows
    )


def format_costs_table(runs: pd.DataFrame, metrics: pd.DataFrame) -> str:
    """The cost and accuracy of each remedy. Their last steps differ, and their tokens are only about equal."""
    accuracy = last_quarter_means(metrics, ACCURACY_OF_8).mean()
    out_of_reach_accuracy = last_quarter_means(metrics, "averaged/out_of_reach/average_at_8").mean()
    rows = []
    for variant, variant_metrics in metrics.groupby("variant"):
        settings = runs[runs["variant"] == variant].iloc[0]
        rows.append(
            [
                f"`{variant}`",
                f"{float(settings['optim.lr']):.0e}",
                f"{variant_metrics['step'].max()}",
                f"{variant_metrics[variant_metrics['key'] == TOKENS].groupby('seed')['value'].max().mean():,.0f}",
                f"{variant_metrics.loc[variant_metrics['key'] == 'group/all_wrong_frac', 'value'].mean():.0%}",
                f"{accuracy[variant]:.1%}",
                f"{out_of_reach_accuracy[variant]:.1%}",
            ]
        )
    head = ["Variant", "Learning rate", "Steps", "Generated tokens", "Groups all wrong", "Accuracy"]
    return format_markdown_table([*head, "Accuracy out of reach"], rows)


def format_tuning_table(runs: pd.DataFrame, metrics: pd.DataFrame) -> str:
    """The accuracy by which `minrl tune` chose each learning rate."""
    learning_rates = runs[["run_id"]].assign(rate=[json.loads(axes)["optim.lr"] for axes in runs["axes"]])
    final_accuracies = metrics[metrics["key"] == ACCURACY_OF_8].merge(learning_rates, on="run_id")
    means = final_accuracies.pivot_table(index="variant", columns="rate", values="value")
    rows = [[f"`{variant}`", *(f"{value:.1%}" for value in row)] for variant, row in means.iterrows()]
    return format_markdown_table(["Learning rate", *(f"{lr:.0e}" for lr in means.columns)], rows)


def print_toy_results() -> None:
    _, metrics = read_runs_and_metrics(ARCHIVE)
    total, rest = (
        all_wrong_effect(last_quarter_means(metrics, ACCURACY), aggregation)
        for aggregation in ("per_response", "token_mean")
    )
    print(format_effects_table(metrics), format_variants_table(metrics), sep="\n\n", end="\n\n")
    print(f"Effect on accuracy, per response minus token mean: {format_points(total - rest)} points.")
    print(
        "Its share of the effect per response: {:.0%} ({:.0%} to {:.0%}).".format(
            *ratio_with_fieller_interval(total - rest, total)
        )
    )
    wrong = metrics[metrics["key"] == "group/all_wrong_frac"].groupby("variant")["value"].mean()
    print(f"All-wrong groups, by variant: {wrong.min():.0%} to {wrong.max():.0%}.")
    print_equal_tokens(metrics, list(LOSS_AGGREGATIONS))


def print_smollm2_results() -> None:
    metrics = read_smollm2_metrics()
    print(
        format_effects_table(metrics, ACCURACY_OF_8),
        format_smollm2_table(metrics),
        format_predictions_table(metrics),
        "",
        sep="\n\n",
    )
    length, kl = (
        format_ratio(aggregation_interaction(last_quarter_means(metrics, key).apply(np.log))) for key in (LENGTH, KL)
    )
    accuracy = format_points(aggregation_interaction(last_quarter_means(metrics, ACCURACY_OF_8)))
    print(f"Effect per response, compared with the token mean: length {length}, KL {kl}, accuracy {accuracy} points.")
    print_equal_tokens(metrics, ["per_response", "token_mean"])
    for archive in EARLIER_ARCHIVES:
        print(f"Steps clipped in {archive.name}: {share_of_clipped_steps(read_runs_and_metrics(archive)[1]):.0%}.")


def print_remedy_results() -> None:
    runs, metrics = read_runs_and_metrics(REMEDIES)
    print(
        format_remedies_table(metrics),
        format_costs_table(runs, metrics),
        format_tuning_table(*read_runs_and_metrics(TUNING)),
        "",
        sep="\n\n",
    )
    for name, mean in metrics[metrics["key"].str.startswith("method/")].groupby("key")["value"].mean().items():
        print(f"Groups {str(name).removeprefix('method/')} in a step: {mean:.1f}.")


def main() -> None:
    for title, show in (
        ("Toy task", print_toy_results),
        ("SmolLM2", print_smollm2_results),
        ("Remedies", print_remedy_results),
    ):
        print(f"\n## {title}\n")
        show()


if __name__ == "__main__":
    main()
