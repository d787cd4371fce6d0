"""Pages say what the files hold, and the pages of the repository are what their files make."""

import shutil
from pathlib import Path

import pytest

from benchmarks import page as cpu_page
from benchmarks.bench import MEASURED_DIR, PAGE, PARTS
from benchmarks.gpu.page import FOLDER as GPU_FOLDER
from benchmarks.gpu.page import PAGE as GPU_PAGE
from benchmarks.gpu.page import format_gpu_page
from benchmarks.machine import BenchmarkMachine
from benchmarks.page import (
    BEGIN,
    END,
    LOSS_DIFFERENCE,
    MINRL,
    NORM_DIFFERENCE,
    TRL,
    format_measured_results,
    write_page,
)
from benchmarks.results import CPU_TIME, PEAK_MEMORY, CsvResultWriter

ROOT = Path(__file__).parent.parent.parent
ENDED = {"state": "ended", "said": "", "seconds": 1.0}


def open_part(folder: Path, name: str, hardware: str = "a quick machine") -> CsvResultWriter:
    BenchmarkMachine(hardware, "3.14", {"trl": "1.21"}, "abc", "today").write(folder / f"{name}.json")
    return CsvResultWriter(folder / f"{name}.csv", "step")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Two rounds of the toy's step, with TRL at twice and three times minrl's time, and the check of updates."""
    steps, match = open_part(tmp_path, "toy_step"), open_part(tmp_path, "match")
    for number, theirs in ((1, 4.0), (2, 6.0)):
        for side, seconds in ((MINRL, 2.0), (TRL, theirs)):
            steps.add_all("toy", side, {CPU_TIME: ("s", seconds), PEAK_MEMORY: ("MiB", 100 * seconds)}, number)
    for model, loss in (("toy", 3e-7), ("smollm2", 5e-7)):
        match.add_all(model, MINRL, {LOSS_DIFFERENCE: ("", loss), NORM_DIFFERENCE: ("", 2e-6)})
    return tmp_path


def test_the_page_has_what_was_measured(folder: Path) -> None:
    page = format_measured_results(folder)
    assert "| Long step, toy | processor seconds | 5.0 | 2.0 | 2.50 (2.00 to 3.00) |" in page
    assert "| 600 | 200 |" in page
    for text in ("3e-07", "5e-07", "2e-06", "Measured on a quick machine; Python 3.14, trl 1.21; commit abc"):
        assert text in page
    assert "study" not in page


def test_a_part_limited_to_avx2_has_its_own_rows_and_machine(folder: Path) -> None:
    limited = open_part(folder, "toy_step_avx2", "a slow machine")
    for side, seconds in ((MINRL, 4.0), (TRL, 6.0)):
        limited.add_all("toy", side, {CPU_TIME: ("s", seconds), PEAK_MEMORY: ("MiB", 1)}, 1)
    page = format_measured_results(folder)
    assert "| 5.0 | 2.0 | 2.50 (2.00 to 3.00) |" in page
    assert "| Long step, toy, AVX2 | processor seconds | 6.0 | 4.0 | 1.50 |" in page
    assert "Long step, toy, AVX2: measured on a slow machine" in page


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


def test_every_part_has_a_place_on_its_page() -> None:
    assert set(cpu_page.TITLES) == set(PARTS)


def test_the_pages_of_the_repository_are_what_their_files_make(tmp_path: Path) -> None:
    page = Path(shutil.copy(PAGE, tmp_path))
    write_page(MEASURED_DIR, page)
    assert page.read_text() == PAGE.read_text()
    on_gpu = format_gpu_page(GPU_FOLDER) if GPU_FOLDER.is_dir() else None
    assert (GPU_PAGE.read_text() if GPU_PAGE.is_file() else None) == on_gpu  # no page without a measurement
