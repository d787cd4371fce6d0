"""Reads a sweep and its trials back from a submission, so that it can continue without its file."""

import os
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from minrl.config import TrialConfig
from minrl.config.trunks import ForkPlan
from minrl.core.code_copy import CodeCopy, differs_from_file, read_from_copy
from minrl.core.errors import ConfigError, DamagedError
from minrl.core.seeds import parse_seeds
from minrl.records.directory import TrialIdentity
from minrl.records.display_names import read_display_names
from minrl.records.plan import EMPTY_PLAN, Scheduling, list_submission_files, read_plan
from minrl.records.planned_results import PlannedResults
from minrl.records.submissions import (
    SubmissionRecord,
    get_submission_file,
    is_own_submission,
    load_code,
    read_submission,
)
from minrl.sweeps.file.changes import ALL_TRIALS, NO_CHANGES, SweepChanges, TrialSelection, select_variants
from minrl.sweeps.file.spec import SweepSpec, list_built_in_files, load_spec
from minrl.sweeps.grid.sweep_grid import SPECS_DIR, find_code_folder
from minrl.sweeps.grid.values import parse_tuning_record
from minrl.sweeps.planning.evaluations import EvaluationResolver, list_evaluated_configs, read_planned_evaluations
from minrl.sweeps.planning.kept_code import list_unallowed_files
from minrl.sweeps.planning.plan_settings import read_planned_configs, read_planned_inputs, with_seeds
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.custom_code.loading import set_code_search_folder
from minrl.trainer.custom_code.permission import (
    ALLOW_CODE_OPTION,
    check_task_code_allowed,
)


def describe_scheduling(spec: SweepSpec) -> Scheduling:
    """`notify` is left out, because it is a secret."""
    return Scheduling(
        budget_s=spec.budget_s,
        grace_s=spec.grace_s,
        retries=spec.retries,
        priority=list(spec.priority),
        resources=dict(spec.resources),
    )


def _with_scheduling(spec: SweepSpec, scheduling: Scheduling) -> SweepSpec:
    return replace(
        spec,
        budget_s=scheduling["budget_s"],
        grace_s=scheduling["grace_s"],
        retries=scheduling["retries"],
        priority=tuple(scheduling["priority"]),
        resources=scheduling["resources"],
    )


def read_last_submission(sweep_dir: Path) -> SubmissionRecord:
    """Raises `ConfigError` for a sweep of a release that recorded no submissions."""
    plan = read_plan(sweep_dir) or EMPTY_PLAN
    file = get_submission_file(sweep_dir, plan.get("submission", ""))
    if not file.is_file():
        raise ConfigError(
            f"{sweep_dir} has no record of its submission: give its file, {plan.get('file', 'NAME.yaml')}"
        )
    return read_submission(file)


def choose_job_submission(sweep_dir: Path, file: str) -> tuple[SubmissionRecord, bool]:
    """The submission from which a job starts, and whether this user has made it: the newest own one, or else the last.

    Nodes may lack the home folder with the user's receipts. So the record's owner is enough if the job names its file.
    """
    last = read_last_submission(sweep_dir)
    for stored in reversed(list_submission_files(sweep_dir)):
        has_receipt = is_own_submission(stored)
        if has_receipt or stored.stat().st_uid == os.getuid():
            with suppress(DamagedError):  # `minrl doctor` reports it
                record = read_submission(stored)
                if record.number <= last.number and (has_receipt or is_submission_of_file(record, file)):
                    return record, True
    return last, False


def is_submission_of_file(record: SubmissionRecord, file: str) -> bool:
    submitted = Path(record.folder, Path(record.plan["file"]).name)
    return Path(file).resolve() == submitted.resolve()


def rebuild_submitted_spec(record: SubmissionRecord, runs_dir: Path) -> SweepSpec:
    """The sweep as it was submitted. Raises `ConfigError` if it needs its project, and that is not found."""
    plan = record.plan
    source = find_submitted_file(record, runs_dir)
    config = _move_to_folder(next(iter(read_planned_configs(plan).values())), find_code_folder(source))
    trainer = get_trial_trainer(config)
    spec = SweepSpec(
        source=str(source),
        name=plan["name"],
        variants={
            label: tuple(setting.removeprefix(trainer.setting_prefix) for setting in settings)
            for label, settings in plan["variants"].items()
        },
        seeds=tuple(plan["seeds"]),
        scale=plan["scale"],
        overrides=tuple(plan["overrides"]),
        concurrency=record.concurrency,
        about=plan.get("about", ""),
        tuned=parse_tuning_record(plan.get("tuned")),
        search=plan.get("search"),
        tags=plan.get("tags", {}),
        display_names=read_display_names(plan),
        evaluations={name: planned.settings for name, planned in read_planned_evaluations(plan).items()},
        upload=tuple(plan.get("upload", ())),
        trainer=trainer,
    ).with_axes(plan["axes"])
    with suppress(ConfigError, OSError):  # the present branch may have another file, or none
        if (present := load_spec(source)).name == spec.name:  # earlier releases did not record the scheduling
            spec = replace(spec, notify=present.notify, price=present.price)
            spec = _with_scheduling(spec, describe_scheduling(present))
    return _with_scheduling(spec, plan["scheduling"]) if "scheduling" in plan else spec


