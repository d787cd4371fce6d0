"""Where minrl's own code is, and how settings name it."""

from pathlib import Path

PACKAGES = ("trainer", "sweeps", "analysis", "dashboards")  # at the top of a checkout, and inside the package
OWN = Path(__file__).parents[1]
EDITABLE_DIR = OWN.parent / "editable"  # in a checkout: has only a link to `minrl`, so it hides no module of a user
_SHORT_PREFIXES = ("trainer.algorithm.methods.", "trainer.tasks.", "trainer.loop.")


def own_module(name: str) -> str | None:
    """The full name of a module that a setting names, if it is part of minrl. Imports nothing."""
    if name.partition(".")[0] == "minrl":
        return name
    return f"minrl.{name}" if _is_short_name(name) else None


def stored_name(name: str) -> str:
    """A module, or ``module:name``, as stored settings write it: built-in methods and tasks without ``minrl.``."""
    short = name.removeprefix("minrl.")
    return short if _is_short_name(short) else name


def _is_short_name(name: str) -> bool:
    """Whether this names built-in code. Any other module of a package `trainer` is the user's."""
    module = name.partition(":")[0]
    return f"{module}.".startswith(_SHORT_PREFIXES) and Path(f"{OWN.joinpath(*module.split('.'))}.py").is_file()
