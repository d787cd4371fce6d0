"""A named evaluation: settings with which a trial's saved models are evaluated, besides its planned evaluation."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from typing import Any

from minrl.config import TaskConfig, TrialConfig
from minrl.config.compose import apply_overrides, flatten_override, override_key
from minrl.core.file_hashes import hash_json
from minrl.core.masking import MASK, find_secrets, mask_certain_secrets, mask_secrets
from minrl.trainer.custom_code.approved_hashes import list_task_code_names
from minrl.trainer.custom_code.task_loading import modules_named_in_task_params
from minrl.trainer.evaluation.settings import (
    is_dataset_task,
    is_math_task,
    keep_only_heldout_sets,
    list_modules_in_overrides,
)

HELDOUT_SETS = "task.params.eval"
_TEMPERATURE = "evaluation.temperature"
# Those that the final evaluation reads, and that a saved model can get later.
FINAL_SETTINGS = frozenset(
    f"evaluation.{name}"
    for name in (
        "temperature",
        "top_p",
        "max_response_length",
        "max_turns",
        "mean_of_sets",
        "final_k",
        "final_problems",
        "last_weights_k",
        "greedy",
    )
)


@dataclass(frozen=True)
class NamedEvaluation:
    """settings: the overrides of a trial's settings.

    inputs: the hashes of the data and the code that only these name, by label.
    left_out: the ids of the problems that do not count, because a trial of the sweep trains on their questions.
    is_added: a command has added it, so it stays although the sweep file does not have it.
    masked_fingerprint: only for settings with a secret. See `keep_secrets_out`.
    """

    name: str
    settings: tuple[str, ...]
    inputs: Mapping[str, str] = field(default_factory=dict)
    left_out: tuple[str, ...] = ()
    is_added: bool = False
    masked_fingerprint: str = ""

    @property
    def fingerprint(self) -> str:
        """A stored result counts only if it has the same."""
        return self.masked_fingerprint or self._hash_with(self.settings)

    def keep_secrets_out(self, earlier: NamedEvaluation | None) -> NamedEvaluation:
        """The evaluation with a fingerprint that reveals no secret, and that a new API key does not change.

        earlier: the one that was last planned under this name. If it is the same, its fingerprint stays.
        """
        if not find_secrets(self.settings):
            return replace(self, masked_fingerprint="")
        if earlier is not None and earlier._hash_real_values() == self._hash_real_values():
            return replace(self, masked_fingerprint=earlier.fingerprint)
        return replace(self, masked_fingerprint=f"{MASK}-{self._hash_with(mask_secrets(self.settings))}")

    def _hash_real_values(self) -> str:
        return self._hash_with(mask_certain_secrets(self.settings))

    def _hash_with(self, settings: Sequence[str]) -> str:
        return hash_json([settings, sorted(self.inputs.values()), self.left_out])

    @property
    def names_code(self) -> bool:
        """If it does, it means the user's present files. Otherwise it runs the trial's submitted code."""
        return bool(list_modules_in_overrides(self.settings))

    def to_dict(self) -> dict[str, Any]:
        content = asdict(self)
        if not self.masked_fingerprint:
            del content["masked_fingerprint"]
        return content

    @classmethod
    def from_dict(cls, content: Mapping[str, Any]) -> NamedEvaluation:
        return cls(**{**content, "settings": tuple(content["settings"]), "left_out": tuple(content["left_out"])})


def list_size_settings(k: int, problems: int | None) -> tuple[str, ...]:
    """The settings for k responses of all weights to this many problems; None for all."""
    count = "null" if problems is None else problems
    return f"evaluation.final_k={k}", f"evaluation.final_problems={count}", "evaluation.last_weights_k=null"


def names_heldout_sets(override: str) -> bool:
    return override_key(override) == HELDOUT_SETS or override_key(override).startswith(f"{HELDOUT_SETS}.")


def is_greedy(settings: Sequence[str]) -> bool:
    temperatures = [flatten_override(item) for item in settings if override_key(item) == _TEMPERATURE]
    return bool(temperatures) and temperatures[-1][_TEMPERATURE] == 0


def list_evaluation_overrides(trial: TrialConfig, settings: Sequence[str]) -> list[str]:
    """`settings` after those that they imply for this trial.

    Named held-out sets replace the trial's. If its task reads no such files, the task `math` does. A trial without a
    final evaluation gets `evaluation.k` responses. At temperature 0, one response is enough.
    """
    implied = []
    params = trial.task.params
    if any(map(names_heldout_sets, settings)):
        if is_dataset_task(trial.task) or "eval" in params:
            implied += [f"~{HELDOUT_SETS}"] if "eval" in params else []
            implied += [f"~task.params.columns.{name}" for name in params.get("columns") or () if name != "train"]
        else:
            implied.append("task=math")
    if is_greedy(settings):
        implied += ["evaluation.k=1", "evaluation.final_k=1", "evaluation.top_p=1.0", "evaluation.greedy=true"]
    elif trial.evaluation.final_k is None:
        implied.append(f"evaluation.final_k={trial.evaluation.k}")
    return [*implied, *settings]


def apply_evaluation_settings(trial: TrialConfig, settings: Sequence[str]) -> TrialConfig:
    """The trial's configuration in a named evaluation. Raises `ConfigError` for invalid settings."""
    config = apply_overrides(trial, list_evaluation_overrides(trial, settings))
    return replace(config, task=keep_only_heldout_sets(config.task, ())) if is_math_task(config.task) else config


def list_task_modules(task: TaskConfig) -> list[str]:
    """The modules that a task's settings name. Call this only for a task whose code is allowed."""
    return [*(name.partition(":")[0] for name in list_task_code_names(task)), *modules_named_in_task_params(task)]
