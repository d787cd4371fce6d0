"""Where the time of the tests goes: by test, by fixture, by process that a test starts, by import.

    python -m pytest -p tools.profiling ...    # adds a table at the end, and writes .pytest_cache/profile.json

Works with several processes (`-n 2`): each sends what it measured to the one that prints.
"""

import json
import os
import subprocess
import sys
from collections import defaultdict
from collections.abc import Generator
from pathlib import Path
from time import perf_counter  # by its name: some tests replace the clocks of `time`
from typing import Any

import pytest

from tests.command import Command

MAX_ROWS = 25  # rows of each table
PACKAGES = (
    "torch",
    "transformers",
    "mlflow",
    "ray.tune",
    "pandas",
    "plotly",
    "minrl.trainer.trial.run",
    "minrl.cli.sweep",
)

SecondsByName = dict[str, list[float]]  # name: seconds, once for each time it happened


class ProfilingPlugin:
    """Collects the timings of one pytest process. The main process also receives those of its workers."""

    def __init__(self) -> None:
        self.measured: dict[str, SecondsByName] = {
            part: defaultdict(list) for part in ("tests", "fixtures", "processes")
        }

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, Any, Any]:
        with BlockTimer(self.measured["tests"], item.nodeid):
            return (yield)

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef: pytest.FixtureDef[Any]) -> Generator[None, Any, Any]:
        with BlockTimer(self.measured["fixtures"], f"{fixturedef.baseid}::{fixturedef.argname}"):
            return (yield)

    def pytest_sessionstart(self) -> None:
        """Notes how long each process lives that a test starts and waits for."""
        self._time_processes(subprocess.Popen)
        self._time_processes(Command)

    def _time_processes(self, process_class: Any) -> None:
        start, wait = process_class.__init__, process_class.wait
        times = self.measured["processes"]

        def timed_init(process: Any, command: Any, *rest: Any, **options: Any) -> None:
            process.profile = (_abbreviate_command(command), perf_counter())
            start(process, command, *rest, **options)

        def timed_wait(process: Any, *rest: Any, **options: Any) -> int:
            code: int = wait(process, *rest, **options)
            if name_and_start := process.__dict__.pop("profile", None):
                times[name_and_start[0]].append(perf_counter() - name_and_start[1])
            return code

        process_class.__init__, process_class.wait = timed_init, timed_wait

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if hasattr(session.config, "workeroutput"):
            session.config.workeroutput["profile"] = json.dumps(self.measured)

    @pytest.hookimpl(optionalhook=True)
    def pytest_testnodedown(self, node: Any) -> None:
        for part, times in json.loads(node.workeroutput.get("profile", "{}")).items():
            for name, seconds in times.items():
                self.measured[part][name] += seconds

    def pytest_terminal_summary(self, terminalreporter: Any, config: pytest.Config) -> None:
        self.measured["imports"] = {name: [_time_import(name)] for name in PACKAGES}
        files: SecondsByName = defaultdict(list)
        for name, seconds in self.measured["tests"].items():
            files[name.partition("::")[0]] += seconds
        for part, times in {"files": files, **self.measured}.items():
            total = sum(map(sum, times.values()))
            terminalreporter.section(f"{part}: {total:.0f} s", sep="-")
            for name, seconds in sorted(times.items(), key=lambda row: -sum(row[1]))[:MAX_ROWS]:
                terminalreporter.write_line(f"{sum(seconds):8.2f} s {len(seconds):5} x  {name}")
        file = Path(config.rootpath, ".pytest_cache", "profile.json")
        file.parent.mkdir(exist_ok=True)
        file.write_text(json.dumps(self.measured, indent=1))


class BlockTimer:
    def __init__(self, times: SecondsByName, name: str) -> None:
        self.times, self.name = times, name

    def __enter__(self) -> None:
        self.began = perf_counter()

    def __exit__(self, *_: object) -> None:
        self.times[self.name].append(perf_counter() - self.began)


def _abbreviate_command(command: Any) -> str:
    words = [command] if isinstance(command, (str, bytes, os.PathLike)) else list(command)
    return " ".join([os.path.basename(os.fsdecode(words[0])), *map(str, words[1:4])])[:90]


def _time_import(package: str) -> float:
    """The seconds that a new interpreter needs to import the package, with a warm file cache."""
    began = perf_counter()
    subprocess.run([sys.executable, "-c", f"import {package}"], check=True, capture_output=True)
    return perf_counter() - began


def pytest_configure(config: pytest.Config) -> None:
    config.pluginmanager.register(ProfilingPlugin(), "minrl-profile")
