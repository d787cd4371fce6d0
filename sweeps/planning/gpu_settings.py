"""The settings that `minrl init` adds to a sweep on GPUs: the authors' data and prompt, and savings of time and disk.

Most change a trial's numbers. So they are no defaults of the scales, whose trials keep their ids.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace

from minrl.core.nonfatal import warn_on_error
from minrl.core.values import format_scalar
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.choices import Rejected
from minrl.trainer.config.compose import compose, override_key
from minrl.trainer.trial.forecast.recomputation import RECOMPUTATION_KEYS, choose_recomputation

# Curves get cheap evaluations. At the paper's sizes, the end gets at least its 16 responses to each problem.
_BENCHMARK_SAVINGS = ("rollout.score_problems=64", "evaluation.every=10", "evaluation.k=4", "evaluation.final_k=32")
SAVINGS_BY_SCALE = {
    "paper_qwen_7b": _BENCHMARK_SAVINGS,
    "paper_llama_3b": _BENCHMARK_SAVINGS,
    "paper_qwen_1_5b": (
        "rollout.score_problems=64",
        "evaluation.every=10",
        "evaluation.problems=500",
        "evaluation.k=4",  # pass@1 would not measure exploration
        "evaluation.final_k=16",
    ),
    "paper_24gb": ("rollout.score_problems=16", "evaluation.every=20"),
    "paper_small": ("evaluation.last_weights_k=2",),
    "one_gpu": ("rollout.score_problems=8", "evaluation.every=20"),
}
RESAMPLE_AHEAD = "rollout.resample_ahead=true"
AUTHORS_TASKS = {
    "paper_qwen_7b": "task=authors_math",
    "paper_llama_3b": "task=authors_math",
    "paper_qwen_1_5b": "task=authors_code",
    "paper_24gb": "task=authors_math",
}


def add_recommended_gpu_settings(spec: SweepSpec) -> SweepSpec:
    """Adds the recommended settings for the sweep's scale, except those that the sweep already sets."""
    if spec.program is not None or spec.scale not in SAVINGS_BY_SCALE:
        return spec
    savings = list(SAVINGS_BY_SCALE[spec.scale])
    configs = [compose([f"scale={spec.scale}", *spec.overrides, *overrides]) for overrides in spec.variants.values()]
    if any(config.algorithm.rejected is Rejected.resample for config in configs):
        savings.append(RESAMPLE_AHEAD)
    variant_settings = [setting for overrides in spec.variants.values() for setting in overrides]
    user_keys = {override_key(setting) for setting in (*spec.overrides, *variant_settings)} | set(spec.axes)
    savings = [*_choose_task_overrides(spec, configs, user_keys), *savings, *_choose_disk_savings(configs)]
    savings += _choose_less_recomputation(spec, user_keys)
    added = [setting for setting in savings if override_key(setting) not in user_keys]
    return replace(spec, overrides=(*added, *spec.overrides))


def _choose_task_overrides(spec: SweepSpec, configs: Sequence[TrialConfig], user_keys: Collection[str]) -> list[str]:
    """The authors' data and prompt. With training data of the user's choice, only their instruction."""
    scale = spec.scale
    if scale not in AUTHORS_TASKS or "task" in user_keys or any(config.task.name != "math" for config in configs):
        return []
    default_task = compose([f"scale={scale}"]).task
    has_custom_data = any(key.startswith(("task.params.train", "task.data.numina_math")) for key in user_keys)
    for config in configs:  # a dictionary can set them, too
        has_custom_data |= config.task.params["train"] != default_task.params["train"]
        has_custom_data |= config.task.data.get("numina_math") != default_task.data["numina_math"]
    if has_custom_data:
        instruction = compose([f"scale={scale}", AUTHORS_TASKS[scale]]).task.params["instruction"]
        return [f'task.params.instruction="{instruction}"']
    if "task.params.chat" in spec.axes or not all(config.task.params["chat"] for config in configs):
        return [AUTHORS_TASKS[scale], "task.params.system=null"]  # plain text has no system message
    return [AUTHORS_TASKS[scale]]


def _choose_less_recomputation(spec: SweepSpec, user_keys: Collection[str]) -> list[str]:
    """Chooses settings that recompute less. They fit only together, so a sweep that has one of them gets none."""
    if any(key in user_keys for key in ("engine", *RECOMPUTATION_KEYS)):
        return []
    trials = expand_to_trials(replace(spec, seeds=spec.seeds[:1]), missing=[])
    with warn_on_error("the estimate of GPU memory"):
        settings = choose_recomputation([trial.config for trial in trials])
        return [f"{key}={format_scalar(value)}" for key, value in settings.items()]
    return []


def _choose_disk_savings(configs: Sequence[TrialConfig]) -> list[str]:
    """Finished trials keep no optimizer state, and with LoRA only their adapters."""
    savings = []
    if any(config.trainer.keep_state for config in configs):
        savings.append("trainer.keep_state=false")
    if all(config.model.lora_rank for config in configs) and any(config.model.lora_merge for config in configs):
        savings.append("model.lora_merge=false")
    return savings
