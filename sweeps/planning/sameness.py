"""The rule for when a stored trial is the same as a planned one: `find_differences`.

Before it, `recorded_settings` gives the planned trial the sweep's defaults, and `history` reads the stored ones. After
it, `matching` chooses among the same trials by their steps and `final_settings`, and rejects those that cannot
continue.

Settings that are marked `OPERATIONAL` do not count, so a trial can resume after a change of these. The exceptions are
those that its code reads, and `trainer.steps` if earlier steps depend on it. A lost record starts no training. It also
proves nothing, so such a trial is not reused by another sweep.
"""

import ast
import os
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import nullcontext, suppress
from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.schema import custom_function_names
from minrl.core.code_copy import CodeCopy, read_source
from minrl.core.errors import ConfigError
from minrl.core.masking import mask_secrets
from minrl.core.values import format_scalar
from minrl.records.file_changes import FileChanges
from minrl.records.origin import read_origin
from minrl.records.submissions import load_code, read_submissions
from minrl.sweeps.planning.code import use_kept_code
from minrl.sweeps.planning.edits import ProjectEdits
from minrl.sweeps.planning.history import StoredTrial
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.trainers.inputs import LABEL_INPUT
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.custom_code.loading import list_reward_and_tool_names
from minrl.trainer.custom_code.task_loading import modules_named_in_task_params
from minrl.trainer.custom_code.trial_hashes import list_tool_docstrings
from minrl.trainer.custom_code.unused_functions import differs_only_in_unused_functions, list_names_in_settings
from minrl.trainer.recording.input_hashes import MODULE_PREFIX, TOOLS_INPUT
from minrl.trainer.recording.recipes import Recipe, diff_inputs, diff_settings


class TrialComparer:
    """Compares planned trials with those in one sweep's folder.

    project: the folder of the sweep file. stored: all trials of the sweep.
    """

    def __init__(self, sweep_dir: Path, project: Path, edits: ProjectEdits, stored: Iterable[StoredTrial] = ()) -> None:
        self._sweep_dir, self._project, self._edits = sweep_dir, project, edits
        self._file_changes = FileChanges(sweep_dir)
        self._same_code: dict[tuple[str, str], bool] = {}
        self._planned_ids: dict[tuple[str, ...], set[str]] = defaultdict(set)
        for trial in stored:
            if trial.is_planned:
                self._planned_ids[_name_method(trial.identity.variant, trial.config)].add(trial.identity.trial_id)

    def find_differences(self, stored: StoredTrial, trial: PlannedTrial) -> list[str]:
        """The settings and inputs because of which `stored` is not `trial`. Empty if it is.

        All settings count but the `OPERATIONAL` ones (`SettingRules.harmless`). Data, models and code count if their
        content has changed. The exceptions: the trial writes the file, a submission has kept the trial with this
        content, the edit is of functions that the trial cannot call, or the user accepts it.
        """
        recipe = read_stored_recipe(stored)
        if settings := diff_settings(recipe, trial.recipe):
            return list(settings)
        if recipe.inputs.get(LABEL_INPUT) != trial.inputs.get(LABEL_INPUT):
            return [LABEL_INPUT]
        changed = self._list_changed_inputs(stored, recipe, trial)
        changed = [label for label in changed if not _was_kept_with(label, stored, trial)]
        if any(label.startswith(MODULE_PREFIX) for label in changed) and self._calls_same_code(stored, trial):
            changed = [label for label in changed if not label.startswith(MODULE_PREFIX)]
        if changed and self._edits.accepts_edits(stored.folder, trial, self._find_relatives(stored, trial)):
            return []
        return changed

    def _find_relatives(self, stored: StoredTrial, trial: PlannedTrial) -> set[str] | None:
        """The ids of the trials whose accepted edits also hold for `stored`: its own, and those of its variant.

        So an edit that was accepted for one variant brings back no trial of another, which it may have corrected.
        None if a submission has already kept the trial with these inputs.
        """
        if stored.submitted_inputs == trial.inputs:
            return None
        methods = (_name_method(variant, trial.config) for variant in (stored.identity.variant, trial.identity.variant))
        return {stored.identity.trial_id}.union(*(self._planned_ids[method] for method in methods))

    def _list_changed_inputs(self, stored: StoredTrial, recipe: Recipe, trial: PlannedTrial) -> list[str]:
        """Those whose content is not the one that the trial began with, except for its outputs."""
        with use_kept_code(trial) if recipe.inputs != trial.inputs else nullcontext():
            changed = trial.files.list_changed(recipe, trial.recipe, stored.environment, self._file_changes)
        if TOOLS_INPUT in trial.inputs.keys() - recipe.inputs.keys() and self._has_edited_tools(stored, trial):
            changed.append(TOOLS_INPUT)
        return changed

    def _calls_same_code(self, stored: StoredTrial, trial: PlannedTrial) -> bool:
        """Whether the code differs from the trial's submitted copy only in functions that it cannot call."""
        if stored.submission is None:
            return False
        key = repr(stored.submission.trials[stored.folder.name].code), trial.identity.point
        if key not in self._same_code:
            submitted = self._load_submitted_code(stored)
            with use_kept_code(trial):
                present = {str(file): read_source(file) for file in trial.files.list_copied_files()}
                is_chosen_elsewhere = modules_named_in_task_params(trial.config.task)  # by another package
            names = list_names_in_settings(trial.recipe.settings)
            self._same_code[key] = not is_chosen_elsewhere and differs_only_in_unused_functions(
                submitted, present, names
            )
        return self._same_code[key]

    def _has_edited_tools(self, stored: StoredTrial, trial: PlannedTrial) -> bool:
        """For a trial that has not recorded the descriptions of its tools. Its submitted copy has them."""
        submitted = self._load_submitted_code(stored)
        if not submitted or submitted == trial.code:
            return False
        with use_kept_code(trial):
            descriptions = set(list_tool_docstrings(trial.config.task))
        return not descriptions & set(_iter_docstrings(trial.code)) <= set(_iter_docstrings(submitted))

    def _load_submitted_code(self, stored: StoredTrial) -> CodeCopy:
        """Empty if there is no intact copy."""
        if stored.submission is not None:
            with suppress(ConfigError):
                return load_code(self._sweep_dir, stored.submission.trials[stored.folder.name].code, self._project)
        return {}


