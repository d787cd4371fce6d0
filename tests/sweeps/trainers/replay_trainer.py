"""A third trainer, which replays recorded logs. With ``replay: logs``, the value ``log: a`` reads logs/a-SEED.jsonl."""

import json
import os
import socket
import time
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from minrl.config import TrialConfig
from minrl.config.schema import ProgramConfig
from minrl.core.errors import ConfigError
from minrl.core.file_versions import read_file_version
from minrl.records.checksums import write_checksums
from minrl.records.directory import LifecycleState, TrialRecord, TrialStatus
from minrl.records.origin import ABSENT, Origin, start_histories, write_origin
from minrl.records.owner import lock_trial_dir
from minrl.records.tracking.mirror import MlflowMirror
from minrl.sweeps.grid.keys import TEXT, SweepKey
from minrl.sweeps.trainers.custom.base import CustomTrainer
from minrl.sweeps.trainers.custom.inputs import CustomInputs
from minrl.sweeps.trainers.interface import Attempt, Progress
from minrl.trainer.recording.environment import collect_environment
from minrl.trainer.recording.project_files import name_project_file


class ReplayInputs(CustomInputs):
    def find_files(self) -> dict[str, Path]:
        name = f"{self.config.program.metrics}/{self.config.program.values.get('log')}-{self.config.seed}.jsonl"
        return {name: self.folder / name}


class ReplayTrainer(CustomTrainer):
    keys = {"replay": SweepKey("logs", "Replays the logs in this folder.", TEXT)}  # noqa: RUF012

    @classmethod
    def from_file(cls, content: Mapping[str, Any], folder: Path) -> Self:
        return cls(ProgramConfig("replay", metrics=content["replay"], folder=str(folder.resolve())))

    def find_inputs(self, config: TrialConfig, variant: str) -> CustomInputs:
        return ReplayInputs(config, variant)

    def check_trial(self, config: TrialConfig, variant: str, runs_dir: Path) -> None:
        for name, file in self.find_inputs(config, variant).find_files().items():
            if not file.is_file():
                raise ConfigError(f"{name} not found")

    def train(self, attempt: Attempt) -> Progress:
        files, record = self.find_inputs(attempt.config, attempt.identity.variant), TrialRecord(attempt.path)
        [log] = files.list_recipe_files()
        lines = [json.loads(line) for line in log.read_text().splitlines()]
        started_at = time.time()

        def write_status(state: LifecycleState, step: int) -> TrialStatus:
            metrics = lines[step - 1] if step else {}
            host = socket.gethostname()
            status = TrialStatus(state, step, len(lines), started_at, time.time(), os.getpid(), host, None, metrics)
            record.write_status(status)
            return status

        with lock_trial_dir(attempt.path):
            if not record.exists:
                environment = collect_environment() | files.to_environment(files.hash_files())
                record.create(attempt.config, attempt.identity, environment)
                versions = {name_project_file(log, files.root): read_file_version(str(log)) or ABSENT}
                write_origin(record, Origin(start_histories(versions), named=frozenset(versions)))
            for step in range(len(record.repair_metrics()) + 1, len(lines) + 1):
                record.append_metrics(step, lines[step - 1])
                yield write_status(LifecycleState.running, step)
            write_checksums(record.path, record.permanent_files())
            if attempt.tracking is not None:
                MlflowMirror(attempt.tracking, record).finish(LifecycleState.done, None)
            yield write_status(LifecycleState.done, len(lines))
