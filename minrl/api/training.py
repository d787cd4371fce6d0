"""`sweep`, `tune`, `train` and `evaluate` for Python. Each runs the function of its command in a new process."""

from __future__ import annotations

import json
import os
import re
import sys
import tempfile
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field, is_dataclass
from functools import reduce
from pathlib import Path
from typing import Any, cast

import pandas as pd
import yaml

from minrl.api.arguments import PathLike, as_text, runs_folder, tracking_address
from minrl.api.child import call_in_child
from minrl.api.opening import open_study
from minrl.api.study import Study
from minrl.core.errors import ConfigError, TrialError
from minrl.core.files import is_module_name, local_path, output_path, write_atomically
from minrl.core.installation import require_full
from minrl.core.moved import own_module
from minrl.core.values import read_yaml, scalar
from minrl.sweeps.file.spec import LABEL, NAME_CODE
from minrl.sweeps.planning.trials import as_override
from minrl.trainer.config import TrialConfig
from minrl.trainer.custom_code.loading import is_file_name, module_file, package_spec
from minrl.trainer.evaluation.output_folder import check_out
from minrl.trainer.records.directory import State, TrialRecord
from minrl.trainer.records.reevaluation import all_lines

Numbers = str | int | Iterable[int]
Settings = str | Sequence[str] | Mapping[str, Any]
FROM_PYTHON = "_from_python.yaml"  # ends the name of the sweep file that is written for a dict


@dataclass(frozen=True)
class Trial:
    """A trial of `train` that has ended. It can be given to `evaluate`, and used as a path.

    path: its folder. state: done, stopped (by a stop rule) or diverged, with a `reason` unless it is done.
    metrics: one row per step, and one column per metric.
    """

    path: Path
    state: str
    reason: str | None
    metrics: pd.DataFrame = field(repr=False)

    @property
    def policy(self) -> Path | None:
        """The folder of the trained model, in Hugging Face format. None if the trial has diverged."""
        return self.path / "policy" if (self.path / "policy").is_dir() else None

    def __fspath__(self) -> str:
        return str(self.path)


@dataclass(frozen=True)
class Tuning:
    """The result of `tune`.

    file: the sweep file with the best settings, for `sweep`. variants: the settings of each variant in this file.
    study: the runs of the search.
    """

    file: Path
    variants: Mapping[str, list[str]]
    study: Study


@dataclass(frozen=True, repr=False)
class Evaluation:
    """The result of `evaluate`. summary: what `minrl evaluate --json` prints. responses: one row for each."""

    summary: dict[str, Any]
    responses: pd.DataFrame

    @property
    def accuracy(self) -> float:
        """The share of correct responses of the first model (average@k)."""
        return float(self.summary["models"][0]["measures"]["all"]["all"]["average"])

    def __repr__(self) -> str:
        problems = self.summary["problems"]["evaluated"]
        k = self.summary["k"]
        return f"<Evaluation: accuracy {self.accuracy:.3f}, {problems} problems, {k} responses each>"


