"""The new folders of `minrl init` and `minrl.init`: the notebooks, the examples, the manual, an archive's project."""

import shlex
from collections.abc import Collection, Iterable
from importlib.util import find_spec
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.installation import format_extra_install_command, require_full_install
from minrl.core.outputs import write_new_folder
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
    files = read_starter_files(name)
    if not files:
        raise ConfigError(f"this copy of minrl has no {name}: install it again")
    write_new_folder(folder, {path: text.encode() for path, text in files.items()})
    summary = f"wrote {folder}: {pluralize(len(files), 'file')}\n{_describe_next_step(name, folder)}"
    open_console().print(summary, soft_wrap=True, markup=False)
    return folder


def is_archive_name(name: str) -> bool:
    """Whether the name is ``FILE.zip`` or ``FILE.zip:SWEEP``."""
    return name.endswith(".zip") or bool(name.partition(".zip:")[2])


def write_project_folder(
    archive: str, out: Path | None, allowed: Collection[str], sweep_options: Iterable[object] = ()
) -> Path:
    """Writes the project that continues an archive's study, and returns its sweep file."""
    if any(value is not None for value in sweep_options):
        raise ConfigError(f"`minrl init {archive}` takes only --out and --allow-code: edit its sweep file afterwards")
    require_full_install("minrl init")
    from minrl.sweeps.storage.archive_project import write_archive_project  # only here, because it brings pandas

    return write_archive_project(archive, out, allowed)


def _describe_next_step(name: str, folder: Path) -> str:
    if name != "notebooks":
        return f"Next: read {folder / 'README.md'}"
    commands = [f"jupyter lab {shlex.quote(str(folder))}"]
    if find_spec("jupyterlab") is None:
        commands.insert(0, format_extra_install_command("notebooks"))
    return "\n  ".join(["Next:", *commands])
