"""A plugin for pytest that runs the tests of a change first, and then others until its time is over.

    python -m pytest -p tools.thorough_tests -m thorough [--since COMMIT] [--until-time SECONDS_SINCE_THE_EPOCH]

A change needs a file of tests if it edits that file, or the code of its folder: `tests/` has the same folders as the
code. It also needs those that use a library whose version it changes. The other files take turns from day to day.
The summary names what was left out.
"""

import re
import subprocess
import time
from collections import Counter
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from functools import cache
from importlib.metadata import packages_distributions
from pathlib import Path, PurePosixPath

import pytest

NO_TIME = "no time is left"
DAY_S = 86_400
FILES_PER_DAY = 7  # the turn moves by this many files
_PIN = re.compile(r"^[+-]([A-Za-z\d][\w.-]*)===?", re.MULTILINE)
_IMPORT = re.compile(r"^\s*(?:from|import) (\w+)", re.MULTILINE)


@dataclass(frozen=True)
class Change:
    """files: relative to `root`. libraries: the modules whose version has changed. day: counted from the epoch."""

    root: Path
    files: Sequence[PurePosixPath]
    libraries: frozenset[str]
    day: int

    def rate_closeness(self, test: PurePosixPath) -> int:
        """0 if the change does not need this file of tests. A higher number runs earlier."""
        folder = test.parent.parts[1:]
        if test in self.files:
            return len(folder) + 2
        if any(_is_tested_in(_find_test_folder(self.root, file), folder) for file in self.files):
            return len(folder) + 1
        has_other_python = PurePosixPath(".python-version") in self.files
        return int(has_other_python or not self.libraries.isdisjoint(_list_used_modules(self.root, test)))

    def order(self, tests: Collection[PurePosixPath]) -> list[PurePosixPath]:
        by_name = sorted(tests)
        first = self.day * FILES_PER_DAY % max(len(by_name), 1)
        return sorted(by_name[first:] + by_name[:first], key=lambda test: -self.rate_closeness(test))


@cache
def read_change(root: Path, since: str | None) -> Change:
    """All that differs from the commit `since`. By default, these are the commits of the last day before the newest."""

    def run_git(*arguments: str) -> str:
        return subprocess.check_output(["git", "-C", str(root), *arguments], text=True).strip()

    newest_s = int(run_git("log", "-1", "--format=%ct"))
    base = since or run_git("rev-list", "-1", "--first-parent", f"--before=@{newest_s - DAY_S}", "HEAD")
    base = base or run_git("hash-object", "-t", "tree", "/dev/null")  # a young or shallow clone: all has changed
    files = [PurePosixPath(name) for name in run_git("diff", "--name-only", "--no-renames", base).splitlines()]
    packages = set(map(_normalize_package, _PIN.findall(run_git("diff", base, "--", "constraints*.txt"))))
    modules = (name for name, of in packages_distributions().items() if packages & set(map(_normalize_package, of)))
    return Change(root, files, frozenset(modules), newest_s // DAY_S)


def _normalize_package(name: str) -> str:
    return re.sub(r"[-.]", "_", name.lower())


@cache
def _find_test_folder(root: Path, file: PurePosixPath) -> tuple[str, ...] | None:
    """The deepest folder below `tests` that mirrors the file's; None if there is none, as for the docs."""
    parts = file.parent.parts
    if parts[:1] == ("tests",) and file.name.startswith("test_"):  # it concerns no other test
        return None
    if parts[:1] in (("tests",), ("minrl",), ("tools",)):
        parts = parts[1:]
    mirrors = (parts[:length] for length in range(len(parts), 0, -1))
    return next((mirror for mirror in mirrors if root.joinpath("tests", *mirror).is_dir()), None)


def _is_tested_in(changed: tuple[str, ...] | None, folder: tuple[str, ...]) -> bool:
    """The tests of a folder also cover its subfolders from end to end."""
    return changed is not None and changed[: len(folder)] == folder


@cache
def _list_used_modules(root: Path, test: PurePosixPath) -> frozenset[str]:
    """Those that the test imports, and the code that its folder mirrors."""
    folder = test.parent.parts[1:]
    mirrored = (root.joinpath(*folder), root.joinpath("minrl", *folder)) if folder else ()
    return _read_imports(root / test).union(*(_read_imports(file) for code in mirrored for file in code.rglob("*.py")))


@cache
def _read_imports(file: Path) -> frozenset[str]:
    return frozenset(_IMPORT.findall(file.read_text(encoding="utf-8")))


def describe_left_out(change: Change, tests: Iterable[str]) -> list[str]:
    """One line for each file, from the ids of its tests. Those that the change needs come first."""
    counts = Counter(PurePosixPath(test.partition("::")[0]) for test in tests)
    return [
        f"{counts[file]:4} of {file}" + (": the change needs them" if change.rate_closeness(file) else "")
        for file in change.order(counts)
    ]


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--since", help="the commit before the change")
    parser.addoption("--until-time", type=float, help="no test starts after this time, in seconds since the epoch")


def _read_configured_change(config: pytest.Config) -> Change:
    return read_change(config.rootpath, config.getoption("since"))


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    files = {item: PurePosixPath(item.path.relative_to(config.rootpath)) for item in items}
    order = _read_configured_change(config).order(set(files.values()))
    items.sort(key=lambda item: order.index(files[item]))


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item: pytest.Item) -> None:
    """A test with a longer timeout than usual has to start earlier, so that none can end later than the others."""
    until, timeout = item.config.getoption("until_time"), item.get_closest_marker("timeout")
    further_s = max(0, timeout.args[0] - float(item.config.getini("timeout"))) if timeout else 0
    if until is not None and time.time() + further_s > until:
        pytest.skip(NO_TIME)


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    skipped = terminalreporter.stats.get("skipped", [])
    if left_out := [report.nodeid for report in skipped if NO_TIME in report.longreprtext]:
        terminalreporter.section(f"left out, because {NO_TIME}")
        for line in describe_left_out(_read_configured_change(config), left_out):
            terminalreporter.line(line)
