"""Reports files that the code of a multi-turn task has read, but that are not in the trial's id."""

from __future__ import annotations

import os
from pathlib import Path

from minrl.trainer.config import TrialConfig
from minrl.trainer.custom_code.dependencies import custom_parameters, local_modules, texts_in
from minrl.trainer.custom_code.file_reads import reads
from minrl.trainer.custom_code.task_loading import task_class
from minrl.trainer.custom_code.tools import has_turns, reply_of
from minrl.trainer.custom_code.trial_hashes import has_custom_code, tool_texts

MOST_NAMED = 3


def describe_undeclared_files(config: TrialConfig, task: object = None) -> list[str]:
    """A warning for each file that a multi-turn task has read, and that no setting names.

    task: the running trial's. Without it, only reads during imports count, because others may belong to other trials.
    """
    if not reads or not has_custom_code(config):
        return []
    if task is None:
        is_multi_turn = bool(tool_texts(config.task) or reply_of(task_class(config.task.name)))
    else:
        is_multi_turn = has_turns(task, config.task)
    if not is_multi_turn:
        return []
    setting = "task.tool_params" if config.task.tools else "task.params"
    files = _find_undeclared_files(config, only_imports=task is None)
    lines = []
    for path, source in list(files.items())[:MOST_NAMED]:
        shown = path.removeprefix(os.getcwd() + os.sep)
        lines.append(
            f"{source} reads {shown}, but a change of that file starts no new trial. Take the path as a parameter, and "
            f"set {setting}.NAME={shown}"
        )
    if len(files) > MOST_NAMED:
        lines.append(f"the task reads more files that no setting names: {setting} can also name their folder")
    return lines


def _find_undeclared_files(config: TrialConfig, only_imports: bool) -> dict[str, str]:
    """Each path, with the name of a source file that has read it."""
    sources = {file.resolve() for file in local_modules(TrialConfig(task=config.task)).values()}
    declared = _list_declared_paths(config)
    files: dict[str, str] = {}
    for source, paths in sorted(reads.copy().items()):  # copies, because a tool may still run in another thread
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
    texts = [text for _, text in texts_in([custom_parameters(config), config.task.params], "") if "\0" not in text]
    paths = {os.path.realpath(os.path.expanduser(text)) for text in texts}
    return {path for path in paths if not Path.cwd().is_relative_to(path)}