def sweep(
    spec: PathLike | Mapping[str, Any],
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    *,
    offline: bool = False,
    add_seeds: Numbers | None = None,
    confirm: Numbers | None = None,
    until_decided: Numbers | None = None,
    max_seeds: int | None = None,
    claims: PathLike | None = None,
    concurrency: int | None = None,
    address: str | None = None,
    storage: str | None = None,
    rerun_changed: bool = False,
    notify: str | None = None,
    allow_code: str | Sequence[str] = (),
    allow_command: bool = False,
    reuse: PathLike | Sequence[PathLike] = (),
) -> Study:
    """Trains every variant with every seed, like `minrl sweep`, and opens the runs. Call it again to resume.

    spec: a sweep file, the name of a built-in sweep, or a dict with the keys of a sweep file. A dict is written to
    NAME_from_python.yaml in the current folder, so that commands can use it, too. Its command may run without consent.
    The other arguments are the options of `minrl sweep`, and have the same defaults.

    Raises `ConfigError` for a mistake, `TrialError` if a trial fails or the sweep is stopped from outside, and
    `KeyboardInterrupt` after Ctrl-C, when the running trials have saved a checkpoint.
    """
    require_full("minrl.sweep")
    from minrl.api.sweeping import SweepRequest  # only here, because it takes a second

    folder, uri = runs_folder(runs_dir), tracking_address(tracking_uri)
    with as_file(spec) as (file, path):
        request = SweepRequest(
            file=file,
            runs_dir=folder,
            tracking_uri=uri,
            offline=offline,
            add_seeds=None if add_seeds is None else as_text(add_seeds),
            confirm=None if confirm is None else as_text(confirm),
            until_decided=None if until_decided is None else as_text(until_decided),
            max_seeds=_at_least(2, max_seeds, "max_seeds"),
            claims=None if claims is None else os.fspath(claims),
            concurrency=_at_least(1, concurrency, "concurrency"),
            address=address,
            storage=storage or os.environ.get("MINRL_STORAGE"),
            rerun_changed=rerun_changed,
            notify=notify or os.environ.get("MINRL_NOTIFY"),
            allow_code=_texts(allow_code),
            allow_command=allow_command or isinstance(spec, Mapping),
            reuse=_texts(reuse),
        )
        name, code = call_in_child("minrl.api.sweeping:run_sweep", request, path=path)
    _check_end(code, name)
    return open_study(folder / name, folder, uri)


def tune(
    spec: PathLike | Mapping[str, Any],
    over: Mapping[str, Iterable[float | str]] | None = None,
    seeds: Numbers = "1000-1001",
    *,
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    offline: bool = False,
    concurrency: int | None = None,
    address: str | None = None,
    allow_code: str | Sequence[str] = (),
    allow_command: bool = False,
    reuse: PathLike | Sequence[PathLike] = (),
) -> Tuning:
    """Finds the best settings for each variant, like `minrl tune`. Call it again to resume.

    over: values of settings, such as ``{"optim.lr": [1e-4, 3e-4]}``; by default three learning rates.
    seeds: for the search; the sweep must not have them. The other arguments and the errors are as in `sweep`.
    """
    require_full("minrl.tune")
    from minrl.api.sweeping import SweepRequest  # only here, because they take a second
    from minrl.sweeps.studies.tuning.grid import read_over

    folder, uri = runs_folder(runs_dir), tracking_address(tracking_uri)
    listed = {key: each if isinstance(each, list) else [each] for key, each in _plain(over or {}, "over").items()}
    values = read_over([f"{key}={','.join(map(str, each))}" for key, each in listed.items()]) if over else None
    with as_file(spec) as (file, path):
        request = SweepRequest(
            file=file,
            runs_dir=folder,
            tracking_uri=uri,
            offline=offline,
            concurrency=_at_least(1, concurrency, "concurrency"),
            address=address,
            allow_code=_texts(allow_code),
            allow_command=allow_command or isinstance(spec, Mapping),
            reuse=_texts(reuse),
        )
        name, tuned, code = call_in_child("minrl.api.sweeping:run_tuning", request, values, as_text(seeds), path=path)
    _check_end(code, name)
    study = open_study(folder / name, folder, uri)
    if not tuned.is_file() or study.status()["state"].isin(("missing", "running", "interrupted")).any():
        raise TrialError(f"{name} has unfinished trials: call again to resume")
    return Tuning(tuned.absolute(), read_yaml(tuned)["variants"], study)


def train(
    *settings: Settings,
    name: str | None = None,
    runs_dir: PathLike | None = None,
    tracking_uri: str | None = None,
    offline: bool = False,
) -> Trial:
    """Trains one model, like `minrl train`. Call it again to resume.

    settings: each is a text such as ``"algorithm=grpo"``, a list of such texts, or a dict like ``{"seed": 1}``.
    name: of the trial; by default the algorithm. The other arguments and the errors are as in `sweep`.
    """
    require_full("minrl.train")
    overrides = as_overrides(settings)
    options = name, runs_folder(runs_dir), tracking_address(tracking_uri), offline
    path, code = call_in_child("minrl.trainer.trial.single:train_single", overrides, *options, path=_folders(overrides))
    record = TrialRecord(path.absolute())
    status = record.status()
    if code or status is None or not status.state.final or status.state is State.failed:
        raise TrialError(f"the trial in {path} has not finished: see the output above. Call again to resume")
    steps: dict[int, dict[str, float]] = {}
    for line in all_lines(record):
        steps.setdefault(line.step, {}).update(line.metrics)
    metrics = pd.DataFrame.from_dict(steps, orient="index").sort_index().rename_axis("step")
    return Trial(record.path, str(status.state), status.reason, metrics)


