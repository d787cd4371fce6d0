"""Runs one evaluation. All input is checked before anything is sampled."""

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import torch

from minrl.config import EngineConfig, TrialConfig
from minrl.config.compose import override_key
from minrl.config.machine import require_vllm_and_compilers
from minrl.core.errors import ConfigError
from minrl.core.notes import print_note_once
from minrl.core.rollout import Group, Problem
from minrl.records.directory import OUTPUT_DIR, TrialRecord
from minrl.records.evaluation import Evaluation
from minrl.trainer.custom_code.open_episodes import close_ungraded_episodes
from minrl.trainer.custom_code.task_loading import close_task, load_task
from minrl.trainer.custom_code.task_protocols import Task
from minrl.trainer.data.check import check_columns
from minrl.trainer.data.copies import select_trained_problems
from minrl.trainer.data.heldout_sample import select_fixed_sample
from minrl.trainer.evaluation.evaluated_model import (
    EvaluatedModel,
    find_owning_trial,
    require_different_models,
    resolve_evaluated_model,
)
from minrl.trainer.evaluation.metrics import (
    EvaluationMetrics,
    PairedModelComparison,
    compare_paired_by_problem,
    compute_evaluation_metrics,
    rows_by_set_and_difficulty,
)
from minrl.trainer.evaluation.policy_sampler import PolicySamplerCache, open_policy_samplers
from minrl.trainer.evaluation.request import EvaluationRequest
from minrl.trainer.evaluation.rules import (
    SINGLE_TURN_HINT,
    ModelRules,
    SharedTask,
    has_episode_rules,
    load_episode_rules,
)
from minrl.trainer.evaluation.sampling import OnProgress, evaluate_model, load_saved_model
from minrl.trainer.evaluation.settings import (
    DEFAULT_RESPONSE_LIMIT,
    PHRASING_PARAMS,
    build_evaluation_config,
    check_fits_context_length,
    check_recorded_code_allowed,
    default_response_limit,
    resolve_episode_overrides,
    sets_response_length,
    sets_thread_count,
    with_evaluation_sampling,
)
from minrl.trainer.recording.input_hashes import find_changed_eval_inputs
from minrl.trainer.rewards.reward_functions import check_reward_functions

log = logging.getLogger(__name__)

PROBLEM_SETTINGS = ("scale", "task", "task.name", "task.params.train")

AS_TRAINED = "as the trial was trained"

MetricsBySubset = dict[str, dict[str, EvaluationMetrics]]


@dataclass(frozen=True)
class EvaluationPlan:
    """What will be sampled. `subjects` are one or two models, and `prompts` has the lengths of their prompts in tokens.

    `length_from` says how the response length was chosen. `trained_on` has a line for each model that was trained on
    some of the problems. `rules` has the episode rules of each model.
    """

    asked: EvaluationRequest
    config: TrialConfig
    subjects: Sequence[EvaluatedModel]
    task: Task
    problems: Sequence[Problem]
    available: int
    prompts: Sequence[Sequence[int]]
    length_from: str
    trained_on: Sequence[str]
    rules: Sequence[ModelRules]

    @property
    def limit(self) -> int:
        """The most tokens that a response may have."""
        return self.config.rollout.max_response_length

    def response_limit_for(self, rules: ModelRules) -> int:
        """`limit` for the model with these rules."""
        return rules.max_response_length or self.limit

    def build_evaluation(self, rules: ModelRules) -> Evaluation:
        """The evaluation of the model with these rules."""
        evaluation = Evaluation.from_config(self.config).with_responses(self.asked.k)
        limit, turns = self.response_limit_for(rules), rules.settings.max_turns
        return replace(
            evaluation,
            problems=replace(evaluation.problems, count=self.asked.problems),
            sampling=replace(evaluation.sampling, max_response_length=limit, max_turns=turns),
        )

    def summarize_rules(self) -> list[dict[str, Any]]:
        """The rules of each model, for JSON."""
        return [{**rules.summarize(), "max_response_length": self.response_limit_for(rules)} for rules in self.rules]

    def find_differing_rules(self) -> list[str]:
        """The keys of `summarize_rules` in which the models differ."""
        first, *others = self.summarize_rules()
        return [key for key in first if any(other[key] != first[key] for other in others)]


