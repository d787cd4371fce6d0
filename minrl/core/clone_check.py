"""Detects a copied clone, in which minrl would run other files than those that the user edits."""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.moved import OWN, PACKAGES


def check_package_links(root: Path = OWN.parent) -> None:
    """Raises `ConfigError` if a package in `minrl/` is not the folder at the top, as after ``cp -rL`` or ``scp -r``."""
    if not _is_clone(root):
        return
    names = [name for name in PACKAGES if _are_two_folders(root / name, root / "minrl" / name)]
    if not names:
        return
    copies = " ".join(f"minrl/{name}" for name in names)
    targets = " ".join(f"../{name}" for name in names)
    raise ConfigError(
        f"minrl/{names[0]} must be a link to {names[0]}/, but this clone has a second copy there, which would hide "
        "your edits. Move the copies aside and restore the links:\n"
        f'  cd {shlex.quote(str(root))} && mv {copies} "$(mktemp -d copies.XXXX)" && ln -s {targets} minrl/'
    )


def warn_if_in_other_clone() -> None:
    """Warns if the current folder is in another clone than the running code. A copied `.venv` runs the original."""
    try:
        current = Path.cwd()
    except FileNotFoundError:  # a removed folder is in no clone
        return
    clone = next(filter(_is_clone, (current, *current.parents)), None)
    if clone is not None and _is_clone(OWN.parent) and _are_two_folders(clone, OWN.parent):
        print(
            f"warning: this command runs the code in {OWN.parent}, and ignores edits in {clone}. To use them, run "
            "`make clean install` there, and activate its .venv",
            file=sys.stderr,
        )


def _is_clone(folder: Path) -> bool:
    """An installed package has no `former`, and the copy that `minrl submit` sends has no pyproject.toml."""
    return os.path.isdir(folder / "minrl" / "former") and os.path.isfile(folder / "pyproject.toml")


def _are_two_folders(first: Path, second: Path) -> bool:
    return first.is_dir() and second.is_dir() and not first.samefile(second)
