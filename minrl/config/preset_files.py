"""Finds the preset files, and composes them with Hydra."""

from __future__ import annotations

import glob
import os
import pickle
from collections.abc import Iterable, Mapping
from contextlib import AbstractContextManager
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.config.schema import AlgorithmConfig, TrialConfig

if TYPE_CHECKING:
    from omegaconf import DictConfig

PRESETS_DIR = Path(__file__).parent / "presets"
PRESET_GROUPS = ("scale", "algorithm", "task", "model", "rollout", "engine")

_precomposed: dict[str, DictConfig] = {}  # what the presets of algorithms set, by name


def list_presets(group: str) -> list[str]:
    """The names of the presets in presets/<group>, sorted. Nested ones are like ``released/raft``."""
    files = glob.glob("**/*.yaml", root_dir=PRESETS_DIR / group, recursive=True)
    return sorted(file.removesuffix(".yaml").replace(os.sep, "/") for file in files)


def compose_presets(choices: Mapping[str, str]) -> DictConfig:
    """A new configuration with the presets in `choices` (group to name).

    Hydra needs a third of a second for this, and the trials of a sweep differ more often in seeds than in presets.
    So each choice is composed once per process, and choices that differ only in an algorithm of `precompose_algorithms`
    share one. The caches hold pickles, which load seven times as fast as OmegaConf copies.
    """
    if choices.get("algorithm") not in _precomposed:
        return _unpickle_config(_compose_with_hydra(frozenset(choices.items())))
    other_choices = frozenset(item for item in choices.items() if item[0] != "algorithm")
    return _unpickle_config(_merge_precomposed_algorithm(other_choices, choices["algorithm"]))


def copy_schema() -> DictConfig:
    """A new configuration with the defaults of `TrialConfig`, without any preset."""
    return _unpickle_config(_pickle_schema())


@cache
def _pickle_schema() -> bytes:
    from omegaconf import OmegaConf  # imported here for the reason in `_compose_with_hydra`

    return pickle.dumps(OmegaConf.structured(TrialConfig))


def _unpickle_config(pickled: bytes) -> DictConfig:
    config: DictConfig = pickle.loads(pickled)
    return config


def precompose_algorithms(algorithms: Iterable[str]) -> None:
    """Composes these presets together, in about the time of one.

    Unknown names are skipped, and reported when they are used. This requires that no other group sets what an algorithm
    sets. A test compares the results with Hydra's.
    """
    from hydra import compose  # imported here for the reason in `_compose_with_hydra`

    known = set(list_presets("algorithm"))
    names = [name for name in dict.fromkeys(algorithms) if name in known and name not in _precomposed]
    if len(names) > 1:
        with _initialize_hydra():
            overrides = [f"+algorithm@preset_{index}={name}" for index, name in enumerate(names)]
            config = compose(None, overrides)
        _precomposed.update({name: config[f"preset_{index}"] for index, name in enumerate(names)})


@cache
def _merge_precomposed_algorithm(other_choices: frozenset[tuple[str, str]], algorithm: str) -> bytes:
    from omegaconf import OmegaConf  # imported here for the reason in `_compose_with_hydra`

    config = _unpickle_config(_compose_with_hydra(other_choices))
    config.algorithm = OmegaConf.merge(OmegaConf.structured(AlgorithmConfig), _precomposed[algorithm])
    return pickle.dumps(config)


@cache
def _compose_with_hydra(choices: frozenset[tuple[str, str]]) -> bytes:
    # Imported here because much of this package works without presets, and Hydra takes half of its import time.
    from hydra import compose
    from omegaconf import OmegaConf

    _register_schema()
    with _initialize_hydra():
        config = compose("config", [f"{group}={name}" for group, name in sorted(choices)])
    OmegaConf.set_struct(config, False)  # overrides have been checked, and may remove keys
    return pickle.dumps(config)


def _initialize_hydra() -> AbstractContextManager[None]:
    from hydra import initialize_config_dir  # imported here for the reason in `_compose_with_hydra`

    return initialize_config_dir(str(PRESETS_DIR), version_base="1.3", job_name="minrl")


@cache
def _register_schema() -> None:
    # Imported here for the same reason.
    from hydra.core.config_store import ConfigStore

    ConfigStore.instance().store(name="trial_config", node=copy_schema())
