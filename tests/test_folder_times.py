"""The table of times that CI prints."""

import subprocess
import sys

from tools import folder_times

TESTS = """
import time
import pytest

def test_waits():
    time.sleep(0.6)

@pytest.mark.skip
def test_skipped():
    pass
"""


def test_a_test_counts_for_the_deepest_folder_with_a_budget(tmp_path, monkeypatch):
    for folder in ("tests/sweeps/slurm", "tests/sweeps_and_more"):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "test_some.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "--import-mode=importlib", "--junitxml=report.xml"]
    subprocess.run(command, cwd=tmp_path, check=True, capture_output=True)
    monkeypatch.setattr(folder_times, "BUDGETS", {"tests": 100, "tests/sweeps": 0, "tests/trainer": 5})
    lines = folder_times.format_times([tmp_path / "report.xml"]).splitlines()[2:]
    rows = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]
    assert [[name, count, budget, remark] for name, count, _, budget, remark in rows] == [
        ["tests", "1", "100", ""],
        ["tests/sweeps", "1", "0", "over"],
        ["tests/trainer", "0", "5", ""],
        ["in all", "2", "105", ""],
    ]
