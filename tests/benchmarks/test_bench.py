"""`make bench` stores a part's results with its machine, and only if the part succeeds."""

from pathlib import Path

import pytest

from benchmarks import bench
from benchmarks.machine import read_machine

PART = """
import os, pathlib, sys
pathlib.Path(sys.argv[sys.argv.index("--csv") + 1]).write_text(sys.argv[1] + os.environ["ONEDNN_MAX_CPU_ISA"])
sys.exit(sys.argv[1] == "bad")
"""


@pytest.mark.long
@pytest.mark.release
def test_a_part_that_fails_keeps_its_earlier_results(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "part.py").write_text(PART)
    monkeypatch.setenv("PYTHONPATH", str(tmp_path))
    monkeypatch.setitem(bench.PARTS, "toy_step", ("part", "good"))
    bench.measure_part("toy_step", True, tmp_path, tmp_path / "measured")
    monkeypatch.setitem(bench.PARTS, "toy_step", ("part", "bad"))
    with pytest.raises(SystemExit, match="toy_step failed"):
        bench.measure_part("toy_step", True, tmp_path, tmp_path / "measured")
    assert (tmp_path / "measured" / "toy_step_avx2.csv").read_text() == "goodAVX2"
    assert "trl" in read_machine(tmp_path / "measured" / "toy_step_avx2.json").versions
