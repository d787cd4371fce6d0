"""Finds out what a trial runs with, and keeps its origin.json up to date."""

import os
import sys
from collections.abc import Mapping
from dataclasses import replace
from functools import cache, partial
from pathlib import Path

from minrl.config import ModelConfig, TrialConfig
from minrl.config.choices import EngineBackend
from minrl.config.compose import flatten_config
from minrl.config.hub import find_cached_model_commit
from minrl.config.machine import find_local_model_folder
from minrl.config.sampler_traits import SAMPLER_TRAITS
from minrl.core.file_versions import (
    CODE_SUFFIXES,
    VERSION_DIGITS,
    read_file_stamp,
    read_file_version,
)
from minrl.core.gpus import read_visible_gpus
from minrl.records.copy_rules import find_guessable_files
from minrl.records.directory import TrialRecord
from minrl.records.origin import (
    ORIGIN_FORMAT,
    SWEEP_FOLDER,
    UNKNOWN_VERSION,
    Origin,
    Output,
    hash_entry_names,
    read_origin,
    start_histories,
    write_origin,
)
from minrl.records.origin_differences import GPU_TYPE
from minrl.records.repository import list_tracked_files, read_repository_commit
from minrl.trainer.custom_code.dependencies import list_custom_source_files, list_parameter_files
from minrl.trainer.custom_code.file_reads import (
    FileRead,
    is_written_by_custom_code,
    list_imported_names,
    list_listed_folders,
    list_loaded_files,
    list_outputs,
)
from minrl.trainer.custom_code.loading import get_code_search_folder
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.recording.content_hashes import pretrained_model_hash
from minrl.trainer.recording.data_versions import hash_datasets
from minrl.trainer.recording.environment import find_package_version, list_gpu_names
from minrl.trainer.recording.packages import Environments
from minrl.trainer.recording.project_files import (
    ProjectLinks,
    find_project_root,
    name_project_file,
)
from minrl.trainer.recording.variables import Variables

MAX_VERSIONS = 3  # of one file in a trial. A file that changes more often is probably written by a subprocess
_COMMON_LIBRARIES = ("torch", "transformers", "peft", "flash-attn", "math-verify", "reasoning-gym", "verifiers")
_SAMPLERS = tuple(name for traits in SAMPLER_TRAITS.values() for name in traits.libraries)
_DEEPSPEED, _OTHER_TRAINERS = ("deepspeed",), ("trl", "verl", "openrlhf", "sglang")
LIBRARIES = (*_COMMON_LIBRARIES, *_SAMPLERS, *_DEEPSPEED, *_OTHER_TRAINERS)


def get_code_folder() -> Path:
    """The folder in which custom modules are searched first."""
    return get_code_search_folder() or Path.cwd()


def describe_setup_versions(config: TrialConfig, root: Path) -> dict[str, str]:
    """The versions of the libraries, data and given models with which minrl's trainer would start here."""
    packages = [
        *_COMMON_LIBRARIES,
        *config.rollout.traits.libraries,
        *(_DEEPSPEED if config.engine.backend is EngineBackend.deepspeed else ()),
    ]
    versions = {package: find_package_version(package) for package in packages}
    for path, digest in hash_datasets(config).items():
        versions[name_project_file(path, root)] = digest[:VERSION_DIGITS]
    for model in filter(None, (config.model.path, *config.model.other_paths.values())):
        if (folder := find_local_model_folder(model)) is not None:
            versions[name_project_file(folder, root)] = pretrained_model_hash(ModelConfig(model))
        else:
            versions[model] = find_cached_model_commit(model)
    return {name: version for name, version in versions.items() if version is not None}


