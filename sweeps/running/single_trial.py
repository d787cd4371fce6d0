"""Steps 1 and 2 of `submit` for `minrl train`, whose submission has one trial, and no file.

All such trials share one folder, which has no plan, because none of them retires another. So the trials with the
same name and seed stand for the history: each has recorded the words that it was started with. `match_sweep` then
decides as for any sweep. Trials with other names are not reused, so that ``--name`` gives a new one.
"""

import glob
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.compose import compose, flatten_config, override_key
from minrl.config.schema import START_FROM_KEY, TRUNKS_KEY
from minrl.config.trunks import embed_trunk_configs, list_trunks_recursively
from minrl.config.unused_settings import UNUSED_BY_TRAIN, find_unused_settings, warn_unused_overrides
from minrl.core.errors import ConfigError
from minrl.core.files import parse_user_path
from minrl.core.keys import SINGLE
from minrl.core.values import join_truncated
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.records.origin import read_origin
from minrl.records.repair import read_status_despite_loss
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.grid.overrides import format_override
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.planning.edits import KeptTrial, ProjectEdits
from minrl.sweeps.planning.evaluation_edits import name_evaluation
from minrl.sweeps.planning.history import StoredTrial, SweepHistory, read_stored_trial
from minrl.sweeps.planning.present_project import Scope
from minrl.sweeps.planning.sameness import read_stored_recipe
from minrl.sweeps.planning.trials import PlannedTrial, with_recipe
from minrl.sweeps.running.planned_sweep import PlannedSweep, match_sweep
from minrl.trainer.custom_code.dependencies import list_custom_source_files
from minrl.trainer.custom_code.permission import check_algorithm_code_allowed, check_task_code_allowed
from minrl.trainer.custom_code.trial_hashes import has_custom_code
from minrl.trainer.evaluation.named import FINAL_SETTINGS
from minrl.trainer.recording.origin_recorder import get_code_folder
from minrl.trainer.recording.project_files import find_project_root, name_project_file
from minrl.trainer.recording.recipes import build_recipe, diff_settings
from minrl.trainer.recording.recorded_defaults import find_changed_defaults, keep_recorded_defaults
from minrl.trainer.recording.resuming import diff_configs
from minrl.trainer.trial.preflight import make_local_preflight_checks

ID_DIGITS = 8  # of the trial's id, at the end of its folder's name


def plan_single_trial(spec: SweepSpec, choices: PlanChoices, sweep_dir: Path) -> PlannedSweep:
    """Raises `ConfigError` if the trial cannot start on this machine, or cannot continue."""
    history = SweepHistory(sweep_dir, plan=None)
    trial = expand_single_trial(spec, choices, sweep_dir.parent)
    earlier = _read_namesakes(trial, sweep_dir)
    trial = _keep_recorded_defaults(trial, spec.variants[trial.identity.variant], earlier)
    edits = ProjectEdits(history, spec.folder, accept=())
    edited = {stored.folder: _list_edited_files(stored, trial, edits) for stored in earlier if _is_like(stored, trial)}
    usable = [stored for stored in earlier if not edited.get(stored.folder)]
    # An unfinished one counts as planned, so that it is resumed or rejected, and never left behind.
    unfinished = next((stored for stored in usable if stored.folder in edited and not _has_ended(stored)), None)
    usable = [replace(stored, is_planned=stored is unfinished) for stored in usable]
    earlier_ids = {stored.identity.trial_id for stored in earlier}
    sweep = match_sweep(spec, choices, history, [trial], stored=usable, other_ids=earlier_ids)
    [trial], [row] = sweep.trials, sweep.rows
    if trial.origin is not None and not (row.path / "policy").is_dir():  # the command is there to give a model
        return replace(sweep, trials=[replace(trial, origin=None)])
    if row.is_trained:
        return _name_edited_evaluation(sweep, trial, row.path)
    if not row.path.exists() and (names := next(filter(None, edited.values()), None)):
        note = f"the earlier trial has read another version of {join_truncated(names, 4)}, so this is a new trial"
        return replace(sweep, spec=replace(spec, edit_notes=(note,)))
    return sweep


def expand_single_trial(spec: SweepSpec, choices: PlanChoices, runs_dir: Path) -> PlannedTrial:
    config, [(name, overrides)] = choices.single, spec.variants.items()
    assert config is not None
    warn_unused_overrides(list(overrides), {**UNUSED_BY_TRAIN, **find_unused_settings(config)})
    for check in make_local_preflight_checks(runs_dir):
        check(config)
    return with_recipe(PlannedTrial(TrialIdentity(spec.name, name, config.seed, ""), config, ""), build_recipe(config))


