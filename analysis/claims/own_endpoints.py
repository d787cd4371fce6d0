"""Custom endpoints of a claims file: functions in a Python file next to it.

    endpoints:
      rises: {metric: rollout/entropy, measure: "mine:rises", words: steps with rising entropy, unit: steps}

uses the function `rises` of ``mine.py``. This file is executed, so read it first if somebody else has written it.
Nothing else in a claims file is executed. Installed modules and files in other folders are not searched.
"""

from __future__ import annotations

import runpy
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np

from analysis.measures.endpoints import Curves, Endpoint
from analysis.statistics.means import Array
from trainer import former
from trainer.config.metrics import unlogged
from trainer.errors import ConfigError

FIELDS = ("metric", "measure", "words", "unit")


def own_endpoint(entry: dict[str, Any], folder: Path, place: str) -> Endpoint:
    """The endpoint that `entry` describes. Its function gets `Curves` and returns one number per run.

    Raises `ConfigError`, with `place` in the message, if there is no such function next to the claims file.
    """
    name = str(entry["measure"])
    module, _, function = name.partition(":")
    path = folder / f"{module}.py"
    if not (module.isidentifier() and function.isidentifier()):
        raise ConfigError(f"{place}: measure must be module:function, e.g. mine:rises, not {name!r}")
    if not path.is_file():
        raise ConfigError(f"{place}: measure {name!r}: there is no {module}.py next to the claims file")
    metric = former.metric(str(entry["metric"]))
    if (unknown := unlogged(metric)) is not None:
        raise ConfigError(f"{place}: metric: {unknown}")
    measure = _run(path, place).get(function)
    if not callable(measure):
        raise ConfigError(f"{place}: measure {name!r}: {path} has no function {function}")
    return Endpoint(str(entry["words"]), str(entry["unit"]), metric, _checked(measure, path, place))


def _run(path: Path, place: str) -> dict[str, Any]:
    """Executes `path` and returns its names. It is not added to `sys.modules`, so it cannot replace another module."""
    try:
        return runpy.run_path(str(path))
    except (Exception, SystemExit) as error:
        raise ConfigError(f"{place}: {path} {_raised(error, path)}") from error


def _checked(measure: Callable[[Curves], Any], path: Path, place: str) -> Callable[[Curves], Array]:
    """Checks that `measure` returns one number per run. Errors become one line with the line number in `path`."""

    def checked(curves: Curves) -> Array:
        try:
            found = np.asarray(measure(curves), dtype=float)
        except Exception as error:
            raise ConfigError(f"{place}: its measure {_raised(error, path)}") from error
        if found.shape != (runs := len(curves.values),):
            raise ConfigError(f"{place}: its measure must return one number a run, {runs}, not {found.shape}")
        return found

    return checked


def _raised(error: BaseException, path: Path) -> str:
    """``raised ValueError in line 7: ...``, with the last executed line of `path`."""
    line, trace = getattr(error, "lineno", None), error.__traceback__
    while trace is not None:
        line = trace.tb_lineno if trace.tb_frame.f_code.co_filename == str(path) else line
        trace = trace.tb_next
    return f"raised {type(error).__name__} in line {line}: {str(error).splitlines()[0] if str(error) else ''}".rstrip()
