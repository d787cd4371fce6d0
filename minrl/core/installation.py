"""How minrl is installed: its version and commit, what is missing, and the commands that add it.

The same code comes in two distributions. minrl has all requirements. minrl-skinny has those of the commands on results,
and the others in its extra `full`.

minrl is installed from a checkout, a wheel or a git repository, and not from a package index. So a command that adds an
extra must name the same source again. The source of an installed package is in its ``direct_url.json`` (PEP 610).
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import sys
from collections.abc import Iterator
from importlib.machinery import PathFinder
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit
from urllib.request import url2pathname

from minrl.core.errors import MissingError

if TYPE_CHECKING:
    from importlib.metadata import Distribution

CHECKOUT = Path(__file__).parents[2]
DISTRIBUTIONS = ("minrl", "minrl-skinny")
FULL = "full"  # the extra of minrl-skinny


def installed_version() -> str | None:
    """The version of minrl; None if it runs from its sources, without an installation."""
    found = _distribution()
    return None if found is None else found.version


def require_full(what: str, in_new_environment: bool = False) -> None:
    """Raises `MissingError` in the small installation, with the command that adds the rest.

    what: the subject of the message, such as "minrl sweep". in_new_environment: the packages of this environment
    must stay as they are, so the command creates another one.
    """
    if _is_small():
        where = "" if sys.platform == "linux" else ", which runs only on Linux"
        if in_new_environment:
            source = shlex.join(_same_source(_distribution(), FULL) or ["PATH_OF_MINRL"])
            raise MissingError(
                f"{what} needs the full installation{where}. Run it from a new environment, so that your trainer keeps "
                f"its packages: {shlex.quote(sys.executable)} -m venv minrl-env && minrl-env/bin/pip install {source}"
            )
        raise MissingError(f"{what} needs the full installation{where}: {install_extra(FULL)}")


def program() -> str:
    """minrl as the user's shell finds it: by its path if its environment is not active."""
    own, found = Path(sys.executable).parent / "minrl", shutil.which("minrl")
    if not own.is_file() or (found is not None and _same(found, own)):
        return "minrl"
    here = Path.cwd()
    return shlex.quote(str(own.relative_to(here) if own.is_relative_to(here) else own))


def install_command(package: str, *options: str) -> str:
    """The command that installs a package, by an extra of minrl if one contains it.

    `options` are for pip, for a package that is in no extra.
    """
    for extra, requirement in _extras(_distribution()):
        if extra != "dev" and re.match(rf"{re.escape(package)}(?![\w.-])", requirement):
            return install_extra(extra)
    return _command(*options, package)


def install_extra(extra: str) -> str:
    """The command that adds the packages of an extra, such as ``models``."""
    found = _distribution()
    tool = _uv_tool()
    if tool and extra != FULL and _packages_of_full() and not _is_small():
        extra = f"{FULL},{extra}"  # uv builds a tool's environment again, from this command alone
    source = _same_source(found, extra)
    if tool and source:
        return tool.format(shlex.quote(source[-1]))
    return _command(*(source or [each for name, each in _extras(found) if name in extra.split(",")]))


def installed_commit() -> str | None:
    """The commit of the git repository that the running sources were installed from; None for other installations."""
    found = _distribution()
    if found is None or Path(str(found.locate_file("minrl"))) != CHECKOUT / "minrl":
        return None
    commit = _direct_url(found).get("vcs_info", {}).get("commit_id")
    return None if commit is None else str(commit)


def _distribution() -> Distribution | None:
    """None if minrl runs from its sources, without an installation."""
    return next(filter(None, map(_installed, DISTRIBUTIONS)), None)


def _installed(name: str) -> Distribution | None:
    from importlib.metadata import PackageNotFoundError, distribution  # here, as few commands need it and it takes time

    try:
        return distribution(name)
    except PackageNotFoundError:
        return None


def _packages_of_full() -> list[str]:
    return [re.split(r"[^\w.-]", each)[0] for extra, each in _extras(_distribution()) if extra == FULL]


def _is_small() -> bool:
    return not all(map(_installed, _packages_of_full()))


def _direct_url(found: Distribution) -> dict[str, Any]:
    return dict(json.loads(found.read_text("direct_url.json") or "{}"))


def _extras(installed: Distribution | None) -> Iterator[tuple[str, str]]:
    """Each package that only an extra installs, as (extra, requirement)."""
    if not installed:
        return
    for line in installed.requires or ():
        requirement, _, marker = line.partition(";")
        if extra := re.search(r"extra == .([\w-]+)", marker):
            yield extra[1], requirement.strip()


def _same_source(installed: Distribution | None, extra: str) -> list[str]:
    """pip's arguments for minrl's own source with an extra. Empty if that source no longer exists."""
    if installed is None:
        return ["-e", f"{CHECKOUT}[{extra}]"] if (CHECKOUT / "pyproject.toml").is_file() else []
    origin = _direct_url(installed)
    url = str(origin.get("url", ""))
    if "vcs_info" in origin:
        version = origin["vcs_info"]
        url = f"{version['vcs']}+{url}@{version['commit_id']}"
    if "subdirectory" in origin:
        url += f"#subdirectory={origin['subdirectory']}"
    if "subdirectory" in origin or not url.startswith("file:"):
        return [f"{installed.name}[{extra}] @ {url}"] if url else []
    path = Path(url2pathname(urlsplit(url).path))
    if not path.exists():
        return []
    if origin.get("dir_info", {}).get("editable"):
        return ["-e", f"{path}[{extra}]"]
    return [f"{path}[{extra}]"]


def _command(*arguments: str) -> str:
    return f"{_installer()} {shlex.join(arguments)}"


def _uv_tool() -> str | None:
    """If uv manages this environment as that of a tool: the command that has it with more, with {} for the source."""
    prefix = Path(sys.prefix).resolve()
    if (prefix / "uv-receipt.toml").is_file():
        return "uv tool install {}"
    in_cache = prefix.parent.name.startswith("archive-v") and (prefix.parents[1] / "CACHEDIR.TAG").is_file()
    return "uvx --from {} minrl" if in_cache else None


def _installer() -> str:
    """The command for pip of this interpreter. Names the interpreter unless `pip` in the shell is the same one."""
    python = shlex.quote(sys.executable)
    # Not importlib's find_spec: setuptools would conclude that pip is running, and could not be imported afterwards.
    if PathFinder.find_spec("pip") is None:  # as in an environment created by uv
        active = os.environ.get("VIRTUAL_ENV")
        return "uv pip install" if active and _same(active, sys.prefix) else f"uv pip install --python {python}"
    found = shutil.which("pip")
    ours = found is not None and _same(Path(found).parent, Path(sys.executable).parent)
    return "pip install" if ours else f"{python} -m pip install"


def _same(one: str | Path, other: str | Path) -> bool:
    return os.path.realpath(one) == os.path.realpath(other)