def resolve_named_trunks(config: TrialConfig, runs_dir: Path) -> TrialConfig:
    """Adds the settings of the trunks that `config` names.

    ``NAME@STEP`` names a trial of `minrl train` with the same seed, or the folder of any trial.
    """

    def load_config(name: str) -> TrialConfig:
        matches = (runs_dir / SINGLE).glob(f"{glob.escape(name)}-seed{config.seed}-*") if "/" not in name else ()
        folders = (parse_user_path(name, START_FROM_KEY), *sorted(matches))
        records = [record for record in map(TrialRecord, folders) if record.exists]
        if not records:
            raise ConfigError(f"no trial {name!r} with seed {config.seed} in {runs_dir / SINGLE}: train it first")
        if len(records) > 1:
            raise ConfigError(f"several trials are called {name}: write the folder, as in {records[0].path}@STEP")
        other = records[0].config()
        for trial in (other, *(trunk.config for trunk in list_trunks_recursively(other))):
            check_task_code_allowed(trial.task, (), Path.cwd())
            check_algorithm_code_allowed(trial, (), Path.cwd())
        return other

    return embed_trunk_configs(config, load_config)


def _read_namesakes(trial: PlannedTrial, sweep_dir: Path) -> list[StoredTrial]:
    """The stored trials with this name and seed, newest first. One that cannot be read is repaired if it resumes."""
    folders = sweep_dir.glob(glob.escape(trial.directory[:-ID_DIGITS]) + "?" * ID_DIGITS)
    newest_first = sorted(folders, key=lambda folder: folder.stat().st_mtime_ns, reverse=True)
    return list(filter(None, map(read_stored_trial, newest_first)))


def _is_like(stored: StoredTrial, trial: PlannedTrial) -> bool:
    """Whether they have the same settings, except for harmless ones."""
    return not diff_settings(read_stored_recipe(stored), trial.recipe)


def _has_ended(stored: StoredTrial) -> bool:
    status = read_status_despite_loss(TrialRecord(stored.folder))
    return status is not None and status.state.final


def _keep_recorded_defaults(
    trial: PlannedTrial, overrides: Sequence[str], earlier: Sequence[StoredTrial]
) -> PlannedTrial:
    """The trial with the defaults of an earlier release, if these make it one of the `earlier` ones."""
    if any(_is_like(stored, trial) for stored in earlier):
        return trial
    for stored in earlier:
        if (given := stored.environment.get("given")) is None:
            continue
        named = {TRUNKS_KEY, *(override_key(override) for override in overrides if override not in given)}
        named.update(key for change in stored.environment.get("changes", ()) for key in change.get("settings", ()))
        with suppress(ConfigError):  # its settings are no longer valid
            config = keep_recorded_defaults(trial.config, find_changed_defaults(stored.config, compose(given)), named)
            if config is not trial.config and _is_like(stored, kept := with_recipe(trial, build_recipe(config))):
                return kept
    return trial


def _list_edited_files(stored: StoredTrial, trial: PlannedTrial, edits: ProjectEdits) -> list[str]:
    """The edits of which a sweep would warn. No plan could record them, so the trial is not kept.

    Left out are the modules that settings name or import, because `match_sweep` compares these.
    """
    origin = read_origin(stored.folder)
    if origin is None or not has_custom_code(trial.config):
        return []
    review = edits.review([trial], [KeptTrial(trial, origin, is_finished=False)], Scope(trains=False))
    root = find_project_root(get_code_folder())
    compared = {name_project_file(path, root) for path in list_custom_source_files(trial.config)} | origin.setup.keys()
    return [name for name in review.differing.get(trial.directory, ()) if name not in compared]


def _name_edited_evaluation(sweep: PlannedSweep, trial: PlannedTrial, folder: Path) -> PlannedSweep:
    """As in a sweep, a finished trial keeps its final evaluation, and gets the edited one as a named evaluation."""
    stored = read_stored_trial(folder)
    if stored is None or trial.config.evaluation.final_k is None:
        return sweep
    edited = sorted(FINAL_SETTINGS.intersection(diff_configs(stored.config, trial.config)))
    if not edited:
        return sweep
    values = flatten_config(trial.config)
    settings = tuple(format_override(key, values[key]) for key in edited)
    name = name_evaluation((), settings)
    note = f"the edit of {', '.join(edited)} is the evaluation {name}, shown below; the earlier one is kept"
    return replace(sweep, spec=replace(sweep.spec, evaluations={name: settings}, edit_notes=(note,)))
