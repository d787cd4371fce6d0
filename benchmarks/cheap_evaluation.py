"""Estimates from the included runs of SmolLM2 what fewer responses in an evaluation cost in precision.

    python -m benchmarks.cheap_evaluation

A response to a problem with the chance p has the variance p (1 - p). Its mean over problems is pass@2 minus accuracy.
"""

from __future__ import annotations

import math

import minrl

ACCURACY, PASS_AT_2, PROBLEMS = "final/all/average_at_8", "final/all/pass_at_2", "final/all/problems"
RESPONSES = 8  # to each problem in these runs
NUM_PAPER_PROBLEMS = 1446  # the paper's held-out problems


def main() -> None:
    study = minrl.open_study("word_problems.zip")
    metrics = study.metrics[study.metrics["key"].isin([ACCURACY, PASS_AT_2, PROBLEMS])]
    finals = metrics.pivot(index="run_id", columns="key", values="value").join(study.runs.set_index("run_id"))
    response_var = (finals[PASS_AT_2] - finals[ACCURACY]).mean()
    by_seed = finals.pivot(index="seed", columns="variant", values=ACCURACY)
    observed = by_seed.drop(columns="grpo").sub(by_seed["grpo"], axis=0).var().min()  # of the steadiest comparison
    train_var = observed - 2 * response_var / (finals[PROBLEMS].mean() * RESPONSES)
    print(f"A response has the variance {response_var:.3f}.")
    print(f"Training alone gives a paired difference the standard deviation {100 * math.sqrt(train_var):.2f} points.")
    print("\n| Responses | Noise of one accuracy, points | Width of an interval over seeds |\n|---|---|---|")
    for k in (64, 32, 16, 8, 4):
        noise = response_var / (NUM_PAPER_PROBLEMS * k)
        print(f"| {k} | {100 * math.sqrt(noise):.2f} | {math.sqrt(1 + 2 * noise / train_var):.3f} |")


if __name__ == "__main__":
    main()
