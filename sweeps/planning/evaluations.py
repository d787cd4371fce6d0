"""Plans a sweep's named evaluations: checks their settings, and finds the questions that trials have trained on."""

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

from minrl.config import TaskConfig, TrialConfig
from minrl.config.compose import override_key
from minrl.core.code_copy import read_from_copy
from minrl.core.errors import ConfigError, DamagedError, MissingError
from minrl.core.masking import MASK, is_masked, mask_certain_secrets
from minrl.core.notes import print_note_once
from minrl.core.terminal import escape_unprintable
from minrl.core.values import pluralize
from minrl.records.directory import TrialRecord
from minrl.records.evaluation import NamedEvaluation
from minrl.records.plan import EMPTY_PLAN, Plan, read_plan
from minrl.records.reevaluation import list_stored_results, select_results
from minrl.records.submissions import get_submission_file, is_own_submission
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.choices import PlanChoices
from minrl.sweeps.planning.code import use_kept_code
from minrl.sweeps.planning.history import SweepHistory
from minrl.sweeps.planning.ledger import MAIN_RESULT, TrialState, read_ledger
from minrl.sweeps.planning.matched_trial import MatchedTrial
from minrl.sweeps.planning.plan_changes import format_trial_names
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.sweeps.planning.work_sources import WorkSource
from minrl.trainer.custom_code.permission import check_task_code_allowed
from minrl.trainer.evaluation.named import FINAL_SETTINGS, apply_evaluation_settings, list_task_modules
from minrl.trainer.evaluation.planned import KnownResult, PlannedEvaluation
from minrl.trainer.evaluation.result_files import ResultFiles
from minrl.trainer.evaluation.settings import list_modules_in_overrides
from minrl.trainer.recording.input_hashes import MODULE_PREFIX, hash_trial_inputs
from minrl.trainer.trial.evaluation_check import check_evaluation, find_trained_problems
from minrl.trainer.trial.preflight import data_cache_key

_USED_SECTIONS = ("task", "rollout", "engine")  # besides `FINAL_SETTINGS` and the chat template
_UNUSED_PREFIXES = ("task.params.train", "rollout.n", "rollout.prompts_per_step")


def read_planned_evaluations(plan: Plan | None) -> dict[str, NamedEvaluation]:
    return {
        name: NamedEvaluation.from_dict(content)
        for name, content in (plan or EMPTY_PLAN).get("evaluations", {}).items()
    }


def build_evaluations_entry(evaluations: Sequence[NamedEvaluation]) -> dict[str, Any]:
    """The entry of plan.json that `read_planned_evaluations` reads."""
    return {evaluation.name: evaluation.to_dict() for evaluation in evaluations}


def list_evaluated_configs(trial: PlannedTrial) -> list[TrialConfig]:
    """The trial's configuration in each named evaluation that changes its task."""
    changing = (evaluation for named, evaluation in trial.sampled_evaluations if _changes_task(named.settings))
    return [evaluation.apply_to(trial.config) for evaluation in changing]


class EvaluationResolver:
    """Gives each trial its evaluations. The seeds of a grid cell share the named ones, which are resolved once."""

    def __init__(self, named: Sequence[NamedEvaluation]) -> None:
        self._named = named
        self._by_point: dict[str, list[PlannedEvaluation]] = {}

    def resolve(self, trial: PlannedTrial) -> list[PlannedEvaluation]:
        point = trial.identity.point
        if not self._named or point not in self._by_point:
            with read_from_copy(trial.code):
                self._by_point[point] = trial.trainer.plan_evaluations(
                    trial.recipe, trial.identity.variant, self._named
                )
        # A resumed submission has its keys, which may be those of results with another spelling.
        submitted = {own.name: own for own in trial.evaluations}
        return [
            replace(own, key=submitted[own.name].key)
            if own.name in submitted and own.measures(submitted[own.name].measured)
            else own
            for own in self._by_point[point]
        ]


def list_known_results(trial: Path) -> list[KnownResult]:
    """Those in a trial's folder. A trial with a corrupted record is repaired before it is evaluated."""
    try:
        stored = list_stored_results(TrialRecord(trial))
    except DamagedError:
        return []
    return [
        KnownResult(
            result.key,
            tuple(result.asked.get("overrides", ())),
            result.asked.get("evaluation"),
            ResultFiles.from_request(result.asked),
        )
        for result in stored
        if result.key is not None
    ]


