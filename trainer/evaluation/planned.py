"""Resolves a named evaluation for a trial, and gives it the key under which its result is stored.

The key is a hash of the values in effect. Spelling, order, paths, API keys and settings of speed play no part in it.
"""

import inspect
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

from minrl.config import TaskConfig, TrialConfig
from minrl.core.errors import ConfigError
from minrl.core.file_hashes import hash_json
from minrl.core.masking import mask_certain_secrets
from minrl.core.private_hash import hash_privately
from minrl.core.private_versions import mask_versions
from minrl.records.evaluation import Evaluation, Grader, NamedEvaluation
from minrl.records.planned_results import make_result_key
from minrl.records.upgrade import upgrade_evaluation_settings
from minrl.trainer.custom_code.dependencies import hash_private_parameter_files
from minrl.trainer.custom_code.task_loading import canonical_task_name, import_task_class
from minrl.trainer.evaluation.named import override_evaluation, resolve_evaluation, unify_setting_names
from minrl.trainer.evaluation.result_files import PresentFiles, ResultFiles
from minrl.trainer.evaluation.settings import is_dataset_task
from minrl.trainer.recording.input_hashes import MODULE_PREFIX
from minrl.trainer.recording.recipes import Recipe, replace_paths_by_hashes

_TRAINING_PARAMS = ("train", "solution")  # of the tasks for data files. With held-out sets, no evaluation reads them
_SUFFIX_SIGN = "+"


@dataclass(frozen=True, kw_only=True)
class PlannedEvaluation(NamedEvaluation):
    """An evaluation that one trial is to get.

    key: that of its result. value: None if the trial's trainer has its own way to evaluate.
    measured: what the key is made from.
    former_key: the one that an earlier release gave the same evaluation, if that is known.
    companions: others that the trial lacks. Its trainer may run them along with this one, and store their results.
    """

    key: str
    value: Evaluation | None = field(default=None, repr=False)
    measured: Mapping[str, Any] = field(default_factory=dict, repr=False)
    former_key: str = ""
    companions: tuple[PlannedEvaluation, ...] = field(default=(), repr=False, compare=False)

    def measures(self, measured: Mapping[str, Any]) -> bool:
        """Whether a stored result with this `measured` is one of the same evaluation."""
        return hash_json(measured) == hash_json(self.measured)

    def describe_request(self) -> dict[str, Any]:
        """What is stored with its result."""
        described = {"name": self.name, "key": self.key, "evaluation": self.measured}
        overrides = mask_certain_secrets(unify_setting_names(self.settings))
        return {"overrides": overrides, "fingerprint": self.fingerprint, **described}


class KnownResult(NamedTuple):
    """What identifies a stored result. measured: None in an archive, and for earlier releases."""

    key: str
    settings: tuple[str, ...]
    measured: Mapping[str, Any] | None = None
    files: ResultFiles = ResultFiles()


def _can_take_over_vllm(planned: PlannedEvaluation, trial: TrialConfig) -> bool:
    """Whether the evaluation samples with vLLM in the way that the trial's training does."""

    def list_engine_settings(config: TrialConfig) -> list[object]:
        return [config.rollout.backend, config.rollout.gpu_memory_utilization, config.engine.dtype]

    if planned.value is None or not trial.rollout.traits.starts_slowly:
        return False
    return list_engine_settings(planned.value.apply_to(trial)) == list_engine_settings(trial)


def needs_process_for_evaluations(evaluations: Iterable[PlannedEvaluation], trial: TrialConfig) -> bool:
    """Whether one of them needs a sampler of its own on a GPU, whose memory the training has not all given back."""
    sampled = (planned for planned in evaluations if planned.value is not None)
    return trial.resources.gpus > 0 and not all(_can_take_over_vllm(planned, trial) for planned in sampled)


def find_later_limit(evaluations: Iterable[PlannedEvaluation], trial: TrialConfig) -> int:
    """The most tokens of a response in those evaluations that take over the trial's vLLM; 0 without any."""
    values = (planned.value for planned in evaluations if _can_take_over_vllm(planned, trial))
    return max((value.sampling.max_response_length for value in values if value is not None), default=0)


