"""Keeps later edits of custom code from a trial or an evaluation that has no submitted copy of it."""

import os
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.trainings import list_trainings
from minrl.core.code_copy import get_active_copy, import_from_copy, normalize_code_path, read_source
from minrl.core.errors import ConfigError
from minrl.trainer.custom_code.dependencies import list_custom_source_files
from minrl.trainer.custom_code.started_scripts import find_started_scripts
from minrl.trainer.custom_code.trial_hashes import has_custom_code


def list_module_files(config: TrialConfig) -> list[Path]:
    """The custom modules of all of a trial's trainings."""
    configs = list_trainings(config)
    return list_both_paths(
        file for custom in filter(has_custom_code, configs) for file in list_custom_source_files(custom)
    )


def list_modules_and_scripts(config: TrialConfig) -> list[Path]:
    """`list_module_files`, and what these may run in other processes."""
    modules = list_module_files(config)
    return list_both_paths([*modules, *find_started_scripts(modules)])


def list_both_paths(files: Iterable[Path]) -> list[Path]:
    """The paths under which a copy has these files. A link also has that of its target."""
    return sorted({Path(path) for file in files for path in (normalize_code_path(file), os.path.realpath(file))})


@contextmanager
def freeze_custom_code(config: TrialConfig) -> Iterator[None]:
    """Adds the present version of the files that the active copy lacks. Modules that are already imported stay."""
    try:
        files = list_modules_and_scripts(config)
    except ConfigError:  # the code that uses the modules reports it, with the setting
        files = []
    missing = {str(file): read_source(file) for file in files if str(file) not in get_active_copy()}
    if not missing:
        yield
        return
    with import_from_copy({**get_active_copy(), **missing}):
        yield
