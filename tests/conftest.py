"""Shared by all tests: the command line as a user calls it, a store that is ready."""

import gc
import importlib
import json
import os
import re
import shutil
import signal
import sqlite3
import subprocess
import sys
from collections.abc import Callable, Generator, Sequence
from functools import cache
from importlib.util import find_spec
from pathlib import Path

import pytest
from _pytest.mark.expression import Expression

from minrl.core.machine_check import read_driver_version
from minrl.core.nonfatal import STRICT_VARIABLE
from minrl.core.signals import STOP_SIGNALS
from tests import vllm_on_cpu
from tests.command import Command
from tests.in_process import run_minrl
from tests.miniature.scaling import SITE, build_python_path

ROOT = Path(__file__).parent.parent

# Files whose long tests take more than a minute together, roughly in the order of their time.
LONGEST = (
    "test_main_path.py",
    "test_documented.py",
    "test_traced.py",
    "test_model_families.py",
    "test_simulated_gpu.py",
    "test_at_paper_scale.py",
    "test_fields.py",
    "test_deepspeed.py",
    "test_formulas.py",
    "test_slurm.py",
    "test_rehearsal.py",
    "test_one_estimator.py",
    "test_network.py",
    "test_fused_kernels.py",
    "test_jobs.py",
    "test_processes.py",
    "test_notebooks.py",
    "test_frozen_weights.py",
    "test_explain.py",
    "test_sweep.py",
    "test_interrupt.py",
    "test_worker.py",
    "test_ray.py",
    "test_ranks.py",
    "test_reevaluation.py",
    "test_page.py",
    "test_process_starts.py",
    "test_tuner.py",
    "test_vllm_sweep.py",
    "test_starting.py",
    "test_checks.py",
    "test_shared_folder.py",
    "test_training.py",
    "test_run.py",
    "test_custom_rewards.py",
    "test_broken_displays.py",
    "test_train.py",
    "test_vllm_run.py",
    "test_tune.py",
    "test_object_storage.py",
)


def _read_test_list(name: str) -> list[str]:
    return [line for line in (ROOT / "tests" / name).read_text().splitlines() if line and not line.startswith("#")]


CORE_PATHS = {ROOT / "tests" / line for line in _read_test_list("core_tests.txt")}
RELEASE_RULES = _read_test_list("release_tests.txt")
NOT_FAST = {"long", "deepspeed", "upstream", "vllm", "postgres", "chaos", "gpu", "fetch", "machines"}

MARK = re.compile(r"pytest\.mark\.(\w+)")
MARKS_OF_A_FILE = re.compile(r"^pytestmark = (\[$.*?^\]|.*?$)", re.MULTILINE | re.DOTALL)

# The speed of the machine decides whether a short trial has system metrics. So only tests that expect them get them.
SYSTEM_METRICS_VARIABLE = "MLFLOW_ENABLE_SYSTEM_METRICS_LOGGING"
os.environ[SYSTEM_METRICS_VARIABLE] = "false"

# Here, because the conftest.py of a folder may import Triton before `pytest_configure`.
RUNS_VLLM_ON_CPU = find_spec("vllm") is not None and (
    os.environ.get("CUDA_VISIBLE_DEVICES") == "" or read_driver_version() is None
)
if RUNS_VLLM_ON_CPU:
    os.environ |= vllm_on_cpu.VARIABLES

frozen_modules = 0  # how many there were when the garbage collector last looked at them

Minrl = Callable[..., subprocess.CompletedProcess[str]]


@pytest.fixture(autouse=True, scope="session")
def without_cached_checks() -> Generator[None]:
    """Tests in this process patch what the checks call, which the cache cannot know. Their subprocesses do use it."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(importlib.import_module("minrl.config.check_cache"), "find_results_folder", lambda: None)
        yield


@pytest.fixture(autouse=True, scope="session")
def without_waiting_for_the_disk() -> Generator[None]:
    """No test cuts the power. Those of durable writes watch the calls of `fsync` themselves."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(os, "fsync", lambda descriptor: None)
        yield


