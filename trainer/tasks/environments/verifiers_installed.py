"""Finds installed `verifiers` environments from package metadata. Nothing is imported."""

from __future__ import annotations

import importlib.util
import re
from importlib.metadata import Distribution, distributions
from pathlib import Path

from trainer.custom_code import make_importable, module_file
from trainer.errors import ConfigError, MissingError, nearest
from trainer.installation import install_command

NAME = re.compile(r"(\w[\w.-]*/)?[\w-]+(@[\w.-]+)?|[\w.]+:\w+")  # may have an owner on verifiers' hub, and a version


def require_environment(name: object) -> None:
    """Raises `MissingError` if verifiers is missing, and `ConfigError` for an invalid name or a missing environment."""
    if importlib.util.find_spec("verifiers") is None:
        raise MissingError(f"this task needs verifiers, which is not installed: {install_command('verifiers')}")
    if not isinstance(name, str) or not NAME.fullmatch(name):
        raise ConfigError(
            f"environment={name!r} names none: write an installed environment's name, or module:Class of a taskset"
        )
    if environment_file(name) is None:
        known = installed_environments()
        raise ConfigError(
            f"environment={name} is not installed, there is no module {environment_module(name)!r}"
            f"{nearest(name, known)}; installed: {', '.join(known) or 'none'}"
        )


def environment_module(name: str) -> str:
    """The module that verifiers imports for an environment, e.g. ``reverse_text`` for ``owner/reverse-text@1.0``."""
    if ":" in name:
        return name.partition(":")[0]
    return name.rsplit("/", 1)[-1].partition("@")[0].replace("-", "_").lower()


def environment_file(name: str) -> Path | None:
    """The file of that module: in verifiers' own collection, on Python's path, or in the current directory."""
    make_importable()
    module = environment_module(name)
    verifiers = importlib.util.find_spec("verifiers")
    for place in (verifiers.submodule_search_locations or ()) if verifiers else ():
        if (own := Path(place, "v1", "tasksets", module, "__init__.py")).is_file():
            return own
    package, _, inside = module.partition(".")
    try:
        spec = importlib.util.find_spec(package)  # imports nothing, but would for a name with dots
    except (ImportError, ValueError):
        return None
    if spec is None:
        return None
    if inside:
        places = map(Path, spec.submodule_search_locations or ())
        return next((file for place in places if (file := module_file(inside, place)) is not None), None)
    return Path(spec.origin) if spec.origin is not None and spec.has_location else None


def installed_environments() -> list[str]:
    """The names of installed packages that require verifiers, because it has no list of environments."""
    return sorted({each.metadata["Name"] for each in distributions() if _requires_verifiers(each)} - {"minrl"})


def _requires_verifiers(package: Distribution) -> bool:
    return any(re.match(r"verifiers\b(?![-_.])", each) for each in package.requires or ())
