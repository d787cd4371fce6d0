"""Reads runs from W&B's server with W&B's own client."""

from __future__ import annotations

import re
from collections.abc import Callable
from datetime import datetime
from typing import Any

from analysis.imports import Log, LoggedRun
from analysis.imports.settings import flat
from analysis.imports.wandb_files import add_row
from trainer.errors import ConfigError
from trainer.installation import install_command

SCHEME, _SITE = "wandb:", "https://wandb.ai/"
_PROJECT = re.compile(rf"(?:{SCHEME}|{_SITE})([^/?#]+/[^/?#]+)(?:/(?:workspace|table|overview)?)?(?:[?#].*)?")


def project_of(source: str) -> str | None:
    """``entity/project`` from ``wandb:entity/project`` or from the project's web address; None for other sources.

    Raises `ConfigError` for other pages of W&B.
    """
    if not source.startswith((SCHEME, _SITE)):
        return None
    found = _PROJECT.fullmatch(source)
    if found is None:
        raise ConfigError(f"{source} is not a W&B project: give {SCHEME}ENTITY/PROJECT")
    return found[1]


def read_project(project: str, progress: Callable[[int, int], None] | None) -> list[LoggedRun]:
    """All runs of a project, with every step. Raises `ConfigError` if the client is missing or gets no answer."""
    try:
        import wandb  # only here, because few users need it
    except ImportError:
        raise ConfigError(f"reading from W&B's server needs wandb: {install_command('wandb')}") from None
    try:
        listed = wandb.Api().runs(project)
        found = []
        for run in listed:
            found.append(read_run(run, f"{SCHEME}{project}"))
            if progress is not None:
                progress(len(found), len(listed))
    except (wandb.Error, ValueError) as error:
        reason = " ".join(str(error).split())
        raise ConfigError(f"no runs of {project} from W&B's server: {reason}") from error
    return found


def read_run(run: Any, source: str) -> LoggedRun:
    """Converts a run from W&B's client."""
    log = Log()
    for row in run.scan_history():
        add_row(log, row, 0)
    metrics, repeated = log.metrics()
    started = datetime.fromisoformat(run.created_at.replace("Z", "+00:00"))
    tags = {"group": run.group or "", "run_id": run.id}
    return LoggedRun(run.name, source, flat(run.config), metrics, round(1000 * started.timestamp()), repeated, tags)
