"""Trains all variants of a sweep over a grid, widens it where the best value is at an end, and writes the tuned sweep.

The trials are an ordinary sweep, NAME_tuning. Its seeds and evaluated problems are its own, because the highest of
several noisy accuracies is too high: only the tuned sweep measures how good the chosen settings are.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from rich.console import Console
from rich.table import Table
from rich.text import Text

from analysis.runs import ALL_KEYS
from analysis.runs.source import open_source
from sweeps.external.spec import setting
from sweeps.plan import as_override, expand, read_plan
from sweeps.preparation import Submission
from sweeps.progress.ledger import FINISHED
from sweeps.progress.table import duration
from sweeps.spec import SPECS_DIR, Scalar, SweepSpec
from sweeps.spec_values import Tuned
from sweeps.submission import submit
from sweeps.tuning.file import write_tuned
from sweeps.tuning.grid import Grid, Point, best, grid_of, widened
from sweeps.tuning.measured import METRICS, cost, mean_accuracies
from trainer.commands import command
from trainer.errors import ConfigError
from trainer.values import plural, written

LEARNING_RATE: Mapping[str, tuple[Scalar, ...]] = {"optim.lr_scale": (0.333, 1.0, 3.0)}  # factors of the file's value
SEEDS = (1000, 1001)
PLAIN: dict[str, Any] = {"highlight": False, "markup": False, "soft_wrap": True}


def tuning_sweep(spec: SweepSpec, grid: Grid, seeds: Sequence[int]) -> SweepSpec:
    """The sweep that trains each variant at each point of the grid.

    Raises `ConfigError` for a sweep that cannot be tuned over these settings with these seeds.
    """
    if spec.program is not None and spec.folder == SPECS_DIR:
        raise ConfigError(f"{spec.source} is built in: copy it and its script into a folder, and tune the copy")
    if spec.program is not None and grid.keys() == LEARNING_RATE.keys():
        raise ConfigError(
            f"{spec.source} runs a custom trainer: name a value of its command, as in --over lr=1e-6,3e-6"
        )
    if spec.tuned is not None:
        raise ConfigError(f"{spec.source} is tuned already: tune the original file, with --over for each setting")
    if others := spec.axes.keys() - grid.keys():
        raise ConfigError(
            f"{spec.source}: write the values of the axis {min(others)} as variants, each of which is tuned"
        )
    if used := set(spec.seeds) & set(seeds):
        raise ConfigError(f"{spec.source} has seed {min(used)}: tune with other seeds, e.g. --seeds 1000-1001")
    return replace(
        spec,
        name=f"{spec.name}_tuning",
        overrides=(*spec.overrides, *["evaluation.tuning=true"] * (spec.program is None)),
        is_tuning=spec.program is not None,
        axes={key: values.tried for key, values in grid.items()},
        seeds=tuple(seeds),
    )


def first_grid(submission: Submission, over: Mapping[str, Sequence[Scalar]]) -> Grid:
    """The values `over` each setting, and those that an interrupted search has added."""
    plan = read_plan(submission.runs_dir / f"{submission.spec.name}_tuning")
    return grid_of(over, (plan or {}).get("axes", {}))


def tune(submission: Submission, grid: Grid, seeds: Sequence[int], file: Path, console: Console) -> int:
    """Searches the best settings of each variant, and writes the tuned sweep to `file`. Returns the exit code.

    Run it again after an interrupt: finished trials are not repeated.
    """
    spec = submission.spec
    while True:
        tuning = replace(submission, spec=tuning_sweep(spec, grid, seeds))
        code = submit(tuning, console)
        if code or any(row.standing not in FINISHED for row in tuning.rows(tuning.trials())):
            return code
        runs = open_source(
            tuning.spec.name, submission.runs_dir, submission.uri, METRICS if spec.program is None else ALL_KEYS
        )
        means = mean_accuracies(runs, grid)
        chosen = {variant: best(means[variant], grid) for variant in spec.variants}
        wider = widened(grid, list(chosen.values()))
        if wider == grid or not _is_valid(tuning_sweep(spec, wider, seeds)):
            break
        for key, values in wider.items():
            if added := [written(value) for value in values.tried if value not in grid[key].tried]:
                told = f"\na best value is at an end of the grid: all variants are also trained at {key}="
                console.print(told + ", ".join(added), **PLAIN)
        grid = wider
    settings = {variant: dict(zip(grid, point, strict=True)) for variant, point in chosen.items()}
    written_as = as_override if spec.program is None else setting
    overrides = {label: [written_as(key, value) for key, value in of.items()] for label, of in settings.items()}
    tuned = Tuned({key: values.tried for key, values in grid.items()}, tuple(seeds), cost(runs))
    write_tuned(spec, file, overrides, tuned)
    _print_chosen(grid, chosen, means, console)
    _print_cost(tuned, command(f"sweep {shlex.quote(str(file))}", submission.runs_dir, submission.uri), console)
    return 0


def _is_valid(spec: SweepSpec) -> bool:
    """Whether all trials have valid settings: a clip range of 0.9 has no next value."""
    try:
        expand(spec)
    except ConfigError:
        return False
    return True


def _print_chosen(
    grid: Grid, chosen: Mapping[str, Point], means: Mapping[str, Mapping[Point, float]], console: Console
) -> None:
    table = Table(box=None, pad_edge=False, padding=(0, 2, 0, 0), header_style="bold")
    for heading in ("variant", *(f"best {key}" for key in grid), "accuracy"):
        table.add_column(Text(heading), justify="left" if heading == "variant" else "right", overflow="fold")
    for variant, point in chosen.items():
        table.add_row(Text(variant), *map(written, point), f"{means[variant][point]:.3f}")
    console.print()
    console.print(table)
    for place, (key, values) in enumerate(grid.items()):
        if ends := [variant for variant, point in chosen.items() if values.is_end(point[place])]:
            told = f"{key} of {', '.join(ends)} is still at an end of the grid: a better value may be beyond it"
            console.print(told, **PLAIN)


def _print_cost(tuned: Tuned, next_command: str, console: Console) -> None:
    tokens, seconds = tuned.cost.get("generated_tokens"), tuned.cost.get("training_seconds")
    spent = [plural(int(tuned.cost["trials"]), "trial")]
    spent += [f"{tokens:,} generated tokens"] if tokens is not None else []
    spent += [f"{duration(seconds)} of training"] if seconds is not None else []
    console.print(f"\ntuning has cost {', '.join(spent)}", **PLAIN)
    console.print("to train and compare the tuned variants with new seeds:", **PLAIN)
    console.print(Text.assemble("  ", (next_command, "bold")), soft_wrap=True)
