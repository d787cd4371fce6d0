"""Pages say what the files hold, and the pages of the repository are what their files make."""

import json
import shutil
from pathlib import Path

import plotly.graph_objects as go
import pytest

from benchmarks.bench import MEASURED_DIR, PARTS
from benchmarks.gpu.page import TITLES, format_gpu_page
from benchmarks.gpu.report import PARTS as GPU_PARTS
from benchmarks.page import (
    BEGIN,
    END,
    TRL_CASES,
    format_measured_results,
    format_median_range,
    read_measured_results,
    write_page,
)
from benchmarks.picture import build_benchmark_figure
from benchmarks.results import CPU_TIME, WALL_TIME, CsvResultWriter

ROOT = Path(__file__).parent.parent.parent
ENDED = {"state": "ended", "said": "", "seconds": 1.0, "measured_on": "a quick machine; commit abc."}


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Two rounds of the small case, with TRL at twice and three times our time."""
    write = CsvResultWriter(tmp_path / "trl_small.csv", "against_trl")
    for number, theirs in ((1, 2.0), (2, 3.0)):
        for side, seconds in (("grpo", 1.0), ("TRL", theirs)):
            found = {CPU_TIME: seconds, WALL_TIME: 2 * seconds, "sampling": seconds / 4, "updating": seconds / 2}
            write.add_all("small", side, {name: ("s", value) for name, value in found.items()}, number)
            write.add_all("small", side, {"response_tokens": ("", 12288), "peak": ("MiB", 500 + number)}, number)
    write.add("small", "grpo", "loss against TRL's", "", 3e-7)
    write.add("small", "grpo", "first gradient's norm against TRL's", "", 2e-6)
    outcomes = {
        "trl_small": ENDED,
        "memory": ENDED,
        "trl_real": {"state": "failed", "said": "no such file", "seconds": 2.0, "measured_on": "a slow machine."},
    }
    (tmp_path / "outcomes.json").write_text(json.dumps(outcomes))
    return tmp_path


def test_a_spread_is_the_median_with_the_extremes() -> None:
    assert format_median_range([1.0, 4.0, 2.0]) == "2.00 (1.00 to 4.00)"
    assert format_median_range([1234.5], 0) == "1,234"
    assert format_median_range([]) == "-"


def test_the_page_has_what_was_measured(folder: Path) -> None:
    page = format_measured_results(folder, folder)
    assert "| grpo | 2.50 (2.00 to 3.00) | 1.00 (1.00 to 1.00) | 2.50 (2.00 to 3.00) | 2.50 (2.00 to 3.00) |" in page
    assert "12,288 | 12,288 | 502 | 502 |" in page
    for number_or_outcome in ("3e-07", "2e-06", "no such file", "a quick machine", "a slow machine"):
        assert number_or_outcome in page


def test_what_stands_outside_of_the_marks_is_kept(folder: Path) -> None:
    page = folder / "page.md"
    page.write_text(f"# Title\n\n{BEGIN}\nold\n{END}\n\n## By hand\n")
    write_page(folder, page)
    once = page.read_text()
    assert once.startswith(f"# Title\n\n{BEGIN}\n")
    assert once.endswith(f"{END}\n\n## By hand\n")
    assert "old" not in once
    write_page(folder, page)
    assert page.read_text() == once
    page.write_text("# Title\n")
    with pytest.raises(ValueError, match="lacks the line"):
        write_page(folder, page)


def test_the_figure_has_ratios_and_phases(folder: Path) -> None:
    dots, *bars = go.Figure(build_benchmark_figure(read_measured_results(folder)).spec).data
    assert (list(dots.x), list(dots.error_x.array), list(dots.error_x.arrayminus)) == ([2.5], [0.5], [0.5])
    assert [list(bar.x) for bar in bars] == [[0.25, 0.1], [0.0, 0.0], [0.5, 0.2], [0.0, 0.0]]  # of 2.5 s: TRL's, ours


def test_every_part_has_a_place_on_its_page() -> None:
    assert set(TRL_CASES) <= set(PARTS)
    assert list(TITLES) == list(GPU_PARTS)
    assert sum(part.seconds for part in PARTS.values()) < 14 * 60  # imports, models and five rounds take more


def test_the_pages_of_the_repository_are_what_their_files_make(tmp_path: Path) -> None:
    page = tmp_path / "studies" / "benchmarks.md"
    page.parent.mkdir()
    shutil.copy(ROOT / "docs" / "studies" / "benchmarks.md", page)
    if (ROOT / "docs" / "figures" / "benchmarks").is_dir():
        shutil.copytree(ROOT / "docs" / "figures" / "benchmarks", tmp_path / "figures" / "benchmarks")
    write_page(MEASURED_DIR, page)
    assert page.read_text() == (ROOT / "docs" / "studies" / "benchmarks.md").read_text()
    on_gpu = ROOT / "docs" / "studies" / "gpu_benchmarks.md"
    expected = (
        format_gpu_page(MEASURED_DIR / "gpu", on_card=True)
        if (MEASURED_DIR / "gpu" / "outcomes.json").is_file()
        else None
    )
    assert (on_gpu.read_text() if on_gpu.is_file() else None) == expected  # no page without a measurement


def test_the_gpu_page_has_what_was_measured(tmp_path: Path) -> None:
    machine = {"hardware": "a card", "python": "3", "versions": {"torch": "2"}, "commit": "abc", "day": "today"}
    (tmp_path / "machine.json").write_text(json.dumps(machine))
    lost = {"state": "stopped at its limit", "said": "busy", "seconds": 9.0}
    (tmp_path / "outcomes.json").write_text(json.dumps({"smollm2": ENDED, "trl": lost}))
    (tmp_path / "smollm2.json").write_text(json.dumps([["update", 0.12345, "s"], ["tokens", 16384, ""]]))
    page = format_gpu_page(tmp_path, on_card=True)
    assert "| update | 0.123 | s |\n| tokens | 16,384 |  |" in page
    assert "busy" in page
    assert "Not tested" not in page
    assert "Not tested" in format_gpu_page(tmp_path, on_card=False)