def plan_evaluations(
    spec: SweepSpec,
    choices: PlanChoices,
    history: SweepHistory,
    trials: Sequence[PlannedTrial],
    missing: list[str] | None = None,
) -> list[NamedEvaluation]:
    """Those of the sweep file, those that earlier commands have added, and those that this one adds.

    missing: if given, missing datasets are added to this list instead of raising an error.
    Raises `ConfigError` for settings that do not fit a trial, and for code that may not run.
    """
    sweep_dir = history.sweep_dir
    if history.plan is None and choices.confirms is not None:
        sweep_dir = sweep_dir.with_name(choices.confirms.sweep)
    plan = choices.resumes.plan if choices.resumes is not None else read_plan(sweep_dir)
    earlier = read_planned_evaluations(plan)
    if choices.resumes is None or choices.added_evaluations:
        earlier = _drop_failed_additions(earlier, sweep_dir)
    planned, wanted = dict(earlier), dict[str, NamedEvaluation]()
    if choices.resumes is None:
        planned = {}
        wanted = {name: named for name, named in earlier.items() if named.is_added}
        wanted |= {name: NamedEvaluation(name, settings) for name, settings in spec.evaluations.items()}
        ever_added = _list_added_names(history)
        wanted = {name: named for name, named in wanted.items() if named.settings or name not in ever_added}
    for name, settings in choices.added_evaluations.items():
        same_name = (planned | wanted).get(name)
        if same_name is not None and mask_certain_secrets(same_name.settings) != mask_certain_secrets(settings):
            raise ConfigError(f"{spec.name} has an evaluation {name} with other settings: choose another --name")
        wanted[name] = replace(same_name or NamedEvaluation(name, (), is_added=True), settings=settings)
    if wanted:
        advice = "evaluate its models with the key `evaluate`"
        spec.trainer.require_settings(spec.source, "a named evaluation", advice)
    submission = get_submission_file(sweep_dir, (plan or EMPTY_PLAN).get("submission", ""))
    is_own = submission.is_file() and is_own_submission(submission)
    for name, named in wanted.items():
        is_from_user = name in choices.added_evaluations or (named.is_added and is_own)
        allowed = [*spec.allowed_code, *choices.allow_code]
        allowed += list_modules_in_overrides(named.settings) if is_from_user else []
        try:
            planned[name] = _check_evaluation(named, trials, allowed, None if named.is_added else spec.folder)
        except ConfigError as error:
            message = f"evaluation {name}: {error}"
            if named.is_added and name not in choices.added_evaluations:
                message += f". To remove it, write `evaluations: {{{name}: []}}` in the sweep file"
            if missing is None or not isinstance(error, MissingError):
                raise ConfigError(f"{spec.source}: {message}") from error
            missing.append(message)
    return list(planned.values())


def _drop_failed_additions(evaluations: Mapping[str, NamedEvaluation], sweep_dir: Path) -> dict[str, NamedEvaluation]:
    """Leaves out what a command has added, if it has failed and no trial has it. It would block all later ones."""
    rows = read_ledger(sweep_dir) if any(named.is_added for named in evaluations.values()) else []
    failed = {name for row in rows if row.state is TrialState.failed for name in row.pending_evaluations}
    failed -= {name for row in rows for name in select_results(TrialRecord(row.path))}
    return {name: named for name, named in evaluations.items() if not (named.is_added and name in failed)}


def _list_added_names(history: SweepHistory) -> set[str]:
    """The evaluations that commands have ever added. The file removes one with an empty list of settings."""
    plans = (read_planned_evaluations(record.plan) for record in history.submissions)
    return {name for evaluations in plans for name, named in evaluations.items() if named.is_added}


