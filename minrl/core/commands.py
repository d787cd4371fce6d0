"""Writes suggested commands so that they work as printed: with minrl's path, and with the user's runs folder."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path

from minrl.core.addresses import default_uri, public
from minrl.core.installation import program


def command(arguments: str, runs_dir: Path, uri: str | None = None) -> str:
    """``minrl ARGUMENTS``, with options for the runs folder and MLflow's store if they are not the defaults."""
    options = []
    if runs_dir.resolve() != Path(os.environ.get("MINRL_RUNS_DIR", "runs")).resolve():
        options += ["--runs-dir", _short(runs_dir)]
    if uri not in (None, default_uri(runs_dir), os.environ.get("MLFLOW_TRACKING_URI")):
        options += ["--tracking-uri", public(uri)]
    return " ".join([program(), arguments, *map(shlex.quote, options)])


def with_commands(text: str, runs_dir: Path, uri: str | None) -> str:
    """Adds minrl's path and the user's options to each minrl command that `text` has between backticks."""
    return re.sub(r"`minrl ([^`]+)`", lambda match: f"`{command(match[1], runs_dir, uri)}`", text)


def _short(folder: Path) -> str:
    """The path relative to the current folder, if it is inside."""
    cwd = Path.cwd()
    return str(folder.relative_to(cwd) if folder.is_relative_to(cwd) else folder)