def plan_evaluation_of_trial(named: NamedEvaluation, trial: Recipe) -> PlannedEvaluation:
    """Raises `ConfigError` for settings that do not fit the trial."""
    value = resolve_evaluation(trial.config, named.settings)
    value = replace(value, problems=replace(value.problems, left_out=named.left_out))
    measured = _describe_measurement(value, named, trial)
    return PlannedEvaluation(
        named.name,
        named.settings,
        named.inputs,
        named.left_out,
        named.is_added,
        key=make_result_key(mask_versions(measured, hash_private_parameter_files(value.apply_to(trial.config)))),
        value=value,
        measured=measured,
    )


def adopt_stored_key(
    planned: PlannedEvaluation, trial: Recipe, stored: Collection[KnownResult], present: PresentFiles
) -> PlannedEvaluation:
    """The evaluation with the key of a stored result that has measured the same, although its key was made otherwise.

    Earlier releases hashed the text of the settings, and each user masks a guessed secret with another hash.
    If all such results have read a file that was edited since, the key gets a suffix with which no result has it.
    """
    plain_key = _remove_suffix(planned.key)
    same = [
        result for result in stored if _remove_suffix(result.key) == plain_key or _has_measured(result, planned, trial)
    ]
    edits = {result.key: present.find_edits(result.files) for result in same}
    if valid := [key for key, edited in edits.items() if not edited]:
        return replace(planned, key=planned.key if planned.key in valid else valid[0])
    is_private = any(result.files.private for result in same)
    suffix = hash_privately(hash_json(edits), 16) if is_private else hash_json(edits)
    return replace(planned, key=f"{plain_key}{_SUFFIX_SIGN}{suffix}") if edits else planned


def _remove_suffix(key: str) -> str:
    return key.partition(_SUFFIX_SIGN)[0]


def _has_measured(result: KnownResult, planned: PlannedEvaluation, trial: Recipe) -> bool:
    if result.measured is not None:
        return planned.measures(result.measured)
    if planned.value is None:
        return result.key == planned.former_key
    # Only with the planned data, code and left-out problems do these settings give the result's key.
    candidates = (planned, replace(planned, settings=result.settings))
    former = next(
        (named for named in candidates if result.key in (named.fingerprint, named.unmasked_fingerprint)), None
    )
    if former is None:
        return False
    try:
        value = override_evaluation(trial.config, upgrade_evaluation_settings(former.settings))
    except ConfigError:  # they are no settings of today, so they are not the planned ones
        return False
    value = replace(value, problems=replace(value.problems, left_out=planned.left_out))
    return _describe_measurement(value, planned, trial) == planned.measured


def _describe_measurement(value: Evaluation, named: NamedEvaluation, trial: Recipe) -> dict[str, Any]:
    """The values that have an effect, with hashes in place of paths. The trial's code counts by its name."""
    grader = value.grader
    if grader.reward is None:
        grader = Grader(params=grader.params)
    elif grader.correct_by != "task" and is_dataset_task(TaskConfig(value.problems.task)):
        grader = replace(grader, params={})
    content = replace(value, grader=grader).to_dict()
    data = {label: digest for label, digest in trial.inputs.items() if not label.startswith(MODULE_PREFIX)}
    hashes = Recipe(trial.config, {**data, **named.inputs})
    unused = _list_unused_params(value)
    for part in content.values():
        if "params" in part:
            part["params"] = {name: item for name, item in part["params"].items() if name not in unused}
        part.update({name: replace_paths_by_hashes(f"task.{name}", item, hashes) for name, item in part.items()})
    content["problems"] |= {"task": canonical_task_name(value.problems.task), "left_out": hash_json(named.left_out)}
    content["inputs"] = sorted(set(named.inputs.values()) - set(data.values()))
    return mask_certain_secrets(content)


def _list_unused_params(value: Evaluation) -> set[str]:
    """The parameters of a task for data files that have their default, or that change no result."""
    if not is_dataset_task(TaskConfig(value.problems.task)):
        return set()
    params = {**value.problems.params, **value.prompt.params, **value.grader.params}
    defaults = inspect.signature(import_task_class(value.problems.task)).parameters
    unchanged = {name for name, item in params.items() if name in defaults and item == defaults[name].default}
    return {"processes", *unchanged, *(_TRAINING_PARAMS if params.get("eval") else ())}
