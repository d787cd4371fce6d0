"""Trains all variants of a sweep over a grid, widens it where the best value is at an end, and writes the tuned sweep.

The trials are an ordinary sweep, NAME_tuning. Its seeds and evaluated problems are its own, because the highest of
several noisy accuracies is too high: only the tuned sweep measures how good the chosen settings are.
"""

import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from rich.console import Console
from rich.text import Text

from minrl.analysis.compare.best_values import BestValues, Cell, is_at_edge
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.measures.cumulative_cost import pivot_metric_by_step
from minrl.analysis.measures.headlines import choose_headline_endpoints, infer_better_direction
from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.source import open_source
from minrl.analysis.runs.tuning import TUNED_SUFFIX, TUNED_VERDICT_LIMIT
from minrl.core import keys
from minrl.core.commands import format_cli_command
from minrl.core.durations import format_duration
from minrl.core.errors import ConfigError
from minrl.core.nonfatal import warn_on_error
from minrl.core.text_table import TextTable
from minrl.core.values import format_scalar, pluralize
from minrl.extras.tuning.file import write_tuned_sweep_file
from minrl.extras.tuning.grid import ChosenValues, TuningGrid, build_tuning_grid, widen_grid
from minrl.extras.tuning.metric import make_no_direction_error
from minrl.extras.tuning.stages import (
    build_next_tuning_stage,
    find_best_cell_given_parents,
    find_parent_variants,
)
from minrl.records.plan import EMPTY_PLAN
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.grid.sweep_grid import Scalar
from minrl.sweeps.grid.values import TuningRecord
from minrl.sweeps.planning.ledger import FINISHED_STATES, read_ledger
from minrl.sweeps.planning.trials import expand_to_trials, format_override, read_plan
from minrl.sweeps.ray_tune.runner import RayTuneRunner
from minrl.sweeps.run import submit
from minrl.sweeps.running.submission import Submission
from minrl.sweeps.trainers.custom.settings import format_command_setting

DEFAULT_LR_GRID: Mapping[str, tuple[Scalar, ...]] = {"optim.lr_scale": (0.333, 1.0, 3.0)}  # factors of the file's value
COST_METRICS = {"generated_tokens": keys.PERF_GENERATED_TOKENS, "training_seconds": keys.PERF_WALL_TIME}


def build_tuning_sweep(spec: SweepSpec, grid: TuningGrid, seeds: Sequence[int]) -> SweepSpec:
    """The sweep that trains each variant at each point of the grid. Trunks and teachers are at its middle.

    Raises `ConfigError` for a sweep that cannot be tuned over these settings with these seeds.
    """
    if spec.program is not None and spec.is_built_in:
        raise ConfigError(f"{spec.name} is built in: run `minrl init {spec.name}`, and tune the copy")
    if spec.program is not None and grid.keys() == DEFAULT_LR_GRID.keys():
        raise ConfigError(
            f"{spec.source} runs a custom trainer: name a value of its command, as in --over lr=1e-6,3e-6"
        )
    if spec.tuned is not None:
        raise ConfigError(f"{spec.source} is tuned already: tune the original file, with --over for each setting")
    if spec.own_axes:
        raise ConfigError(
            f"{spec.source}: {min(spec.own_axes)} has its own axis, and tuning gives all variants the same values. "
            "Remove that axis, or run `minrl sweep`, which also compares the variants at their best values"
        )
    if untuned_axes := spec.axes.keys() - grid.keys():
        raise ConfigError(
            f"{spec.source}: write the values of the axis {min(untuned_axes)} as variants, each of which is tuned"
        )
    if used := set(spec.seeds) & set(seeds):
        raise ConfigError(f"{spec.source} has seed {min(used)}: tune with other seeds, e.g. --seeds 1000-1001")
    middle = {key: values.middle for key, values in grid.items()}
    overrides = list(spec.overrides)
    if spec.program is None:
        overrides.append("evaluation.tuning=true")
    return replace(
        spec,
        held=dict.fromkeys(spec.variants, middle),
        name=f"{spec.name}_tuning",
        overrides=tuple(overrides),
        is_tuning=True,
        axes={key: values.tried for key, values in grid.items()},
        seeds=tuple(seeds),
    )


def build_initial_grid(submission: Submission, over: Mapping[str, Sequence[Scalar]]) -> TuningGrid:
    """The values `over` each setting, and those that an interrupted search has added."""
    plan = read_plan(submission.runs_dir / f"{submission.spec.name}_tuning")
    return build_tuning_grid(over, (plan or EMPTY_PLAN).get("axes", {}))


