"""Every name that users and their programs rely on: commands, settings, metrics, keys of files, columns, functions.

    PYTHONPATH=CHECKOUT python tests/compatibility/surface.py RUNS.tar.xz [RECORD.json ...] > names_COMMIT.json

records the names of another checkout, as far back as 6d0a0c2, without those that other records have. RUNS.tar.xz
are runs that the checkout wrote (`cut_runs.py`). Records never lose entries.
"""

from __future__ import annotations

import csv
import enum
import importlib
import inspect
import json
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import fields, is_dataclass
from pathlib import Path
from typing import Any, get_args, get_type_hints

import click
import yaml

Names = dict[str, list[str]]  # by kind

DOCUMENTED = {  # module: what the documentation says to import from there
    "minrl": (
        *("open_study", "Study", "PairedDifference", "Problem", "Verdict", "Graded"),
        *("AdvantageInputs", "LossInputs", "compares_responses"),
    ),
    "analysis": ("open_study", "Study", "PairedDifference"),
    "analysis.notebook": ("open_study",),
    "trainer.errors": ("ConfigError",),
    "trainer.rollout": ("Problem", "Verdict", "Graded"),
}


def surface() -> Names:
    """Of the minrl that Python imports now; old names that still work count."""
    spec, keys = importlib.import_module("sweeps.spec"), importlib.import_module("trainer.keys")
    groups, presets = _of("GROUPS", "trainer.config.preset_files", "trainer.compose"), _presets()
    endpoints = [*_of("ENDPOINTS", "analysis.measures.endpoints", "analysis.endpoints")]
    pairs = [*_of("PAIR_ENDPOINTS", "analysis.measures.pair_endpoints", "analysis.endpoints")]
    figures = importlib.import_module("analysis.figures")
    config = _of("TrialConfig", "trainer.config") or _of("RunConfig", "trainer.config")
    metrics = [name for each, name in vars(keys).items() if each.isupper() and isinstance(name, str) and "/" in name]
    found = {
        "commands and options": _commands(),
        "settings": list(_settings(config)),
        "presets": [f"{group}={name}" for group in groups for name in presets(group)],
        "metrics": [*metrics, *getattr(keys, "FORMER", ())],
        "keys of sweep files": [*spec.REQUIRED, *spec.OPTIONAL],
        "built-in sweeps": spec.shipped_specs(),
        "keys of claims files": _claims_keys(),
        "endpoints of claims": [*endpoints, *pairs],
        "figures": [*figures.FIGURES, *figures.SUMMARIES],
        "functions": list(_functions()),
    }
    return {kind: sorted(set(names)) for kind, names in found.items()}


def columns(minrl: Callable[..., object], folder: Path) -> list[str]:
    """``FILE: COLUMN`` of what `minrl claims` and `minrl figures` write of the sweep `fin` into `folder`."""
    minrl("claims", "fin", "--out", folder)
    minrl("figures", "fin", "--no-png", "--out", folder)
    found = []
    for file in sorted(folder.glob("*.csv")):
        with file.open(newline="") as lines:
            found += [f"{file.name}: {name}" for name in next(csv.reader(lines))]
    entry = json.loads((folder / "claims.json").read_text())[0]
    return [*found, *(f"claims.json: {name}" for name in entry)]


def _of(name: str, *modules: str) -> Any:
    """`name` of the first of these modules that is there and has it; None where none has."""
    for module in modules:
        try:
            return getattr(importlib.import_module(module), name)
        except (ImportError, AttributeError):
            continue
    return None


def _presets() -> Callable[[str], list[str]]:
    found: Callable[[str], list[str]] = _of("presets", "trainer.config.preset_files", "trainer.compose")
    return found


