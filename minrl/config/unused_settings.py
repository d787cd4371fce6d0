"""Reports settings that have no effect for a command or a configuration.

Users expect every setting that they write to have an effect. So the command names the setting and what to write
instead, and then continues without it. In a sweep, an axis applies only to the variants that use it.
Settings from presets are not reported.
"""

from collections.abc import Iterator, Mapping, Sequence

from minrl.config.choices import GeneratorBackend, Normalize, Objective, Rejected, Reward, Schedule, Sign
from minrl.config.compose import override_key
from minrl.config.model import TOY_SIZE_SETTINGS
from minrl.config.schema import REWARD_SETTINGS, AlgorithmConfig, TrialConfig, is_pretrained
from minrl.core.errors import ConfigError
from minrl.core.notes import print_note_once

_NOT_TRAINED = "no policy is trained, so leave it out"
_NOT_SCHEDULED = "it is for the scheduler of `minrl sweep`, so leave it out"
_NOT_ESTIMATED = "it serves the estimates of `minrl sweep FILE --dry-run`, so leave it out"
LORA_SETTINGS = ("model.lora_rank", "model.lora_alpha", "model.lora_merge")
_SIZE_KEYS = tuple(f"model.{name}" for name in TOY_SIZE_SETTINGS)
_RESOURCES = {"resources.cpus": _NOT_SCHEDULED, "resources.accelerator": _NOT_ESTIMATED}

# A key or the start of several keys, and what to write instead. The first match is reported. None for a key that has an
# effect.
UnusedSettings = Mapping[str, str | None]
UNUSED_BY_TRAIN: UnusedSettings = {
    "resources.cpus": "it reserves cores for the trials of a sweep: engine.threads is what a trial computes with",
    "resources.accelerator": _NOT_ESTIMATED,
}
UNUSED_BY_EVALUATE: UnusedSettings = {
    "seed": "write --seed",
    "evaluation.k": "write --k",
    "evaluation.problems": "write --problems",
    **dict.fromkeys(
        ("evaluation.temperature", "evaluation.top_p", "evaluation.top_k", "evaluation.max_response_length")
    ),
    "evaluation.max_turns": None,
    "evaluation": "--k, --problems, --show and --out say what is evaluated, shown and written",
    "rollout.n": "write --k",
    "rollout.refresh_every": _NOT_TRAINED,
    "rollout.score_problems": _NOT_TRAINED,
    "rollout.resample_ahead": _NOT_TRAINED,
    "rollout.prompts_per_step": "write --problems",
    "rollout.expected_response_length": _NOT_ESTIMATED,
    "rollout.max_prompt_length": "there is room for every prompt that the model has positions for, so leave it out",
    "model.chat_template": None,
    "model.response_template": None,
    "model.chat_template_kwargs": None,
    "model": "the model is the one that is named first, MODEL",
    "engine.dtype": None,
    "engine.threads": None,
    **dict.fromkeys(("algorithm", "optim", "trainer", "engine", "tracking"), _NOT_TRAINED),
    **_RESOURCES,
}
UNUSED_BY_BASE: UnusedSettings = {
    **dict.fromkeys(LORA_SETTINGS, "a base is trained in full, so leave it out"),
    "model.others": _NOT_TRAINED,
    "seed": "write model.base_seed",
    "engine.threads": "write model.base.threads, or model.sft.threads for a given model",
    "optim.lr": "write model.base.lr, or model.sft.lr for a given model",
    **dict.fromkeys((f"rollout.max_{name}" for name in ("response_length", "prompt_length", "tokens_in_flight")), None),
    "rollout": "to sample in another way, run `minrl evaluate` on the base model's folder",
    **dict.fromkeys(("algorithm", "optim", "trainer", "engine", "evaluation", "tracking"), _NOT_TRAINED),
    **_RESOURCES,
}


def find_unused_settings(config: TrialConfig) -> UnusedSettings:
    """The settings that have no effect in this configuration."""
    return {**find_unused_axes(config), **_find_unused_by_task(config), **_find_unused_by_algorithm(config)}


def is_setting_unused(config: TrialConfig, key: str) -> bool:
    """Whether this setting has no effect in the configuration."""
    return any(_describe_unused_overrides([key], find_unused_settings(config)))


def find_unused_axes(config: TrialConfig) -> UnusedSettings:
    """The settings that a sweep must not have as an axis if none of its variants uses them."""
    unused: dict[str, str | None] = {}
    if is_pretrained(config.model):
        effective = [
            "model.path",
            "model.sft",
            "model.chat_template",
            "model.response_template",
            "model.chat_template_kwargs",
            "model.others",
            *LORA_SETTINGS,
        ]
        if config.model.sft.steps:
            effective.append("model.base_seed")
        unused |= dict.fromkeys(effective, None)
        unused |= dict.fromkeys((*_SIZE_KEYS, "model."), "a pretrained model has its own shape and weights")
    if config.optim.schedule is Schedule.constant:
        unused["optim.min_lr_ratio"] = "the learning rate does not fall: set optim.schedule=cosine or linear, too"
    if config.optim.optimizer == "sgd":
        unused |= dict.fromkeys(("optim.beta1", "optim.beta2"), "for sgd, write optim.optimizer_params.momentum")
    if config.trainer.updates_per_step == 1 and config.algorithm.step is None:
        unused["trainer.shuffle_responses"] = "a step has only one update: raise trainer.updates_per_step, too"
    if config.task.reward is None:
        unused |= {f"task.{name}": "it is for a reward function: set task.reward, too" for name in REWARD_SETTINGS[1:]}
    if not config.model.lora_rank:
        unused |= dict.fromkeys(LORA_SETTINGS[1:], "it is for LoRA: set model.lora_rank, too")
    if config.rollout.backend is not GeneratorBackend.vllm or config.resources.gpus <= 0:
        unused["rollout.gpu_memory_utilization"] = "it is the share of a GPU that vLLM takes, so leave it out"
    return unused