class OriginRecorder:
    """Records the origin of a trial of minrl's trainer. Create it once the task and the base model are loaded.

    step: the number of steps that are done. A new evaluation of a finished trial passes its last step.
    """

    def __init__(self, record: TrialRecord, config: TrialConfig, step: int) -> None:
        self._record, self._has_custom_code = record, has_custom_code(config)
        self._root = find_project_root(get_code_folder())
        self._config, self._variables = config, Variables(self._root, get_code_folder())
        self._name_file = cache(partial(name_project_file, root=self._root))
        self._names: dict[str, str] = {}
        self._described: set[tuple[str, str]] = set()  # the names and versions that `_describe_new_files` has had
        self._links = ProjectLinks(self._root) if self._has_custom_code else None
        self._environments = Environments(self._root)
        # Compiled code may read or write the files in parameters, which no event shows.
        paths = map(os.path.abspath, list_parameter_files(config) if self._has_custom_code else ())
        self._declared = {
            path: FileRead(version, read_file_stamp(path), is_database=True)
            for path in paths
            if (version := read_file_version(path)) is not None
        }
        setup = describe_setup_versions(config, self._root) | describe_gpu(config)
        environment = record.environment()
        if "base_weights" in environment:
            setup[f"the weights of base model {environment.get('base_id', '')[:8]}"] = environment["base_weights"]
        self._libraries = setup.keys()
        sources = list_custom_source_files(config) if self._has_custom_code else ()
        named = frozenset(name_project_file(path, self._root) for path in (*sources, *self._declared))
        started = Origin(
            setup=start_histories(setup), commits=list_commits(self._root), named=named, format=ORIGIN_FORMAT
        )
        self.origin = (read_origin(record.path) or Origin()).rewind(step).extend(step, started)
        write_origin(record, self.origin)

    def add_loaded_files(self, step: int) -> None:
        """Adds what custom code has loaded since `step` steps were done."""
        if self._links is None:
            return
        versions, changed, gone = {}, dict[str, str](), set()
        files = list_loaded_files()
        for path, read in (self._declared | files).items():
            name = self._names[path] = self._name_file(path)
            stamp = read_file_stamp(path)
            is_temporary = stamp is None and not path.endswith(".py") and not self.origin.files.get(name)
            if is_temporary or is_written_by_custom_code(path):
                gone.add(name)
            elif len(self.origin.files.get(name, ())) >= MAX_VERSIONS and not path.endswith(".py"):
                changed[name] = UNKNOWN_VERSION
            else:
                versions[name] = read.version
                changed |= {name: UNKNOWN_VERSION} if read.is_database and stamp != read.stamp else {}
        gone |= {name for path, name in self._names.items() if is_written_by_custom_code(path)}
        imported = self._environments.find_packages(list_imported_names(files), ())
        packages = {name: sites for name, sites in imported.items() if name not in self._libraries}
        setup = start_histories(self._environments.read_versions(packages))
        versions = self._links.add_aliases({name: versions[name] for name in versions.keys() - changed}) | versions
        loaded = Origin(
            start_histories(versions), setup, possible_outputs=frozenset(changed), changed=changed, packages=packages
        )
        origin = self.origin.extend(step, loaded).extend(step, self._describe_listed_folders())
        origin = replace(origin, files={name: history for name, history in origin.files.items() if name not in gone})
        paths = {name: path for path, name in self._names.items() if name in origin.files and name in versions}
        if new := {name: path for name, path in paths.items() if (name, versions[name]) not in self._described}:
            self._described.update((name, versions[name]) for name in new)
            origin = origin.extend(step, self._describe_new_files(origin, new))
        origin = origin.extend(step, self._describe_outputs())
        if origin != self.origin:
            self.origin = origin
            write_origin(self._record, origin)

    def _describe_listed_folders(self) -> Origin:
        """Shows which files were new to the trial, apart from its own outputs. Temporary folders are left out."""
        listings = {path: names for path, names in list_listed_folders().items() if os.path.isdir(path)}
        prefixes = tuple(path + os.sep for path in listings)
        outputs = (path for path in list_outputs() if path.startswith(prefixes) and os.path.exists(path))
        folders = {name_project_file(path, self._root): names for path, names in listings.items()}
        return Origin(
            written={name_project_file(path, self._root): UNKNOWN_VERSION for path in outputs},
            folders={
                name: hash_entry_names(names) for name, names in folders.items() if name not in self.origin.folders
            },
            listed=frozenset(folders),
        )

    def _describe_new_files(self, origin: Origin, paths: Mapping[str, str]) -> Origin:
        """What follows from files that the trial has just loaded, or loaded again. paths: by their names."""
        data = {name: path for name, path in paths.items() if not name.endswith(CODE_SUFFIXES)}
        tracked = list_tracked_files(self._root) if data else frozenset()
        untracked = frozenset(data.keys() - tracked - origin.setup.keys())
        variables = describe_variables(self._config, origin, self._root, self._variables)
        guessable = set(find_guessable_files(paths.values(), self._root))
        versions = {
            origin.files[name][-1][1] for name in paths.keys() - origin.setup.keys() if paths[name] in guessable
        }
        found = replace(variables, untracked=untracked)
        return found.with_private(versions | self._variables.private)

    def _describe_outputs(self) -> Origin:
        """Those that the record lacks. Temporary files are left out."""
        outputs = {
            path: is_new
            for path, is_new in list_outputs().items()
            if self._name_file(path) not in self.origin.outputs and os.path.isfile(path)
        }
        sweep_dir = os.path.join(os.path.abspath(self._record.path.parent), "")
        kinds = {path: Output.created if is_new else Output.changed for path, is_new in outputs.items()}
        return Origin(outputs={self._name_file(path): kinds[path] for path in kinds if not path.startswith(sweep_dir)})


def name_sweep_folder(folder: Path, root: Path) -> str:
    """The version of `SWEEP_FOLDER`."""
    return os.path.relpath(os.path.realpath(folder), root)


def describe_variables(config: TrialConfig, origin: Origin, root: Path, variables: Variables) -> Origin:
    """The variables for minrl's trainer, if its code has loaded the files of `origin`.

    The sweep's folder counts only if that code reads further files, which may be others in another folder.
    """
    versions, sources = variables.describe_code(origin.files, flatten_config(config).values())
    if not origin.files.keys() <= origin.named:
        versions[SWEEP_FOLDER] = name_sweep_folder(get_code_folder(), root)
    return Origin(variables=start_histories(versions), told=sources)


def list_commits(root: Path) -> tuple[str, ...]:
    commit = read_repository_commit(root) if (root / ".git").exists() else None
    return () if commit is None else (commit,)


def describe_gpu(config: TrialConfig, may_start_cuda: bool = True) -> dict[str, str]:
    if not config.resources.gpus:
        return {}
    names = list_gpu_names() if "torch" in sys.modules and may_start_cuda else _query_visible_gpus()
    return {GPU_TYPE: " and ".join(sorted(set(names)))} if names else {}


def _query_visible_gpus() -> list[str]:
    """The names of this process's GPUs, without starting CUDA."""
    return [gpu.name for gpu in read_visible_gpus().values() if gpu]
