"""Finds the planned trials that an archive of `minrl export` has, for ``--reuse``."""

import math
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.archive_weights import read_packed_models
from minrl.analysis.runs.earlier_ends import keep_last_ends
from minrl.analysis.runs.evaluations import HEADLINE, LoggedEvaluation, read_logged_evaluations
from minrl.analysis.runs.frames import ORIGIN
from minrl.analysis.runs.slices import keep_runs_without_axes
from minrl.analysis.runs.source import parse_archive_source
from minrl.config import TrialConfig
from minrl.config.compose import flatten_config
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.private_versions import key_version
from minrl.core.values import join_truncated, pluralize
from minrl.records.environment import TrialEnvironment
from minrl.records.hidden_edits import find_hidden_edits
from minrl.records.origin import Origin
from minrl.records.plan import EMPTY_PLAN, Plan
from minrl.records.search import SearchResult
from minrl.records.tracking.sending import MAX_PARAM_LENGTH
from minrl.records.upgrade import find_outdated_reason
from minrl.sweeps.planning.plan_settings import read_planned_configs, read_planned_inputs, with_seeds
from minrl.sweeps.planning.present_project import has_present_inputs
from minrl.sweeps.planning.sameness import list_reuse_obstacles
from minrl.sweeps.planning.search_results import measure_trial
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.planning.work_sources import WorkSource
from minrl.sweeps.trainers.registry import get_trial_trainer
from minrl.trainer.evaluation.planned import KnownResult
from minrl.trainer.evaluation.result_files import ResultFiles
from minrl.trainer.recording.recipes import Recipe


@dataclass(frozen=True)
class ArchivedTrial:
    """A `FinishedElsewhere` in an archive. row: that of the run table. recipe: as its plan has it, if it does."""

    runs: Runs
    row: Mapping[Any, Any]
    recipe: Recipe | None
    source = WorkSource.archive
    name = "an archive"
    folder = None

    @property
    def plan(self) -> Plan | None:
        return self.runs.plan

    def list_results(self) -> list[KnownResult]:
        return [
            KnownResult(logged.key, logged.settings, files=list_read_files(logged)) for logged in self.results.values()
        ]

    @property
    def packs_models(self) -> bool:
        return self.row["run_id"] in read_packed_models(self.runs).by_run

    @property
    def origin(self) -> Origin | None:
        return self.runs.origins.get(str(self.row.get(ORIGIN)))

    def measure_for_search(self, metric: str | None) -> SearchResult:
        runs = replace(keep_last_ends(self.runs), plan=None)
        alone = keep_runs_without_axes(runs, runs.runs[runs.runs["run_id"] == self.row["run_id"]], ())
        return measure_trial(alone, metric, "")

    @property
    def results(self) -> dict[str, LoggedEvaluation]:
        """Those that have a key, by name. Up to 0.9, only the archive's plan had that of the command `evaluate`."""
        plan = self.runs.plan or EMPTY_PLAN
        entries = (entry for entry in plan["trials"] if entry["trial_id"] == self.row["trial_id"])
        former = LoggedEvaluation(result=next((entry.get("evaluate", "") for entry in entries), ""))
        logged = {HEADLINE: former, **read_logged_evaluations(self.runs)[self.row["run_id"]]}
        return {name: entry for name, entry in logged.items() if entry.key}


def list_read_files(logged: LoggedEvaluation) -> ResultFiles:
    return ResultFiles(dict(logged.files), logged.written, is_archived=bool(logged.files))


def select_archived(trials: Sequence[PlannedTrial]) -> dict[str, ArchivedTrial]:
    """The work of those trials that come from an archive, by id."""
    return {trial.identity.trial_id: trial.elsewhere for trial in trials if isinstance(trial.elsewhere, ArchivedTrial)}


def find_archived_trials(archives: Sequence[str], trials: Sequence[PlannedTrial]) -> dict[str, ArchivedTrial]:
    """For the folders of `trials`, the archived trial that has their results.

    Raises `ConfigError` if an archive cannot be read.
    """
    by_seed = _read_archived_trials(archives)
    found = {}
    for trial in trials:
        candidates = by_seed[trial.identity.seed]
        for index, archived in enumerate(candidates):
            if not _list_obstacles(archived, trial):
                found[trial.directory] = candidates.pop(index)
                break
    return found