def tune_sweep(
    submission: Submission,
    grid: TuningGrid,
    seeds: Sequence[int],
    file: Path,
    console: Console,
    metric: str | None = None,
) -> int:
    """Searches the best settings of each variant, and writes the tuned sweep to `file`. Returns the exit code.

    metric: what decides, by default the main result.
    Run it again after an interrupt: finished trials are not repeated.
    """
    spec = submission.spec
    parents = find_parent_variants(build_tuning_sweep(spec, grid, seeds), submission.runs_dir)
    chosen: dict[str, ChosenValues] = {}
    while len(chosen) < len(spec.variants):
        tuning = replace(
            submission, spec=build_next_tuning_stage(build_tuning_sweep(spec, grid, seeds), parents, chosen)
        )
        if chosen:
            later = ", ".join(variant for variant in tuning.spec.variants if variant not in chosen)
            console.print(f"\ntuning {later}, with trunks and teachers at their best values", soft_wrap=True)
        exit_code = submit(tuning, RayTuneRunner(console))
        if exit_code or any(row.state not in FINISHED_STATES for row in read_ledger(tuning.sweep_dir)):
            return exit_code
        runs = open_source(tuning.spec.name, submission.runs_dir, submission.options.uri, ALL_KEYS)
        best = measure_grid(runs, grid, metric)
        gains = list_gains(best, grid)
        chosen = {
            label: find_best_cell_given_parents(parents[label], chosen, gains[label], grid) if label in gains else {}
            for label in tuning.spec.variants
        }
        wider = widen_grid(grid, list(chosen.values()))
        if wider == grid or not _has_valid_trials(build_tuning_sweep(spec, wider, seeds)):
            continue
        for key, values in wider.items():
            if added := [format_scalar(value) for value in values.tried if value not in grid[key].tried]:
                message = f"\na best value is at an end of the grid: all variants are also trained at {key}="
                console.print(message + ", ".join(added), soft_wrap=True)
        grid, chosen = wider, {}  # a trunk or teacher may have another best value now
    format_setting = format_override if spec.program is None else format_command_setting
    overrides = {
        label: [format_setting(key, value) for key, value in best_values.items()]
        for label, best_values in chosen.items()
    }
    spent = {"trials": len(runs.runs)}
    with warn_on_error("the sum of the costs"):
        spent = sum_tuning_cost(runs)
    tuned = TuningRecord({key: values.tried for key, values in grid.items()}, tuple(seeds), spent)
    write_tuned_sweep_file(spec, file, overrides, tuned)
    if not file.stem.endswith(TUNED_SUFFIX):
        console.print(f"\nthe earlier file may have your edits, so the new one is {file}", soft_wrap=True)
    with warn_on_error("the table of best settings"):
        _print_best_settings(grid, chosen, best, console)
    with warn_on_error("the summary of the tuning"):
        _print_cost(
            tuned,
            format_cli_command(f"sweep {shlex.quote(str(file))}", submission.runs_dir, submission.options.uri),
            console,
        )
    return 0


def _has_valid_trials(spec: SweepSpec) -> bool:
    """Whether all trials have valid settings: a clip range of 0.9 has no next value."""
    try:
        expand_to_trials(spec)
    except ConfigError:
        return False
    return True


def _print_best_settings(
    grid: TuningGrid, chosen: Mapping[str, ChosenValues], best: BestValues, console: Console
) -> None:
    gains, rows = list_gains(best, grid), []
    for variant, values in chosen.items():
        gain = gains.get(variant, {}).get(tuple(values.items()))
        score = "" if gain is None else f"{gain * infer_better_direction(best.endpoint):.3f}"
        rows.append((variant, *(format_scalar(values[key]) if key in values else "not used" for key in grid), score))
    console.print()
    console.print(TextTable(["variant", *(f"best {key}" for key in grid), best.endpoint.label], rows, "lr"))
    for key, axis in grid.items():
        if at_edge := [
            name for name, values in chosen.items() if key in values and is_at_edge(axis.tried, values[key])
        ]:
            message = f"{key} of {', '.join(at_edge)} is still at an end of the grid: a better value may be beyond it"
            console.print(message, soft_wrap=True)


def _print_cost(tuned: TuningRecord, next_command: str, console: Console) -> None:
    tokens = tuned.cost.get("generated_tokens")
    seconds = tuned.cost.get("training_seconds")
    spent = [pluralize(int(tuned.cost["trials"]), "trial")]
    if tokens is not None:
        spent.append(f"{tokens:,} generated tokens")
    if seconds is not None:
        spent.append(f"{format_duration(seconds)} of training")
    console.print(f"\ntuning has cost {', '.join(spent)}", soft_wrap=True)
    console.print("to train and compare the tuned variants with new seeds:", soft_wrap=True)
    console.print(Text.assemble("  ", (next_command, "bold")), soft_wrap=True)
    console.print(f"{TUNED_VERDICT_LIMIT} To compare the methods, write the values under axes instead.", soft_wrap=True)


def measure_grid(runs: Runs, grid: TuningGrid, metric: str | None) -> BestValues:
    """The mean of `metric` at each point of the grid, as `minrl compare` measures it; by default of the main result.

    Raises `ConfigError` if it is unknown which values are better, or if a variant has no result.
    """
    comparisons = Comparisons([runs], checks=False, choose_by=metric)
    endpoint = comparisons.choose_deciding_endpoint()
    if metric is not None and endpoint != comparisons.resolve_endpoint(metric):
        raise make_no_direction_error(metric)
    is_ambiguous = metric is None and len(choose_headline_endpoints(runs)) > 1
    if is_ambiguous or (best := comparisons.find_best_values(list(grid))) is None:
        raise ConfigError(f"{runs.sweep} has no single accuracy or reward to choose by: name one with --metric")
    for variant, choice in best.by_variant.items():
        if not choice.means:
            raise ConfigError(f"{variant} has no {best.endpoint.label} at its end: name another metric with --metric")
    return best


def list_gains(best: BestValues, grid: TuningGrid) -> dict[str, dict[Cell, float]]:
    """Each variant's means with the sign that makes more better, by the values as the grid writes them."""
    written = {(key, format_scalar(value)): value for key, axis in grid.items() for value in axis.tried}
    return {
        variant: {
            tuple((key, written[key, format_scalar(value)]) for key, value in cell): mean
            * infer_better_direction(best.endpoint)
            for cell, mean in choice.means.items()
        }
        for variant, choice in best.by_variant.items()
    }


def sum_tuning_cost(runs: Runs) -> dict[str, int]:
    """The number of trials, and what they have spent together, as far as it was logged."""
    spent = {
        name: pivot_metric_by_step(runs, key).max().sum() for name, key in COST_METRICS.items() if key in runs.logged
    }
    return {"trials": len(runs.runs), **{name: round(float(total)) for name, total in spent.items()}}
