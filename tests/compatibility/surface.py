"""Every name that users and their programs rely on: commands, settings, metrics, keys of files, columns, functions.

    PYTHONPATH=CHECKOUT:CHECKOUT/minrl/former python tests/compatibility/surface.py NAME

adds the names of a checkout, as far back as 6d0a0c2, to names_NAME.json, unless another record has them. `make names`
does so for this checkout and names_unreleased.json, which gets its commit as a name at a release. Records never lose
entries.
"""

from __future__ import annotations

import csv
import enum
import importlib
import inspect
import json
import re
import subprocess
import sys
import tarfile
import tempfile
import zipfile
from collections.abc import Callable, Iterator
from dataclasses import fields, is_dataclass
from pathlib import Path
from typing import Any, get_args, get_type_hints

import click
import yaml

Names = dict[str, list[str]]  # by kind

PACKAGES = ("minrl", "trainer", "sweeps", "analysis", "dashboards")
HERE = Path(__file__).parent
SAMPLE = HERE / "runs_1564c43.tar.xz"  # runs that every later release reads
FORMERLY_DOCUMENTED = {  # module: what the documentation said to import from there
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
        "positional fields": list(positional_fields()),
        "keys of study files": _study_keys(),
        "keys of a trial's files": _trial_keys(),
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
    modules = ("analysis.claims.schema", "analysis.claims.reading", "analysis.catalogue")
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
    for module, names in {"minrl": _of("__all__", "minrl") or (), **FORMERLY_DOCUMENTED}.items():
        for name in names:
            found = _of(name, module)
            if found is not None:
                yield from _members(f"{module}.{name}", found)


def positional_fields() -> Iterator[str]:
    """``Problem(prompt) at 2``, for the constructors of public dataclasses."""
    modules = {"minrl": _of("__all__", "minrl") or (), **FORMERLY_DOCUMENTED}
    modules["analysis.claims.verdicts"] = ("ClaimVerdict",)
    modules["trainer.rollout"] += ("Rollout", "Group")  # checkpoints store them by position
    for module, names in modules.items():
        for name in names:
            if is_dataclass(kind := _of(name, module)):
                arguments = _arguments(name, list(inspect.signature(kind).parameters.values()))
                yield from (argument for argument in arguments if " at " in argument and "(_" not in argument)


def _members(name: str, found: Any) -> Iterator[str]:
    yield name
    if not inspect.isclass(found):
        yield from _arguments(name, list(inspect.signature(found).parameters.values()))
        return
    if issubclass(found, BaseException):
        return
    if is_dataclass(found):
        yield from (f"{name}.{item.name}" for item in fields(found) if not item.name.startswith("_"))
    own = [kind for kind in reversed(found.__mro__) if kind.__module__.partition(".")[0] in PACKAGES]
    for member, value in {member: it for kind in own for member, it in vars(kind).items()}.items():
        if member.startswith("_"):
            continue
        yield f"{name}.{member}"
        if inspect.isfunction(value):
            yield from _arguments(f"{name}.{member}", list(inspect.signature(value).parameters.values())[1:])


def _arguments(function: str, parameters: list[inspect.Parameter]) -> Iterator[str]:
    """``f(n)``, and ``f(n) at 2`` if callers may pass it by position."""
    for place, parameter in enumerate(parameters, start=1):
        yield f"{function}({parameter.name})"
        if parameter.kind is parameter.POSITIONAL_OR_KEYWORD:
            yield f"{function}({parameter.name}) at {place}"


def _study_keys() -> list[str]:
    module = "minrl.analysis.imports.study_file.description"
    return [*(_of("KEYS", module) or ()), *(f"metrics.{key}" for key in _of("_OF_METRIC", module) or ())]


def _trial_keys() -> list[str]:
    records = {"status.json": "Status", "trial.json": "TrialIdentity", "metrics.jsonl": "MetricLine"}
    kinds = {file: _of(name, "minrl.trainer.record.directory") for file, name in records.items()}
    return [f"{file}: {item.name}" for file, kind in kinds.items() if kind is not None for item in fields(kind)]


def keys_of_outputs(minrl: Callable[..., str], folder: Path) -> list[str]:
    """``OUTPUT: KEY`` for the JSON and CSV that commands write. `minrl` runs them in a folder with `SAMPLE`."""
    study, baseline, table = "word_problems.zip", folder / "main.json", folder / "compare.csv"
    minrl("compare", study, "--of", "grpo", "--save-baseline", baseline)
    minrl("compare", study, "--against", "grpo", "--csv", table)
    minrl("export", "fin", folder / "fin.zip")
    first = json.loads(minrl("status", "fin", "--json"))[0]
    trial = f"runs/fin/{first['variant']}-seed{first['seed']}-{first['trial_id'][:8]}"
    printed = {
        "compare --json": minrl("compare", study, "--against", "grpo", "--json"),
        "gate": minrl("compare", study, "--of", "raftpp", "--against", "grpo", "--require", "accuracy >= 0", "--json"),
        "claims --json": minrl("claims", study, "--json", "--out", folder / "claims"),
        "status --json": minrl("status", "fin", "--json"),
        "figures --json": minrl("figures", "fin", "--no-png", "--json", "--out", folder / "figures"),
        "evaluate --json": minrl("evaluate", trial, "--problems", "2", "--k", "1", "--json"),
        "baseline file": baseline.read_text(),
        "manifest of an archive": zipfile.ZipFile(folder / "fin.zip").read("manifest.json"),
    }
    found = {f"{output}: {key}" for output, text in printed.items() for key in _key_paths(json.loads(text), "")}
    with table.open(newline="") as lines:
        return sorted(found | {f"compare --csv: {name}" for name in next(csv.reader(lines))})


def _key_paths(value: Any, prefix: str) -> Iterator[str]:
    """``comparisons.runs.seed``. Keys that are data, such as names of metrics and files, become ``*``."""
    if isinstance(value, list):
        for item in value:
            yield from _key_paths(item, prefix)
    elif isinstance(value, dict):
        for key, item in value.items():
            name = key if re.fullmatch(r"[a-z_][a-z_0-9]*", key) else "*"
            yield prefix + name
            yield from _key_paths(item, f"{prefix}{name}.")


def records() -> dict[str, Names]:
    """By the name of the release."""
    return {
        file.stem.removeprefix("names_"): json.loads(file.read_text()) for file in sorted(HERE.glob("names_*.json"))
    }


def unrecorded(names: Names) -> Names:
    """Those of these names that no record has."""
    known = records().values()
    recorded = {kind: {name for record in known for name in record.get(kind, ())} for kind in names}
    return {kind: new for kind, found in names.items() if (new := sorted(set(found) - recorded[kind]))}


def _of_checkout() -> Names:
    """With the columns and keys that the checkout's own commands write."""
    with tempfile.TemporaryDirectory() as temporary:
        folder = Path(temporary)
        with tarfile.open(SAMPLE) as archive:
            archive.extractall(folder, filter="data")

        def run(*arguments: str | Path) -> str:
            command = [sys.executable, "-m", "minrl", *map(str, arguments)]
            return subprocess.run(command, cwd=folder, check=True, stdout=subprocess.PIPE, text=True).stdout

        return {
            **surface(),
            "columns": columns(run, folder / "written"),
            "keys of outputs": keys_of_outputs(run, folder),
        }


if __name__ == "__main__":
    release = sys.argv[1]
    record = records().get(release, {})
    for kind, new in unrecorded(_of_checkout()).items():
        record[kind] = sorted([*record.get(kind, ()), *new])
    (HERE / f"names_{release}.json").write_text(json.dumps(record, indent=1) + "\n")
