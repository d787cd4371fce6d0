"""Prints how long the tests of each folder took, next to the folder's budget. `.ci/run` ends with it.

    python -m tools.folder_times JUNIT_FILE...

Machines differ, so a budget is for the reader and fails nothing.
"""

import sys
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from xml.etree import ElementTree

from minrl.core.text_table import TextTable

# Seconds on an AMD EPYC, added up over the processes. A test counts for the deepest of these folders that has it.
BUDGETS = {
    "tests": 230,
    "tests/analysis": 900,
    "tests/api": 110,
    "tests/compatibility": 160,
    "tests/config": 150,
    "tests/core": 40,
    "tests/dashboards": 90,
    "tests/extras": 50,
    "tests/records": 210,
    "tests/sweeps": 1780,
    "tests/sweeps/changing": 1710,
    "tests/sweeps/planning": 170,
    "tests/sweeps/running": 280,
    "tests/sweeps/trainers": 230,
    "tests/trainer": 600,
    "tests/trainer/algorithm": 60,
    "tests/trainer/engines": 300,
    "tests/trainer/models": 180,
    "tests/trainer/sampling": 310,
    "tests/trainer/step": 180,
    "tests/trainer/trial": 350,
}


def sum_times_by_folder(reports: Iterable[Path]) -> tuple[Counter[str], dict[str, float]]:
    """The number of tests that have run, and their seconds with those of their fixtures."""
    counts, seconds = Counter[str](), dict.fromkeys(BUDGETS, 0.0)
    for case in (case for report in reports for case in ElementTree.parse(report).iter("testcase")):
        if case.find("skipped") is None:
            path = case.attrib["classname"].replace(".", "/")
            folder = max((folder for folder in BUDGETS if path.startswith(f"{folder}/")), key=len)
            counts[folder] += 1
            seconds[folder] += float(case.attrib["time"])
    return counts, seconds


def format_times(reports: Iterable[Path]) -> str:
    counts, seconds = sum_times_by_folder(reports)
    rows = [(folder, counts[folder], seconds[folder], budget) for folder, budget in BUDGETS.items()]
    rows.append(("in all", counts.total(), sum(seconds.values()), sum(BUDGETS.values())))
    cells = [
        [name, f"{count:,}", f"{taken:,.0f}", f"{budget:,}", "over" if taken > budget else ""]
        for name, count, taken, budget in rows
    ]
    return TextTable(["Folder", "Tests", "Seconds", "Budget", ""], cells).markdown(padded=True)


if __name__ == "__main__":
    print(format_times(map(Path, sys.argv[1:])))
