"""What a trial's scores measure: the values in effect, whichever setting they come from.

Sweeps compare these records before they train, and comparisons before they test. Both pass settings as text.
"""

from collections.abc import Iterable, Mapping
from enum import Enum, auto
from fnmatch import fnmatchcase
from functools import cache
from typing import NamedTuple

from minrl.core.values import format_scalar

NOT_SET = format_scalar(None)
TOOL_PARAMS_PREFIX = "task.tool_params."  # a run that does not record such a setting has not set it
# Fields of `TaskConfig`.
EPISODE_RULES = ("tools", "environment", "tool_params", "stops", "max_turns", "tool_errors", "tool_timeout_s")


class SettingRole(Enum):
    """How a setting can change the held-out score of a model that has not learned anything."""

    sampling = auto()  # through a value of `effective_sampling_values`
    grading = auto()  # it changes the prompt, the tools, or how an answer is checked
    reward = auto()  # it may decide what is correct
    problems = auto()
    model = auto()
    none = auto()
    unknown = auto()  # only the scores before training can show it


# The first match counts. A new setting of the task, the model, the sampler or the engine is `SettingRole.unknown`.
_PATTERNS_BY_ROLE = {
    SettingRole.sampling: "rollout.temperature rollout.max_response_length evaluation.temperature evaluation.top_p "
    "evaluation.top_k evaluation.max_response_length task.max_turns evaluation.max_turns",
    SettingRole.grading: "task.params.instruction task.params.system task.params.chat task.environment "
    "task.params.take task.params.expects model.chat_template model.response_template "
    "task.params.tolerance task.params.checker task.tools task.tool_params.* task.stops model.chat_template_kwargs.* "
    "task.params.question task.params.question_file task.params.answer task.params.answer_format task.params.choices",
    SettingRole.reward: "task.reward* task.correct_* task.prompt_in_solution_str",
    SettingRole.problems: "task.name task.params.eval* task.params.*heldout* task.params.seed task.params.levels.* "
    "task.params.largest task.params.group_by evaluation.tuning",
    SettingRole.model: "model.path model.contents model.architecture "
    "model.*_size model.num_* model.base.* "
    "model.sft.* task.params.solution model.initializer_range model.rope_theta model.tie_embeddings",
    SettingRole.none: "seed scale algorithm.* optim.* trainer.* tracking.* program.* resources.* "
    "task.data.* task.threshold_confirmed model.others.* "
    "model.lora_* model.base_seed rollout.n rollout.prompts_per_step rollout.refresh_every evaluation.every "
    "rollout.score_problems rollout.resample_ahead evaluation.greedy "
    "evaluation.k evaluation.final_k evaluation.last_weights_k evaluation.*problems evaluation.average_power",
}


@cache
def classify_setting(setting: str) -> SettingRole:
    for role, patterns in _PATTERNS_BY_ROLE.items():
        if any(fnmatchcase(setting, pattern) for pattern in patterns.split()):
            return role
    return SettingRole.unknown


class SamplingParameter(NamedTuple):
    """A parameter of sampling, such as the temperature.

    Attributes:
        words: Its name in messages.
        own: The setting for evaluations.
        inherited: The setting for training, which evaluations use by default.
    """

    words: str
    own: str
    inherited: str | None

    def suggest_override(self, values: Iterable[str]) -> str:
        """An override that gives all variants one value in evaluations. `values` are their current ones."""
        numbers = [float(value) for value in values]
        nearest_to_one = min(numbers, key=lambda number: abs(number - 1))
        shared = {TOP_K: min(numbers), LENGTH_LIMIT: min(numbers), TURN_LIMIT: max(numbers)}.get(self, nearest_to_one)
        return f"{self.own}={format_scalar(shared)}"


TEMPERATURE = SamplingParameter("temperature", "evaluation.temperature", "rollout.temperature")
TOP_P = SamplingParameter("top-p", "evaluation.top_p", None)
TOP_K = SamplingParameter("top-k", "evaluation.top_k", None)
LENGTH_LIMIT = SamplingParameter("length limit", "evaluation.max_response_length", "rollout.max_response_length")
TURN_LIMIT = SamplingParameter("limit on turns", "evaluation.max_turns", "task.max_turns")
SAMPLING_PARAMETERS = (TEMPERATURE, TOP_P, TOP_K, LENGTH_LIMIT, TURN_LIMIT)


def effective_sampling_values(settings: Mapping[str, str], is_held_out: bool = True) -> dict[SamplingParameter, str]:
    """How the responses behind a held-out or a training score were sampled. What is not recorded is left out."""
    values = {}
    for parameter in SAMPLING_PARAMETERS:
        value = settings.get(parameter.own, NOT_SET) if is_held_out else NOT_SET
        if value == NOT_SET and parameter.inherited is not None:
            value = settings.get(parameter.inherited, NOT_SET)
        if value != NOT_SET:
            values[parameter] = value
    if values.get(TEMPERATURE) == "0":  # every top-p includes the most likely token
        values[TOP_P], values[TOP_K] = "1", "0"
    return values
