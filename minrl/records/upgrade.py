"""Upgrades what earlier releases wrote into a trial's folder and a submission. It changes no file.

No other module of the trainer asks which release wrote a folder. Settings have their own step, in
`config.stored_settings`, because plans and archives store them, too.
"""

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from minrl.config.pretrained import HUB_NAMES
from minrl.core import keys
from minrl.core.masking import MASK
from minrl.records.environment import StoredWatchedFile, StoredWatchedFiles, TrialEnvironment
from minrl.records.evaluation import NamedEvaluation
from minrl.records.plan import Plan, PlanEntry
from minrl.records.result_versions import RESULTS_VERSION

# Up to 0.8, a trial recorded the label of the last correction that concerned it.
_FIRST_RELEASE = "bed64552b76a8447"
_BEFORE_EXACT_LORA = (
    "e8933508c950ba8b",
    "3c7d1f5a90b2e648",
    "a41f6c08d93e7b25",
    "d20b7c94e15f3a68",
    "6e85b1d07c2f49a3",
)
_SINCE_EXACT_LORA = ("f7b3049c5d1e82a6", "92c5e7a1b04d6f38", "5b92e7a1c4d8f036", "c84a2f61e09b57d3")

# Checkpoints name the classes in a step function's state by the modules that they had then.
MOVED_MODULES = {"minrl.trainer.rollout": "minrl.core.rollout"}

# Up to 0.8, `minrl reevaluate` replaced the planned evaluation, and kept its metrics and folders under this prefix.
REPLACED_PREFIX = "planned_"
REPLACED_FOLDERS = tuple(REPLACED_PREFIX + folder for folder in keys.FINAL_FOLDERS)
REEVALUATED = "reevaluated"  # today's name of the evaluation that replaced it


def has_replaced_evaluation(asked: Mapping[str, Any], metrics: Collection[str]) -> bool:
    """Whether these entries of evaluation.json are a later evaluation, in the place of the planned one."""
    has_other_settings = asked.get("overrides") and "fingerprint" not in asked
    return bool(has_other_settings) or any(key.startswith(REPLACED_PREFIX) for key in metrics)


def upgrade_result_request(asked: Mapping[str, Any], label: str) -> tuple[str, str | None]:
    """The name and the key of the result in the folder with this label.

    Up to 0.9, the label was its name. The hash of its settings, or of the command `evaluate`, serves as its key.
    """
    return asked.get("name", label), asked.get("key") or asked.get("fingerprint") or asked.get("evaluate")


def list_former_result_keys(entry: PlanEntry, plan: Plan) -> dict[str, str]:
    """The `results` of a trial in a plan up to 0.9. It listed none for a trial without weights."""
    by_name = {
        name: content.get("masked_fingerprint") or NamedEvaluation.from_dict(content).unmasked_fingerprint
        for name, content in plan.get("evaluations", {}).items()
        if MASK not in str(content["settings"])  # as in an archive, whose results have other hashes
    }
    return {**by_name, **entry.get("evaluations", {}), **({"": entry["evaluate"]} if "evaluate" in entry else {})}


def upgrade_evaluation_settings(settings: Sequence[str]) -> list[str]:
    """The overrides of a trial's settings with which 0.9 ran a named evaluation. It reset no part of the grader."""
    named = {setting.lstrip("+~").partition("=")[0] for setting in settings}
    turns = ["evaluation.max_turns=null"] if "task.max_turns" in named else []
    length = ["evaluation.max_response_length=null"] if "rollout.max_response_length" in named else []
    return [*turns, *settings, *length]


def upgrade_replaced_key(key: str) -> str:
    """Today's name of a metric of a trial with `has_replaced_evaluation`."""
    if key.startswith(keys.PLANNED_SECTIONS):
        return keys.evaluation_key(REEVALUATED, key)
    return key.removeprefix(REPLACED_PREFIX)


