"""Reports files that the code of a multi-turn task has read, but that are not in the trial's id."""

from __future__ import annotations

import os
from pathlib import Path

from minrl.trainer.config import TrialConfig
from minrl.trainer.custom_code.dependencies import custom_code_parameters, find_custom_module_files, iter_nested_strings
from minrl.trainer.custom_code.file_reads import recorded_reads
from minrl.trainer.custom_code.task_loading import import_task_class
from minrl.trainer.custom_code.tools import find_reply_method, is_multi_turn_task
from minrl.trainer.custom_code.trial_hashes import has_custom_code, list_tool_docstrings

MAX_REPORTED_FILES = 3


def describe_undeclared_files(config: TrialConfig, task: object = None) -> list[str]:
    """A warning for each file that a multi-turn task has read, and that no setting names.

    task: the running trial's. Without it, only reads during imports count, because others may belong to other trials.
    """
    if not recorded_reads or not has_custom_code(config):
        return []
    if task is None:
        is_multi_turn = bool(
            config.task.environment
            or list_tool_docstrings(config.task)
            or find_reply_method(import_task_class(config.task.name))
        )
    else:
        is_multi_turn = is_multi_turn_task(task, config.task)
    if not is_multi_turn:
        return []
    setting = "task.tool_params" if config.task.tools or config.task.environment else "task.params"
    files = _find_undeclared_files(config, only_imports=task is None)
    lines = []
    for path, source in list(files.items())[:MAX_REPORTED_FILES]:
        shown = path.removeprefix(os.getcwd() + os.sep)
        lines.append(
            f"{source} reads {shown}, but a change of that file starts no new trial. Take the path as a parameter, and "
            f"set {setting}.NAME={shown}"
        )
    if len(files) > MAX_REPORTED_FILES:
        lines.append(f"the task reads more files that no setting names: {setting} can also name their folder")
    return lines


def _find_undeclared_files(config: TrialConfig, only_imports: bool) -> dict[str, str]:
    """Each path, with the name of a source file that has read it."""
    sources = {file.resolve() for file in find_custom_module_files(TrialConfig(task=config.task)).values()}
    declared = _list_declared_paths(config)
    files: dict[str, str] = {}
    for source, paths in sorted(recorded_reads.copy().items()):
        # The loop reads a copy, because a tool may still run in another thread.
        if Path(source).resolve() not in sources:
            continue
        for path, is_import in paths.copy().items():
            if only_imports and not is_import:
                continue
            path_and_parents = {os.path.realpath(candidate) for candidate in (Path(path), *Path(path).parents)}
            if declared.isdisjoint(path_and_parents) and os.path.isfile(path):
                files.setdefault(path, os.path.basename(source))
            elif not is_import:
                del paths[path]  # the next trial in this process may name another file
    return files


def _list_declared_paths(config: TrialConfig) -> set[str]:
    """The paths that parameters name, except folders that contain the current one: those are not in the id."""
    texts = [
        text
        for _, text in iter_nested_strings([custom_code_parameters(config), config.task.params], "")
        if "\0" not in text
    ]
    paths = {os.path.realpath(os.path.expanduser(text)) for text in texts}
    return {path for path in paths if not Path.cwd().is_relative_to(path)}
