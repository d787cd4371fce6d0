"""Gives an evaluation the checks of a trial's task and data, before anything trains."""

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from minrl.config import AlgorithmConfig, TaskConfig, TrialConfig
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.records.evaluation import PROMPT_PARAMS
from minrl.trainer.custom_code.loading import wrap_custom_code_errors
from minrl.trainer.custom_code.task_loading import open_task
from minrl.trainer.custom_code.task_protocols import Task, TaskWithColumns
from minrl.trainer.data.check import check_data
from minrl.trainer.data.copies import select_trained_problems
from minrl.trainer.evaluation.settings import is_dataset_task
from minrl.trainer.trial.preflight import check_task, data_cache_key

_TEMPLATE_PARAMS = ("question", "question_file", "columns")


@dataclass(frozen=True)
class EvaluationSummary:
    """What a plan needs of an evaluation's data."""

    problems: Sequence[Problem]
    notes: Sequence[str]

    def list_counted(self, left_out: Collection[str]) -> list[Problem]:
        ids = set(left_out)
        return [problem for problem in self.problems if problem.id not in ids]


_summaries: dict[str, EvaluationSummary] = {}  # of the last check of each kind of evaluation


def check_evaluation(config: TrialConfig) -> EvaluationSummary:
    """Checks the final evaluation of `config`, as `Evaluation.apply_to` gives it. Raises `ConfigError`."""
    check_task(replace(config, algorithm=AlgorithmConfig()))  # what the algorithm needs of rewards does not matter
    with open_task(config.task) as task, wrap_custom_code_errors():
        data = check_data(config, task, trains=False)
    summary = _summaries[data_cache_key(config)] = EvaluationSummary(data.evaluated, data.notes)
    return summary


def summarize_evaluation(config: TrialConfig) -> EvaluationSummary:
    """The result of the last `check_evaluation` for these settings, or of a new one."""
    return _summaries.get(data_cache_key(config)) or check_evaluation(config)


def find_trained_problems(trained: TaskConfig, evaluated: TaskConfig) -> set[str]:
    """The ids of the held-out problems of `evaluated` that ask a training question of `trained`.

    Problems that `trained` holds out itself stay. Raises `ConfigError` if none would be left.
    """
    # With the same phrasing, a question is also found if the two sets disagree about its answer.
    if trained.name == evaluated.name or (is_dataset_task(trained) and is_dataset_task(evaluated)):
        phrasing = {key: evaluated.params[key] for key in PROMPT_PARAMS if key in evaluated.params}
        trained = replace(trained, params={**trained.params, **phrasing})
    has_template = any(task.params.get(key) for task in (trained, evaluated) for key in _TEMPLATE_PARAMS)

    def list_forms(task: Task, problems: Sequence[Problem]) -> list[Sequence[Problem]]:
        bare = task.list_bare_problems(problems) if isinstance(task, TaskWithColumns) else problems
        return [bare, problems] if has_template else [bare]  # a template may also cut the question out of a cell

    with open_task(evaluated) as task:
        asked = list_forms(task, task.heldout())
    with open_task(trained) as task:
        training, held_out = list_forms(task, task.train()), list_forms(task, task.heldout())
    leaked: set[str] = set()
    for train, own_problems, problems in zip(training, held_out, asked, strict=True):
        own = {problem.asked for problem in own_problems}
        found = select_trained_problems(train, problems)
        leaked |= {problem.id for problem in found if problem.asked not in own}
    if len(leaked) == len(asked[0]):
        raise ConfigError(f"all {len(leaked)} of its questions are in the training set: use other held-out problems")
    return leaked
