"""Shows the result of an import in the terminal: variants and seeds, and the names of metrics."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import NamedTuple

from minrl.analysis.imports.groups import group_into_lists
from minrl.analysis.imports.study import ImportedStudy, StudyCell
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, find_benchmark_metrics
from minrl.analysis.measures.headlines import choose_headline_endpoints, is_measured_by
from minrl.analysis.measures.held_out_names import find_held_out_set
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import format_seed_ranges
from minrl.core.terminal import escape_unprintable
from minrl.core.text_table import TextTable
from minrl.core.values import join_truncated, pluralize

MAX_SEED_COLUMNS = 12  # columns; further seeds are only counted
MAX_LISTED_NAMES = 12


def build_last_step_table(cells: Sequence[StudyCell]) -> TextTable:
    """One row per variant, one column per seed, with the last step of each run."""
    seeds = sorted({cell.seed for cell in cells})
    if all(cell.is_alone for cell in cells):
        return TextTable(["variant", "last step"], [(cell.point, cell.run.last_step) for cell in cells], "lr")
    shown_seeds = seeds[:MAX_SEED_COLUMNS]
    extra_seeds = set(seeds[MAX_SEED_COLUMNS:])
    rows = []
    for grid_cell, runs in group_into_lists(
        (cell.point, cell) for cell in sorted(cells, key=lambda cell: cell.label)
    ).items():
        last_steps = {cell.seed: cell.run.last_step for cell in runs}
        row = [grid_cell, *(str(last_steps.get(seed, "-")) for seed in shown_seeds)]
        if extra_seeds:
            row.append(str(len(last_steps.keys() & extra_seeds)))
        rows.append(row)
    header = ["last step", *(f"seed {seed}" for seed in shown_seeds)]
    if extra_seeds:
        header.append("further seeds")
    return TextTable(header, rows, "lr")


def describe_metric_renames(study: ImportedStudy) -> Iterator[str]:
    """The metrics that got minrl's names, and those that kept their own."""
    for logged_name, minrl_name in study.names.items():
        if logged_name != minrl_name:
            yield f"{logged_name} is {minrl_name}"
    others = sorted({key for cell in study.cells for key in cell.run.metrics} - study.names.keys())
    if others:
        yield f"other metrics keep their names: {join_truncated(others, MAX_LISTED_NAMES)}"


def format_import_summary(study: ImportedStudy, details: Iterable[str]) -> list[str]:
    """The lines on how a study was read: a summary, and indented below it the variants and these details."""
    variants = (
        f"variants: {join_truncated(list(dict.fromkeys(cell.variant for cell in study.cells)), MAX_LISTED_NAMES)}"
    )
    return [
        escape_unprintable(_describe_run_counts(study)),
        *(f"  {escape_unprintable(line)}" for line in (variants, *details)),
    ]


def _describe_run_counts(study: ImportedStudy) -> str:
    cells = [cell for cell in study.cells if not cell.is_reference]
    count = len(cells) + len({cell.point for cell in study.cells if cell.is_reference})
    variants = pluralize(len({cell.variant for cell in study.cells}), "variant")
    axes = [f"{pluralize(len({cell.axes.get(axis) for cell in cells}), 'value')} of {axis}" for axis in study.axes]
    return (
        f"Read {pluralize(count, 'run')}: "
        f"{', '.join([variants, *axes, *_describe_seeds(cells), _describe_last_steps(cells)])}."
    )


def _describe_seeds(cells: Sequence[StudyCell]) -> list[str]:
    if cells and cells[0].is_alone:
        return ["one run each"]
    seeds = sorted({cell.seed for cell in cells if cell.has_seed})
    parts = []
    if seeds:
        noun = "seeds" if len(seeds) > 1 else "seed"
        parts.append(f"{noun} {format_seed_ranges(seeds)}")
    if num_seedless := sum(not cell.has_seed for cell in cells):
        parts.append(f"{pluralize(num_seedless, 'run')} without a seed" if seeds else "no seeds")
    return parts


def _describe_last_steps(cells: Sequence[StudyCell]) -> str:
    ends = sorted({cell.run.last_step for cell in cells if cell.run.metrics})
    if ends in ([], [1]):
        return "final results"
    return f"last step {ends[0]}" if len(ends) == 1 else f"last steps {ends[0]} to {ends[-1]}"


def describe_main_metric(study: ImportedStudy) -> str:
    """Names the main result, by the names that its metrics have in the files."""
    metadata = study.metadata
    base = f"; untrained model: {metadata['base']}" if "base" in metadata else ""
    copied = {
        f"{metric} in {key.removeprefix('accuracy.')}": None
        for cell in study.cells
        for key, metric in cell.run.settings.items()
        if key.startswith("accuracy.")
    }
    origin = f"; accuracy is {join_truncated(list(copied), 8)}" if copied else ""
    main_keys, benchmarks = find_main_metrics(study)
    if benchmarks:
        example = "" if main_keys[0] in benchmarks else f" (metrics such as {main_keys[0]})"
        return f"headline: the mean over {join_truncated(benchmarks, 8)}{example}{origin}{base}"
    if not any(key.endswith("accuracy") for key in main_keys):
        origin = ""
    return f"headline: {join_truncated(main_keys, 3) or 'none is known to be an accuracy or a reward'}{origin}{base}"


class MainMetrics(NamedTuple):
    """The metrics of the main result, by their names in the files. benchmarks: their names, if it is their mean."""

    keys: list[str]
    benchmarks: list[str]


def find_main_metrics(study: ImportedStudy) -> MainMetrics:
    logged_names = {minrl_name: name for name, minrl_name in study.names.items()}
    if declared := study.metadata.get("benchmarks"):
        return MainMetrics([logged_names.get(key, key) for key in declared.values()], list(declared))
    runs = _keep_last_values(study)
    if (headline := choose_headline_endpoints(runs)) == [BENCHMARK_MEAN]:
        by_set = {name: logged_names.get(key, key) for name, key in find_benchmark_metrics(runs).items()}
        return MainMetrics(list(by_set.values()), [find_held_out_set(key) or name for name, key in by_set.items()])
    logged = dict.fromkeys(key for cell in study.cells for key in cell.run.metrics)
    return MainMetrics([key for key in logged if is_measured_by(study.names.get(key, key), headline)], [])


def _keep_last_values(study: ImportedStudy) -> Runs:
    """The runs with only the last value of each metric, which is enough to choose the main result."""
    cells = []
    for cell in study.cells:
        last = {key: (steps[-1:], values[-1:]) for key, (steps, values) in cell.run.metrics.items()}
        cells.append(replace(cell, run=replace(cell.run, metrics=last)))
    return replace(study, cells=cells).runs()