def evaluate(
    model: PathLike,
    *settings: Settings,
    data: PathLike | Sequence[PathLike] = (),
    k: int | None = None,
    temperature: float | None = None,
    top_p: float | None = None,
    problems: int | None = None,
    seed: int = 0,
    max_response_length: int | None = None,
    against: PathLike | None = None,
    single_turn: bool = False,
    out: PathLike | None = None,
    allow_code: str | Sequence[str] = (),
    runs_dir: PathLike | None = None,
) -> Evaluation:
    """Measures the accuracy of a trial, a model's folder, or a model on the Hugging Face Hub, like `minrl evaluate`.

    settings: as in `train`. out: a new folder for responses.parquet and summary.json; by default none is kept.
    The other arguments are the options of `minrl evaluate`. Raises `ConfigError` for a mistake.
    """
    require_full("minrl.evaluate")
    overrides = as_overrides(settings)
    with tempfile.TemporaryDirectory(prefix="minrl-") as scratch:
        check_out(folder := Path(scratch, "results") if out is None else output_path(os.fspath(out)))
        call_in_child(
            "minrl.api.evaluating:evaluate_into",
            folder,
            path=_folders(overrides),
            model=os.fspath(model),
            overrides=overrides,
            data=_texts(data),
            against=None if against is None else os.fspath(against),
            k=k,
            problems=problems,
            seed=seed,
            max_response_length=max_response_length,
            runs_dir=runs_folder(runs_dir),
            allow_code=_texts(allow_code),
            temperature=temperature,
            top_p=top_p,
            single_turn=single_turn,
        )
        summary = json.loads((folder / "summary.json").read_text(encoding="utf-8"))
        return Evaluation(summary, pd.read_parquet(folder / "responses.parquet"))


@contextmanager
def as_file(spec: PathLike | Mapping[str, Any]) -> Iterator[tuple[str, list[Path]]]:
    """The sweep file, and the folders of modules that a dict names. A mistake in a dict leaves the file as it was."""
    if not isinstance(spec, Mapping):
        if not isinstance(spec, str | os.PathLike):
            raise ConfigError(
                f"a {type(spec).__name__} is no sweep: give a file, the name of a built-in one, or a dict"
            )
        yield os.fspath(spec), []
        return
    content = _plain(spec, "the sweep")
    name = str(content.get("name"))
    file = local_path(f"{name[:80] if LABEL.fullmatch(name) else 'sweep'}{FROM_PYTHON}", "name")
    text = yaml.safe_dump(_with_lists(content), sort_keys=False, allow_unicode=True, width=10_000)
    path = _folders(text.splitlines())
    before = file.read_bytes() if file.is_file() else None
    write_atomically(file, text)
    try:
        yield str(file), path
    except ConfigError as error:
        file.unlink() if before is None else write_atomically(file, before)
        error.args = (str(error).removeprefix(f"{file}: "),)
        raise


def _with_lists(content: dict[str, Any]) -> dict[str, Any]:
    """For minrl's trainer, settings may be dicts, as in `train`. A sweep file has lists."""
    if "command" in content:
        return content
    found = dict(content)
    if isinstance(given := content.get("overrides"), dict | str):
        found["overrides"] = as_overrides([given])
    if isinstance(variants := content.get("variants"), dict):
        found["variants"] = {
            label: as_overrides([own]) if isinstance(own, dict | str) else own for label, own in variants.items()
        }
    return found


_SETTING = re.compile(
    r"(algorithm|engine|evaluation|model|optim|resources|rollout|scale|seed|task|tracking|trainer)[\w./]*=[^'\"]+"
)