@dataclass(frozen=True)
class EvaluationResult:
    """Groups and measures of each model, and a comparison if there are two. Results are grouped by set and difficulty.

    The keys are those of `rows_by_set_and_difficulty`: "all", "sets" and "difficulties", and the names in each.
    """

    groups: Sequence[Sequence[Group]]
    measures: Sequence[MetricsBySubset]
    comparison: dict[str, dict[str, PairedModelComparison]] | None = field(default=None)


def plan_evaluation(request: EvaluationRequest) -> EvaluationPlan:
    """Loads tokenizers and problems, and chooses the length. Raises `ConfigError` if the evaluation cannot run."""
    if request.k < 1:
        raise ConfigError(f"--k {request.k} samples no response: give 1 or more")
    if request.problems is not None and request.problems < 1:
        raise ConfigError(f"--problems {request.problems} is too small: give 1 or more, or leave it out for all")
    models = [
        resolve_evaluated_model(name, request.runs_dir) for name in (request.model, request.against) if name is not None
    ]
    if len(models) == 2:
        require_different_models(*models)
    overrides = resolve_episode_overrides(request.overrides, request.single_turn)
    names_problems = _names_problems(request)
    if not names_problems:
        models[0] = replace(models[0], trial=_find_saving_trial(models[0]))
    trials = _find_settings_trials(models, names_problems)
    config = build_evaluation_config(overrides, trials[0], request.data, request.allowed_code)
    config = with_evaluation_sampling(config, request.k, request.temperature, request.top_p)
    require_vllm_and_compilers(replace(config, engine=EngineConfig()))  # it samples without the engine
    models = [replace(model, template_kwargs=config.model.template_arguments) for model in models]
    task = load_task(config.task)
    check_reward_functions(task, config.task)
    heldout = task.heldout()
    for warning in check_columns(config, task):
        log.warning("warning: %s", warning)
    problems = select_fixed_sample(heldout, request.problems)
    if not problems:
        raise ConfigError(f"task {config.task.name} has no held-out problems: there is nothing to evaluate on")
    shared = SharedTask(
        task, config, problems, is_named=not request.data and "task.name" in map(override_key, overrides)
    )
    rules = _choose_episode_rules(replace(request, overrides=overrides), trials, shared)
    prompt_lengths = [own.measure_prompts(model.tokenizer, problems) for model, own in zip(models, rules, strict=True)]
    limit, length_from = _choose_response_limit(request, config, models, prompt_lengths, trials[0] is not None)
    for model, model_rules, lengths in zip(models, rules, prompt_lengths, strict=True):
        is_trial_limit = model_rules.max_response_length or (
            model is models[0] and model.trial and length_from == AS_TRAINED
        )
        if not is_trial_limit:  # a trial was trained with its own limit, so that fits
            check_fits_context_length(limit, [problem.id for problem in problems], lengths, model.positions, model.name)
    longest = max(map(max, prompt_lengths)) + max(own.count_observation_tokens(config) for own in rules)
    rollout = replace(config.rollout, max_response_length=limit, max_prompt_length=longest)
    overlap_warnings = [
        line for model in models if (line := _describe_training_overlap(model, config, problems, request)) is not None
    ]
    config = replace(config, rollout=rollout, evaluation=replace(config.evaluation, max_response_length=None))
    for model, model_rules in zip(models, rules, strict=True):
        used = (
            [config.task]
            if model_rules.is_plain or model_rules.settings == config.task
            else [config.task, model_rules.settings]
        )
        changed = dict.fromkeys(
            source
            for task_config in used
            if model.trial
            for source in find_changed_eval_inputs(model.trial, task_config)
        )
        if changed:
            print_note_once(
                f"{' and '.join(changed)} changed after {model.name} was trained: results may differ from its own"
            )
    return EvaluationPlan(
        request, config, models, task, problems, len(heldout), prompt_lengths, length_from, overlap_warnings, rules
    )


