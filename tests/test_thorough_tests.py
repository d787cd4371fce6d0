"""Which thorough tests CI runs first, on a small repository."""

import os
import subprocess
import sys
from pathlib import Path, PurePosixPath

import pytest

from tools.thorough_tests import read_change

ROOT = Path(__file__).parent.parent
PASSING = "def test_it(): assert True\n"
TESTS = {
    "tests/analysis/test_tables.py": PASSING,
    "tests/extras/audit/test_audit.py": PASSING,
    "tests/trainer/data/test_data.py": "import yaml\n" + PASSING,
    "tests/trainer/models/test_models.py": PASSING,
    "tests/trainer/test_loop.py": PASSING,
}
CODE = {"analysis/tables.py": "import pandas\n", "constraints.txt": "pandas==1\nPyYAML==1\n", "pytest.ini": ""}


def commit(folder: Path, files: dict[str, str], day: int) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    git = ["git", "-C", str(folder), "-c", "user.name=test", "-c", "user.email=test@example.invalid"]
    env = os.environ | {"GIT_COMMITTER_DATE": f"2027-01-{day:02}T12:00:00Z"}
    for arguments in (["init", "-q"], ["add", "."], ["commit", "-qm", "edit"]):
        subprocess.run([*git, *arguments], check=True, env=env)


def run_pytest(folder: Path, *options: str) -> str:
    command = [sys.executable, "-m", "pytest", "-p", "tools.thorough_tests", *options]
    env = os.environ | {"PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    return subprocess.check_output(command, cwd=folder, env=env, text=True)


def list_needed(folder: Path, since=None) -> list[str]:
    change = read_change(folder, since)
    return [test.stem for test in change.order(list(map(PurePosixPath, TESTS))) if change.rate_closeness(test)]


@pytest.mark.parametrize(
    ("edit", "needed"),
    [
        ({"docs/page.md": ""}, []),
        ({"minrl/extras/audit/run.py": ""}, ["test_audit"]),
        ({"trainer/models/kernels/new.py": ""}, ["test_models", "test_loop"]),
        ({"trainer/loop.py": ""}, ["test_loop"]),
        ({"tests/trainer/data/test_data.py": PASSING}, ["test_data"]),
        ({"constraints.txt": "pandas==2\nPyYAML==1\n"}, ["test_tables"]),
        ({"constraints.txt": "pandas==1\nPyYAML==2\n"}, ["test_data"]),
    ],
)
def test_a_change_needs_the_tests_of_its_folders_and_libraries(tmp_path: Path, edit, needed) -> None:
    commit(tmp_path, TESTS | CODE, day=1)
    commit(tmp_path, edit, day=5)
    commit(tmp_path, {"README.md": ""}, day=5)
    assert list_needed(tmp_path) == needed
    assert list_needed(tmp_path, since="HEAD~1") == []


def test_each_file_gets_its_turn(tmp_path: Path) -> None:
    commit(tmp_path, TESTS | CODE, day=1)
    first = set()
    for day in range(2, 2 + len(TESTS)):
        commit(tmp_path, {"README.md": str(day)}, day)
        read_change.cache_clear()
        first.add(str(read_change(tmp_path, "HEAD~1").order(list(map(PurePosixPath, TESTS)))[0]))
    assert first == set(TESTS)


@pytest.mark.parametrize(("until", "result"), [(0, "5 skipped"), (10**11, "5 passed")])
def test_the_summary_names_what_had_no_time(tmp_path: Path, until, result) -> None:
    commit(tmp_path, TESTS | CODE, day=1)
    commit(tmp_path, {"analysis/tables.py": ""}, day=5)
    output = run_pytest(tmp_path, f"--until-time={until}")
    assert result in output
    assert ("1 of tests/analysis/test_tables.py: the change needs them" in output) is (until == 0)
    assert ("1 of tests/trainer/test_loop.py\n" in output) is (until == 0)


@pytest.mark.parametrize(("edited", "first"), [("trainer/loop.py", "test_loop"), ("analysis/tables.py", "test_tables")])
def test_the_tests_of_the_change_run_first(tmp_path: Path, edited, first) -> None:
    commit(tmp_path, TESTS | CODE, day=1)
    commit(tmp_path, {edited: ""}, day=5)
    assert f"/{first}.py::" in run_pytest(tmp_path, "--collect-only", "-q").splitlines()[0]
