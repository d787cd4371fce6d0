"""Detects a copied clone, in which minrl would run other files than those that the user edits."""

import os
import shlex
import sys
from pathlib import Path

from minrl.core.errors import ConfigError
from minrl.core.package import EDITABLE_DIR, OWN, PACKAGES


def check_package_import(name: str) -> None:
    """Each of the four packages calls this with the name under which Python imports it."""
    if not name.startswith("minrl."):  # a second copy would have other classes than the first
        raise ImportError(f"{name} in {OWN.parent} is part of minrl: import it as minrl.{name}")
    check_package_links(_find_running_root())


def check_package_links(root: Path) -> None:
    """Raises `ConfigError` if a link of the clone has become a copy, as after ``cp -rL`` or ``scp -r``."""
    if not _is_clone(root):
        return
    links = {name: f"minrl/{name}" for name in PACKAGES} | {"minrl": f"{EDITABLE_DIR.name}/minrl"}
    copies = {name: link for name, link in links.items() if _are_two_folders(root / name, root / link)}
    if not copies:
        return
    first = next(iter(copies))
    linking = " && ".join(f"ln -s ../{name} {link}" for name, link in copies.items())
    raise ConfigError(
        f"{copies[first]} must be a link to {first}/, but this clone has a second copy there, which would hide "
        "your edits. Move the copies aside and restore the links:\n"
        f'  cd {shlex.quote(str(root))} && mv {" ".join(copies.values())} "$(mktemp -d copies.XXXX)" && {linking}'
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


def _find_running_root() -> Path:
    """The folder with this code. If `editable/minrl` is a copy, an editable installation runs that copy."""
    return OWN.parents[1] if OWN.parent.name == EDITABLE_DIR.name else OWN.parent


def _is_clone(folder: Path) -> bool:
    """An installed package and the copy that `minrl submit` sends have no such link, even in a user's project."""
    return os.path.lexists(folder / EDITABLE_DIR.name / "minrl")


def _are_two_folders(first: Path, second: Path) -> bool:
    return first.is_dir() and second.is_dir() and not first.samefile(second)