@pytest.fixture
def with_system_metrics(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(SYSTEM_METRICS_VARIABLE, "")


@pytest.fixture
def environment(tmp_path: Path) -> dict[str, str]:
    """Of a user whose current directory is `tmp_path`, with this checkout's packages."""
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("MINRL_", "MLFLOW_"))}
    kept[SYSTEM_METRICS_VARIABLE] = os.environ[SYSTEM_METRICS_VARIABLE]
    return {**kept, "PYTHONPATH": build_python_path(ROOT), "NO_COLOR": "1", "COLUMNS": "100", STRICT_VARIABLE: "1"}


@pytest.fixture
def minrl(tmp_path: Path, environment: dict[str, str]) -> Minrl:
    """Runs ``minrl <arguments>`` in `tmp_path`, inside this process."""
    return lambda *arguments: run_minrl(arguments, tmp_path, environment)


@pytest.fixture
def minrl_process(tmp_path: Path, environment: dict[str, str], tmp_path_factory: pytest.TempPathFactory) -> Minrl:
    """The same in a process of its own."""

    def call(*arguments: str) -> subprocess.CompletedProcess[str]:
        said = tmp_path_factory.mktemp("said")  # not in tmp_path, where some tests expect nothing
        out, err = said / "out", said / "err"
        code = Command(arguments, tmp_path, (out, err), environment).wait(240)
        return subprocess.CompletedProcess(arguments, code, out.read_text(), err.read_text())

    return call