def list_reuse_obstacles(recipe: Recipe, trial: PlannedTrial) -> list[str]:
    """Why a finished trial of another sweep or archive cannot stand for `trial`. Each text completes "it has".

    This is stricter than within a sweep. It must have recorded all inputs, and have the same length and evaluations.
    """
    measuring = {key for key in trial.rules.harmless if key == "trainer.steps" or key.startswith("evaluation.")}
    trial = replace(trial, rules=trial.rules._replace(harmless=trial.rules.harmless - measuring))
    if settings := diff_settings(recipe, trial.recipe):
        return [
            f"{key}={_format_masked(old, key)} instead of {_format_masked(new, key)}"
            for key, (old, new) in settings.items()
        ]
    if changed := diff_inputs(recipe, trial.recipe):
        return [f"another version of {label}" for label in changed]
    return [f"no record of {label}" for label, digest in trial.inputs.items() if digest not in recipe.inputs.values()]


def has_run_in_other_folder(stored: Path, trial: PlannedTrial) -> bool:
    """Whether a trial of another sweep may have read that sweep's own files, which have the same names here."""
    origin = read_origin(stored)
    reads_files = trial.files.describe_commands() is not None or (origin and not origin.files.keys() <= origin.named)
    if not reads_files or not (submissions := read_submissions(stored.parent, limit=1)):
        return False
    folders = submissions[0].folder, os.path.join(submissions[0].folder, submissions[0].beside or "")
    return os.path.realpath(trial.files.folder) not in map(os.path.realpath, folders)


def _name_method(variant: str, config: TrialConfig) -> tuple[str, ...]:
    """A variant with its custom functions, which an axis may vary."""
    graders = (name for _, name in list_reward_and_tool_names(config.task))
    return variant, *custom_function_names(config).values(), *graders


def _format_masked(value: object, key: str) -> str:
    return format_scalar(mask_secrets(value, key))


def read_stored_recipe(stored: StoredTrial) -> Recipe:
    """What the trial has recorded. Without a record, it has the inputs of its submission."""
    files = get_trial_trainer(stored.config).find_inputs(stored.config, stored.identity.variant)
    recipe = files.read_recipe(stored.environment)
    inputs = {**(recipe.inputs if stored.environment else stored.submitted_inputs), **files.describe_label()}
    return replace(recipe, inputs=inputs, former={**recipe.former, **stored.former})


def _was_kept_with(label: str, stored: StoredTrial, trial: PlannedTrial) -> bool:
    """Whether the input has the content with which a submission last kept the trial, and the trial has used that."""
    is_submitted = stored.submitted_inputs.get(label, ...) == trial.inputs.get(label)
    return is_submitted and not trial.files.may_have_read_later_edit(label, stored.folder, stored.environment)


def _iter_docstrings(code: CodeCopy) -> Iterator[str | None]:
    for text in code.values():
        for node in ast.walk(ast.parse(text)):
            if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
                yield ast.get_docstring(node)
