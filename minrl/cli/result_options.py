"""The options that select runs and values, which the commands on results share."""

from dataclasses import dataclass
from typing import Annotated, ClassVar

import typer

from minrl.analysis.measures.x_axis import BUDGETS, XAxis, parse_budget

AtOption = Annotated[
    list[str] | None,
    typer.Option(
        "--at",
        metavar="KEY=VALUE",
        help="Use only runs with this value of an axis: [bold]--at rollout.n=4[/]. The value best takes each variant's "
        "best, as for a learning rate by default. The value mean averages over all.",
    ),
]
Baseline = Annotated[
    str | None,
    typer.Option(
        metavar="VARIANT", help="Baseline of the differences; default: grpo, or the first variant of the file."
    ),
]
OnlySeeds = Annotated[
    str | None,
    typer.Option(
        metavar="SEEDS",
        help="Use only runs of these seeds, e.g. [bold]10-19[/]: those that you trained after an undecided test.",
    ),
]
Budget = Annotated[
    XAxis,
    typer.Option(
        "--budget",
        parser=lambda name: parse_budget(name, "--budget"),
        help=f"What the two runs of a pair have spent equally: {', '.join(BUDGETS)}.",
    ),
]
Unpaired = Annotated[
    bool,
    typer.Option("--unpaired", help="Use Welch's test with all runs, also those without a partner of the same seed."),
]
Png = Annotated[bool, typer.Option("--png/--no-png", help="Also write PNG files; needs Chrome or Chromium.")]
AsJson = Annotated[bool, typer.Option("--json", help="Print the results as JSON; other output goes to stderr.")]
Metric = Annotated[
    list[str] | None,
    typer.Option(
        help="Use this metric, by any name that it was logged under, e.g. [bold]actor/grad_norm[/]; repeatable. The "
        "first one is the main result."
    ),
]
AcceptDifferences = Annotated[
    bool,
    typer.Option(
        "--accept-differences",
        help="Allow runs that differ in more than their variants (for claims: more than a claim names), or in how "
        "they were evaluated.",
    ),
]


@dataclass(frozen=True)
class RunSelectionFlags:
    """Which runs and values a test uses."""

    heading: ClassVar[str] = "Runs and values of the test"
    budget: Budget = XAxis.step
    only_seeds: OnlySeeds = None
    unpaired: Unpaired = False
    accept_differences: AcceptDifferences = False


@dataclass(frozen=True)
class MainResultOptions:
    """Which differences the figures and pages show."""

    against: Baseline = None
    metric: Metric = None
    accept_differences: AcceptDifferences = False