def run_evaluation(
    plan: EvaluationPlan, make_progress_callback: Callable[[EvaluatedModel], OnProgress]
) -> EvaluationResult:
    """Samples from one model after the other. `make_progress_callback` returns the progress callback for a model."""
    request = plan.asked
    if sets_thread_count(request.overrides):
        torch.set_num_threads(plan.config.engine.threads)
    try:
        with open_policy_samplers(plan.subjects) as samplers:
            groups = [
                _sample_and_grade_model(plan, index, make_progress_callback(model), samplers)
                for index, model in enumerate(plan.subjects)
            ]
    finally:
        for rules in plan.rules:
            close_ungraded_episodes(rules.task)
        tasks = [plan.task, *(rules.task for rules in plan.rules)]
        for task in {id(task): task for task in tasks if isinstance(task, Task)}.values():
            close_task(task)
    rows_by_subset = rows_by_set_and_difficulty(groups[0])
    measured: list[MetricsBySubset] = [
        {
            kind: {
                name: compute_evaluation_metrics(plan.task, [model_groups[row] for row in rows])
                for name, rows in subsets.items()
            }
            for kind, subsets in rows_by_subset.items()
        }
        for model_groups in groups
    ]
    if len(groups) == 1:
        return EvaluationResult(groups, measured)
    first, second = groups
    compared = {
        kind: {
            name: compare_paired_by_problem([first[i] for i in rows], [second[i] for i in rows])
            for name, rows in subsets.items()
        }
        for kind, subsets in rows_by_subset.items()
    }
    return EvaluationResult(groups, measured, compared)


def _sample_and_grade_model(
    plan: EvaluationPlan, index: int, on_progress: OnProgress, samplers: PolicySamplerCache
) -> list[Group]:
    """The graded responses of one of the plan's models, under its own rules."""
    model, rules, prompt_lengths, request = plan.subjects[index], plan.rules[index], plan.prompts[index], plan.asked
    evaluation = plan.build_evaluation(rules)
    grader = rules.task if rules.grades and isinstance(rules.task, Task) else plan.task
    try:
        loaded = load_saved_model(model, evaluation.apply_to(plan.config), grader, prompt_lengths, samplers, rules)
        return evaluate_model(evaluation, loaded, plan.problems, request.seed, on_progress)
    except ConfigError as error:
        if rules.has_other_problems and rules.has_turns:
            raise ConfigError(
                f"{error}. If {rules.settings.name} needs its own problems, {SINGLE_TURN_HINT}"
            ) from error
        raise


def _names_problems(request: EvaluationRequest) -> bool:
    """Whether the request chooses its problems. If not, they come from a trial."""
    keys = map(override_key, request.overrides)
    return bool(request.data) or any(key in PROBLEM_SETTINGS or key.startswith("task.params.eval") for key in keys)


def _find_saving_trial(model: EvaluatedModel) -> TrialRecord | None:
    """The trial that has saved this model. Its settings say nothing about a model in its folder `OUTPUT_DIR`."""
    owner = model.trial or find_owning_trial(Path(model.place))
    is_output = owner is not None and Path(model.place).resolve().is_relative_to((owner.path / OUTPUT_DIR).resolve())
    return None if is_output else owner


def _find_settings_trials(models: Sequence[EvaluatedModel], names_problems: bool) -> list[TrialRecord | None]:
    """The trial whose settings each model gets.

    A model's folder gets those of a multi-turn trial that has saved it, or else of the trial it is compared with. The
    first model's settings also choose the problems. So it takes those of a single-turn trial only if it lacks problems.
    """
    trials = [_find_saving_trial(model) for model in models]
    has_problems = names_problems or models[0].trial is not None
    if has_problems and not any(trial is not None and has_episode_rules(trial) for trial in trials):
        return [model.trial or models[0].trial for model in models]
    return [trial or trials[0] or trials[-1] for trial in trials]


