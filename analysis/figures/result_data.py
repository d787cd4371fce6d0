"""The data of the figure `result`: a row for each variant, a dot for each run, and the difference from the baseline.

All values come from `Comparisons`, and their texts are those of `minrl compare`. The classes hold only plain text,
numbers and None, so `dataclasses.asdict` turns them into JSON for the dashboard.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import chain
from math import inf, isfinite
from typing import Literal

from minrl.analysis.compare import run_usage
from minrl.analysis.compare.baseline_table import merge_difference_notes
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.difference import LUCK_MARK
from minrl.analysis.compare.notes import ComparisonNote
from minrl.analysis.compare.percentage_points import NumberFormat, choose_endpoint_format
from minrl.analysis.compare.ranking import (
    AdjustedDifference,
    rank_at_primary_endpoints,
    rank_variants,
    rank_variants_by_endpoint,
)
from minrl.analysis.compare.result_table import NOISE_LEGEND, ResultCell, describe_difference
from minrl.analysis.compare.run_usage import RunUsage
from minrl.analysis.figures.findings import describe_main_finding, get_variant_display_names
from minrl.analysis.figures.style import (
    add_spaces_around_equals,
    assign_series_styles,
    find_requested_position,
    parse_axis_label,
)
from minrl.analysis.measures.benchmark_parts import are_parts_of_one_benchmark
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN
from minrl.analysis.measures.end_scores import END_SCORE_ALIASES, FINAL_EVAL_ENDPOINTS
from minrl.analysis.measures.headlines import (
    choose_headline_endpoints,
    choose_primary_endpoints,
    choose_table_endpoints,
)
from minrl.analysis.measures.named_evaluations import list_evaluation_columns
from minrl.analysis.measures.statuses import (
    FAILED_STATUSES,
    CompletionStatus,
    find_endpoint_statuses,
    format_status_counts,
)
from minrl.analysis.runs import Runs
from minrl.analysis.runs.replicates import BASE_SEED, list_base_seeds
from minrl.analysis.runs.tuning import has_tuning_runs
from minrl.core import keys

DotKind = Literal["complete", "collapsed", "failed", "unused"]
SignificantSide = Literal["above", "below", ""]
_SYMBOL_LEGEND = {
    "collapsed": "triangle: collapsed run",
    "failed": "cross: failed run, at its last values",
    "unused": "open circle: run that the difference does not use",
}


@dataclass(frozen=True)
class RunDot:
    """One finished run. seed: None if an imported run has none. text: describes it in one line."""

    run_id: str
    seed: int | None
    value: float
    kind: DotKind
    text: str


@dataclass(frozen=True)
class VariantRow:
    """The runs of one variant, and its difference from the baseline. Values that do not exist are None or "".

    label: the variant; or the grid cell, if the runs allow no differences (only one variant, or `minrl tune`).
    mark: counts the runs that are not complete or not used, as in ``1 diverged, 1 of 10 collapsed``.
    low, high: the 95% interval of `effect`. p: corrected as in `minrl compare`. side: "" unless it is significant.
    cell: the mean and the difference as text. ends: the ends of the interval of a test, as in ``(2.0 to 5.5)``.
    is_corrected: as in `PairedDifference`.
    """

    label: str
    name: str
    dots: tuple[RunDot, ...]
    mean: float | None
    cell: ResultCell
    mark: str = ""
    is_baseline: bool = False
    effect: float | None = None
    low: float | None = None
    high: float | None = None
    p: float | None = None
    side: SignificantSide = ""
    ends: str = ""
    is_corrected: bool = False


@dataclass(frozen=True)
class ResultPanel:
    """One endpoint or benchmark. numbers: writes its values."""

    endpoint: str
    title: str
    numbers: NumberFormat
    rows: tuple[VariantRow, ...]

    def convert_to_percent(self) -> ResultPanel:
        """The panel with the means and dots of an accuracy in percent, as its texts are."""
        factor = 1 / (self.numbers.point_size or 1)
        rows = []
        for row in self.rows:
            dots = tuple(replace(dot, value=factor * dot.value) for dot in row.dots)
            rows.append(replace(row, dots=dots, mean=None if row.mean is None else factor * row.mean))
        return replace(self, rows=tuple(rows))


@dataclass(frozen=True)
class ResultFigureData:
    """Everything that the figure `result` shows.

    Attributes:
        panels: The main panel comes first. All have the same rows, ordered by the differences in the main panel.
        key: How to read the figure.
        notes: Lines that name every run that is left out, is not complete, or has collapsed.
    """

    against: str
    against_name: str
    panels: tuple[ResultPanel, ...]
    finding: str
    key: str
    notes: tuple[ComparisonNote, ...]


def build_result_figure_data(comparisons: Comparisons, against: str, for_paper: bool = False) -> ResultFigureData:
    """The result at equal steps, with the variant `against` as the baseline.

    for_paper: the further panels are the benchmarks of the paper's table, instead of the planned held-out sets.
    """
    runs = comparisons.runs
    names = get_variant_display_names(comparisons.variants)
    is_compared = len(names) > 1 and not has_tuning_runs(runs)
    by_endpoint = _rank_variants_by_endpoint(comparisons, against, is_compared)
    titles = {}
    if for_paper and by_endpoint:
        by_endpoint = _use_benchmarks_of_table(comparisons, against, by_endpoint, is_compared)
        titles = {evaluation.endpoint: evaluation.name for evaluation in list_evaluation_columns(runs)}
    panels = []
    for endpoint, ranked in by_endpoint.items():
        measured = comparisons.endpoints.define(endpoint)
        rows = (
            _build_ranked_rows(comparisons, endpoint, ranked, names)
            if is_compared
            else _build_grid_cell_rows(comparisons, endpoint)
        )
        title = measured.words if endpoint in (*END_SCORE_ALIASES, *FINAL_EVAL_ENDPOINTS) else measured.label
        numbers = choose_endpoint_format(comparisons, endpoint)
        panels.append(ResultPanel(endpoint, titles.get(endpoint, title), numbers, tuple(rows)))
    if panels:
        order = {row.label: (find_requested_position(row.label), index) for index, row in enumerate(panels[0].rows)}
        panels = [replace(panel, rows=tuple(sorted(panel.rows, key=lambda row: order[row.label]))) for panel in panels]
    notes = merge_difference_notes([entry.difference for ranked in by_endpoint.values() for entry in ranked])
    finding = _describe_running_progress(runs) or (
        describe_main_finding(comparisons, against) if is_compared and panels else ""
    )
    return ResultFigureData(
        against, names[against], tuple(panels), finding, _describe_markers(panels, names[against]), tuple(notes)
    )


def _rank_variants_by_endpoint(
    comparisons: Comparisons, against: str, is_compared: bool
) -> dict[str, list[AdjustedDifference]]:
    """The differences at each endpoint of the figure, corrected in the same groups as in `minrl compare`."""
    runs = comparisons.runs
    if not runs.logged:
        return {}
    # With axes, the table of benchmarks has a row for each point, and so another correction.
    sets = (
        [BENCHMARK_MEAN, *comparisons.endpoints.benchmarks.values()]
        if comparisons.endpoints.benchmarks and not runs.axes
        else []
    )
    if not is_compared:
        default_endpoints = choose_headline_endpoints(replace(runs, main_metrics=())) if runs.main_metrics else []
        return {
            comparisons.endpoints.resolve(name): []
            for name in [*(choose_headline_endpoints(runs) or choose_table_endpoints(runs)), *default_endpoints, *sets]
        }
    main = rank_at_primary_endpoints(comparisons, against)
    if not main:
        return {
            name: rank_variants(comparisons, against, name)
            for name in map(comparisons.endpoints.resolve, choose_table_endpoints(runs))
        }
    if runs.main_metrics:  # the study's own main result stays, next to the metric that the user has named
        default_endpoints = list(
            dict.fromkeys(map(comparisons.endpoints.resolve, choose_primary_endpoints(replace(runs, main_metrics=()))))
        )
        main = main | rank_variants_by_endpoint(comparisons, against, default_endpoints) | main
    if BENCHMARK_MEAN in main:
        return main
    # The main endpoints stay first and keep their values.
    return main | rank_variants_by_endpoint(comparisons, against, sets) | main


def _use_benchmarks_of_table(
    comparisons: Comparisons, against: str, by_endpoint: Mapping[str, list[AdjustedDifference]], is_compared: bool
) -> dict[str, list[AdjustedDifference]]:
    """Adds the named evaluations. The parts of one benchmark and a second mean go, unless they are the main result."""
    runs, sets = comparisons.runs, comparisons.endpoints.benchmarks

    def rank(endpoints: Sequence[str]) -> dict[str, list[AdjustedDifference]]:
        if is_compared:
            return rank_variants_by_endpoint(comparisons, against, endpoints)
        return {endpoint: [] for endpoint in endpoints}

    main, planned = next(iter(by_endpoint)), [*sets.values(), BENCHMARK_MEAN]
    shown = {name: ranked for name, ranked in by_endpoint.items() if name == main or name not in planned}
    if sets and not are_parts_of_one_benchmark(runs, sets):
        shown |= {name: ranked for name, ranked in rank(planned).items() if name not in (main, BENCHMARK_MEAN)}
    for evaluation in list_evaluation_columns(runs):
        shown = shown | rank([evaluation.endpoint]) | shown
    return shown


def _build_ranked_rows(
    comparisons: Comparisons, endpoint: str, ranked: Sequence[AdjustedDifference], names: Mapping[str, str]
) -> list[VariantRow]:
    """The rows in the order of `ranked`, with the baseline before the first variant that is below it."""
    first = ranked[0].difference
    run_accounts = [run for entry in ranked for run in entry.difference.accounts]
    dots = _build_run_dots(comparisons, endpoint, first.against, run_accounts)
    numbers = choose_endpoint_format(comparisons, endpoint)

    def make_row(variant: str) -> VariantRow:
        return _make_variant_row(variant, names[variant], [dot for dot, _ in dots[variant]], numbers)

    rows = [_with_difference(make_row(entry.difference.of), entry, numbers) for entry in ranked]
    mark = run_usage.summarize_run_issues(first.accounts, first.against, partners=False)
    baseline_index = next((index for index, row in enumerate(rows) if row.effect is None or row.effect < 0), len(rows))
    rows.insert(baseline_index, replace(make_row(first.against), mark=mark, is_baseline=True))
    return rows


def _build_grid_cell_rows(comparisons: Comparisons, endpoint: str) -> list[VariantRow]:
    """Builds a row for each grid cell, highest mean first."""
    runs, numbers = comparisons.runs, choose_endpoint_format(comparisons, endpoint)
    dots = list(chain.from_iterable(_build_run_dots(comparisons, endpoint).values()))
    status_by_run = find_endpoint_statuses(comparisons.histories, comparisons.endpoints.define(endpoint))
    rows = []
    for cell, style in assign_series_styles(runs.selected_cells).items():
        cell_dots = [dot for dot, dot_cell in dots if dot_cell == cell]
        collapsed = sum(dot.kind == "collapsed" for dot in cell_dots)
        marks = [
            format_status_counts(status_by_run[run] for run in runs.runs["run_id"][runs.runs["point"] == cell]),
            f"{collapsed} {run_usage.COLLAPSED}" if collapsed else "",
        ]
        row = _make_variant_row(cell, style.name, cell_dots, numbers)
        rows.append(replace(row, mark=", ".join(filter(None, marks))))
    return sorted(rows, key=lambda row: inf if row.mean is None else -row.mean)


def _make_variant_row(label: str, name: str, dots: Sequence[RunDot], numbers: NumberFormat) -> VariantRow:
    mean = sum(dot.value for dot in dots) / len(dots) if dots else None
    return VariantRow(label, name, tuple(dots), mean, ResultCell("" if mean is None else numbers.mean(mean)))


def _with_difference(row: VariantRow, ranked: AdjustedDifference, numbers: NumberFormat) -> VariantRow:
    difference = ranked.difference
    cell = replace(describe_difference(ranked, numbers), mean=row.cell.mean)
    row = replace(row, mark=difference.mark, cell=cell, effect=difference.effect if difference.has_numbers else None)
    row = replace(row, is_corrected=difference.is_corrected)
    if not difference.is_tested:
        return row
    side: SignificantSide = ""
    if ranked.is_clear:
        side = "above" if difference.effect > 0 else "below"
    ends = f"({numbers.number(difference.low)} to {numbers.number(difference.high)})"
    row = replace(row, low=difference.low, high=difference.high, p=ranked.p, side=side)
    return replace(row, ends=cell.interval if difference.ratio else ends)


def _build_run_dots(
    comparisons: Comparisons, endpoint: str, against: str | None = None, run_accounts: Sequence[RunUsage] = ()
) -> dict[str, list[tuple[RunDot, str]]]:
    """Returns a dot and grid cell for each run with a value, by variant. `run_accounts` come from the comparisons."""
    runs = comparisons.runs
    numbers = choose_endpoint_format(comparisons, endpoint)
    status_by_run = find_endpoint_statuses(comparisons.histories, comparisons.endpoints.define(endpoint))
    status_by_run |= {str(run.run_id): run.condition for run in run_accounts}
    unused = {str(run.run_id) for run in run_accounts} - {str(run.run_id) for run in run_accounts if run.used}
    compared_collapses = {str(run.run_id): run.collapse for run in run_accounts if run.collapse}
    collapses = compared_collapses if run_accounts else comparisons.collapses.by_run
    names = _get_run_seeds_and_labels(runs)
    cell_by_run = dict(zip(runs.runs["run_id"], map(str, runs.runs["point"]), strict=True))
    by_variant: dict[str, list[tuple[RunDot, str]]] = {variant: [] for variant in comparisons.variants}
    for variant, dots in by_variant.items():
        for run, value in comparisons.values(variant, endpoint, against).items():
            if not isfinite(value):
                continue
            seed, name = names[str(run)]
            collapse = collapses.get(str(run))
            status = status_by_run[str(run)]
            kind: DotKind
            if collapse:
                kind = "collapsed"
            elif status in FAILED_STATUSES:
                kind = "failed"
            elif run in unused:
                kind = "unused"
            else:
                kind = "complete"
            facts = [numbers.mean(value)]
            if status != CompletionStatus.complete:
                facts.append(str(status))
            if collapse:
                facts.append(f"{run_usage.COLLAPSED} ({collapse.words})")
            if run in unused:
                facts.append("not used in the difference")
            text = ": ".join(filter(None, (name, ", ".join(facts))))
            dots.append((RunDot(str(run), seed, float(value), kind, text), cell_by_run[run]))
    return by_variant


def _get_run_seeds_and_labels(runs: Runs) -> dict[str, tuple[int | None, str]]:
    """The seed of each run, and what distinguishes it within its variant: ``n = 8, base 1, seed 3``."""
    table = runs.runs
    seedless = runs.seedless_ids
    has_bases = len(list_base_seeds(runs)) > 1
    names = {}
    for index, (run, cell, seed) in enumerate(zip(table["run_id"], table["point"], table["seed"], strict=True)):
        base = f"base {table[BASE_SEED].iloc[index]}" if has_bases else ""
        parts = [add_spaces_around_equals(parse_axis_label(str(cell))), base, "" if run in seedless else f"seed {seed}"]
        names[str(run)] = None if run in seedless else int(seed), ", ".join(filter(None, parts))
    return names


def _describe_running_progress(runs: Runs) -> str:
    """The text in place of the finding while runs are running; otherwise ""."""
    state = runs.runs["state"]
    if not (state == "running").any():
        return ""
    return f"{state.isin(keys.ENDED).sum()} of {len(state) + len(runs.missing)} runs have finished: no finding yet"


def _describe_markers(panels: Sequence[ResultPanel], against: str) -> str:
    """Explains the marks that these panels have, and no others."""
    rows = [row for panel in panels for row in panel.rows]
    kinds = {dot.kind for row in rows for dot in row.dots}
    parts = ["Dot: one run"]
    if any(len(row.dots) > 1 for row in rows):
        parts.append("line: mean")
    if any(row.is_baseline and row.dots for row in rows):
        parts.append(f"dotted line: {against}")
    parts += [description for kind, description in _SYMBOL_LEGEND.items() if kind in kinds]
    sentences = ["; ".join(parts)]
    if any(row.effect is not None for row in rows):
        numbers = f"Numbers: difference from {against}"
        if any(row.p is not None for row in rows):
            numbers += ", with its 95% interval"
        if any(row.is_corrected for row in rows):
            numbers += f", {LUCK_MARK}"
        sentences.append(numbers)
    noise_kinds = {row.cell.noise.partition(" ")[0] for row in rows}
    sentences += [description for kind, description in NOISE_LEGEND.items() if kind in noise_kinds]
    if any(row.side or (row.low or 0) * (row.high or 0) > 0 for row in rows):
        sentences.append("Star: significant after Holm's correction (5%); the intervals are not corrected")
    return ". ".join(sentences)
