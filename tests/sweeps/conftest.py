"""Sweep files whose trials take seconds, and `minrl` in this process or in a new one.

Only a new process starts Ray (`minrl_process`, `start`). Most tests need no Ray. With `trained_here`, `minrl` trains
the trials of a sweep in this process; with `recorded_here` it only writes their records (`tests.sweeps.without_ray`).
"""

import os
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path

import pytest
import yaml

from minrl.config.compose import compose
from tests.command import Started
from tests.in_process import run_minrl
from tests.miniature.scaling import build_python_path
from tests.sweeps.without_ray import NoBases, recorded, run_jobs, train_here

ROOT = Path(__file__).parents[2]
SECOND_LONG = [
    "model.hidden_size=16",
    "model.intermediate_size=32",
    "model.num_layers=1",
    "model.num_heads=2",
    "model.base.skill_steps=5",
    "model.base.habit_steps=2",
    "model.base.threads=1",
    "rollout.prompts_per_step=8",
    "trainer.steps=4",
    "trainer.updates_per_step=2",
    "evaluation.every=2",
    "evaluation.problems=8",
    "evaluation.record_problems=2",
    "evaluation.final_k=null",
    "task.params.train_problems=64",
    "task.params.heldout_problems=32",
]
COMMAND = [sys.executable, "-c", "import minrl; minrl.main()"]

WriteSpec = Callable[..., Path]


@pytest.fixture
def write_spec(tmp_path: Path) -> WriteSpec:
    """Writes a small valid sweep file with the given keys changed (None removes one); returns its path."""

    def write(**changed: object) -> Path:
        content: dict[str, object] = {
            "name": "small",
            "concurrency": 1,  # a second process would load for ten seconds what the first one has loaded
            "overrides": SECOND_LONG,
            "variants": {"grpo": ["algorithm=grpo"], "raft": ["algorithm=raft"]},
            "seeds": [0],
        } | changed
        path = tmp_path / "small.yaml"
        path.write_text(yaml.safe_dump({key: value for key, value in content.items() if value is not None}))
        return path

    return write


def command_environment(folder: Path) -> dict[str, str]:
    """Of `minrl` in `folder`, where it also finds modules of the test."""
    environment = {**os.environ, "PYTHONPATH": build_python_path(ROOT, folder), "COLUMNS": "200"}
    environment.pop("MLFLOW_TRACKING_URI", None)
    return environment


def start_minrl(arguments: Sequence[str], folder: Path) -> Started:
    """`minrl` in a process group of its own, in `folder`."""
    return Started(arguments, folder, command_environment(folder))


def start_python(arguments: Sequence[str], folder: Path) -> subprocess.Popen[str]:
    """The same with a new interpreter: for packages in `folder`, or to read the output while it runs."""
    return subprocess.Popen(
        [*COMMAND, *arguments],
        cwd=folder,
        env=command_environment(folder),
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        start_new_session=True,
    )


@pytest.fixture(scope="session")
def bases(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with the base model of the small trials, trained once: each sweep would start a process for it."""
    # Imported here, for most tests of this folder need no torch.
    from minrl.trainer.trial.base_models.ensure import ensure_base_model

    folder = tmp_path_factory.mktemp("bases")
    ensure_base_model(compose(SECOND_LONG), folder)
    return folder


@pytest.fixture
def runs_dir(tmp_path: Path, bases: Path) -> Path:
    """The test's own, where `minrl` looks for it, with the small trials' base in it."""
    shutil.copytree(bases, tmp_path / "runs" / ".bases")
    return tmp_path / "runs"


@pytest.fixture
def minrl(tmp_path: Path) -> Callable[..., tuple[int, str]]:
    """Runs `minrl` in this process; returns the exit code and everything that it printed, errors last."""

    def run(*arguments: str) -> tuple[int, str]:
        done = run_minrl(arguments, tmp_path, command_environment(tmp_path))
        return done.returncode, done.stdout + done.stderr

    return run


@pytest.fixture
def trained_here(runs_dir: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Has `minrl` train a sweep's trials in this process; the runs folder."""
    train_here(monkeypatch)
    return runs_dir


@pytest.fixture
def recorded_here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Has `minrl` record a sweep's trials as done, without training anything; the runs folder."""
    monkeypatch.setattr("minrl.sweeps.ray_tune.starting._start_ray_early", lambda *_: nullcontext())
    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", partial(run_jobs, recorded))
    monkeypatch.setattr("minrl.sweeps.ray_tune.runner.BaseModelTraining", NoBases)
    return tmp_path / "runs"


@pytest.fixture
def base_for(runs_dir: Path, minrl: Callable[..., tuple[int, str]]) -> Callable[[str], None]:
    """Trains the base of the small trials for a custom task in this process. A sweep would start a new one for it."""

    def train(task: str) -> None:
        read_by_base = [line for line in SECOND_LONG if line.startswith(("model.", "task."))]
        code, printed = minrl("base", *read_by_base, f"task.name={task}")
        assert code == 0, printed

    return train


@pytest.fixture
def store_of_runs(tmp_path: Path, initialised_database: Path) -> None:
    """An MLflow database in the runs folder: each sweep would take seconds to make one."""
    (tmp_path / "runs").mkdir(exist_ok=True)
    shutil.copy(initialised_database, tmp_path / "runs" / "mlflow.db")


@pytest.fixture
def minrl_process(tmp_path: Path, runs_dir: Path) -> Callable[..., tuple[int, str]]:
    """Runs `minrl` in a new process to its end; returns the exit code and everything that it printed."""

    def run(*arguments: str) -> tuple[int, str]:
        process = start_minrl(arguments, tmp_path)
        output, _ = process.communicate()
        return process.returncode, output

    return run


@pytest.fixture
def start(tmp_path: Path, runs_dir: Path) -> Iterator[Callable[..., Started]]:
    """Starts `minrl` and returns the process; what still runs of it after the test is killed, Ray included."""
    started: list[Started] = []

    def begin(*arguments: str) -> Started:
        started.append(start_minrl(arguments, tmp_path))
        return started[-1]

    yield begin
    for process in started:
        with suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()


@pytest.fixture
def second_long() -> list[str]:
    """Overrides under which a base model and a trial take seconds."""
    return list(SECOND_LONG)