def _commands() -> list[str]:
    """``sweep``, ``sweep --dry-run`` and ``sweep argument 1``, and the variables that stand for options."""
    import typer

    import minrl

    found = []

    def walk(command: Any, name: str) -> None:
        if hasattr(command, "list_commands"):
            context = click.Context(command)
            for each in command.list_commands(context):
                walk(command.resolve_command(context, [each])[1], f"{name} {each}".strip())
            return
        found.append(name)
        arguments = [each for each in command.params if each.param_type_name == "argument"]
        found.extend(f"{name} argument {place}" for place, _ in enumerate(arguments, start=1))
        for option in command.params:
            if option.param_type_name == "option":
                found.extend(f"{name} {text}" for text in (*option.opts, *option.secondary_opts))
                found.extend([f"{name} {option.envvar}"] if option.envvar else [])

    walk(typer.main.get_command(minrl.app), "")
    return found


def _settings(schema: Any, prefix: str = "") -> Iterator[str]:
    """``rollout.n``, and ``algorithm.baseline=none`` for each choice."""
    hints = get_type_hints(schema)
    for item in fields(schema):
        kind, name = hints[item.name], f"{prefix}{item.name}"
        if is_dataclass(kind):
            yield from _settings(kind, f"{name}.")
            continue
        yield name
        for each in (kind, *get_args(kind)):
            if isinstance(each, type) and issubclass(each, enum.Enum):
                yield from (f"{name}={choice.value}" for choice in each)


def _claims_keys() -> list[str]:
    """``claims``, ``claims.tests`` and ``claims.tests.endpoint``, on each level."""
    modules = ("analysis.claims.reading", "analysis.catalogue")
    known = [_of(name, *modules) for name in ("SECTIONS", "CLAIM_KEYS", "TEST_KEYS")]
    if None in known:
        known = _rejecting(_of("load_claims", *modules), _of("CLAIMS_FILE", *modules))
    return [
        f"{level}{key}" for level, keys in zip(("", "claims.", "claims.tests."), known, strict=True) for key in keys
    ]


def _rejecting(load_claims: Callable[[Path], object], claims_file: Path) -> list[list[str]]:
    """Of releases without lists of their keys: what they say is known, of a key that is not."""
    found = []
    for level in range(3):
        content = yaml.safe_load(claims_file.read_text())
        place = (content, content["claims"][0], content["claims"][0]["tests"][0])[level]
        place["0000"] = 0
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            yaml.safe_dump(content, file)
            file.flush()
            try:
                load_claims(Path(file.name))
            except ValueError as error:
                found.append(str(error).partition("one of ")[2].split(", "))
    return found


def _functions() -> Iterator[str]:
    """``analysis.open_study``, ``analysis.open_study(runs_dir)``, ``analysis.Study.compare(of)``."""
    for module, names in DOCUMENTED.items():
        for name in names:
            found = _of(name, module)
            if found is not None:
                yield from _members(f"{module}.{name}", found)


def _members(name: str, found: Any) -> Iterator[str]:
    yield name
    if not inspect.isclass(found):
        yield from (f"{name}({parameter})" for parameter in inspect.signature(found).parameters)
        return
    if issubclass(found, BaseException):
        return
    if is_dataclass(found):
        yield from (f"{name}.{item.name}" for item in fields(found))
    for member, value in vars(found).items():
        if member.startswith("_"):
            continue
        if inspect.isfunction(value):
            parameters = [each for each in inspect.signature(value).parameters if each != "self"]
            yield from (f"{name}.{member}", *(f"{name}.{member}({each})" for each in parameters))
        else:
            yield f"{name}.{member}"


def _record(sample: Path, known: list[Names]) -> Names:
    """With the columns that the checkout's own commands write; without what is `known`."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with tarfile.open(sample) as archive:
            archive.extractall(folder, filter="data")

        def run(*arguments: str | Path) -> None:
            command = [sys.executable, "-m", "minrl", *map(str, arguments)]
            subprocess.run(command, cwd=folder, check=True, stdout=subprocess.DEVNULL)

        found = {**surface(), "columns": columns(run, folder / "written")}
    return {
        kind: [name for name in names if all(name not in each[kind] for each in known)] for kind, names in found.items()
    }


if __name__ == "__main__":
    sample, *records = map(Path, sys.argv[1:])
    json.dump(_record(sample, [json.loads(each.read_text()) for each in records]), sys.stdout, indent=1)
    print()
