"""Runs the tests marked `gpu`. Stores how many passed, failed and were skipped, and the first lines of failures."""

import importlib.util
import subprocess
import sys
import tempfile
import xml.etree.ElementTree as ET
from pathlib import Path

from benchmarks.gpu.card import JsonResultWriter, parse_part_arguments
from benchmarks.parts import SKIPPED_PREFIX
from benchmarks.peer.turns import ROOT

MARK = "pytest.mark.gpu"
MAX_FAILURES_SHOWN = 5


def list_gpu_test_files() -> list[str]:
    """The files with GPU tests. Collecting other files would import packages that these tests do not need."""
    excluded_folder = "tests/benchmarks"
    paths = [path for path in (ROOT / "tests").rglob("test_*.py") if MARK in path.read_text()]
    return sorted(str(path.relative_to(ROOT)) for path in paths if excluded_folder not in str(path))


def main() -> None:
    args = parse_part_arguments(__doc__)
    if importlib.util.find_spec("pytest") is None:
        print(f"{SKIPPED_PREFIX}pytest is not installed")
        return
    results = JsonResultWriter(args.json)
    with tempfile.TemporaryDirectory() as folder:
        report = Path(folder) / "report.xml"
        command = [sys.executable, "-m", "pytest", "-q", "-m", "gpu", f"--junitxml={report}", *list_gpu_test_files()]
        plugins = [] if importlib.util.find_spec("pytest_timeout") else ["-o", "timeout=", "-W", "ignore"]
        subprocess.run([*command, *plugins], cwd=ROOT)
        suite = ET.parse(report).getroot().find("testsuite")
    assert suite is not None
    tests, failures, errors, skipped = (int(suite.get(name, 0)) for name in ("tests", "failures", "errors", "skipped"))
    results.add("passed", tests - failures - errors - skipped, "tests")
    results.add("failed", failures, "tests")
    results.add("could not begin", errors, "tests")
    results.add("skipped", skipped, "tests")
    failure_nodes = [
        (case.get("name", ""), case.find(kind)) for case in suite.iter("testcase") for kind in ("failure", "error")
    ]
    for name, failure in [(name, failure) for name, failure in failure_nodes if failure is not None][
        :MAX_FAILURES_SHOWN
    ]:
        results.add(name, (failure.get("message") or "").splitlines()[0][:200])


if __name__ == "__main__":
    main()
