"""All trainings that a trial's result rests on: its own, and those that it continues or learns from.

Whatever hashes, copies or allows a trial's code or data must cover all of them. It needs no more of `config.trunks`.
"""

from collections.abc import Callable, Iterator
from dataclasses import replace
from typing import Any

from minrl.config.compose import config_to_dict
from minrl.config.model import parse_variant_at_step
from minrl.config.schema import TrialConfig
from minrl.config.trunks import embed_trunk_configs, trunks_by_setting

TRAINING_SEPARATOR = ": "  # between a setting that names another training, and a setting of that training


def list_trainings(config: TrialConfig) -> list[TrialConfig]:
    """Their configurations. The trial's own is the last. Stored hashes depend on the order."""
    own, *others = (training for _, training in iter_trainings(config))
    return [*others, own]


def iter_trainings(config: TrialConfig, prefix: str = "") -> Iterator[tuple[str, TrialConfig]]:
    """Each training with the prefix of its settings. The trial's own is the first, and has none."""
    yield prefix, config
    for setting, trunk in trunks_by_setting(config).items():
        yield from iter_trainings(trunk.config, f"{prefix}{setting}{TRAINING_SEPARATOR}")


def training_to_dict(config: TrialConfig) -> dict[str, Any]:
    """The settings of one training, without those of the others."""
    content = config_to_dict(config)
    del content["trainer"]["trunks"]
    return content


def list_unlabelled_references(config: TrialConfig) -> dict[str, str]:
    """The settings that name another training, as ``@STEP``. So renaming that variant changes no trial."""
    return {setting: f"@{trunk.step}" for setting, trunk in trunks_by_setting(config).items()}


def find_trained_other(config: TrialConfig, name: str) -> TrialConfig | None:
    """The training that gives one of `model.others`; None if no plan has looked it up yet."""
    trunk = trunks_by_setting(config).get(f"model.others.{name}") if config.trainer.trunks else None
    return None if trunk is None else trunk.config


def rewrite_trainings(config: TrialConfig, rewrite: Callable[[TrialConfig], TrialConfig]) -> TrialConfig:
    """Applies `rewrite` to each training. A setting that names another one then names its last step."""
    others = {trunk.label: rewrite_trainings(trunk.config, rewrite) for trunk in trunks_by_setting(config).values()}

    def refer_to_last_step(value: str | None) -> str | None:
        reference = parse_variant_at_step(value)
        return value if reference is None else f"{reference[0]}@{others[reference[0]].trainer.steps}"

    trainer = replace(config.trainer, start_from=refer_to_last_step(config.trainer.start_from))
    model = replace(config.model, others={name: refer_to_last_step(path) for name, path in config.model.others.items()})
    config = rewrite(replace(config, model=model, trainer=trainer))
    return embed_trunk_configs(replace(config, trainer=replace(config.trainer, trunks=None)), others.__getitem__)
