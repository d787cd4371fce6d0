"""An evaluation: its problems, prompt, sampling and grader, with nothing left to inherit from training.

`Evaluation` is that value. `NamedEvaluation` is how a sweep defines one, as settings, and
`trainer.evaluation.named.resolve_evaluation` turns the second into the first. `records.reevaluation` stores results.
"""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, fields, replace
from typing import Any, Self

from minrl.config import TrialConfig
from minrl.config.choices import Dtype, GeneratorBackend, ToolErrors
from minrl.config.compose import apply_overrides, override_key
from minrl.config.evaluation import list_final_response_counts
from minrl.config.sampling import eval_sampling_options
from minrl.core.file_hashes import hash_json
from minrl.core.masking import MASK, find_secrets, mask_secrets

# Parameters of the tasks for data files. `take` belongs to the prompt, because the prompt asks for that format.
PROMPT_PARAMS = ("instruction", "system", "chat", "take")
CHECKER_PARAMS = ("checker", "expects", "tolerance")
CODE_SETTINGS = ("task.name", "task.reward", "task.correct_by", "task.tools", "task.environment")


@dataclass(frozen=True)
class Problems:
    """Which problems are asked, and how much each counts."""

    task: str
    params: Mapping[str, Any]  # those of the task that neither the prompt nor the grader has
    clean: bool
    count: int | None  # at most so many; None for all
    tuning: bool
    mean_of_sets: bool
    left_out: tuple[str, ...] = ()  # the ids of those whose questions a trial of the sweep trains on
    sources: Mapping[str, Any] = field(default_factory=dict, compare=False)  # `task.data`: how to get missing sets


@dataclass(frozen=True)
class Prompt:
    """All that the model reads besides the question, also in later turns."""

    params: Mapping[str, Any]  # those of `PROMPT_PARAMS` that are set
    chat_template: str | None
    chat_template_kwargs: Mapping[str, Any]
    tools: str | None
    environment: str | None
    tool_params: Mapping[str, Any]
    tool_errors: ToolErrors
    tool_timeout_s: float | None


@dataclass(frozen=True)
class Sampling:
    """How responses are sampled. If there are averaged weights, they get `k` responses to each problem."""

    k: int
    last_weights_k: int  # what the last weights get in that case
    temperature: float
    top_p: float
    max_response_length: int
    max_turns: int
    stops: tuple[str, ...] | None
    greedy: bool  # each problem gets one greedy response, too
    sampler: GeneratorBackend
    dtype: Dtype
    top_k: int = 0


@dataclass(frozen=True)
class Grader:
    """What scores a response, and decides whether it is correct. Without `reward`, the task's answer checker does."""

    reward: str | None = None
    reward_weights: tuple[float, ...] | None = None
    reward_params: Mapping[str, Any] = field(default_factory=dict)
    prompt_in_solution_str: bool | None = None
    correct_by: str | None = None
    correct_from: float = 1.0
    threshold_confirmed: bool = False
    params: Mapping[str, Any] = field(default_factory=dict)  # those of `CHECKER_PARAMS` that are set

    def describe(self) -> str:
        """A few words for the user, without parameters, which may be secret."""
        checker = "the task's answer checker" + (f" ({self.params['checker']})" if "checker" in self.params else "")
        if self.reward is None:
            return checker
        if self.correct_by == "task":
            return f"{self.reward}, and {checker} decides what is correct"
        decider = f" by {self.correct_by}" if self.correct_by else ""
        return f"{self.reward}, correct from {self.correct_from:g}{decider}"