def _check_evaluation(
    named: NamedEvaluation, trials: Sequence[PlannedTrial], allowed: Sequence[str], folder: Path | None
) -> NamedEvaluation:
    """The evaluation with its inputs and its left-out problems. allowed, folder: as in `check_task_code_allowed`."""
    _reject_unused_settings(named.settings)
    if masked := next(filter(is_masked, named.settings), None):
        raise ConfigError(
            f"the secret in {override_key(masked)} was masked for sharing: replace {MASK} with your own value"
        )
    inputs: dict[str, str] = {}
    checked: set[str] = set()
    tasks: dict[str, tuple[PlannedTrial, TaskConfig]] = {}
    for trial in {trial.identity.point: trial for trial in trials}.values():
        config = apply_evaluation_settings(trial.config, named.settings)
        if config.evaluation.final_k is None or config.evaluation.tuning:
            raise ConfigError("it needs evaluation.final_k, and trials that were not trained by `minrl tune`")
        if not _changes_task(named.settings) and not _changes_prompts(named.settings):
            continue  # the check of the trial covers its problems
        with use_evaluation_code(named, trial):
            check_task_code_allowed(config.task, [*allowed, *list_task_modules(trial.config.task)], folder)
            if (data_key := data_cache_key(config)) not in checked:
                checked.add(data_key)
                for note in check_evaluation(config).notes:
                    print_note_once(escape_unprintable(f"{named.name}: {note}"))
            if not _changes_task(named.settings):
                continue
            hashes = hash_trial_inputs(TrialConfig(task=config.task))
        inputs |= {label: digest for label, digest in hashes.items() if _is_own_input(label, named, trial)}
        tasks.setdefault(repr((trial.config.task, config.task)), (trial, config.task))
    left_out: set[str] = set()
    for trial, task in tasks.values():
        with use_evaluation_code(named, trial):
            left_out |= find_trained_problems(trial.config.task, task)
    return replace(named, inputs=inputs, left_out=tuple(sorted(left_out)))


def use_evaluation_code(named: NamedEvaluation, trial: PlannedTrial) -> AbstractContextManager[None]:
    return nullcontext() if named.names_code else use_kept_code(trial)


def _is_own_input(label: str, named: NamedEvaluation, trial: PlannedTrial) -> bool:
    """Whether the evaluation reads this, and not as a part of the trial."""
    return label not in trial.inputs or (named.names_code and label.startswith(MODULE_PREFIX))


def _changes_task(settings: Sequence[str]) -> bool:
    return any(override_key(setting).partition(".")[0] == "task" for setting in settings)


def _changes_prompts(settings: Sequence[str]) -> bool:
    return any(override_key(setting).startswith(("model.chat_", "evaluation.final_problems")) for setting in settings)


def _reject_unused_settings(settings: Sequence[str]) -> None:
    if not settings:
        raise ConfigError("it has no settings, so it would repeat the planned evaluation")
    for key in map(override_key, settings):
        is_used = key in FINAL_SETTINGS or key.partition(".")[0] in _USED_SECTIONS or key.startswith("model.chat_")
        if not is_used or key.startswith(_UNUSED_PREFIXES):
            sizes = {"evaluation.k": "evaluation.final_k", "evaluation.problems": "evaluation.final_problems"}
            advice = f"write {sizes[key]}" if key in sizes else "leave it out"
            raise ConfigError(f"{key} is no setting of the evaluation of a trained model: {advice}")


def describe_evaluations(evaluations: Sequence[NamedEvaluation], matches: Sequence[MatchedTrial]) -> Iterator[str]:
    """Lines on the questions that do not count, and on the trials that cannot be evaluated."""
    for named in evaluations:
        if named.left_out:
            questions = pluralize(len(named.left_out), "question")
            yield f"{named.name} leaves out {questions} of the training set, for all trials"
    rows_by_names = defaultdict(list)
    for match in matches:
        trial, row = match.trial, match.row
        if trial.unreachable_results and row.state is not TrialState.diverged:  # which never had a model to evaluate
            joined = ", ".join(name or MAIN_RESULT for name in trial.unreachable_results)
            rows_by_names[joined, _is_from_archive(match)].append(row)
    for (joined, is_from_archive), group in rows_by_names.items():
        advice = "restore the weights, or add --retrain to train again"
        if is_from_archive:
            advice = "their archive has none. `minrl export --weights` includes those of the compared trials"
        yield (
            f"warning: no saved model is left to evaluate {joined} for {pluralize(len(group), 'trial')} "
            f"({format_trial_names(group)}): {advice}"
        )


def _is_from_archive(match: MatchedTrial) -> bool:
    if (folder := match.trained_folder) is None:
        return match.source is WorkSource.archive
    return "restored_from" in TrialRecord(folder).environment()
