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
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any

from minrl.core.errors import DamagedError
from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.records.directory import LifecycleState, MetricLine, TrialRecord
from minrl.records.reevaluation import read_final_metrics
from minrl.records.tracking.changes import FolderChanges
from minrl.records.tracking.contents import read_run_settings, read_samples_table
from minrl.records.tracking.store import PROBE_TIMEOUT_S

if TYPE_CHECKING:
    from wandb import Run

log = logging.getLogger(__name__)

RUN_ID_FILE = "wandb.json"  # in the trial's folder: the id of its run
WANDB_DIR = "wandb"  # in the trial's folder: what W&B writes, and `wandb sync` uploads
INIT_TIMEOUT_S, FINISH_TIMEOUT_S = 30.0, 60.0  # the longest wait for the server when a run starts and ends
# W&B shows 255 as "killed", others as "failed".
EXIT_CODES = {LifecycleState.done: 0, LifecycleState.stopped: 0, LifecycleState.interrupted: 255}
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
    "init_timeout": INIT_TIMEOUT_S,
    "finish_timeout": FINISH_TIMEOUT_S,
    "finish_timeout_raises": True,
}


class WandbRun:
    """The trial's run in W&B, in the group of its variant. The project is WANDB_PROJECT, or else the sweep.

    No method raises if W&B fails. One warning is logged, and the next start of the trial sends the rest.
    """

    def __init__(self, record: TrialRecord) -> None:
        self._record = record
        self._changes = FolderChanges(record)
        self._run: Run
        self._next_step = 0  # the first step that the run lacks
        self._failed = False
        self._try_send(self._open_run)

    def update(self) -> None:
        """Sends the metrics and responses of new steps. The final evaluation follows in `finish`."""
        self._try_send(self._send_new_lines)

    def finish(self, state: LifecycleState, reason: str | None = None) -> None:
        self._try_send(lambda: self._end_run(state, reason))

    def _try_send(self, send: Callable[[], None]) -> None:
        """Calls `send` unless W&B has failed before. Its errors have no common class."""
        if self._failed:
            return
        try:
            send()
        except Exception as error:
            self._failed = True
            reason = f"{type(error).__name__}: {error}".splitlines()[0]
            folder = self._record.path / WANDB_DIR
            log.warning("W&B lacks the rest of %s (%s): try `wandb sync %s/*run*`", folder.parent.name, reason, folder)

    def _open_run(self) -> None:
        for name, value in _ENVIRONMENT.items():
            os.environ.setdefault(name, value)
        import wandb

        mode = wandb.setup().settings.mode
        if mode == "online" and (reason := self._why_unreachable()) is not None:
            log.warning("%s is logged offline, because W&B %s", self._record.path.name, reason)
            mode = "offline"
        self._run = self._init_run(mode)
        self._next_step = self._run.step
        self._run.config.update(self._run_config(), allow_val_change=True)
        self._send_new_lines()

    def _why_unreachable(self) -> str | None:
        """Why nothing can be sent to the server; None if it answers and there is an API key."""
        import requests
        import wandb

        try:
            address = wandb.setup().settings.base_url
            requests.get(address, timeout=PROBE_TIMEOUT_S, stream=True).close()
        except requests.RequestException as error:
            return f"does not answer ({type(error).__name__})"
        return None if wandb.login(prompt=False, verify=False) else "has no API key here: run `wandb login`"

    def _init_run(self, mode: str) -> Run:
        import wandb

        identity = self._record.identity()
        folder = self._record.path / WANDB_DIR
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir()
        return wandb.init(
            project=os.environ.get("WANDB_PROJECT") or identity.sweep,
            group=identity.point,
            name=identity.run_name,
            id=self._get_or_create_run_id(),
            resume="allow",
            reinit="create_new",  # the process may run several trials
            dir=self._record.path,
            settings=wandb.Settings(**_SETTINGS | {"mode": mode}),
        )

    def _get_or_create_run_id(self) -> str:
        file = self._record.path / RUN_ID_FILE
        try:
            return str(read_checksummed_json(file)["run"])
        except FileNotFoundError, DamagedError:
            run_id = uuid.uuid4().hex[:16]
            write_checksummed_json(file, {"run": run_id})
            return run_id

    def _run_config(self) -> Mapping[str, Any]:
        identity = self._record.identity()
        return {**read_run_settings(self._record), "sweep": identity.sweep, "variant": identity.variant}

    def _send_new_lines(self) -> None:
        for line in self._changes.read_training_lines():
            self._send_line(line)

    def _send_line(self, line: MetricLine) -> None:
        import wandb

        if line.step < self._next_step:
            return
        table = read_samples_table(self._record, line.step)
        responses = {} if table is None else {"samples": wandb.Table(**table)}
        self._run.log({**line.metrics, **responses}, step=line.step, commit=True)
        self._next_step = line.step + 1

    def _end_run(self, state: LifecycleState, reason: str | None) -> None:
        self._send_new_lines()
        self._run.summary.update(
            {**read_final_metrics(self._record), "state": str(state), "reason": self._record.mask_message(reason or "")}
        )
        self._run.finish(exit_code=EXIT_CODES.get(state, 1))
