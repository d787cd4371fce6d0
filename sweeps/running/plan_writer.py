"""Builds the plan that a submission records. `minrl.records.plan.Plan` describes its fields."""

import time
from uuid import uuid4

from minrl.core.errors import ConfigError
from minrl.core.masking import find_secrets
from minrl.core.private_hash import read_mask_key
from minrl.records.looks import list_earlier_looks, list_trial_ids
from minrl.records.plan import EMPTY_PLAN, Plan, get_sweep_id, list_submission_files, parse_submission_number, read_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.records.search import select_needed_trials
from minrl.sweeps.planning.code import list_private_versions
from minrl.sweeps.planning.evaluations import build_evaluations_entry
from minrl.sweeps.planning.plan_settings import build_plan_settings
from minrl.sweeps.planning.retraining import list_retrainings
from minrl.sweeps.planning.submitted_sweep import describe_scheduling
from minrl.sweeps.planning.trials import PlannedTrial, build_plan, build_plan_entries
from minrl.sweeps.running.options import RunOptions
from minrl.sweeps.running.planned_sweep import PlannedSweep, review_edits
from minrl.sweeps.running.tried import list_source_plans, list_tried_cells
from minrl.trainer.custom_code.return_values import is_finite_number


def build_submission_plan(sweep: PlannedSweep, options: RunOptions, description: str) -> Plan:
    """The content of plan.json. Raises `ConfigError` if another submission has replaced the one that is resumed."""
    previous = read_plan(sweep.sweep_dir)
    if sweep.choices.single is not None:  # a single trial has no history
        plan = build_plan(sweep.spec, sweep.trials, RESULTS_VERSION)
    elif sweep.choices.resumes is None:
        plan = _build_plan_from_file(sweep, options, description, previous)
    else:
        plan = _repeat_plan(sweep, sweep.choices.resumes.plan, previous)
    numbers = [parse_submission_number(file.name) for file in list_submission_files(sweep.sweep_dir)]
    plan["id"] = get_sweep_id(previous) if previous else uuid4().hex
    plan["submission"] = f"{max(numbers, default=0) + 1:04d}-{uuid4().hex[:8]}"
    return plan


def _build_plan_from_file(sweep: PlannedSweep, options: RunOptions, description: str, previous: Plan | None) -> Plan:
    """Write a new field here. A submission that resumes the sweep by its name keeps it."""
    spec, choices, trials = sweep.spec, sweep.choices, sweep.trials
    plan = build_plan(spec, trials, RESULTS_VERSION)
    if sweep.evaluations:
        plan["evaluations"] = build_evaluations_entry(sweep.evaluations)
    if retrainings := list_retrainings(previous, trials):
        plan["retrainings"] = retrainings
    if private := list_private_versions(trials).union((previous or EMPTY_PLAN).get("private_versions", ())):
        plan["private_versions"] = sorted(private)
    review_edits(sweep, options).add_to_plan(plan)
    plan["scheduling"] = describe_scheduling(spec)
    if defaults := {trial.identity.trial_id: own for trial in trials if (own := _list_function_defaults(trial))}:
        plan["function_defaults"] = defaults
    if spec.tags:
        plan["tags"] = dict(spec.tags)
    if spec.upload:
        plan["upload"] = list(spec.upload)
    if choices.confirms is not None:
        plan["confirms"] = dict(choices.confirms.claims)
    looks = choices.looks or (previous or EMPTY_PLAN).get("looks", ())
    plan |= {"settings": build_plan_settings(trials), "of": description, "looks": list(looks)}
    if tried := list_tried_cells(sweep.history, trials, sweep.list_archived().values()):
        plan["tried"] = tried
    if find_secrets(plan) or any(trial.code or trial.private_files for trial in trials):  # code may read private files
        plan["private_key"] = (previous or EMPTY_PLAN).get("private_key") or read_mask_key()
    shown = list_trial_ids(select_needed_trials(previous or EMPTY_PLAN, sweep.sweep_dir))
    shown |= {row.trial_id for row in sweep.needed_rows}
    finished = {row.trial_id for row in sweep.rows if row.is_trained} & shown  # not those that ran ahead of a search
    plan["earlier_looks"] = list_earlier_looks(previous, plan, finished, list_source_plans(trials))
    return plan


def _list_function_defaults(trial: PlannedTrial) -> dict[str, float]:
    """The default numbers of its step, advantage and loss that no setting changes. Those of kept code are unknown."""
    defaults = trial.rules.defaults if trial.kept_from is None else {}
    return {
        key: value
        for key, value in defaults.items()
        if key.startswith("algorithm.") and is_finite_number(value) and trial.recipe.settings.get(key, value) == value
    }


def _repeat_plan(sweep: PlannedSweep, resumed: Plan, previous: Plan | None) -> Plan:
    """The plan of a submission that resumes the sweep by its name. It may add evaluations."""
    spec, trials = sweep.spec, sweep.trials
    plan = resumed.copy()
    if previous is None or previous["trials"] != plan["trials"]:
        raise ConfigError(f"another submission has just changed {spec.name}: run this command again")
    if any(trial.evaluations for trial in trials):
        plan["trials"] = build_plan_entries(trials)
    if sweep.evaluations:
        plan["evaluations"] = build_evaluations_entry(sweep.evaluations)
    return plan | {"submitted_at": time.time(), "code_hash": RESULTS_VERSION}
