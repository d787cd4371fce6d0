"""Runs one evaluation. All input is checked before anything is sampled."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

import torch

from minrl.core.errors import ConfigError
from minrl.core.former import hint
from minrl.trainer.config import EngineConfig, TrialConfig
from minrl.trainer.config.machine import check_installed
from minrl.trainer.data_check import check_columns
from minrl.trainer.evaluation.measures import Comparison, Measures, compare, measure, parted
from minrl.trainer.evaluation.sampling import OnProgress, respond
from minrl.trainer.evaluation.settings import (
    LONGEST,
    check_length,
    check_recorded,
    configure,
    names_length,
    names_threads,
    positions_limit,
    with_sampling,
)
from minrl.trainer.evaluation.subject import Subject, find_subject, refuse_same
from minrl.trainer.policy.prompts import encode_prompts, offer_tools
from minrl.trainer.record.inputs import changed_grading
from minrl.trainer.rollout import Group, Problem
from minrl.trainer.tasks import Task, load_task
from minrl.trainer.tasks.overlap import overlap
from minrl.trainer.tasks.rewards import check_reward
from minrl.trainer.tasks.sample import fixed_sample
from minrl.trainer.tasks.verify import close
from minrl.trainer.turns.tools import schemas_of

log = logging.getLogger(__name__)

PHRASING = ("instruction", "system", "chat", "take")  # parameters of tasks that only phrase a question differently

By = dict[str, dict[str, Measures]]


@dataclass(frozen=True)
class EvaluationRequest:
    """What the user asks for. Models are named as the user wrote them.

    If `problems` is None, all are used. If `max_response_length` is None, it is chosen. A trial's record may name a
    task in a module of `allowed_code`.
    """

    model: str
    overrides: Sequence[str] = ()
    data: Sequence[str] = ()
    against: str | None = None
    k: int = 4
    problems: int | None = None
    seed: int = 0
    max_response_length: int | None = None
    runs_dir: Path = Path("runs")
    allowed_code: Sequence[str] = ()
    temperature: float | None = None  # if this or `top_p` is None, it is that of the trial's evaluations, or 1
    top_p: float | None = None


@dataclass(frozen=True)
class EvaluationPlan:
    """What will be sampled. `subjects` are one or two models, and `prompts` has the lengths of their prompts in tokens.

    `length_from` says how the response length was chosen. `trained_on` has a line for each model that was trained on
    some of the problems.
    """

    asked: EvaluationRequest
    config: TrialConfig
    subjects: Sequence[Subject]
    task: Task
    problems: Sequence[Problem]
    available: int
    prompts: Sequence[Sequence[int]]
    length_from: str
    trained_on: Sequence[str]

    @property
    def limit(self) -> int:
        """The most tokens that a response may have."""
        return self.config.rollout.max_response_length


@dataclass(frozen=True)
class EvaluationResult:
    """Groups and measures of each model, and a comparison if there are two. Results are grouped by set and difficulty.

    The keys are those of `measures.parted`: "all", "sets" and "difficulties", and the names in each.
    """

    groups: Sequence[Sequence[Group]]
    measures: Sequence[By]
    comparison: dict[str, dict[str, Comparison]] | None = field(default=None)


def plan(asked: EvaluationRequest) -> EvaluationPlan:
    """Loads tokenizers and problems, and chooses the length. Raises `ConfigError` if the evaluation cannot run."""
    if asked.k < 1:
        raise ConfigError(f"--k {asked.k} samples no response: give 1 or more")
    if asked.problems is not None and asked.problems < 1:
        raise ConfigError(f"--problems {asked.problems} is too small: give 1 or more, or leave it out for all")
    subjects = [find_subject(name, asked.runs_dir) for name in (asked.model, asked.against) if name is not None]
    if len(subjects) == 2:
        refuse_same(*subjects)
    config = configure(asked.overrides, subjects[0].trial, asked.data, asked.allowed_code)
    config = with_sampling(config, asked.k, asked.temperature, asked.top_p)
    check_installed(replace(config, engine=EngineConfig()))  # it samples without the engine
    subjects = [replace(each, template_kwargs=config.model.chat_template_kwargs) for each in subjects]
    task = load_task(config.task)
    check_reward(task, config.task)
    heldout = task.heldout()
    for warning in check_columns(config, task):
        log.warning("warning: %s", warning)
    problems = fixed_sample(heldout, asked.problems)
    if not problems:
        raise ConfigError(f"task {config.task.name} has no held-out problems: there is nothing to evaluate on")
    for each in subjects:
        offer_tools(each.tokenizer, schemas_of(task, config.task))
    prompts = [list(map(len, encode_prompts(each.tokenizer, problems))) for each in subjects]
    limit, length_from = _length(asked, config, subjects, problems, prompts)
    longest = max(max(lengths) for lengths in prompts)
    rollout = replace(config.rollout, max_response_length=limit, max_prompt_length=longest)
    trained = [line for each in subjects if (line := _trained_on(each, config, problems, asked)) is not None]
    config = replace(config, rollout=rollout, evaluation=replace(config.evaluation, max_response_length=None))
    for each in subjects:
        if each.trial is not None and (changed := changed_grading(each.trial, config.task)):
            hint(f"{' and '.join(changed)} changed after {each.name} was trained: results may differ from its own")
    return EvaluationPlan(asked, config, subjects, task, problems, len(heldout), prompts, length_from, trained)


def run_evaluation(plan: EvaluationPlan, on_standing: Callable[[Subject], OnProgress]) -> EvaluationResult:
    """Samples from one model after the other. `on_standing` returns the progress callback for a model."""
    asked = plan.asked
    if names_threads(asked.overrides):
        torch.set_num_threads(plan.config.engine.threads)
    try:
        groups = [
            respond(each.place, plan.config, plan.task, plan.problems, prompts, asked.k, asked.seed, on_standing(each))
            for each, prompts in zip(plan.subjects, plan.prompts, strict=True)
        ]
    finally:
        close(plan.task)
    parts = parted(groups[0])
    measured: list[By] = [
        {
            kind: {name: measure(plan.task, [each[row] for row in rows]) for name, rows in named.items()}
            for kind, named in parts.items()
        }
        for each in groups
    ]
    if len(groups) == 1:
        return EvaluationResult(groups, measured)
    first, second = groups
    compared = {
        kind: {name: compare([first[i] for i in rows], [second[i] for i in rows]) for name, rows in named.items()}
        for kind, named in parts.items()
    }
    return EvaluationResult(groups, measured, compared)


def _length(
    asked: EvaluationRequest,
    config: TrialConfig,
    subjects: Sequence[Subject],
    problems: Sequence[Problem],
    prompts: Sequence[Sequence[int]],
) -> tuple[int, str]:
    """The longest response allowed, and how it was chosen. A toy model's default length is never used by accident."""
    named = names_length(asked.overrides)
    if asked.max_response_length is not None and named:
        raise ConfigError("--max-response-length and a setting both limit the length of responses: give one of them")
    positions = [each.positions for each in subjects]
    checked = list(zip(subjects, prompts, strict=True))
    if asked.max_response_length is not None or named:
        limit = asked.max_response_length or config.rollout.max_response_length
        said = "as you said"
        if asked.max_response_length == 0 or limit < 1:
            raise ConfigError("--max-response-length must be 1 or more: a response has at least one token")
    elif config.evaluation.max_response_length is not None:
        limit = config.evaluation.max_response_length
        said = "from evaluation.max_response_length"
    elif subjects[0].trial is not None:
        limit = config.rollout.max_response_length
        said = "as the trial was trained"
        checked = checked[1:]  # the trial was trained with this length, so it fits
    else:
        limit = max(1, min(map(positions_limit, prompts, positions)))
        said = "all that the positions leave" if limit < LONGEST else "for --max-response-length says nothing"
    for each, lengths in checked:
        check_length(limit, [problem.id for problem in problems], lengths, each.positions, each.name)
    return limit, said


def _trained_on(
    subject: Subject, config: TrialConfig, problems: Sequence[Problem], by: EvaluationRequest
) -> str | None:
    """A line if a trial's policy was trained on some of these problems. Its own task keeps them separate."""
    if subject.trial is None:
        return None
    own, asked = subject.trial.config().task, dict(config.task.params)
    if own.name == config.task.name:
        if {**own.params, "train": None} == {**asked, "train": None}:
            return None
        # The same question with another instruction still counts as the same.
        own = replace(own, params={**own.params, **{key: asked[key] for key in PHRASING if key in asked}})
    try:
        check_recorded(own, by.overrides, by.allowed_code)
        trained = load_task(own)
        try:
            shared = overlap(trained.train(), problems)
        finally:
            close(trained)
    except ConfigError as error:
        return f"cannot check whether {subject.name} was trained on some of these problems: {error}"
    if not shared:
        return None
    return f"{subject.name} was trained on {len(shared)} of these {len(problems)} problems, e.g. {shared[0].id}"
