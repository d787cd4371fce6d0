"""Reads runs from W&B's server with W&B's own client."""

import re
import time
from datetime import datetime
from typing import Any

from minrl.analysis.imports import FileProgress, LoggedRun
from minrl.analysis.imports.formats.settings import flatten_settings
from minrl.analysis.imports.formats.wandb_files import collect_wandb_history
from minrl.core.errors import ConfigError
from minrl.core.installation import format_install_command

SCHEME, _SITE = "wandb:", "https://wandb.ai/"
_RETRY_DELAYS_S = (1, 5)  # seconds before the second and the third attempt to read a run
_PROJECT = re.compile(rf"(?:{SCHEME}|{_SITE})([^/?#]+/[^/?#]+)(?:/(?:workspace|table|overview)?)?(?:[?#].*)?")


def parse_wandb_project(source: str) -> str | None:
    """``entity/project`` from ``wandb:entity/project`` or from the project's web address; None for other sources.

    Raises `ConfigError` for other pages of W&B.
    """
    if not source.startswith((SCHEME, _SITE)):
        return None
    match = _PROJECT.fullmatch(source)
    if match is None:
        raise ConfigError(f"{source} is not a W&B project: give {SCHEME}ENTITY/PROJECT")
    return match[1]


def read_wandb_project(project: str, progress: FileProgress | None, step: str | None = None) -> list[LoggedRun]:
    """All runs of a project, with every step. step: the metric that counts steps.

    Raises `ConfigError` if the client is missing or gets no answer.
    """
    try:
        import wandb  # only here, because few users need it
        from wandb.sdk.lib.service.service_connection import WandbApiFailedError
    except ImportError:
        raise ConfigError(f"reading from W&B's server needs wandb: {format_install_command('wandb')}") from None
    # A page of history raises the second, which is no `wandb.Error`.
    retryable_errors = (wandb.Error, WandbApiFailedError)
    try:
        remote_runs = wandb.Api().runs(project)
        runs = []
        for run in remote_runs:
            runs.append(_read_run_with_retries(run, f"{SCHEME}{project}", step, retryable_errors))
            if progress is not None:
                progress(len(runs), len(remote_runs))
    except ConfigError:
        raise
    except (wandb.Error, WandbApiFailedError, ValueError) as error:
        raise ConfigError(f"no runs of {project} from W&B's server: {_format_error(error)}") from error
    return runs


def _read_run_with_retries(
    run: Any, source: str, step: str | None, retryable_errors: tuple[type[Exception], ...]
) -> LoggedRun:
    delays = list(_RETRY_DELAYS_S)
    while True:
        try:
            return read_wandb_run(run, source, step)
        except retryable_errors as error:
            if not delays:
                raise ConfigError(
                    f"W&B's server did not send the run {run.name!r} of {source}: {_format_error(error)}. Try again "
                    "later"
                ) from error
            time.sleep(delays.pop(0))


def _format_error(error: Exception) -> str:
    return " ".join(str(error).split())


def read_wandb_run(run: Any, source: str, step: str | None = None) -> LoggedRun:
    """Converts a run from W&B's client."""
    metrics, repeated = collect_wandb_history(
        list(run.scan_history()), step, f"the run {run.name!r} of {source}"
    ).build_metrics()
    started = datetime.fromisoformat(run.created_at.replace("Z", "+00:00"))
    tags = {"group": run.group or "", "run_id": run.id}
    return LoggedRun(
        run.name, source, flatten_settings(run.config), metrics, round(1000 * started.timestamp()), repeated, tags
    )
