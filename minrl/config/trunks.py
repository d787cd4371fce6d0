"""Settings that name another variant of the same seed at one of its steps, as in ``trainer.start_from=grpo@20``.

That variant's training up to this step is a trunk. A trial that continues it is a fork. When a trial is planned, the
settings in which its trunks differ from it are stored in `trainer.trunks`. Its configuration is then complete alone.

`sweeps.planning.forks` plans them, and `trainer.trial.trunks` trains them. The code between only passes a `ForkPlan`
on. Code that must cover all that a trial's result rests on uses `config.trainings`.
"""

import json
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from minrl.config.choices import OPTIMIZERS, Baseline, EngineBackend, GeneratorBackend
from minrl.config.compose import config_from_dict, config_to_dict, flatten_config
from minrl.config.schema import START_FROM_KEY, TrialConfig, find_trunk_references
from minrl.core.errors import ConfigError

_INHERITED_PREFIXES = ("model.", "evaluation.", "optim.optimizer")  # a fork has these settings of its trunk
_NOT_INHERITED_PREFIXES = ("model.others.", "model.lora_merge")
_CUSTOM_OPTIMIZER_PREFIXES = ("optim.weight_decay", "optim.beta")

type StoredForkPlan = tuple[Sequence[int], Sequence[tuple[str, Sequence[int]]]]


class Trunk(NamedTuple):
    """The training of `config` up to `step`. label: the variant's name."""

    label: str
    step: int
    config: TrialConfig


class ForkPlan(NamedTuple):
    """The steps at which trials of a sweep need a variant: this trial's own, and each one that it names.

    - leaves_after_trunk: the trial ends its process once it has trained a trunk (`NewProcessError`)
    - leaves_while_waiting: it also does so while another trial trains its trunk, which frees its GPUs
    - retraining: the name of the sweep's last retraining. Trunks from before it, or of other sweeps, are not used
    """

    own: tuple[int, ...] = ()
    by_label: tuple[tuple[str, tuple[int, ...]], ...] = ()
    leaves_after_trunk: bool = False
    leaves_while_waiting: bool = False
    retraining: str = ""

    @classmethod
    def from_stored(cls, stored: StoredForkPlan) -> ForkPlan:
        own, by_label = stored
        return cls(tuple(own), tuple((label, tuple(steps)) for label, steps in by_label))

    def to_stored(self) -> StoredForkPlan:
        """The steps, as a submission records them. A runner adds the rest."""
        return self.own, self.by_label

    def keeps_trunk_in_memory(self, config: TrialConfig) -> bool:
        """Whether the trial may train a trunk whose models would stay in its process."""
        trunks = [trunk.config for trunk in list_trunks_recursively(config)]
        return any(map(_keeps_models_in_memory, [*trunks, config] if self.own else trunks))

    def for_process(self, config: TrialConfig, gives_way: bool) -> ForkPlan:
        """gives_way: other trials can run in place of this one while it would wait for a trunk."""
        leaves = self.keeps_trunk_in_memory(config)
        return self._replace(leaves_after_trunk=leaves, leaves_while_waiting=leaves and gives_way)


NO_FORKS = ForkPlan()


def embed_trunk_configs(config: TrialConfig, config_of: Callable[[str], TrialConfig]) -> TrialConfig:
    """Stores the trunks that `config` names. Raises `ConfigError` if it cannot continue or use one of them."""
    trunk_references = find_trunk_references(config)
    if not trunk_references:
        return config
    settings = config_to_dict(config)
    differences = {}
    for setting, (label, step) in trunk_references.items():
        trunk = Trunk(label, step, config_of(label))
        if error := _find_trunk_error(config, trunk, setting == START_FROM_KEY):
            raise ConfigError(f"{setting}={label}@{step}: {error}")
        differences[label] = _diff_config_dicts(settings, config_to_dict(trunk.config))
    return replace(config, trainer=replace(config.trainer, trunks=json.dumps(differences, sort_keys=True)))