def as_overrides(settings: Iterable[Settings]) -> list[str]:
    """All settings as ``key=value``."""
    found: list[str] = []
    for each in settings:
        plain = _plain(each, "settings")
        if isinstance(plain, dict):
            found += (line for key, value in plain.items() for line in _lines(key, value))
        elif isinstance(plain, list):
            found += map(str, plain)
        else:
            words = str(plain).split()  # as on a command line, if each word is a setting
            found += words if words and all(map(_SETTING.fullmatch, words)) else [str(plain)]
    return found


def _lines(key: str, value: Any) -> list[str]:
    """A section such as ``{"optim": {"lr": 1e-5}}`` has one line for each of its settings."""
    if not (isinstance(value, dict) and _is_section(key)):
        return [f"{key}={_value(value)}"]
    return [line for name, each in value.items() for line in _lines(f"{key}.{name}", each)]


def _is_section(key: str) -> bool:
    return is_dataclass(reduce(lambda it, name: getattr(it, name, None), str(key).split("."), cast(Any, TrialConfig())))


def _value(value: Any) -> str:
    """A value as an override takes it. Text stays text, and needs no quotes if it is a name or a path."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {_value(each)}" for key, each in value.items()) + "}"
    if isinstance(value, list):
        return f"[{', '.join(map(_value, value))}]"
    if isinstance(value, str) and re.fullmatch(r"[A-Za-z_/][\w./:-]*", value) and scalar(value) == value:
        return value
    return as_override("", value).removeprefix("=")


def _plain(value: Any, where: str) -> Any:
    """What YAML can hold: lists for ranges and arrays, text for paths, and Python's numbers for NumPy's."""
    if isinstance(value, Mapping):
        return {_plain(key, where): _plain(each, f"{where}: {key}") for key, each in value.items()}
    if isinstance(value, str | os.PathLike):
        return str(os.fspath(value))
    value = value.tolist() if hasattr(value, "tolist") and not isinstance(value, type) else value
    if value is None or isinstance(value, bool | int | float):
        return value
    if isinstance(value, Iterable) and not isinstance(value, bytes | set | frozenset):
        return [_plain(each, where) for each in value]
    if callable(value):
        raise ConfigError(f"{where} is a function or class: trials run in other processes, so write 'module:name'")
    raise ConfigError(f"{where} is a {type(value).__name__}: write a text, a number, a list or a dict")


def _folders(lines: Iterable[str]) -> list[Path]:
    """The folders of custom code that these settings name and the caller can import, such as that of its script."""
    keys = "|".join(map(re.escape, NAME_CODE))
    found = []
    values = re.findall(rf"(?:{keys})\b((?:\W+[\w./~-]+:\w+)+)", "\n".join(lines))
    for module in re.findall(r"([\w./~-]+):\w", " ".join(values)):
        if module == "__main__":
            raise ConfigError(f"trials run in other processes and cannot import {module}: move the code to a file")
        if is_file_name(module):
            script = Path(sys.path[0] or ".")
            if module_file(module, Path()) is None and module_file(module, script):
                found.append(script)
        elif is_module_name(module) and own_module(module) is None and module_file(module, Path()) is None:
            spec = package_spec(module.partition(".")[0])
            place = spec and next(iter(spec.submodule_search_locations or ()), spec.origin)
            if place and not Path(place).is_relative_to(sys.prefix) and not Path(place).is_relative_to(sys.base_prefix):
                found.append(Path(place).parent)
    return found


def _texts(given: PathLike | Sequence[PathLike]) -> list[str]:
    return [os.fspath(each) for each in ([given] if isinstance(given, str | os.PathLike) else given)]


def _at_least(least: int, number: int | None, name: str) -> int | None:
    if number is not None and number < least:
        raise ConfigError(f"{name}={number} must be at least {least}")
    return number


def _check_end(code: int, name: str) -> None:
    if code:
        what = "has failed trials" if code == 1 else "was stopped"
        raise TrialError(
            f"{name} {what}: see the output above. Call again to resume; open_study({name!r}) has the rest"
        )
