"""Copies a trial's metrics, settings and responses to its run in W&B.

The trial's folder is the source of truth. When a trial starts or resumes, everything that its run lacks is sent from
there: online, the steps after the run's last one; offline, all steps into a new file, which replaces the old one.

wandb is imported in functions, because it is an extra and takes seconds.
"""

from __future__ import annotations

import logging
import os
import shutil
import uuid
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

from minrl.core.errors import DamagedError
from minrl.core.files import read_sealed, write_sealed
from minrl.trainer.records.directory import MetricLine, State, TrialRecord
from minrl.trainer.records.reevaluation import final_metrics
from minrl.trainer.records.tracking.contents import samples_table, settings_of
from minrl.trainer.records.tracking.store import probe

if TYPE_CHECKING:
    from wandb import Run

log = logging.getLogger(__name__)

MARK = "wandb.json"  # in the trial's folder: the id of its run
FOLDER = "wandb"  # in the trial's folder: what W&B writes, and `wandb sync` uploads
START_S, FINISH_S = 30.0, 60.0  # the longest wait for the server when a run starts and ends
EXIT_CODES = {State.done: 0, State.stopped: 0, State.interrupted: 255}  # W&B shows 255 as "killed", others as "failed"
_ENVIRONMENT = {"WANDB_SILENT": "true", "WANDB_ERROR_REPORTING": "false"}
_SETTINGS = {  # only what the trial logs: no source code, terminal output, command line, git address or host
    "console": "off",
    "disable_code": True,
    "disable_git": True,
    "x_disable_meta": True,
    "x_disable_stats": True,
    "x_disable_machine_info": True,
    "x_save_requirements": False,
    "program": "minrl",
    "symlink": False,
    "init_timeout": START_S,
    "finish_timeout": FINISH_S,
    "finish_timeout_raises": True,
}


class WandbRun:
    """The trial's run in W&B, in the group of its variant. The project is WANDB_PROJECT, or else the sweep.

    No method raises if W&B fails. One warning is logged, and the next start of the trial sends the rest.
    """

    def __init__(self, record: TrialRecord) -> None:
        self._record = record
        self._run: Run
        self._next = 0  # the first step that the run lacks
        self._failed = False
        self._attempt(self._open)

    def log(self, line: MetricLine) -> None:
        """Sends a step's metrics. Those of the final evaluation follow in `finish`."""
        self._attempt(lambda: self._send(line))

    def log_artifacts(self, paths: Iterable[Path]) -> None:
        """`log` sends the responses of a step with its metrics."""

    def log_names(self) -> None:
        """The run has the settings, which name the model and the task."""

    def finish(self, state: State, reason: str | None = None) -> None:
        self._attempt(lambda: self._end(state, reason))

    def _attempt(self, send: Callable[[], None]) -> None:
        """Calls `send` unless W&B has failed before. Its errors have no common class."""
        if self._failed:
            return
        try:
            send()
        except Exception as error:
            self._failed = True
            why = f"{type(error).__name__}: {error}".splitlines()[0]
            folder = self._record.path / FOLDER
            log.warning("W&B lacks the rest of %s (%s): try `wandb sync %s/*run*`", folder.parent.name, why, folder)

    def _open(self) -> None:
        for name, value in _ENVIRONMENT.items():
            os.environ.setdefault(name, value)
        import wandb

        mode = wandb.setup().settings.mode
        if mode == "online" and (reason := self._unreachable()) is not None:
            log.warning("%s is logged offline, because W&B %s", self._record.path.name, reason)
            mode = "offline"
        self._run = self._start(mode)
        self._next = self._run.step
        self._run.config.update(self._settings(), allow_val_change=True)
        for line in self._record.metric_lines():
            self._send(line)

    def _unreachable(self) -> str | None:
        """Why nothing can be sent to the server; None if it answers and there is an API key."""
        import requests
        import wandb

        try:
            probe(wandb.setup().settings.base_url)
        except requests.RequestException as error:
            return f"does not answer ({type(error).__name__})"
        return None if wandb.login(prompt=False, verify=False) else "has no API key here: run `wandb login`"

    def _start(self, mode: str) -> Run:
        import wandb

        identity = self._record.identity()
        folder = self._record.path / FOLDER
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        return wandb.init(
            project=os.environ.get("WANDB_PROJECT") or identity.sweep,
            group=identity.point,
            name=identity.run_name,
            id=self._run_id(),
            resume="allow",
            reinit="create_new",  # the process may run several trials
            dir=self._record.path,
            settings=wandb.Settings(**_SETTINGS | {"mode": mode}),
        )

    def _run_id(self) -> str:
        mark = self._record.path / MARK
        try:
            return str(read_sealed(mark)["run"])
        except (FileNotFoundError, DamagedError):
            write_sealed(mark, {"run": (new := uuid.uuid4().hex[:16])})
            return new

    def _settings(self) -> Mapping[str, Any]:
        identity = self._record.identity()
        return {**settings_of(self._record), "sweep": identity.sweep, "variant": identity.variant}

    def _send(self, line: MetricLine) -> None:
        import wandb

        if line.step < self._next:
            return
        table = samples_table(self._record, line.step)
        responses = {} if table is None else {"samples": wandb.Table(**table)}
        self._run.log({**line.metrics, **responses}, step=line.step, commit=True)
        self._next = line.step + 1

    def _end(self, state: State, reason: str | None) -> None:
        self._run.summary.update({**final_metrics(self._record), "state": str(state), "reason": reason or ""})
        self._run.finish(exit_code=EXIT_CODES.get(state, 1))
