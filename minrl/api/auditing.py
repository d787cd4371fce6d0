"""`audit`: finds the formula behind the gradients of a training script."""

from __future__ import annotations

import os
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.api.arguments import PathLike
from minrl.core.errors import ConfigError
from minrl.core.files import local_path
from minrl.core.former import hint
from minrl.core.installation import require_full

if TYPE_CHECKING:
    from minrl.sweeps.studies.audit.result import Audit

TIMEOUT_S = 300.0


def audit(
    command: str | Sequence[PathLike],
    expect: PathLike | None = None,
    *,
    sweep: PathLike | None = None,
    timeout: float = TIMEOUT_S,
) -> Audit:
    """Runs a training command on a tiny model, and names the algorithm that it computes, like `minrl audit`.

    command: its words, or one text that is split as a shell would split it. expect: a preset such as "grpo", or the
    JSON file of an earlier audit. sweep: a new sweep file to write, which tests the differences. timeout: in seconds.
    Raises `ConfigError` for a mistake, and if the command crashes, hangs or never updates.
    """
    require_full("minrl.audit", in_new_environment=True)
    from minrl.sweeps.studies.audit import run  # only here, because it brings PyTorch

    try:
        words = shlex.split(command) if isinstance(command, str) else [os.fspath(word) for word in command]
    except ValueError as error:
        raise ConfigError(f"the command {command!r} cannot be split into words ({error}): give it as a list") from error
    expected = None if expect is None else run.find_expected(os.fspath(expect))
    file = None if sweep is None else _new_file(sweep, has_expectation=expected is not None)
    result = run.run_audit(words, expected, timeout)
    if file is not None and expected is not None and (why := run.write_sweep(result, expected, file)) is not None:
        hint(f"{file} is not written, because {why}")
    return result


def _new_file(sweep: PathLike, has_expectation: bool) -> Path:
    file = local_path(os.fspath(sweep), "--sweep")
    if not has_expectation:
        raise ConfigError("--sweep tests the differences from an expectation: add --expect, such as --expect grpo")
    if file.exists():
        raise ConfigError(f"--sweep {file} exists already: give another name")
    if file.suffix not in (".yaml", ".yml") or not file.parent.is_dir():
        raise ConfigError(f"--sweep {file} must be a file ending with .yaml, in a folder that exists")
    return file