def upgrade_environment(environment: TrialEnvironment) -> TrialEnvironment:
    """The content of environment.json, with the entries that trials record today."""
    if "inputs" not in environment and "task_code" in environment:
        hashes = {f"module {module}": digest for module, digest in environment["task_code"].items()}
        environment = {**environment, "inputs": {"hashes": hashes}}
    command_outputs = environment["program"].get("wrote", []) if "program" in environment else []
    if outputs := [*environment.get("written_files", ()), *command_outputs]:
        watched = environment.get("watched_files") or StoredWatchedFiles(files={})
        files = watched["files"] | {name: StoredWatchedFile(start=None, is_redirected=True) for name in outputs}
        environment = {**environment, "watched_files": {**watched, "files": files}}
    return environment


def upgrade_submission(submission: dict[str, Any]) -> dict[str, Any]:
    """A sweep's submission. Up to 0.8, it did not say where the runs folder was, so this assumes the default."""
    if "from_runs" in submission:
        return submission
    runs_dir = os.path.join(submission["cwd"], "runs")
    return {**submission, "from_runs": {key: os.path.relpath(submission[key], runs_dir) for key in ("folder", "cwd")}}


def has_known_trainer(label: object) -> bool:
    """Whether this ``code_hash`` is that of today's trainer, apart from corrections that concern only some trials."""
    return label in (RESULTS_VERSION, *_BEFORE_EXACT_LORA, *_SINCE_EXACT_LORA)


def may_have_replaced_rewards(label: object) -> bool:
    """Whether a release with this ``code_hash`` could train a method on scores that the user had not asked for."""
    return label in (_FIRST_RELEASE, *_BEFORE_EXACT_LORA, *_SINCE_EXACT_LORA)


def find_outdated_reason(environment: TrialEnvironment, read_settings: Callable[[], Mapping[str, Any]]) -> str | None:
    """Why minrl may train a stored trial differently today, for the user; None if it would not.

    environment: the entries ``code_hash``, ``origin`` and ``episode_version`` of its environment.json.
    read_settings: returns its settings as they were stored, by dotted name. Only trials of earlier releases need them.
    """
    label = environment.get("code_hash")
    if label == RESULTS_VERSION or "program" in environment:
        return None
    if label == _FIRST_RELEASE:
        return "minrl 0.1 trained other base models, and sampled with other random numbers"
    if not has_known_trainer(label):
        return "it was trained by an unknown version of minrl"
    if environment.get("origin"):
        return "it kept the cleaning of a release before 0.7" if _has_old_cleaning(read_settings()) else None
    part = _find_corrected_part(read_settings(), label in _SINCE_EXACT_LORA, "episode_version" in environment)
    return part and f"it was trained before minrl 0.8, and {part} has been corrected since (see docs/upgrading.md)"


def _has_old_cleaning(settings: Mapping[str, Any]) -> bool:
    """Whether 0.8 trained a new seed of an older sweep, with the cleaning or the split that the sweep began with."""
    is_loose = settings.get("task.clean") is True and settings.get("task.clean_version") == 1
    return settings.get("task.name") in ("math", "data") and (
        is_loose or settings.get("task.group_lookalikes") is False
    )


def _find_corrected_part(settings: Mapping[str, Any], has_exact_lora: bool, has_episode_rules: bool) -> str | None:
    """A part of the trainer that such a trial has used. Its data and its model decide whether the results differ."""
    task = str(settings.get("task.name"))
    uses_bfloat16 = settings.get("engine.dtype") == "bfloat16" or settings.get("resources.gpus")
    has_tools = settings.get("task.tools") or settings.get("task.environment")
    if task in ("math", "data"):
        return "the reading of data files"
    if settings.get("model.fetched") or settings.get("model.path") not in (None, *HUB_NAMES.values()):
        return "the training of some model families"
    if settings.get("model.lora_rank") and uses_bfloat16 and not has_exact_lora:
        return "LoRA in bfloat16"
    if (has_tools or task in ("calculator", "verifiers") or ":" in task) and not has_episode_rules:
        return "multi-turn training"
    return None
