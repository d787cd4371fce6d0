"""A folder in which one run is disturbed, and what an undisturbed one came to."""

from __future__ import annotations

import hashlib
import os
import shutil
import sqlite3
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

import psutil
import yaml

from minrl.core import keys
from minrl.trainer.records.directory import LifecycleState, TrialRecord
from minrl.trainer.records.reevaluation import read_final_metrics
from tests.command import Command
from tests.sweeps.conftest import SECOND_LONG

# Of weights that every step changes: answers are all wrong, and plain Reinforce learns from that, too.
SETTINGS = (*SECOND_LONG, "trainer.steps=6", "trainer.checkpoint_every=2")
TRIAL = ("train", "algorithm=reinforce", *SETTINGS)
SWEEP = ("sweep", "small.yaml")
SWEEP_FILE = {
    "name": "small",
    "seeds": [0],
    "variants": {"reinforce": ["algorithm=reinforce"], "w_reinforce": ["algorithm=w_reinforce"]},
    "overrides": list(SETTINGS),
    "concurrency": 1,  # the cores are shared with another round
}
CUSTOM = ("work", "custom.yaml", "--allow-command")
CUSTOM_SWEEP = ("sweep", "custom.yaml", "--allow-command")
CUSTOM_FILE = {
    "name": "custom",
    "seeds": [0],
    "variants": {"mine": {}},
    **dict.fromkeys(("command", "resume"), "python trainer.py {seed} {dir} | tee -a {dir}/printed"),
    "evaluate": "sed s/weight/accuracy/ {dir}/model.json > {results}/scores.json",
    "metrics": "jsonl",
}
STORE, ARTIFACTS = "mlflow.db", "mlartifacts"


class WrongEndError(AssertionError):
    """What a disturbed run came to is not what an undisturbed one does."""


@dataclass(frozen=True)
class Numbers:
    """All that a trial came to: metrics of every step, but for the machine's, and a hash of its weights."""

    metrics: dict[int, dict[str, float]]
    weights: str


@dataclass
class Place:
    """`folder` holds the runs folder and `said`, all that was printed there; `command` is the run that is disturbed.

    `turn` counts the rounds of its kind, for those that are to go through all that there is.
    """

    folder: Path
    command: Sequence[str] = TRIAL
    turn: int = 0

    @property
    def runs(self) -> Path:
        return self.folder / "runs"

    @property
    def said(self) -> Path:
        return self.folder / "said"

    def start(self, *arguments: str) -> Command:
        """``minrl ARGUMENTS``; the place's own command unless given."""
        return Command(arguments or self.command, self.folder, (self.said, self.said), os.environ)

    def prepare(self, runs: Path | None = None) -> None:
        """Makes the folder, with a copy of `runs`."""
        self.folder.mkdir()
        (self.folder / "small.yaml").write_text(yaml.safe_dump(SWEEP_FILE))
        (self.folder / "custom.yaml").write_text(yaml.safe_dump(CUSTOM_FILE))
        shutil.copy(Path(__file__).with_name("trainer.py"), self.folder)
        if runs is not None:
            shutil.copytree(runs, self.runs)

    def note(self, text: str) -> None:
        with open(self.said, "a") as said:
            said.write(f"--- {text}\n")

    def files(self) -> list[Path]:
        """Whatever a command may read back, but for MLflow's own."""
        inside = (file for file in sorted(self.runs.rglob("*")) if file.is_file() and file.stat().st_size)
        own = (file for file in inside if ARTIFACTS not in file.parts and STORE not in file.name)
        return [file for file in own if file.suffix not in (".lock", ".log")]

    def numbers(self) -> dict[str, Numbers]:
        """Of each trial by its directory. Raises `WrongEndError` where one is not done, or has a step twice."""
        return {
            trial.parent.name: _numbers(TrialRecord(trial.parent)) for trial in self.runs.glob("[!.]*/[!.]*/trial.json")
        }

    def doubled(self) -> list[str]:
        """Points of one run, metric and step that the store has more than once, and runs of one trial."""
        live = (
            "SELECT run_uuid FROM runs WHERE run_uuid NOT IN "
            f"(SELECT run_uuid FROM tags WHERE key = '{keys.TAG_SUPERSEDED}' AND value = 'true')"
        )
        with closing(sqlite3.connect(self.runs / STORE)) as database:
            points = database.execute(f"SELECT run_uuid, key, step FROM metrics WHERE run_uuid IN ({live})").fetchall()
            asked = f"SELECT value FROM tags WHERE key = '{keys.TAG_TRIAL_ID}' AND run_uuid IN ({live})"
            runs = database.execute(asked).fetchall()
        return [f"{what} is in the store {n} times" for what, n in Counter([*points, *runs]).items() if n > 1]


def _numbers(record: TrialRecord) -> Numbers:
    status = record.status()
    lines = record.metric_lines()
    if status is None or status.state is not LifecycleState.done:
        raise WrongEndError(f"{record.path.name} is {status and status.state}, not done")
    if len({line.step for line in lines}) != len(lines):
        raise WrongEndError(f"a step of {record.path.name} has two lines of metrics")
    metrics = {
        line.step: {key: value for key, value in line.metrics.items() if not keys.is_machine_metric(key)}
        for line in sorted(lines, key=lambda line: line.step)
    }
    is_custom = record.config().program.command is not None
    model = record.path / ("output/model.json" if is_custom else "policy/model.safetensors")
    if is_custom:
        metrics[-1] = dict(read_final_metrics(record))
    weights = hashlib.sha256(model.read_bytes()).hexdigest()
    return Numbers(metrics, weights)


def assert_whole(place: Place, expected: Mapping[str, Numbers]) -> None:
    """Raises `WrongEndError` for other numbers, points twice, and a traceback that anybody saw."""
    found = place.numbers()
    if found.keys() != expected.keys():
        raise WrongEndError(f"the trials {sorted(found)}, not {sorted(expected)}")
    for name, numbers in expected.items():
        if found[name].metrics != numbers.metrics:
            raise WrongEndError(f"{name} has other metrics")
        if found[name].weights != numbers.weights:
            raise WrongEndError(f"{name} has other weights")
    for doubled in place.doubled():
        raise WrongEndError(doubled)
    for process in psutil.process_iter(["cwd", "cmdline"]):
        if process.info["cwd"] == str(place.folder) and "trainer.py" in " ".join(process.info["cmdline"] or ()):
            raise WrongEndError(f"process {process.pid} of the trainer is left")
    if "Traceback" in place.said.read_text(errors="replace"):
        raise WrongEndError("a traceback was printed")