@pytest.fixture(scope="session")
def initialised_database(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """An MLflow database with its tables and without an experiment: MLflow takes seconds to make one."""
    from sqlalchemy import event
    from sqlalchemy.engine import Engine

    from minrl.records.tracking.store import connect_to_mlflow

    @event.listens_for(Engine, "connect")
    def without_waiting_for_the_disk(connection: object, _: object) -> None:
        if isinstance(connection, sqlite3.Connection):
            connection.execute("PRAGMA synchronous=OFF")

    file = tmp_path_factory.mktemp("initialised") / "mlflow.db"
    connect_to_mlflow(f"sqlite:///{file}").search_experiments()
    return file


@pytest.fixture
def store_uri(initialised_database: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """A real SQLite store of the test's own at ``tmp_path / "mlflow.db"``, ready to be written to."""
    from minrl.core.addresses import default_tracking_uri
    from minrl.records.tracking.store import prepare_mlflow_store

    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)
    shutil.copy(initialised_database, tmp_path / "mlflow.db")
    prepare_mlflow_store(default_tracking_uri(tmp_path))
    return default_tracking_uri(tmp_path)


@pytest.fixture
def checked_here(monkeypatch: pytest.MonkeyPatch) -> None:
    """Answers are compared in this process, by the same code: each process of a pool would first import SymPy."""
    from minrl.trainer.rewards.answers.processes import GraderProcessPool
    from minrl.trainer.rewards.answers.worker import check_answer

    def ask(pool: GraderProcessPool, requests: Sequence[str]) -> list[str]:
        return [check_answer(*json.loads(request)) for request in requests]

    monkeypatch.setattr(GraderProcessPool, "run_requests", ask)


@pytest.fixture(autouse=True, scope="module")
def without_configurations_of_other_files() -> None:
    """Stored configurations are cached, and a test may have read one while it had patched something."""
    if (composing := sys.modules.get("minrl.config.compose")) is not None:
        composing._CONFIG_CACHE.clear()


@pytest.fixture(autouse=True)
def without_signal_delay(monkeypatch: pytest.MonkeyPatch) -> None:
    """pytest has child processes, so each step with custom code in this process would wait for a signal."""
    monkeypatch.setattr("minrl.trainer.custom_code.stop_signals.SIGNAL_DELAY_S", 0.0)


def pytest_runtest_setup() -> None:
    """Lets the processes of a test receive signals, whatever the shell or an earlier test has ignored or blocked.

    A job that a shell starts in the background ignores SIGINT, and one of nohup SIGHUP. Python does not notice what
    compiled code sets, so the handlers are set in any case.
    """
    signal.signal(signal.SIGINT, signal.default_int_handler)
    signal.signal(signal.SIGHUP, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, STOP_SIGNALS)


@pytest.hookimpl(tryfirst=True, specname="pytest_runtest_setup")
def pytest_prepare_vllm(item: pytest.Item) -> None:
    """Before all fixtures, because some start vLLM for a whole file."""
    os.environ.pop(vllm_on_cpu.ACTIVE_VARIABLE, None)
    if item.get_closest_marker("vllm") is None or item.get_closest_marker("gpu") is not None:
        return
    if not RUNS_VLLM_ON_CPU:
        pytest.skip("it needs vLLM, and no visible GPU: make test-vllm")
    os.environ[vllm_on_cpu.ACTIVE_VARIABLE] = "1"


def pytest_configure() -> None:
    """Sets what processes of tests inherit."""
    os.environ[STRICT_VARIABLE] = "1"  # a bug in an estimate or a display must fail its test
    # Half of what DeepSpeed's operators take to compile is optimization. No user gets those of this folder.
    os.environ["TORCH_EXTENSIONS_DIR"] = str(ROOT / ".pytest_cache" / "operators")
    os.environ["CXX"] = str(ROOT / "tests" / "quick_compiler.py")
    importlib.import_module("tests.miniature.preload")
    sys.path.insert(0, SITE)  # ranks get this path


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skips files without a test that `-m` selects, because importing all of them takes half a minute."""
    if not config.option.markexpr or not collection_path.name.startswith("test_"):
        return None
    text = collection_path.read_text()
    of_all = MARK.findall("".join(MARKS_OF_A_FILE.findall(text)))
    possible = [of_all, *([*of_all, name] for name in {*MARK.findall(text)}), MARK.findall(text)]
    if _is_core_file(collection_path):
        possible.append([*of_all, "core"])
    possible += [[*marks, "release"] for marks in possible if not NOT_FAST.isdisjoint(marks)]
    selects = Expression.compile(config.option.markexpr).evaluate
    return None if any(selects(lambda name, marks=marks: name in marks) for marks in possible) else True


def pytest_itemcollected(item: pytest.Item) -> None:
    is_fast = NOT_FAST.isdisjoint(mark.name for mark in item.iter_markers())
    if is_fast and _is_core_file(item.path):
        item.add_marker(pytest.mark.core)
    if not is_fast and is_listed_for_release(item.nodeid.removeprefix("tests/")):
        item.add_marker(pytest.mark.release)


def is_listed_for_release(test: str) -> bool:
    """The last line of release_tests.txt that matches decides."""
    for rule in reversed(RELEASE_RULES):
        name = rule.removeprefix("!")
        if test == name or test.startswith((f"{name}/", f"{name}::", f"{name}[")):
            return not rule.startswith("!")
    return False


@cache
def _is_core_file(path: Path) -> bool:
    return not CORE_PATHS.isdisjoint([path, *path.parents])


@pytest.hookimpl(wrapper=True)
def pytest_collection() -> Generator[None, object, object]:
    """Imports create millions of objects that all stay, so garbage collection would only take time."""
    gc.disable()
    try:
        return (yield)
    finally:
        _freeze_modules()
        gc.set_threshold(20_000)  # with the default, it scans the same data frames and models again and again
        gc.enable()


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item, nextitem: pytest.Item | None) -> Generator[None, object, object]:
    """A test may have imported Ray or vLLM, and a file of tests leaves caches."""
    done = yield
    if nextitem is None or nextitem.path != item.path or len(sys.modules) > frozen_modules + 100:
        _freeze_modules()
    return done


def _freeze_modules() -> None:
    """Modules and tests stay to the end: the garbage collection before each trial need not look at them."""
    global frozen_modules
    gc.collect()
    gc.freeze()
    frozen_modules = len(sys.modules)


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """The longest files first: begun last, one would keep a process busy while the other has nothing to do."""
    items.sort(key=lambda item: LONGEST.index(item.path.name) if item.path.name in LONGEST else len(LONGEST))
