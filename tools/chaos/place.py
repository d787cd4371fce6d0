"""A folder in which one run is disturbed, and what an undisturbed one came to."""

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
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.reevaluation import read_final_metrics
from tests.command import Command
from tests.sweeps.conftest import SECOND_LONG

# Of weights that every step changes: answers are all wrong, and plain Reinforce learns from that, too.
SETTINGS = (*SECOND_LONG, "trainer.steps=6", "trainer.checkpoint_every=2")
TRAIN_COMMAND = ("train", "algorithm=reinforce", *SETTINGS)
SWEEP_COMMAND = ("sweep", "small.yaml")
SWEEP_FILE = {
    "name": "small",
    "seeds": [0],
    "variants": {"reinforce": ["algorithm=reinforce"], "w_reinforce": ["algorithm=w_reinforce"]},
    "overrides": list(SETTINGS),
    "concurrency": 1,  # the cores are shared with another round
}
CUSTOM_COMMAND = ("work", "custom.yaml", "--allow-command")
CUSTOM_SWEEP_COMMAND = ("sweep", "custom.yaml", "--allow-command")
CUSTOM_FILE = {
    "name": "custom",
    "seeds": [0],
    "variants": {"mine": {}},
    **dict.fromkeys(("command", "resume"), "python trainer.py {seed} {dir} | tee -a {dir}/printed"),
    "evaluate": "sed s/weight/accuracy/ {dir}/model.json > {results}/scores.json",
    "metrics": "jsonl",
}
MODEL_FILE = "policy/model.safetensors"
STORE, ARTIFACTS = "mlflow.db", "mlartifacts"


class WrongEndError(AssertionError):
    """What a disturbed run came to is not what an undisturbed one does."""


@dataclass(frozen=True)
class MetricsAndWeights:
    """A trial's metrics at every step, without machine metrics, and a hash of its weights."""

    metrics: dict[int, dict[str, float]]
    weights: str


@dataclass
class ChaosWorkspace:
    """The folder in which one run of `command` is disturbed.

    `folder` holds the runs folder and the log file `said`. `turn` is the index of the round within its kind of fault.
    `corrupted` is the file that the fault has changed.
    """

    folder: Path
    command: Sequence[str] = TRAIN_COMMAND
    turn: int = 0
    corrupted: Path | None = None

    @property
    def runs(self) -> Path:
        return self.folder / "runs"

    @property
    def said(self) -> Path:
        return self.folder / "said.log"  # another name would count as a file of the custom trainer

    def start(self, *arguments: str) -> Command:
        """Starts ``minrl ARGUMENTS``, by default with `command`."""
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
        with open(self.said, "a") as log:
            log.write(f"--- {text}\n")

    def files(self) -> list[Path]:
        """The files that a command may read back, except MLflow's."""
        nonempty = (file for file in sorted(self.runs.rglob("*")) if file.is_file() and file.stat().st_size)
        minrl_files = (file for file in nonempty if ARTIFACTS not in file.parts and STORE not in file.name)
        return [file for file in minrl_files if file.suffix not in (".lock", ".log")]

    def numbers(self) -> dict[str, MetricsAndWeights]:
        """The results of each trial by folder. Raises `WrongEndError` if one is not done, or has a step twice."""
        return {
            trial.parent.name: _read_metrics_and_weights(TrialRecord(trial.parent))
            for trial in self.runs.glob("[!.]*/[!.]*/trial.json")
        }

    def set_aside_sweep_runs(self) -> None:
        """Marks the runs of sweeps in MLflow as replaced, because a new sweep of the same name keeps them."""
        with closing(sqlite3.connect(self.runs / STORE)) as database, database:
            database.execute(
                "INSERT INTO tags (key, value, run_uuid) SELECT ?, 'true', run_uuid FROM tags WHERE key = ?",
                (keys.TAG_SUPERSEDED, keys.TAG_SWEEP_ID),
            )

    def doubled(self) -> list[str]:
        """Describes the duplicates in MLflow's store: repeated metric values, and several runs of one trial."""
        live = (
            "SELECT run_uuid FROM runs WHERE run_uuid NOT IN "
            f"(SELECT run_uuid FROM tags WHERE key = '{keys.TAG_SUPERSEDED}' AND value = 'true')"
        )
        with closing(sqlite3.connect(self.runs / STORE)) as database:
            metric_rows = database.execute(
                f"SELECT run_uuid, key, step FROM metrics WHERE run_uuid IN ({live})"
            ).fetchall()
            query = f"SELECT value FROM tags WHERE key = '{keys.TAG_TRIAL_ID}' AND run_uuid IN ({live})"
            runs = database.execute(query).fetchall()
        return [f"{row} is in the store {n} times" for row, n in Counter([*metric_rows, *runs]).items() if n > 1]


def _read_metrics_and_weights(record: TrialRecord) -> MetricsAndWeights:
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
    model = record.path / ("output/model.json" if is_custom else MODEL_FILE)
    if is_custom:
        metrics[-1] = dict(read_final_metrics(record))
    weights = hashlib.sha256(model.read_bytes()).hexdigest()
    return MetricsAndWeights(metrics, weights)


def assert_run_recovered(workspace: ChaosWorkspace, expected: Mapping[str, MetricsAndWeights]) -> None:
    """Raises `WrongEndError` for different results, duplicates in MLflow, a leftover process or a traceback."""
    actual = workspace.numbers()
    if actual.keys() != expected.keys():
        raise WrongEndError(f"the trials {sorted(actual)}, not {sorted(expected)}")
    for name, numbers in expected.items():
        if actual[name].metrics != numbers.metrics:
            raise WrongEndError(f"{name} has other metrics")
        # A finished trial does not train again to replace its corrupted model.
        has_lost_model = workspace.corrupted is not None and workspace.corrupted.match(f"{name}/{MODEL_FILE}")
        if actual[name].weights != numbers.weights and not has_lost_model:
            raise WrongEndError(f"{name} has other weights")
    for duplicate in workspace.doubled():
        raise WrongEndError(duplicate)
    for process in psutil.process_iter(["cwd", "cmdline"]):
        if process.info["cwd"] == str(workspace.folder) and "trainer.py" in " ".join(process.info["cmdline"] or ()):
            raise WrongEndError(f"process {process.pid} of the trainer is left")
    if "Traceback" in workspace.said.read_text(errors="replace"):
        raise WrongEndError("a traceback was printed")