def explain_archive_misses(archives: Sequence[str], trials: Sequence[PlannedTrial]) -> list[str]:
    """Why the archives do not have these trials, in a line for each reason."""
    by_seed = _read_archived_trials(archives)
    names = defaultdict(list)
    for trial in trials:
        others = by_seed[trial.identity.seed]
        similar = [archived for archived in others if archived.row["variant"] == trial.identity.variant] or others
        obstacles = min((_list_obstacles(archived, trial) for archived in similar), key=len, default=None)
        if obstacles is None:
            names["the archive has only other seeds"].append(trial.identity.run_name)
        elif obstacles:
            names[f"the most similar trial in the archive has {join_truncated(obstacles, 3)}"].append(
                trial.identity.run_name
            )
    return [
        f"{pluralize(len(run_names), 'trial')} not reused from {', '.join(archives)} "
        f"({join_truncated(run_names, 2)}): {reason}"
        for reason, run_names in names.items()
    ]


def _list_obstacles(archived: ArchivedTrial, trial: PlannedTrial) -> list[str]:
    """Why the archived trial cannot stand for `trial`. Each text completes "it has"."""
    recipe = archived.recipe
    if recipe is None:
        return ["no record of its settings"]
    files = get_trial_trainer(recipe.config).find_inputs(recipe.config, archived.row["variant"])
    label = files.describe_label()
    if not recipe.inputs and archived.origin is not None and has_present_inputs(archived.origin, trial):
        recipe = replace(recipe, inputs={**trial.inputs, **label})
    plain = {key_version(digest): digest for digest in trial.inputs.values()}
    recipe = replace(recipe, inputs={name: plain.get(digest, digest) for name, digest in recipe.inputs.items()})
    obstacles = list_reuse_obstacles(recipe, trial)
    if archived.row["state"] not in keys.ENDED:
        obstacles.append(f"the state {archived.row['state']}")
    facts: TrialEnvironment = {
        **trial.files.to_environment(trial.inputs),
        "code_hash": archived.row.get("code_hash", ""),
    }
    if archived.origin is not None:
        facts["origin"] = archived.origin.digest
    if reason := find_outdated_reason(facts, lambda: flatten_config(recipe.config)):
        obstacles.append(f"results of another trainer ({reason})")
    return obstacles


def _read_archived_trials(archives: Sequence[str]) -> dict[int, list[ArchivedTrial]]:
    by_seed = defaultdict(list)
    for archive in archives:
        path, sweep = parse_archive_source(archive)
        if path is None:
            raise ConfigError(
                f"--reuse {archive!r} must be an archive that `minrl export` wrote, such as {archive}.zip"
            )
        for runs in read_archive(path, sweep):
            for archived in _iter_trials(runs):
                by_seed[archived.row["seed"]].append(archived)
    return by_seed


def _iter_trials(runs: Runs) -> Iterator[ArchivedTrial]:
    plan = EMPTY_PLAN | (runs.plan or EMPTY_PLAN)
    configs = read_planned_configs(plan)
    directories = {entry["trial_id"]: entry.get("directory") for entry in plan["trials"]}
    for row in runs.runs.to_dict("records"):
        recipe = None
        if (directory := directories.get(row["trial_id"])) in configs:
            config, base_seed = configs[directory], row.get("model.base_seed", math.nan)
            config = with_seeds(
                config, int(row["seed"]), config.model.base_seed if pd.isna(base_seed) else int(base_seed)
            )
            recipe_type = get_trial_trainer(config).find_inputs(config, row["variant"]).recipe_type
            recipe = recipe_type(config, read_planned_inputs(plan, directory, None))
            recipe = replace(recipe, former=_find_unplanned_values(row, config, runs.axes))
        yield ArchivedTrial(runs, row, recipe)


def _find_unplanned_values(row: Mapping[Any, Any], planned: TrialConfig, axes: Collection[str]) -> dict[str, Any]:
    """`Recipe.former`: the run has the values that it was trained with, except for long texts, which it cuts."""
    texts = {key: text for key, text in flatten_config(planned).items() if isinstance(text, str) and key not in axes}
    trained = {key: row[key] for key, text in texts.items() if key in row and len(text) <= MAX_PARAM_LENGTH}
    return find_hidden_edits(trained, texts)