def find_submitted_file(record: SubmissionRecord, runs_dir: Path) -> Path:
    """Where the sweep file is, also if its project has moved without the runs folder. The file need not exist."""
    name = Path(record.plan["file"]).name
    if name in list_built_in_files() and Path(record.folder).name == SPECS_DIR.name:
        return list_built_in_files()[name]
    if Path(record.folder).is_dir():
        return Path(record.folder, name)
    for folder in (Path.cwd(), runs_dir.parent):
        if (folder / name).is_file():
            return folder / name
    if any(trial.code for trial in record.trials.values()):
        raise ConfigError(
            f"the sweep was submitted in {record.folder}, which is gone: run this in the folder of {name}"
        )
    return Path.cwd() / name


def enter_submitted_folders(record: SubmissionRecord, folder: Path) -> None:
    """Makes this process find modules, and data with relative paths, as the submission did."""
    if record.beside is not None:
        set_code_search_folder(folder / record.beside)
    cwd = folder / os.path.relpath(record.cwd, record.folder) if folder != SPECS_DIR else Path(record.cwd)
    if cwd.is_dir():
        os.chdir(cwd)


def select_resumed_trials(record: SubmissionRecord, spec: SweepSpec, changes: SweepChanges) -> TrialSelection:
    """The variants and seeds of the command line, or else those that were to run."""
    if changes != NO_CHANGES:
        seeds = None if changes.seeds is None else parse_seeds(changes.seeds)
        if unknown := set(seeds or ()) - set(spec.seeds):
            raise ConfigError(f"{spec.name} has no seed {min(unknown)}: to add it, give its file, {spec.source}")
        variants = tuple(select_variants(spec, changes.variants).variants) if changes.variants else None
        return TrialSelection(variants, seeds)
    entries = [record.entries[name] for name, trial in record.trials.items() if trial.is_selected]
    if len(entries) == len(record.trials):
        return ALL_TRIALS
    return TrialSelection({entry["variant"] for entry in entries}, {entry["seed"] for entry in entries})


def load_submitted_trials(record: SubmissionRecord, sweep_dir: Path, folder: Path) -> list[PlannedTrial]:
    """The trials with their ids, settings and code, for a sweep file that is now in `folder`."""
    copies: dict[str, CodeCopy] = {}
    resolver = EvaluationResolver(list(read_planned_evaluations(record.plan).values()))
    trials = []
    for name, config in read_planned_configs(record.plan).items():
        entry, submitted = record.entries[name], record.trials[name]
        if repr(submitted.code) not in copies:
            copies[repr(submitted.code)] = load_code(sweep_dir, submitted.code, folder)
        trial = PlannedTrial(
            TrialIdentity(record.plan["name"], entry["variant"], entry["seed"], entry["trial_id"], entry["axes"]),
            with_seeds(_move_to_folder(config, folder), entry["seed"], submitted.base_seed),
            submitted.base,
            forks=ForkPlan.from_stored(submitted.forks),
            code=copies[repr(submitted.code)],
            origin=submitted.origin,
            has_weights=entry.get("has_weights", True),
            inputs=read_planned_inputs(record.plan, name, record),
            submitted_directory=name,
        )
        keys = PlannedResults.from_entry(entry).keys
        evaluations = (replace(own, key=keys[own.name]) for own in resolver.resolve(trial) if own.name in keys)
        trials.append(replace(trial, evaluations=tuple(evaluations)))
    return trials


def _move_to_folder(config: TrialConfig, folder: Path) -> TrialConfig:
    return get_trial_trainer(config).move_to_folder(config, folder)


def plan_resumed_trials(
    record: SubmissionRecord, sweep_dir: Path, folder: Path, allowed: Sequence[str], is_trusted: bool
) -> list[PlannedTrial]:
    """`load_submitted_trials` for a user who resumes them. allowed: the names after ``--allow-code``.

    Raises `ConfigError` for code that is neither trusted nor allowed.
    """
    trials = load_submitted_trials(record, sweep_dir, folder)
    versions = {version for trial in trials for version in trial.code.items()}
    edited = {file for file, content in versions if differs_from_file(content, file)}
    if not is_trusted:
        _check_foreign_code(trials, sorted(os.path.relpath(file, folder) for file in edited), allowed)
    return [
        trial if edited.isdisjoint(trial.code) else replace(trial, kept_from=record.number)  # see `use_kept_code`
        for trial in trials
    ]


def _check_foreign_code(trials: Sequence[PlannedTrial], edited: Sequence[str], allowed: Sequence[str]) -> None:
    """The record chooses its folder, so a module is not allowed just because it is there."""
    if unknown := list_unallowed_files(edited, allowed):
        # Without the suffix, a name also allows the module.
        options = " ".join(f"{ALLOW_CODE_OPTION} {shlex.quote(name.removesuffix('.py'))}" for name in unknown)
        raise ConfigError(
            f"{trials[0].identity.sweep} was not submitted from this account, and its code differs from your files: "
            f"add {options} if you trust it"
        )
    for trial in trials:
        with read_from_copy(trial.code):
            trial.files.check_allowed(allowed)
            for config in list_evaluated_configs(trial):
                check_task_code_allowed(config.task, allowed)
