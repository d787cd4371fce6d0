"""Writes suggested commands so that they work as printed: with minrl's path, and with the user's runs folder."""

import os
import re
import shlex
from pathlib import Path

from minrl.core.addresses import default_tracking_uri, redact_credentials
from minrl.core.installation import minrl_executable


def format_cli_command(arguments: str, runs_dir: Path, uri: str | None = None) -> str:
    """``minrl ARGUMENTS``, with options for the runs folder and MLflow's store if they are not the defaults."""
    options = []
    if runs_dir.resolve() != Path(os.environ.get("MINRL_RUNS_DIR", "runs")).resolve():
        options += ["--runs-dir", _relative_to_cwd(runs_dir)]
    if uri not in (None, default_tracking_uri(runs_dir), os.environ.get("MLFLOW_TRACKING_URI")):
        options += ["--tracking-uri", redact_credentials(uri)]
    return " ".join([minrl_executable(), arguments, *map(shlex.quote, options)])


def expand_cli_commands(text: str, runs_dir: Path, uri: str | None) -> str:
    """Adds minrl's path and the user's options to each minrl command that `text` has between backticks."""
    return re.sub(r"`minrl ([^`]+)`", lambda match: f"`{format_cli_command(match[1], runs_dir, uri)}`", text)


def _relative_to_cwd(folder: Path) -> str:
    """The path relative to the current folder, if it is inside."""
    cwd = Path.cwd()
    return str(folder.relative_to(cwd) if folder.is_relative_to(cwd) else folder)