def _find_unused_by_task(config: TrialConfig) -> UnusedSettings:
    task, unused = config.task, dict[str, str]()
    if task.reward is not None and task.correct_by == "task":
        unused["task.correct_from"] = "with task.correct_by=task, the answer checker decides what is correct"
    if ":" in task.name:  # a custom task may use any of the others
        return unused
    if task.name != "math":
        unused["task.clean"] = "only task=math cleans data files"
    if task.name not in ("math", "data"):
        return unused
    if task.reward is not None and task.correct_by != "task":
        names = {"take", "checker", "expects", "tolerance", "time_limit_s", "processes"}
        if task.name == "math":  # these values also change how references are read, or examples are written
            names -= {name for name in names if task.params.get(name) in ("exact", "expression")}
            names -= {"expects", "processes"} if task.clean else set()
            names -= {"take"} if config.model.sft.steps else set()
        advice = "it is for the answer checker, which task.reward replaces. To use both, set task.correct_by=task"
        unused |= {f"task.params.{name}": advice for name in names}
    return unused


def _find_unused_by_algorithm(config: TrialConfig) -> UnusedSettings:
    algorithm, unused = config.algorithm, dict[str, str]()
    if algorithm.step is not None or algorithm.loss is not None:  # they may read any setting, and are checked when run
        return {}
    if not algorithm.kl_loss_coef:
        unused["kl_loss_type"] = "there is no KL loss: set algorithm.kl_loss_coef, too"
    if algorithm.objective is Objective.dpo:
        unused |= dict.fromkeys(("reward", "positive_weight"), "DPO compares responses by their verdicts")
    keeps_groups = algorithm.keep_all_correct and algorithm.keep_all_wrong and not algorithm.random_removal
    if keeps_groups and algorithm.sign is Sign.both and algorithm.objective is not Objective.dpo:
        unused |= dict.fromkeys(("rejected", "denominator"), "the algorithm rejects no response that has a score")
    if config.trainer.updates_per_step == 1 and config.rollout.refresh_every == 1:
        advice = "with one update in a step, the ratio is always 1: raise trainer.updates_per_step, too"
        unused |= dict.fromkeys(("clip_ratio_low", "clip_ratio_high", "clip_ratio_c"), advice)
    has_fixed_sign = algorithm.reward is not Reward.score and not algorithm.kl_reward_coef and not algorithm.advantage
    if algorithm.sign is not Sign.both and has_fixed_sign and algorithm.normalize is Normalize.none:
        unused |= _find_unused_with_one_sign(algorithm)
    return {f"algorithm.{name}": advice for name, advice in unused.items()}


def _find_unused_with_one_sign(algorithm: AlgorithmConfig) -> dict[str, str]:
    """The settings for the responses that RAFT or NSR leaves out."""
    if algorithm.sign is Sign.positive:
        bounds, group_filter, side = ["clip_ratio_low", "clip_ratio_c"], "keep_all_wrong", "wrong"
    else:
        bounds, group_filter, side = ["clip_ratio_high"], "keep_all_correct", "correct"
    names = [name for name in bounds if getattr(algorithm, name) is not None]  # null is needed to switch the clip off
    if algorithm.rejected is not Rejected.resample:
        names.append(group_filter)
    if algorithm.sign is Sign.positive and algorithm.reward is Reward.zero_one:
        names.append("reward")
    return dict.fromkeys(names, f"it is for {side} responses, and algorithm.sign={algorithm.sign} trains on none")


def warn_unused_in_all(overrides: Sequence[str], configs: Sequence[TrialConfig]) -> None:
    """Prints a line for each override of the task, the algorithm or a size that has no effect in these trials."""
    first, *others = map(find_unused_settings, configs)
    unused = {
        key: advice
        for key, advice in first.items()
        if key.startswith(("task.", "algorithm.", *_SIZE_KEYS)) and all(other.get(key) for other in others)
    }
    warn_unused_overrides(overrides, unused)


def reject_unused_overrides(overrides: Sequence[str], unused: UnusedSettings) -> None:
    """Raises `ConfigError` for the first override or key that is in `unused`."""
    error = next(_describe_unused_overrides(overrides, unused), None)
    if error is not None:
        raise ConfigError(error)


def warn_unused_overrides(overrides: Sequence[str], unused: UnusedSettings) -> None:
    """Prints a line on stderr for each override that is in `unused`."""
    for line in _describe_unused_overrides(overrides, unused):
        print_note_once(line)


def _describe_unused_overrides(overrides: Sequence[str], unused: UnusedSettings) -> Iterator[str]:
    for override in overrides:
        key = override_key(override)
        advice = next((text for name, text in unused.items() if _is_in_section(key, name)), None)
        if advice is not None:
            yield f"{override} has no effect here: {advice}"


def _is_in_section(key: str, name: str) -> bool:
    return key == name or key.startswith(name if name.endswith(".") else f"{name}.")
