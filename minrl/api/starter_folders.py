"""Writes the notebooks, the examples or the manual to a new folder, for `minrl init` and `minrl.init`."""

from __future__ import annotations

import os
import shlex
from collections.abc import Iterable
from importlib.util import find_spec
from pathlib import Path
from tempfile import TemporaryDirectory

from minrl.core.errors import ConfigError
from minrl.core.installation import format_extra_install_command
from minrl.core.starter_files import read_starter_files
from minrl.core.terminal import open_console
from minrl.core.values import pluralize


def write_starter_folder(name: str, out: Path | None, sweep_options: Iterable[object] = ()) -> Path:
    """Writes "notebooks", "examples" or "docs" to `out`, by default a folder of that name. Returns the folder.

    sweep_options: the values of the options that only a sweep takes. All must be None.

    The folder appears complete or not at all. Raises `ConfigError` if it exists or cannot be written.
    """
    if any(value is not None for value in sweep_options):
        raise ConfigError(f"`minrl init {name}` takes only --out: leave out the settings and options of sweeps")
    folder = out or Path(name)
    if os.path.lexists(folder):
        raise ConfigError(f"{folder} exists: name a new folder with --out")
    files = read_starter_files(name)
    if not files:
        raise ConfigError(f"this copy of minrl has no {name}: install it again")
    try:
        folder.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(prefix=".minrl-", dir=folder.parent) as scratch:
            for path, text in files.items():
                file = Path(scratch, name, path)
                file.parent.mkdir(parents=True, exist_ok=True)
                file.write_bytes(text.encode())
            Path(scratch, name).rename(folder)
    except OSError as error:
        raise ConfigError(f"cannot write {folder} ({error.strerror}): name another folder with --out") from error
    summary = f"wrote {folder}: {pluralize(len(files), 'file')}\n{_describe_next_step(name, folder)}"
    open_console().print(summary, soft_wrap=True, markup=False)
    return folder


def _describe_next_step(name: str, folder: Path) -> str:
    if name != "notebooks":
        return f"Next: read {folder / 'README.md'}"
    commands = [f"jupyter lab {shlex.quote(str(folder))}"]
    if find_spec("jupyterlab") is None:
        commands.insert(0, format_extra_install_command("notebooks"))
    return "\n  ".join(["Next:", *commands])
