"""Turns an archive of `minrl export` into a project that continues its study: a sweep file, the code and the archive.

Nothing here imports the code. But a sweep file may run the code next to it, so unpacking needs the user's consent.
"""

import shlex
import sys
from collections.abc import Collection, Iterator, Mapping
from pathlib import Path, PurePosixPath
from typing import Any

import typer

from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import read_archive, read_trial_code
from minrl.analysis.runs.source import parse_archive_source
from minrl.core.errors import ConfigError
from minrl.core.masking import MASK
from minrl.core.outputs import write_new_folder
from minrl.core.terminal import escape_unprintable, open_console
from minrl.core.values import join_truncated
from minrl.records.plan import EMPTY_PLAN, Plan
from minrl.sweeps.file.spec import SweepSpec, parse_spec
from minrl.sweeps.file.writing import format_sweep_content
from minrl.sweeps.planning.evaluations import read_planned_evaluations
from minrl.sweeps.planning.plan_settings import read_planned_trainer
from minrl.sweeps.planning.restored_file import restore_sweep_content
from minrl.trainer.custom_code.permission import ALLOW_CODE_OPTION
from minrl.trainer.recording.input_hashes import MODULE_PREFIX, TOOLS_INPUT


def write_archive_project(source: str, out: Path | None, allowed: Collection[str] = ()) -> Path:
    """Writes the project of ``ARCHIVE.zip`` or ``ARCHIVE.zip:SWEEP`` to `out`, by default a folder named as the sweep.

    allowed: the modules and packages of the archive that may run. A terminal asks about the others.

    Returns the sweep file. Raises `ConfigError` before it writes anything.
    """
    archive, name = parse_archive_source(source)
    assert archive is not None
    runs = _choose_sweep(read_archive(archive, name), source)
    try:
        content, inputs = _build_sweep_content(runs, source), _list_inputs(runs.plan or EMPTY_PLAN)
    except (AttributeError, KeyError, TypeError) as error:
        raise ConfigError(f"{source} is damaged: its plan is incomplete; get the archive again") from error
    spec = parse_spec(content, source)
    code = _collect_code(archive, runs, spec)
    if not code and any(label.startswith(MODULE_PREFIX) for label in inputs):
        raise ConfigError(f"{source} lacks the code of its trials: ask for an archive from `minrl export --code`")
    _require_consent(source, code, allowed)
    file = (out or Path(spec.name)) / f"{spec.name}.yaml"
    text = format_sweep_content(content, f"The study {spec.name}, from {escape_unprintable(archive.name)}.")
    write_new_folder(file.parent, {**code, file.name: text.encode(), archive.name: archive})
    lines = [f"wrote {file.parent}: {join_truncated([file.name, archive.name, *code], 6)}"]
    lines += _describe_missing_parts(inputs, code, text)
    lines += ["", "next:", f"  cd {shlex.quote(str(file.parent))}"]
    lines.append(f"  minrl sweep {file.name} --reuse {shlex.quote(archive.name)}    # trains only what you add")
    open_console().print(escape_unprintable("\n".join(lines), but="\n"), soft_wrap=True, markup=False)
    return file


def _choose_sweep(sweeps: list[Runs], source: str) -> Runs:
    if len(sweeps) != 1:
        names = join_truncated([runs.sweep for runs in sweeps], 6)
        raise ConfigError(f"{source} has {len(sweeps)} sweeps ({names}): choose one, as in {source}:SWEEP")
    return sweeps[0]


def _build_sweep_content(runs: Runs, source: str) -> dict[str, Any]:
    plan = runs.plan
    if not plan or not plan.get("variants"):
        raise ConfigError(f"{source} has no plan of a sweep, so it cannot be continued")
    read_planned_trainer(plan).require_settings(source, "a new sweep file", "continue it with its own file and --reuse")
    return restore_sweep_content(plan)


def _list_inputs(plan: Plan) -> list[str]:
    """The labels of the code and data that the trials and their evaluations have read."""
    of_trials = plan.get("settings", {}).get("inputs", {}).values()
    of_evaluations = [named.inputs for named in read_planned_evaluations(plan).values()]
    return sorted({str(label) for inputs in [*of_trials, *of_evaluations] for label in inputs} - {TOOLS_INPUT})


def _collect_code(archive: Path, runs: Runs, spec: SweepSpec) -> dict[str, bytes]:
    """The code by its path in the project. Of a file with several versions, that of the newest training."""
    trial_ids, times = runs.read_column("trial_id"), runs.read_column("started")
    started = {str(trial_id)[:8]: time for trial_id, time in zip(trial_ids, times, strict=True)}
    by_trial = read_trial_code(archive, runs.sweep)
    trials = sorted(
        (key for key in by_trial if key[0][-8:] in started), key=lambda key: (not key[1], started[key[0][-8:]])
    )
    named = [path for name in spec.code_names for path in _list_module_paths(name.partition(":")[0])]
    code: dict[str, bytes] = {}
    for files in (by_trial[key] for key in trials):
        root = _find_common_folder(files, named)
        code |= {(root / path).as_posix(): content for path, content in files.items()}
    return dict(sorted(code.items()))


def _list_module_paths(module: str) -> list[PurePosixPath]:
    """The files that may hold a module. None if it is outside the project."""
    stem = module.replace(".", "/")
    paths = map(PurePosixPath, [module] if module.endswith(".py") else [f"{stem}.py", f"{stem}/__init__.py"])
    return [path for path in paths if not path.is_absolute() and ".." not in path.parts]


def _find_common_folder(files: Collection[str], named: Collection[PurePosixPath]) -> PurePosixPath:
    """A trial's copy leaves out the folder that all its files share. The modules that the sweep names still show it."""
    folders = (folder for path in named for folder in path.parents if path.relative_to(folder).as_posix() in files)
    return min(folders, key=lambda folder: len(folder.parts), default=PurePosixPath())


def _require_consent(source: str, code: Collection[str], allowed: Collection[str]) -> None:
    packages = {PurePosixPath(path).parts[0].removesuffix(".py") for path in code}
    unapproved = sorted(packages - {name.removesuffix(".py") for name in allowed})
    if not unapproved:
        return
    fact = escape_unprintable(f"{source} has code that its sweep would run ({', '.join(code)})")
    if not (sys.stdin.isatty() and sys.stderr.isatty()):
        options = escape_unprintable(" ".join(f"{ALLOW_CODE_OPTION} {shlex.quote(name)}" for name in unapproved))
        raise ConfigError(f"{fact}: if you trust it, add {options}")
    if not typer.confirm(f"{fact}. Do you trust it?", err=True):
        raise ConfigError("nothing was written")


def _describe_missing_parts(inputs: Collection[str], code: Mapping[str, bytes], sweep_text: str) -> Iterator[str]:
    def is_included(label: str) -> bool:
        paths = _list_module_paths(label.removeprefix(MODULE_PREFIX)) if label.startswith(MODULE_PREFIX) else ()
        return any(path.as_posix() in code for path in paths)

    if missing := [label for label in inputs if not is_included(label)]:
        yield f"not in the archive, so you must provide them: {join_truncated(missing, 6)}"
    if MASK in sweep_text or any(MASK.encode() in content for content in code.values()):
        yield f"secrets were removed: put yours in the place of {MASK}"
