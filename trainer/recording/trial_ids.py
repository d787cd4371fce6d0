"""Names for new trials, and the keys under which base models are cached.

A trial's id is a name, given once. Nothing recognizes a stored trial by computing it again (see `recipes`).
It is a hash only so that processes which plan the same trial at the same time choose the same name.
"""

from typing import Any

from minrl.config import TrialConfig, needs_base_training
from minrl.config.compose import to_plain_data
from minrl.core.file_hashes import hash_json
from minrl.core.masking import mask_secrets
from minrl.records.result_versions import RESULTS_VERSION, SFT_VERSION, toy_training_version
from minrl.trainer.custom_code.task_loading import (
    canonical_task_name,
    modules_named_in_task_params,
    select_base_model_params,
    task_module_name,
)
from minrl.trainer.custom_code.trial_hashes import (
    hash_reward_and_tool_modules,
    list_tool_docstrings,
    module_source_hash,
    task_package_versions,
    task_source_hash,
)
from minrl.trainer.recording.content_hashes import hash_path_contents, pretrained_model_hash
from minrl.trainer.recording.input_hashes import list_data_paths
from minrl.trainer.recording.recipes import Recipe, build_recipe, hash_recipe, replace_paths_by_hashes

TRIAL_ONLY_SETTINGS = ("lora_rank", "lora_alpha", "lora_merge", "others")  # of the model; no base model depends on them


def name_trial(recipe: Recipe) -> str:
    """16 hex digits. Trials that differ only in harmless settings, such as their length, get different names, too."""
    harmless = {key: mask_secrets(value, key) for key, value in recipe.settings.items() if key in recipe.rules.harmless}
    return hash_json([hash_recipe(recipe), harmless, RESULTS_VERSION])


def compute_trial_id(config: TrialConfig) -> str:
    """`name_trial` for a trial that starts now. Raises `ConfigError` like `build_recipe`."""
    return name_trial(build_recipe(config))


def task_hash(config: TrialConfig) -> str:
    """A hash of the task's settings, data and code, in 16 hex digits."""
    return hash_recipe(build_recipe(TrialConfig(task=config.task)))


def base_model_hash(config: TrialConfig) -> str:
    """16 hex digits over everything that determines the weights that a trial starts from.

    - Toy base model: its shape, recipe and seed, its task, and the version of its training.
    - Local model: the contents of its folder, except files that nothing reads (`IGNORED_MODEL_FILES`).
    - Hub model: its name alone, whether it is downloaded or not (`check_models_available`). Its newest commit is known
      only where it has been downloaded, but its trials are also planned elsewhere.
    - Given model that is fine-tuned first: the hash of that model, the recipe, seed and device, the task, and the
      version of the training.

    Raises `ConfigError` for a path that is neither a model's folder nor a possible name.
    """
    pretrained_hash = pretrained_model_hash(config.model)
    if pretrained_hash is not None and not needs_base_training(config.model):
        return pretrained_hash
    model = to_plain_data(config.model)
    if pretrained_hash is None:
        shape = {key: value for key, value in model.items() if key not in ("path", "sft", *TRIAL_ONLY_SETTINGS)}
        shape["vocab_size"] = None  # the ids of stored base models include it
        for key in ("chat_template", "chat_template_kwargs", "response_template"):
            if not shape[key]:
                del shape[key]
        version = toy_training_version(task_module_name(config.task.name))
        return hash_json({"model": shape, "sources": version, **_describe_demonstrations(config)})
    training = [model["sft"], config.model.base_seed, config.model.template_arguments, config.resources.gpus > 0]
    return hash_json([pretrained_hash, training, SFT_VERSION, _describe_demonstrations(config)])


def _describe_demonstrations(config: TrialConfig) -> dict[str, Any]:
    """What a base model's training reads of the task. Grading and the values of tool parameters do not count."""
    task = config.task
    data = Recipe(config, {label: hash_path_contents(path) for label, path in list_data_paths(config).items()})
    params = {
        name: mask_secrets(replace_paths_by_hashes(f"task.params.{name}", value, data), f"task.params.{name}")
        for name, value in select_base_model_params(task.name, to_plain_data(task.params)).items()
    }
    has_tools = task.tools or task.environment
    code = {
        "task_source": task_source_hash(task.name),
        "task_foreign": {
            module: module_source_hash(module, file) for module, file in modules_named_in_task_params(task).items()
        },
        "task_packages": task_package_versions(task.name),
        "tool_texts": list_tool_docstrings(task),
        "tools": has_tools
        and [task.tools, task.environment, sorted(task.tool_params), hash_reward_and_tool_modules(task)],
    }
    return {"task": {"name": canonical_task_name(task.name), "params": params}} | {
        name: value for name, value in code.items() if value
    }
