"""The entry ``settings`` of a plan: the complete settings and the inputs with which its trials were submitted."""

from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from minrl.config import TrialConfig
from minrl.config.compose import config_from_dict, config_to_dict
from minrl.records.plan import Plan, PlanSettings, make_cell_key, read_cell_settings
from minrl.records.submissions import SubmissionRecord
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.trainers.interface import Trainer
from minrl.sweeps.trainers.registry import DEFAULT_TRAINER, get_trial_trainer


def build_plan_settings(trials: Sequence[PlannedTrial]) -> PlanSettings:
    """One complete configuration, the differing sections of each grid cell, and the inputs of each trial."""
    common = config_to_dict(trials[0].config)
    cells: dict[str, dict[str, Any]] = {}
    for trial in trials:
        cell = make_cell_key(trial.identity.variant, trial.identity.axes)
        if cell not in cells:
            content = config_to_dict(trial.config)
            cells[cell] = {name: section for name, section in content.items() if section != common[name]}
    inputs = {trial.directory: dict(trial.inputs) for trial in trials}
    return {"common": common, "points": cells, "inputs": inputs}


def read_planned_configs(plan: Plan) -> dict[str, TrialConfig]:
    """The configuration of each trial by the name of its folder, with the seeds of its variant's first trial."""
    cells = {cell: config_from_dict(content) for cell, content in read_cell_settings(plan).items()}
    entries = plan["trials"] if cells else ()
    return {entry["directory"]: cells[make_cell_key(entry["variant"], entry["axes"])] for entry in entries}


def read_planned_trainer(plan: Plan) -> Trainer:
    """The trainer that the sweep's file had chosen. The plans of early releases have no settings."""
    cells = read_cell_settings(plan).values()
    return next((get_trial_trainer(config_from_dict(content)) for content in cells), DEFAULT_TRAINER)


def with_seeds(config: TrialConfig, seed: int, base_seed: int) -> TrialConfig:
    return replace(config, seed=seed, model=replace(config.model, base_seed=base_seed))


def read_planned_inputs(plan: Plan, directory: str, submission: SubmissionRecord | None) -> dict[str, str]:
    """The hashes of the inputs with which the plan has kept or added this trial.

    Without them, `submission` still has those of the data, and of the files that a command names.
    """
    inputs = plan.get("settings", {}).get("inputs", {})
    if directory in inputs or submission is None:
        return dict(inputs.get(directory, {}))
    return {**submission.trials[directory].code, **submission.trials[directory].inputs}