@dataclass(frozen=True)
class Evaluation:
    """All that decides what an evaluation measures of given weights.

    execution: overrides that only say how it runs, such as the memory that its sampler takes.
    """

    problems: Problems
    prompt: Prompt
    sampling: Sampling
    grader: Grader
    execution: tuple[str, ...] = field(default=(), compare=False)

    @classmethod
    def from_config(cls, config: TrialConfig) -> Self:
        """The final evaluation that these settings describe. Without `evaluation.final_k`, it has `evaluation.k`."""
        task, model, settings = config.task, config.model, config.evaluation
        counts = list_final_response_counts(settings) or [settings.k]
        options = eval_sampling_options(config)
        own_params = {name: value for name, value in task.params.items() if name not in PROMPT_PARAMS + CHECKER_PARAMS}
        return cls(
            Problems(
                task=task.name,
                params=own_params,
                clean=task.clean,
                count=settings.final_problems,
                tuning=settings.tuning,
                mean_of_sets=settings.mean_of_sets,
                sources=task.data,
            ),
            Prompt(
                params={name: task.params[name] for name in PROMPT_PARAMS if name in task.params},
                chat_template=model.chat_template,
                chat_template_kwargs=model.chat_template_kwargs,
                tools=task.tools,
                environment=task.environment,
                tool_params=task.tool_params,
                tool_errors=task.tool_errors,
                tool_timeout_s=task.tool_timeout_s,
            ),
            Sampling(
                k=counts[-1],
                last_weights_k=counts[0],
                temperature=float(options.temperature),
                top_p=float(options.top_p),
                max_response_length=settings.max_response_length or config.rollout.max_response_length,
                max_turns=settings.max_turns or task.max_turns,
                stops=None if task.stops is None else tuple(task.stops),
                greedy=settings.greedy,
                sampler=config.rollout.backend,
                dtype=config.engine.dtype,
                top_k=options.top_k,
            ),
            Grader(
                reward=task.reward,
                reward_weights=None if task.reward_weights is None else tuple(task.reward_weights),
                reward_params=task.reward_params,
                prompt_in_solution_str=task.prompt_in_solution_str,
                correct_by=task.correct_by,
                correct_from=float(task.correct_from),
                threshold_confirmed=task.threshold_confirmed,
                params={name: task.params[name] for name in CHECKER_PARAMS if name in task.params},
            ),
        )

    def apply_to(self, trial: TrialConfig) -> TrialConfig:
        """The settings with which tasks, samplers and graders run this evaluation for the models of `trial`."""
        problems, prompt, sampling, grader = self.problems, self.prompt, self.sampling, self.grader
        config = apply_overrides(trial, self.execution) if self.execution else trial
        task = replace(
            config.task,
            name=problems.task,
            params={**problems.params, **prompt.params, **grader.params},
            clean=problems.clean,
            data=dict(problems.sources),
            tools=prompt.tools,
            environment=prompt.environment,
            tool_params=dict(prompt.tool_params),
            tool_errors=prompt.tool_errors,
            tool_timeout_s=prompt.tool_timeout_s,
            stops=None if sampling.stops is None else list(sampling.stops),
            reward=grader.reward,
            reward_weights=None if grader.reward_weights is None else list(grader.reward_weights),
            reward_params=dict(grader.reward_params),
            prompt_in_solution_str=grader.prompt_in_solution_str,
            correct_by=grader.correct_by,
            correct_from=grader.correct_from,
            threshold_confirmed=grader.threshold_confirmed,
        )
        settings = replace(
            config.evaluation,
            k=min(config.evaluation.k, sampling.k),
            final_k=sampling.k,
            last_weights_k=sampling.last_weights_k,
            final_problems=problems.count,
            tuning=problems.tuning,
            mean_of_sets=problems.mean_of_sets,
            temperature=sampling.temperature,
            top_p=sampling.top_p,
            top_k=sampling.top_k,
            max_response_length=sampling.max_response_length,
            max_turns=sampling.max_turns,
            greedy=sampling.greedy,
        )
        kwargs = dict(prompt.chat_template_kwargs)
        return replace(
            config,
            task=task,
            evaluation=settings,
            model=replace(config.model, chat_template=prompt.chat_template, chat_template_kwargs=kwargs),
            rollout=replace(config.rollout, backend=sampling.sampler, max_response_length=sampling.max_response_length),
            engine=replace(config.engine, dtype=sampling.dtype),
        )

    def with_responses(self, k: int) -> Self:
        """The evaluation with `k` responses to each problem, for all weights."""
        return replace(self, sampling=replace(self.sampling, k=k, last_weights_k=k))

    def as_greedy(self) -> Self:
        """The evaluation with one greedy response to each problem."""
        return replace(self, sampling=replace(self.sampling, temperature=0.0, top_p=1.0, top_k=0)).with_responses(1)

    def to_dict(self) -> dict[str, Any]:
        """The parts that decide what is measured, for JSON. They may have secrets."""
        content = asdict(self)
        del content["execution"], content["problems"]["sources"]
        if not self.sampling.top_k:  # stored results have the hash of a value without it
            del content["sampling"]["top_k"]
        return content


@dataclass(frozen=True)
class NamedEvaluation:
    """A further evaluation of a sweep, as its plan stores it. settings: the overrides of a trial's settings.

    inputs: the hashes of the data and the code that only these name, by label.
    left_out: the ids of the problems that do not count, because a trial of the sweep trains on their questions.
    is_added: a command has added it, so it stays although the sweep file does not have it.
    """

    name: str
    settings: tuple[str, ...]
    inputs: Mapping[str, str] = field(default_factory=dict)
    left_out: tuple[str, ...] = ()
    is_added: bool = False

    @property
    def fingerprint(self) -> str:
        """Shows whether two sweeps have the same evaluation. It reveals no secret."""
        if find_secrets(self.settings):
            return f"{MASK}-{self._hash_with(mask_secrets(self.settings))}"
        return self.unmasked_fingerprint

    @property
    def unmasked_fingerprint(self) -> str:
        return self._hash_with(self.settings)

    def _hash_with(self, settings: Sequence[str]) -> str:
        return hash_json([settings, sorted(self.inputs.values()), self.left_out])

    @property
    def names_code(self) -> bool:
        """If it does, it means the user's present files. Otherwise it runs the trial's submitted code."""
        return any(override_key(setting) in CODE_SETTINGS and ":" in setting for setting in self.settings)

    def to_dict(self) -> dict[str, Any]:
        return {item.name: getattr(self, item.name) for item in fields(NamedEvaluation)}

    @staticmethod
    def from_dict(content: Mapping[str, Any]) -> NamedEvaluation:
        settings, left_out = tuple(content["settings"]), tuple(content["left_out"])
        return NamedEvaluation(content["name"], settings, content["inputs"], left_out, content["is_added"])