def _choose_episode_rules(
    request: EvaluationRequest, trials: Sequence[TrialRecord | None], shared: SharedTask
) -> list[ModelRules]:
    """The episode rules of each model. Raises `ConfigError` if those of a trial cannot be kept."""
    if request.single_turn:
        return [shared.single_turn_rules] * len(trials)
    presets = (
        []
        if request.data
        else [override for override in request.overrides if override_key(override) in ("task", "scale")]
    )
    chosen: list[ModelRules] = []
    for trial in trials:
        if chosen and trial is trials[0]:
            rules = chosen[0]
        elif trial is None:
            rules = shared.rules
        elif presets:
            warning = f"{presets[-1]} replaces the tools and replies of {trial.path}: --data SET would keep them"
            rules = replace(shared.rules, warnings=(warning,) if has_episode_rules(trial) else ())
        else:
            rules = load_episode_rules(str(trial.path), trial, shared, request.overrides, request.allowed_code)
        chosen.append(rules)
    is_limit_named = (
        request.max_response_length is not None
        or sets_response_length(request.overrides)
        or "evaluation.max_response_length" in map(override_key, request.overrides)
    )
    second = trials[-1]
    if (
        second is not None
        and second is not trials[0]
        and not is_limit_named
        and any(rules.has_turns for rules in chosen)
    ):
        second_config = second.config()  # results and replies count as tokens, so the limit belongs to the rules
        limit = second_config.evaluation.max_response_length or second_config.rollout.max_response_length
        chosen[-1] = replace(chosen[-1], max_response_length=limit)
    return chosen


def _choose_response_limit(
    request: EvaluationRequest,
    config: TrialConfig,
    models: Sequence[EvaluatedModel],
    prompt_lengths: Sequence[Sequence[int]],
    is_of_trial: bool,
) -> tuple[int, str]:
    """The longest response allowed, and how it was chosen. A toy model's default length is never used by accident."""
    is_overridden = sets_response_length(request.overrides)
    if request.max_response_length is not None and is_overridden:
        raise ConfigError("--max-response-length and a setting both limit the length of responses: give one of them")
    positions = [model.positions for model in models]
    if request.max_response_length is not None or is_overridden:
        limit = request.max_response_length or config.rollout.max_response_length
        reason = "from rollout.max_response_length" if is_overridden else "as you said"
        if request.max_response_length == 0 or limit < 1:
            raise ConfigError("--max-response-length must be 1 or more: a response has at least one token")
    elif config.evaluation.max_response_length is not None:
        limit = config.evaluation.max_response_length
        reason = "from evaluation.max_response_length"
    elif is_of_trial:
        limit = config.rollout.max_response_length
        reason = AS_TRAINED
    else:
        limit = max(1, min(map(default_response_limit, prompt_lengths, positions, strict=True)))
        reason = (
            "all that the positions leave" if limit < DEFAULT_RESPONSE_LIMIT else "the default of --max-response-length"
        )
    return limit, reason


def _describe_training_overlap(
    model: EvaluatedModel, config: TrialConfig, problems: Sequence[Problem], request: EvaluationRequest
) -> str | None:
    """A line if a trial's policy was trained on some of these problems. Its own task keeps them separate."""
    if model.trial is None:
        return None
    trial_task, params = model.trial.config().task, dict(config.task.params)
    if trial_task.name == config.task.name:
        if {**trial_task.params, "train": None} == {**params, "train": None}:
            return None
        # The same question with another instruction still counts as the same.
        trial_task = replace(
            trial_task, params={**trial_task.params, **{key: params[key] for key in PHRASING_PARAMS if key in params}}
        )
    try:
        check_recorded_code_allowed(trial_task, request.overrides, request.allowed_code)
        trained = load_task(trial_task)
        try:
            shared = select_trained_problems(trained.train(), problems)
        finally:
            close_task(trained)
    except ConfigError as error:
        return f"cannot check whether {model.name} was trained on some of these problems: {error}"
    if not shared:
        return None
    return f"{model.name} was trained on {len(shared)} of these {len(problems)} problems, e.g. {shared[0].id}"
