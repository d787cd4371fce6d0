"""Prints the tables of the study of all-wrong groups on the toy task, from its archive.

    python -m benchmarks.all_wrong

It uses pandas and SciPy, but no code of minrl, so it also checks `minrl claims`. The plan is in length_bias/.
"""

from __future__ import annotations

import zipfile
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import pandas as pd
from scipy import stats

ROOT = Path(__file__).parents[1]
ARCHIVE = ROOT / "benchmarks" / "measured" / "all_wrong_toy.zip"
SMOLLM2 = [ROOT / "analysis" / "shipped" / f"{name}.zip" for name in ("word_problems", "hard_word_problems")]
AVERAGES = {"per_response": "per response", "token_mean": "token mean", "constant": "constant"}
ACCURACY, PASS_AT_8, HELD_OUT = "averaged/all/average_at_32", "final/all/pass_at_8", "val/all/average_at_4"
LENGTH, KL = "response_length/mean", "rollout/kl_k1"
GRAD_CLIP = 1.0  # optim.grad_clip of all three studies


def read(archive: Path) -> tuple[pd.DataFrame, pd.DataFrame]:
    """The runs of an archive's only sweep, and their metrics with variant and seed."""
    with zipfile.ZipFile(archive) as opened:
        [name] = [each for each in opened.namelist() if each.endswith("/runs.parquet")]
        runs, metrics = (pd.read_parquet(opened.open(each)) for each in (name, name.replace("/runs.", "/metrics.")))
    return runs, metrics.merge(runs[["run_id", "variant", "seed"]], on="run_id")


def late(metrics: pd.DataFrame, key: str) -> pd.DataFrame:
    """The mean over the last quarter of the steps [seeds, variants]. Final evaluations have only the last step."""
    rows = metrics[(metrics["key"] == key) & (metrics["step"] > 0.75 * metrics["step"].max())]
    means: pd.DataFrame = rows.pivot_table(index="seed", columns="variant", values="value")
    return means


def effect(values: pd.DataFrame, average: str) -> pd.Series[float]:
    """With all-wrong groups minus without them, for each seed."""
    return values[f"keep_{average}"] - values[f"drop_{average}"]


def interval(differences: pd.Series[float]) -> tuple[float, float, float]:
    """The mean, and the ends of its 95% t interval."""
    low, high = stats.ttest_1samp(differences, 0).confidence_interval()
    return float(differences.mean()), float(low), float(high)


def share(part: pd.Series[float], total: pd.Series[float]) -> tuple[float, float, float]:
    """The ratio of two paired means, with Fieller's 95% interval: the ratios r for which part - r * total may be 0."""
    means = np.array([part.mean(), total.mean()])
    form = np.outer(means, means) - stats.t.ppf(0.975, len(part) - 1) ** 2 * np.cov(part, total) / len(part)
    low, high = sorted(np.roots([form[1, 1], -2 * form[0, 1], form[0, 0]]))
    return float(means[0] / means[1]), float(low), float(high)


def clipped(metrics: pd.DataFrame) -> float:
    """The share of steps whose gradient norm, a mean over the step's updates, is above the clip."""
    return float((metrics.loc[metrics["key"] == "actor/grad_norm", "value"] > GRAD_CLIP).mean())


def points(differences: pd.Series[float]) -> str:
    mean, _, high = interval(100 * differences)
    return f"{mean:+.1f} ± {high - mean:.1f}".replace("-", "\N{MINUS SIGN}")


def factor(log_ratios: pd.Series[float]) -> str:
    return "\N{MULTIPLICATION SIGN}{:.2f} ({:.2f} to {:.2f})".format(*np.exp(interval(log_ratios)))


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    return "\n".join(f"| {' | '.join(row)} |" for row in (head, ["---"] * len(head), *rows))


def effects_table(metrics: pd.DataFrame) -> str:
    accuracy, passed, length, kl = (late(metrics, key) for key in (ACCURACY, PASS_AT_8, LENGTH, KL))
    rows = [
        [
            label,
            *(points(effect(values, average)) for values in (accuracy, passed)),
            *(factor(effect(values.apply(np.log), average)) for values in (length, kl)),
        ]
        for average, label in AVERAGES.items()
    ]
    return table(["Loss average", "Accuracy, points", "pass@8, points", "Response length", "KL to the base"], rows)


def variants_table(metrics: pd.DataFrame) -> str:
    formats = {ACCURACY: ".1%", PASS_AT_8: ".1%", LENGTH: ".1f", "response_length/clip_ratio": ".0%", KL: ".2f"}
    means = {key: late(metrics, key).mean() for key in formats}
    rows = []
    for variant in (f"{groups}_{average}" for groups in ("keep", "drop", "random") for average in AVERAGES):
        own = metrics[metrics["variant"] == variant]
        curve = own[own["key"] == HELD_OUT].groupby("step")["value"].mean()
        rows.append(
            [
                f"`{variant}`",
                *(format(means[key][variant], spec) for key, spec in formats.items()),
                f"{own.loc[own['key'] == 'batch/kept_frac', 'value'].mean():.0%}",
                f"{clipped(own):.1%}",
                ", ".join(f"{curve[step]:.0%}" for step in (0, 10, 50)),
            ]
        )
    head = ["Variant", "Accuracy", "pass@8", "Length", "At the length limit", "KL", "Responses kept", "Steps clipped"]
    return table([*head, "Accuracy at steps 0, 10, 50"], rows)


def main() -> None:
    _, metrics = read(ARCHIVE)
    total, rest = (effect(late(metrics, ACCURACY), average) for average in ("per_response", "token_mean"))
    print(effects_table(metrics), variants_table(metrics), sep="\n\n", end="\n\n")
    print(f"Effect on accuracy, per response minus token mean: {points(total - rest)} points.")
    print("Its share of the effect per response: {:.0%} ({:.0%} to {:.0%}).".format(*share(total - rest, total)))
    wrong = metrics[metrics["key"] == "group/all_wrong_frac"].groupby("variant")["value"].mean()
    print(f"All-wrong groups, by variant: {wrong.min():.0%} to {wrong.max():.0%}.")
    for archive in SMOLLM2:
        print(f"Steps clipped in {archive.name}: {clipped(read(archive)[1]):.0%}.")


if __name__ == "__main__":
    main()
