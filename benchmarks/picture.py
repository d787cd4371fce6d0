"""Draws the figure of `make bench`: the time of a step compared with TRL's, and its phases."""

import shutil
import tempfile
from dataclasses import asdict
from pathlib import Path
from statistics import median

import pandas as pd

from benchmarks.page import CASE_LABELS, TRL_CASES, MeasuredResults, read_measured_results
from benchmarks.results import CPU_TIME, median_and_range, ratios_per_round
from minrl.analysis.figures.canvas import Drawing, make_subplot_grid
from minrl.analysis.figures.files import find_browser, write_drawings
from minrl.analysis.figures.grid import SubplotGrid, make_bar_trace, make_scatter_trace
from minrl.analysis.figures.style import BLUE, GREEN, GREY, TEXT_COLOUR, VERMILLION

COLOURS = {"sampling": BLUE, "scoring": GREEN, "updating": VERMILLION, "verifying": GREY}
PHASES = ("sampling", "scoring", "updating", "verifying")
CAPTION = (
    "Left: processor time of TRL's step divided by minrl's: the median, with the lowest and highest round. "
    "Right: the phases of a GRPO step, as a share of TRL's whole step."
)


def write_benchmark_figure(folder: Path, figures: Path) -> None:
    """Writes benchmarks.png to `figures`, if there are results and a browser to draw it."""
    results = read_measured_results(folder)
    if not results.rows or find_browser() is None:
        return
    with tempfile.TemporaryDirectory() as scratch:
        data = pd.DataFrame([asdict(row) for row in results.rows])
        *_, picture = write_drawings([Drawing("benchmarks", build_benchmark_figure(results), data)], Path(scratch))
        figures.mkdir(parents=True, exist_ok=True)
        shutil.copy(picture, figures)


def build_benchmark_figure(results: MeasuredResults) -> SubplotGrid:
    titles = ["A step compared with TRL's", "Where the time goes"]
    grid = make_subplot_grid(titles, 2, 300, list(PHASES), CAPTION, shared_x=False, horizontal_spacing=0.3, left=250)
    _plot_speed_ratios(grid, results)
    _plot_phase_shares(grid, results)
    grid.update_layout(barmode="stack", hovermode="closest", legend_traceorder="normal")
    return grid


def _plot_speed_ratios(grid: SubplotGrid, results: MeasuredResults) -> None:
    names, medians, lows, highs = [], [], [], []
    for case, side in results.pairs("against_trl"):
        theirs, ours = (results.of("against_trl", case, program, CPU_TIME) for program in ("TRL", side))
        round_ratios = ratios_per_round(theirs, ours)
        if side == "TRL" or not round_ratios:
            continue
        stats = median_and_range(round_ratios)
        names.append(f"{CASE_LABELS[case]}, {side}")
        medians.append(stats.middle)
        lows.append(stats.middle - stats.low)
        highs.append(stats.high - stats.middle)
    error_bars = {
        "type": "data",
        "symmetric": False,
        "array": highs,
        "arrayminus": lows,
        "color": TEXT_COLOUR,
        "thickness": 1.2,
    }
    marks = {"size": 9, "color": BLUE}
    grid.add_trace(
        make_scatter_trace(x=medians, y=names, error_x=error_bars, mode="markers", marker=marks, showlegend=False),
        row=1,
        col=1,
    )
    grid.add_vline(x=1, line={"color": GREY, "dash": "dot"}, row=1, col=1)
    grid.update_xaxes(title_text="TRL / minrl", rangemode="tozero", row=1, col=1)
    grid.update_yaxes(autorange="reversed", nticks=len(names) + 1, row=1, col=1)


def _plot_phase_shares(grid: SubplotGrid, results: MeasuredResults) -> None:
    cases = [case for case, _ in TRL_CASES.values() if (case, "TRL") in results.pairs("against_trl")]
    bars = [(case, side) for case in cases for side in ("TRL", "grpo")]
    trl_step_seconds = {case: median(results.of("against_trl", case, "TRL", CPU_TIME).values()) for case in cases}
    for phase in PHASES:
        phase_seconds = [results.of("against_trl", case, side, phase) for case, side in bars]
        shares = [
            median(by_round.values()) / trl_step_seconds[case] if by_round else 0.0
            for by_round, (case, _) in zip(phase_seconds, bars, strict=True)
        ]
        grid.add_trace(
            make_bar_trace(
                x=shares,
                y=[f"{CASE_LABELS[case]}, {'TRL' if side == 'TRL' else 'minrl'}" for case, side in bars],
                orientation="h",
                marker_color=COLOURS[phase],
                name=phase,
            ),
            row=1,
            col=2,
        )
    grid.update_xaxes(title_text="of TRL's step", row=1, col=2)
    grid.update_yaxes(autorange="reversed", nticks=len(bars) + 1, row=1, col=2)
