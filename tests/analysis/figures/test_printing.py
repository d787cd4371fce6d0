"""Figures for a paper: the width of a column or a page, readable type, and every curve of the screen's figure."""

import itertools
import re
import shutil
import subprocess
from dataclasses import replace
from pathlib import Path

import numpy as np
import plotly.graph_objects as go
import pytest

from minrl.analysis.figures import FIGURES, SUMMARIES, draw_all_figures
from minrl.analysis.figures.files import find_browser, write_drawings
from minrl.analysis.figures.printing import PRINT_SIZES, lay_out_for_print
from minrl.analysis.measures.x_axis import XAxis
from minrl.analysis.runs import Runs
from minrl.api.study import Study
from minrl.core.errors import ConfigError
from tests.analysis.conftest import Planted
from tests.analysis.single import imported

BENCHMARKS = {name: f"{name}/acc" for name in ("AIME24", "AIME25", "AMC23", "MATH-500", "Minerva", "OlympiadBench")}
LONG = "Qwen2.5-Math-7B_grpo_lr1e-6_kl0.001_bs1024_clip_higher"
WORD = re.compile(r'<word xMin="(\S+)" yMin="(\S+)" xMax="(\S+)" yMax="(\S+)">([^<]*)')


def six_benchmarks(variants: int, steps: int = 1) -> Runs:
    """Three seeds of each variant."""
    noise = np.random.default_rng(0).normal
    names = ["grpo", LONG, *(f"variant_{number}" for number in range(variants - 2))]
    scores = {
        (name, seed): {key: {step: 30 + step + noise() for step in range(1, steps + 1)} for key in BENCHMARKS.values()}
        for name in names
        for seed in range(3)
    }
    return imported(scores, benchmarks=BENCHMARKS)


@pytest.mark.long
def test_every_trace_is_printed_once_within_the_size_of_a_page(planted: Planted) -> None:
    drawings, _ = draw_all_figures(planted({"grpo": {}, "raftpp": {}, "reinforce": {}}, seeds=range(3)), XAxis.step)
    assert len(drawings) > 10
    for drawing, width in itertools.product(drawings[1:], PRINT_SIZES):
        parts, notes = lay_out_for_print(drawing, width)
        traces = [trace for part in parts for trace in part["data"] if trace.get("showlegend") is False]
        assert len(traces) == sum(trace.showlegend is False for trace in drawing.figure.data), drawing.name
        for part in parts:
            go.Figure(part)  # raises for an unknown property or value
            assert part["layout"]["height"] <= PRINT_SIZES[width].height
            assert part["layout"]["width"] == PRINT_SIZES[width].width or "too wide" in notes[0]


@pytest.mark.long
def test_a_tall_figure_continues_in_parts_and_a_note_reports_it() -> None:
    drawing = SUMMARIES["result"](six_benchmarks(25))
    assert drawing is not None
    parts, notes = lay_out_for_print(drawing, "column")
    assert len(parts) > 1
    assert len(notes) == 1
    assert all(part["layout"]["height"] <= PRINT_SIZES["column"].height for part in parts)
    assert sum(len(trace["x"]) for part in parts for trace in part["data"] if trace["name"] == "runs") == 25 * 3 * 7


@pytest.mark.parametrize("width", ["colum", "3in"])
def test_an_unknown_width_writes_nothing(width: str, tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=str(width)):
        Study([imported({"a": {"accuracy": 0.5}})]).save_figures(tmp_path, width=width)
    assert not any(tmp_path.iterdir())


def faults(pdf: Path, inches: float) -> list[str]:
    """What Poppler finds wrong with the size of the page and of its type, and with the places of its words."""
    boxes = subprocess.check_output(["pdftotext", "-bbox", pdf, "-"], text=True)
    fonts = subprocess.check_output(["pdftohtml", "-xml", "-zoom", "3", "-stdout", "-i", pdf], text=True)
    [(width, height)] = [map(float, each) for each in re.findall(r'<page width="(\S+)" height="(\S+)"', boxes)]
    problems = [f"{width} x {height} pt"] if abs(width - 72 * inches) > 1 or height > 9 * 72 else []
    problems += [
        f"{int(size) / 3} pt" for size in re.findall(r'<fontspec id="\d+" size="(\d+)"', fonts) if int(size) < 21
    ]
    words = [(*map(float, box), text) for *box, text in WORD.findall(boxes)]
    assert len(words) > 5
    problems += [f"{it[4]} is cut off" for it in words if min(it[:2]) < 0 or it[2] > width or it[3] > height]
    for one, other in itertools.combinations(words, 2):
        if all(min(one[at + 2], other[at + 2]) - max(one[at], other[at]) > 1 for at in (0, 1)):
            problems.append(f"{one[4]} overlaps {other[4]}")
    return problems


@pytest.mark.long
@pytest.mark.parametrize(("width", "inches"), [("column", 3.25), ("page", 6.75)])
def test_pdfs_have_their_real_width_and_readable_type(width: str, inches: float, tmp_path: Path) -> None:
    if find_browser() is None or not shutil.which("pdftotext"):
        pytest.skip("needs Chrome or Chromium, and Poppler")
    runs = six_benchmarks(4, steps=4)
    short = SUMMARIES["result"](imported({"grpo": {"accuracy": 0.5}, "ours": {"accuracy": 0.6}}))
    assert short is not None
    drawings = [replace(short, name="short"), SUMMARIES["result"](runs), FIGURES["learning_curves"](runs, XAxis.step)]
    files = write_drawings([each for each in drawings if each], tmp_path, pictures=["pdf"], width=width)
    pdfs = [file for file in files if file.suffix == ".pdf"]
    assert {file.stem: faults(file, inches) for file in pdfs} == {"short": [], "result": [], "learning_curves": []}
    assert short.heading.finding in (tmp_path / "short.txt").read_text()