def trunks_by_setting(config: TrialConfig) -> dict[str, Trunk]:
    """The trunk that each setting names. Raises `ConfigError` if `embed_trunk_configs` has not stored them."""
    stored = json.loads(config.trainer.trunks or "{}")
    trunks = {}
    for setting, (label, step) in find_trunk_references(config).items():
        if label not in stored:
            raise ConfigError(f"{setting}={label}@{step} names another trial: use it in `minrl sweep` or `minrl train`")
        content = config_to_dict(config)
        content["trainer"]["trunks"] = None
        for name, differing in stored[label].items():
            content[name] = content[name] | differing if isinstance(differing, dict) else differing
        trunks[setting] = Trunk(label, step, config_from_dict(content))
    return trunks


def list_trunks_recursively(config: TrialConfig) -> list[Trunk]:
    """The trial's trunks, and theirs."""
    return [
        ancestor
        for trunk in trunks_by_setting(config).values()
        for ancestor in (trunk, *list_trunks_recursively(trunk.config))
    ]


def can_checkpoint_at(config: TrialConfig, step: int) -> bool:
    """Whether a trial can have a checkpoint after this step. Checkpoints hold no samples that were drawn ahead."""
    every = config.rollout.refresh_every
    return every is not None and step % every == 0 and config.trainer.start_step < step <= config.trainer.steps


def is_inherited_from_trunk(fork: TrialConfig, key: str) -> bool:
    """Whether a fork must have its trunk's value of this setting."""
    if fork.optim.optimizer not in OPTIMIZERS and key.startswith(_CUSTOM_OPTIMIZER_PREFIXES):
        return True
    return key.startswith(_INHERITED_PREFIXES) and not key.startswith(_NOT_INHERITED_PREFIXES)


def _keeps_models_in_memory(config: TrialConfig) -> bool:
    uses_vllm = config.rollout.backend is GeneratorBackend.vllm
    return uses_vllm or config.engine.backend is EngineBackend.deepspeed or config.resources.gpus > 0


def _diff_config_dicts(settings: dict[str, Any], other: dict[str, Any]) -> dict[str, Any]:
    return {
        name: {key: value for key, value in section.items() if value != settings[name][key]}
        if isinstance(section, dict)
        else section
        for name, section in other.items()
        if section != settings[name]
    }


def _find_trunk_error(config: TrialConfig, trunk: Trunk, is_fork: bool) -> str | None:
    other = trunk.config
    if (config.seed, config.model.base_seed) != (other.seed, other.model.base_seed):
        return "it has another seed or model.base_seed, and both must be equal"
    if not can_checkpoint_at(other, trunk.step):
        return (
            f"it has no checkpoint there. Name one of its own steps up to {other.trainer.steps} that is a multiple of "
            "its rollout.refresh_every"
        )
    if (config.engine.ranks, config.resources.gpus) != (other.engine.ranks, other.resources.gpus):
        return "either trial may train the trunk, so engine.ranks and resources.gpus must be equal"
    return _find_fork_error(config, trunk) if is_fork else None


def _find_fork_error(config: TrialConfig, trunk: Trunk) -> str | None:
    if trunk.step >= config.trainer.steps:
        return f"trainer.steps={config.trainer.steps} counts the trunk's steps, too, and must be larger"
    if trunk.step % (config.rollout.refresh_every or config.trainer.steps):
        return "the step must be a multiple of rollout.refresh_every"
    if len({trial.algorithm.baseline is Baseline.critic for trial in (config, trunk.config)}) > 1:
        return "only one of the two has a critic (algorithm.baseline), so the checkpoint does not fit"
    fork_settings, trunk_settings = flatten_config(config), flatten_config(trunk.config)
    for key in fork_settings | trunk_settings:
        if is_inherited_from_trunk(config, key) and fork_settings.get(key) != trunk_settings.get(key):
            required = trunk_settings.get(key)
            return f"a fork continues its trunk's model, optimizer and evaluations: set {key}={required} in both"
    return None
