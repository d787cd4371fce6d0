"""Copies the user's files that a sweep needs on a cluster into the folder of its job."""

import itertools
import os
import re
import shutil
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from minrl.core.code_copy import normalize_code_path
from minrl.core.errors import ConfigError
from minrl.core.files import is_module_name
from minrl.core.notes import print_note_once
from minrl.core.package import OWN
from minrl.core.terminal import escape_unprintable
from minrl.core.values import join_truncated
from minrl.records.copy_rules import find_private_files, find_secret_files
from minrl.sweeps.file.spec import SweepSpec
from minrl.trainer.custom_code.dependencies import find_module_dependencies
from minrl.trainer.custom_code.loading import find_module_file, is_python_file_name
from minrl.trainer.custom_code.permission import check_algorithm_code_allowed
from minrl.trainer.custom_code.trial_hashes import is_site_packages_or_stdlib
from minrl.trainer.recording.project_files import is_code

MAX_LISTED = 4
MAX_DATA_BYTES = 10 * 2**20  # of a file that a sweep names; Ray limits the size of a job's folder


def copy_sweep_files(spec: SweepSpec, file: Path, options: Sequence[str], target: Path) -> list[str]:
    """Copies the sweep file, its code, and their public neighbours. Returns the names of the private files sent.

    options: those for `minrl sweep`, whose settings may name code, too.
    """
    root = file.parent.resolve()
    needed = set(_find_needed_files(spec, options))
    inside = {path for path in needed if path.is_relative_to(root)}
    neighbours = set(_list_neighbours(root, inside))
    used = _find_used_files(inside, neighbours)
    withheld = _select_withheld(neighbours - used - {root / file.name}, used, root, file)
    files = {root / file.name, *inside, *(neighbours - withheld)}
    for source in files:
        copy = target / source.relative_to(root)
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(source, copy)
    sent = {path.resolve() for path in files}
    outside = [path for path in needed if path.resolve() not in sent and not _is_installed(path)]
    _print_file_note("not sent, because outside the folder of the sweep file, so the nodes must have them", outside)
    _print_file_note("not sent, because private, hidden or ignored by git, and the sweep does not name them", withheld)
    return sorted(os.path.relpath(path, root) for path in find_private_files(files, root))


def _find_used_files(needed: Collection[Path], neighbours: Collection[Path]) -> set[Path]:
    """`needed`, and the neighbours that their code imports or names, as a shell script names a Python file."""
    used, pending = set(needed), list(needed)
    while pending:
        path = pending.pop()
        if not is_code(path):
            continue
        named = set(re.findall(r"[\w.-]+", path.read_text(errors="replace")))
        imported: set[str] = set()
        if path.suffix == ".py":
            with suppress(ConfigError):  # the job reports a syntax error
                imported.update(map(normalize_code_path, find_module_dependencies(path.name, path).values()))
        found = {other for other in neighbours if other.name in named or normalize_code_path(other) in imported} - used
        used |= found
        pending += found
    return used


def _select_withheld(neighbours: Collection[Path], needed: Collection[Path], root: Path, sweep_file: Path) -> set[Path]:
    """The hidden and the private neighbours.

    After ``umask 077``, all files are private. A package that the trials import then still needs its other files.
    """
    private, secret = find_private_files(neighbours, root), find_secret_files(neighbours, sweep_file)
    needed_folders = {path.relative_to(root).parts[0] for path in needed}

    def is_withheld(path: Path) -> bool:
        parts = path.relative_to(root).parts
        restricted = secret if parts[0] in needed_folders else private
        return normalize_code_path(path) in restricted or any(part.startswith(".") for part in parts)

    return set(filter(is_withheld, neighbours))


def _find_needed_files(spec: SweepSpec, options: Sequence[str]) -> Iterator[Path]:
    """The code, and the small data that the file names. Other data and the models may be only on the cluster."""
    settings = [option for option in options if "=" in option and not option.startswith("-")]
    allowed = [value for option, value in itertools.pairwise(options) if option == "--allow-code"]
    too_large = set()
    for variant in spec.variants:
        part = replace(spec.keep_variants([variant]), allowed_code=tuple(allowed))
        try:
            for config in spec.trainer.iter_unchecked_configs(part, settings):
                check_algorithm_code_allowed(config, allowed, spec.folder)
                files = spec.trainer.find_inputs(config, variant)
                yield from files.list_copied_files()
                for path, is_required in files.find_project_data().items():
                    if is_required or path.stat().st_size <= MAX_DATA_BYTES:
                        yield Path(normalize_code_path(path))
                    else:
                        too_large.add(path)
        except ConfigError:  # it may need a package that only the cluster has, and the job reports any mistake
            yield from _find_modules_by_name(spec)
    _print_file_note("not sent, because too large, so name them by their paths on the nodes", too_large)


def _find_modules_by_name(spec: SweepSpec) -> Iterator[Path]:
    """The modules that the file names, with their imports. It runs none of them."""
    for name in {code_name.partition(":")[0] for code_name in spec.code_names}:
        if (is_python_file_name(name) or is_module_name(name)) and (file := find_module_file(name, spec.folder)):
            yield from map(Path, map(normalize_code_path, find_module_dependencies(name, file).values()))


def _list_neighbours(root: Path, needed: Collection[Path]) -> Iterator[Path]:
    """What code may load without naming it: modules, packages and YAML files in `root`, and modules next to code."""
    for path in root.iterdir():
        if path.suffix in {".py", ".yaml"} and path.is_file():
            yield path
        elif (path / "__init__.py").is_file():
            for folder, _, names in os.walk(path, followlinks=True):
                if Path(folder).name != "__pycache__":
                    yield from filter(Path.is_file, (Path(folder, name) for name in names))
    for folder_with_code in {path.parent for path in needed if path.suffix == ".py"} - {root}:
        yield from filter(Path.is_file, folder_with_code.rglob("*.py"))


def _is_installed(file: Path) -> bool:
    is_minrl = any(file.is_relative_to(package.resolve()) for package in OWN.iterdir())
    return is_minrl or any(map(is_site_packages_or_stdlib, file.parents))


def _print_file_note(text: str, files: Collection[Path]) -> None:
    if files:
        names = join_truncated(sorted(map(os.path.relpath, files)), MAX_LISTED, ", ")
        print_note_once(f"{text}: {escape_unprintable(names)}")
