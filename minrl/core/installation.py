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
FULL_EXTRA = "full"  # the extra of minrl-skinny
FULL_PYTHON = (3, 14)  # the newest for which all packages of that extra have a build


def installed_version() -> str | None:
    """The version of minrl; None if it runs from its sources, without an installation."""
    distribution = _find_minrl_distribution()
    return None if distribution is None else distribution.version


def require_full_install(feature: str, in_new_environment: bool = False) -> None:
    """Raises `MissingError` in minrl-skinny, with the command that installs the missing packages.

    Args:
        feature: The subject of the message, such as "minrl sweep".
        in_new_environment: Suggest a new environment, because the packages of this one must not change.
    """
    if is_skinny_install():
        note = "" if sys.platform == "linux" else ", which runs only on Linux"
        is_too_new = sys.version_info[:2] > FULL_PYTHON
        if in_new_environment or is_too_new:
            version = ".".join(map(str, FULL_PYTHON))
            reason = f"because Ray needs Python {version}" if is_too_new else "so that your trainer keeps its packages"
            python = f"python{version}" if is_too_new else shlex.quote(sys.executable)
            source = shlex.join(_pip_source_arguments(_find_minrl_distribution(), FULL_EXTRA) or ["PATH_OF_MINRL"])
            raise MissingError(
                f"{feature} needs the full installation{note}. Run it from a new environment, {reason}: "
                f"{python} -m venv minrl-env && minrl-env/bin/pip install {source}"
            )
        raise MissingError(f"{feature} needs the full installation{note}: {format_extra_install_command(FULL_EXTRA)}")


def minrl_executable() -> str:
    """The command that starts minrl in the user's shell. It is a path if the environment is not active."""
    executable, on_path = Path(sys.executable).parent / "minrl", shutil.which("minrl")
    if not executable.is_file() or (on_path is not None and _is_same_path(on_path, executable)):
        return "minrl"
    cwd = Path.cwd()
    return shlex.quote(str(executable.relative_to(cwd) if executable.is_relative_to(cwd) else executable))


def format_install_command(package: str, *options: str) -> str:
    """The command that installs a package, by an extra of minrl if one contains it.

    `options` are for pip, for a package that is in no extra.
    """
    for extra, requirement in _list_extra_requirements(_find_minrl_distribution()):
        if extra != "dev" and re.match(rf"{re.escape(package)}(?![\w.-])", requirement):
            return format_extra_install_command(extra)
    return _format_pip_command(*options, package)


def format_uninstall_command(*packages: str) -> str:
    return f"{_pip_prefix('uninstall')} {shlex.join(packages)}"


def format_extra_install_command(extra: str) -> str:
    """The command that adds the packages of an extra, such as ``models``."""
    distribution = _find_minrl_distribution()
    uv_template = _uv_tool_template()
    if uv_template and extra != FULL_EXTRA and _list_full_extra_packages() and not is_skinny_install():
        extra = f"{FULL_EXTRA},{extra}"  # uv builds a tool's environment again, from this command alone
    source = _pip_source_arguments(distribution, extra)
    if uv_template and source:
        return uv_template.format(shlex.quote(source[-1]))
    return _format_pip_command(
        *(
            source
            or [requirement for name, requirement in _list_extra_requirements(distribution) if name in extra.split(",")]
        )
    )


def installed_commit() -> str | None:
    """The commit of the git repository that the running sources were installed from; None for other installations."""
    distribution = _find_minrl_distribution()
    if distribution is None or Path(str(distribution.locate_file("minrl"))) != CHECKOUT / "minrl":
        return None
    commit = _read_direct_url(distribution).get("vcs_info", {}).get("commit_id")
    return None if commit is None else str(commit)


def _find_minrl_distribution() -> Distribution | None:
    """The installed distribution of minrl; None if minrl runs from its sources."""
    return next(filter(None, map(_find_distribution, DISTRIBUTIONS)), None)


def _find_distribution(name: str) -> Distribution | None:
    from importlib.metadata import PackageNotFoundError, distribution  # here, as few commands need it and it takes time

    try:
        return distribution(name)
    except PackageNotFoundError:
        return None


def _list_full_extra_packages() -> list[str]:
    return [
        re.split(r"[^\w.-]", requirement)[0]
        for extra, requirement in _list_extra_requirements(_find_minrl_distribution())
        if extra == FULL_EXTRA
    ]


def is_skinny_install() -> bool:
    return not all(map(_find_distribution, _list_full_extra_packages()))


def _read_direct_url(distribution: Distribution) -> dict[str, Any]:
    return dict(json.loads(distribution.read_text("direct_url.json") or "{}"))


def _list_extra_requirements(distribution: Distribution | None) -> Iterator[tuple[str, str]]:
    """Each package that only an extra installs, as (extra, requirement)."""
    if not distribution:
        return
    for line in distribution.requires or ():
        requirement, _, marker = line.partition(";")
        if extra := re.search(r"extra == .([\w-]+)", marker):
            yield extra[1], requirement.strip()


def _pip_source_arguments(distribution: Distribution | None, extra: str) -> list[str]:
    """pip's arguments for minrl's own source with an extra. Empty if that source no longer exists."""
    if distribution is None:
        return ["-e", f"{CHECKOUT}[{extra}]"] if (CHECKOUT / "pyproject.toml").is_file() else []
    origin = _read_direct_url(distribution)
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


def _format_pip_command(*arguments: str) -> str:
    return f"{_pip_prefix('install')} {shlex.join(arguments)}"


def _uv_tool_template() -> str | None:
    """The command that reinstalls minrl as a uv tool, with {} for the source. None if it is not a uv tool."""
    prefix = Path(sys.prefix).resolve()
    if (prefix / "uv-receipt.toml").is_file():
        return "uv tool install {}"
    in_cache = prefix.parent.name.startswith("archive-v") and (prefix.parents[1] / "CACHEDIR.TAG").is_file()
    return "uvx --from {} minrl" if in_cache else None


def _pip_prefix(action: str) -> str:
    """The command for pip of this interpreter. Names the interpreter unless `pip` in the shell is the same one."""
    python = shlex.quote(sys.executable)
    # Not importlib's find_spec: setuptools would conclude that pip is running, and could not be imported afterwards.
    if PathFinder.find_spec("pip") is None:  # as in an environment created by uv
        active = os.environ.get("VIRTUAL_ENV")
        is_active = active and _is_same_path(active, sys.prefix)
        return f"uv pip {action}" if is_active else f"uv pip {action} --python {python}"
    pip = shutil.which("pip")
    is_same_environment = pip is not None and _is_same_path(Path(pip).parent, Path(sys.executable).parent)
    return f"pip {action}" if is_same_environment else f"{python} -m pip {action}"


def _is_same_path(first: str | Path, second: str | Path) -> bool:
    return os.path.realpath(first) == os.path.realpath(second)
