"""Real sweeps of second-long trials, under real Ray, mirrored into a real SQLite store."""

import subprocess
import sys
from collections.abc import Callable, Sequence
from contextlib import nullcontext
from pathlib import Path

import pytest
import yaml
from mlflow import MlflowClient

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.records.directory import TrialRecord
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from tests.in_process import run_minrl
from tests.sweeps.conftest import command_environment

pytestmark = [pytest.mark.long, pytest.mark.timeout(1200)]  # each trial with a custom task starts a process

# Tasks next to their sweep file. `Broken` is like `Beside` until a trial asks for its problems. The others kill their
# process while the second step is checked: once, or every time.
OWN_TASKS = """
import os, signal
from pathlib import Path
from letters import ALPHABET  # a module next to it, which the file does not name
from minrl.trainer.tasks.arithmetic import ArithmeticTask

class Beside(ArithmeticTask):
    assert ALPHABET == "beside the file"

class Broken(Beside):
    def train(self):
        if Path("/proc/self/comm").read_text().startswith("ray::"):  # else the check of the data finds it
            raise RuntimeError("broken on purpose")
        return super().train()

class Once(ArithmeticTask):
    times, checked = 1, 0

    def verify(self, problem, response):
        if not Path("/proc/self/comm").read_text().startswith("ray::"):  # the base is in training
            return super().verify(problem, response)
        type(self).checked += 1
        deaths = Path(__file__).with_name(type(self).__name__)
        died = len(deaths.read_text()) if deaths.exists() else 0
        if self.checked == {calls} and died < self.times:
            deaths.write_text("x" * (died + 1))
            os.kill(os.getpid(), signal.SIGKILL)
        return super().verify(problem, response)

class Always(Once):
    times = 100
"""
CALLS = 8 * 4 + 8 * 4 + 5  # the base's evaluation, the first step, and five responses of the second one
# One without the worked examples that a toy base learns from.
BARE_TASK = """
from minrl.trainer.tasks.arithmetic import ArithmeticTask

class Bare:
    def __init__(self, **params):
        self.task = ArithmeticTask(**params)

    def train(self):
        return self.task.train()

    def heldout(self):
        return self.task.heldout()

    def verify(self, problem, response):
        return self.task.verify(problem, response)
"""

Minrl = Callable[..., tuple[int, str]]


@pytest.mark.usefixtures("runs_dir", "store_of_runs")
def test_trials_fail_or_resume_by_themselves_and_a_sweep_finds_tasks_next_to_its_file(
    tmp_path: Path, second_long: list[str], environment: dict[str, str]
) -> None:
    """From another directory, where Ray's workers look first, and torch imports Python's own profile."""
    folder = tmp_path / "a folder" / "of sweeps"
    folder.mkdir(parents=True)
    (folder / "own_task.py").write_text(OWN_TASKS.format(calls=CALLS))
    (folder / "letters.py").write_text("ALPHABET = 'beside the file'\n")
    for name in ("own_task.py", "letters.py", "profile.py"):
        (tmp_path / name).write_text("raise RuntimeError('another one of that name')\n")
    few = ["rollout.n=4", "evaluation.k=4", "trainer.checkpoint_every=1"]
    names = ("Beside", "Broken", "Once", "Always")
    variants = {name.lower(): ["algorithm=grpo", f"task.name=own_task:{name}", *few] for name in names}
    for name in names[1:]:  # the sweep trains the first one's base itself, and would start a process for each
        _train_base(f"own_task:{name}", second_long, folder, tmp_path / "runs")
    content = {
        "name": "small",
        "overrides": second_long,
        "variants": variants,
        "seeds": [0],
        "priority": ["beside", "broken"],
    }
    (folder / "small.yaml").write_text(yaml.safe_dump({**content, "concurrency": 1, "retries": 1}))

    command = [sys.executable, "-P", "-m", "minrl", "sweep", str(folder / "small.yaml")]  # -P: as the script `minrl`
    notify, wide = ["--notify", "(cat; echo) >> told"], environment | {"COLUMNS": "200"}
    done = subprocess.run([*command, *notify], cwd=tmp_path, env=wide, capture_output=True, text=True)
    printed = done.stdout
    assert done.returncode == 1, printed + done.stderr
    rows = {row.variant: row for row in read_ledger(tmp_path / "runs" / "small")}
    standings = {"beside": TrialState.done, "broken": TrialState.failed, "once": TrialState.done}
    assert {name: rows[name].state for name in standings} == standings

    first, last = (tmp_path / "told").read_text().splitlines()
    assert first == "small: broken-seed0 has failed: RuntimeError: broken on purpose"
    assert last.startswith("small: 2 done, 2 failed. ")
    assert "broken, seed 0: RuntimeError: broken on purpose" in last
    assert "always, seed 0: its process died, 2 times" in last
    log = rows["broken"].path / "log.txt"
    assert f"failed: broken, seed 0: RuntimeError: broken on purpose\n  log: {log}" in printed
    assert "Traceback" in log.read_text()
    assert f"step {rows['once'].steps}/{rows['once'].steps}  reward" in (rows["once"].path / "log.txt").read_text()

    assert rows["once"].crash_count == 1
    assert "resumed after a process had died: once, seed 0\n" in printed
    assert [line.step for line in TrialRecord(rows["once"].path).metric_lines()] == [0, 1, 2, 3, 4]
    assert (folder / "Always").read_text() == "xx"  # the first time, and one more
    assert "failed: always, seed 0: its process died, 2 times: it crashed or was killed" in printed
    assert "(raylet)" not in printed + done.stderr

    client = MlflowClient(tracking_uri=default_tracking_uri(tmp_path / "runs"))
    experiment = client.get_experiment_by_name(keys.EXPERIMENT)
    assert experiment is not None
    found = client.search_runs([experiment.experiment_id], f"tags.`{keys.TAG_KIND}` = 'trial'")
    tags = {run.data.tags[keys.TAG_VARIANT]: run.data.tags for run in found}
    assert tags.keys() == variants.keys()
    assert (tags["broken"][keys.TAG_STATE], tags["beside"][keys.TAG_STATE]) == ("failed", "done")
    assert tags["once"][keys.TAG_DIED] == "1"


def _train_base(task: str, settings: Sequence[str], folder: Path, runs_dir: Path) -> None:
    """In this process, where `folder` has the task's module."""
    read_by_base = [line for line in settings if line.startswith(("model.", "task."))]
    arguments = ["base", *read_by_base, f"task.name={task}", "--runs-dir", str(runs_dir)]
    done = run_minrl(arguments, folder, command_environment(folder))
    assert done.returncode == 0, done.stderr


def test_a_task_that_no_base_can_be_trained_on_is_rejected_in_one_line(
    tmp_path: Path, write_spec: Callable[..., Path], minrl: Minrl, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Its process fails before any trial: Ray need not start."""
    monkeypatch.setattr("minrl.sweeps.ray_tune.starting._start_ray_early", lambda *_: nullcontext())
    (tmp_path / "bare.py").write_text(BARE_TASK)
    spec = write_spec(variants={"grpo": ["algorithm=grpo", "task.name=bare:Bare"]})
    code, printed = minrl("sweep", str(spec), "--offline")
    assert code == 2, printed
    assert printed.splitlines()[-1].startswith("error: task bare:Bare has no demonstrations to train a toy base on:")
    assert [row.state for row in read_ledger(tmp_path / "runs" / "small")] == [TrialState.planned]
