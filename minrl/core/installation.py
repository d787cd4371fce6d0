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
    distribution = _distribution()
    return None if distribution is None else distribution.version


def require_full(feature: str, in_new_environment: bool = False) -> None:
    """Raises `MissingError` in minrl-skinny, with the command that installs the missing packages.

    Args:
        feature: The subject of the message, such as "minrl sweep".
        in_new_environment: Suggest a new environment, because the packages of this one must not change.
    """
    if _is_small():
        note = "" if sys.platform == "linux" else ", which runs only on Linux"
        if in_new_environment:
            source = shlex.join(_same_source(_distribution(), FULL) or ["PATH_OF_MINRL"])
            raise MissingError(
                f"{feature} needs the full installation{note}. Run it from a new environment, so that your trainer "
                f"keeps its packages: {shlex.quote(sys.executable)} -m venv minrl-env && "
                f"minrl-env/bin/pip install {source}"
            )
        raise MissingError(f"{feature} needs the full installation{note}: {install_extra(FULL)}")


def program() -> str:
    """The command that starts minrl in the user's shell. It is a path if the environment is not active."""
    executable, on_path = Path(sys.executable).parent / "minrl", shutil.which("minrl")
    if not executable.is_file() or (on_path is not None and _same(on_path, executable)):
        return "minrl"
    cwd = Path.cwd()
    return shlex.quote(str(executable.relative_to(cwd) if executable.is_relative_to(cwd) else executable))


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
    distribution = _distribution()
    uv_template = _uv_tool()
    if uv_template and extra != FULL and _packages_of_full() and not _is_small():
        extra = f"{FULL},{extra}"  # uv builds a tool's environment again, from this command alone
    source = _same_source(distribution, extra)
    if uv_template and source:
        return uv_template.format(shlex.quote(source[-1]))
    return _command(
        *(source or [requirement for name, requirement in _extras(distribution) if name in extra.split(",")])
    )


def installed_commit() -> str | None:
    """The commit of the git repository that the running sources were installed from; None for other installations."""
    distribution = _distribution()
    if distribution is None or Path(str(distribution.locate_file("minrl"))) != CHECKOUT / "minrl":
        return None
    commit = _direct_url(distribution).get("vcs_info", {}).get("commit_id")
    return None if commit is None else str(commit)


def _distribution() -> Distribution | None:
    """The installed distribution of minrl; None if minrl runs from its sources."""
    return next(filter(None, map(_installed, DISTRIBUTIONS)), None)


def _installed(name: str) -> Distribution | None:
    from importlib.metadata import PackageNotFoundError, distribution  # here, as few commands need it and it takes time

    try:
        return distribution(name)
    except PackageNotFoundError:
        return None


def _packages_of_full() -> list[str]:
    return [re.split(r"[^\w.-]", requirement)[0] for extra, requirement in _extras(_distribution()) if extra == FULL]


def _is_small() -> bool:
    return not all(map(_installed, _packages_of_full()))


def _direct_url(distribution: Distribution) -> dict[str, Any]:
    return dict(json.loads(distribution.read_text("direct_url.json") or "{}"))


def _extras(distribution: Distribution | None) -> Iterator[tuple[str, str]]:
    """Each package that only an extra installs, as (extra, requirement)."""
    if not distribution:
        return
    for line in distribution.requires or ():
        requirement, _, marker = line.partition(";")
        if extra := re.search(r"extra == .([\w-]+)", marker):
            yield extra[1], requirement.strip()


def _same_source(distribution: Distribution | None, extra: str) -> list[str]:
    """pip's arguments for minrl's own source with an extra. Empty if that source no longer exists."""
    if distribution is None:
        return ["-e", f"{CHECKOUT}[{extra}]"] if (CHECKOUT / "pyproject.toml").is_file() else []
    origin = _direct_url(distribution)
    url = str(origin.get("url", ""))
    if "vcs_info" in origin:
        version = origin["vcs_info"]
        url = f"{version['vcs']}+{url}@{version['commit_id']}"
    if "subdirectory" in origin:
        url += f"#subdirectory={origin['subdirectory']}"
    if "subdirectory" in origin or not url.startswith("file:"):
        return [f"{distribution.name}[{extra}] @ {url}"] if url else []
    path = Path(url2pathname(urlsplit(url).path))
    if not path.exists():
        return []
    if origin.get("dir_info", {}).get("editable"):
        return ["-e", f"{path}[{extra}]"]
    return [f"{path}[{extra}]"]


def _command(*arguments: str) -> str:
    return f"{_installer()} {shlex.join(arguments)}"


def _uv_tool() -> str | None:
    """The command that reinstalls minrl as a uv tool, with {} for the source. None if it is not a uv tool."""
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
    pip = shutil.which("pip")
    is_same_environment = pip is not None and _same(Path(pip).parent, Path(sys.executable).parent)
    return "pip install" if is_same_environment else f"{python} -m pip install"


def _same(first: str | Path, second: str | Path) -> bool:
    return os.path.realpath(first) == os.path.realpath(second)
