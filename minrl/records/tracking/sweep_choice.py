"""Decides which sweep a name means, in a store that has several sweeps of this name."""

import os
from collections.abc import Iterable, Mapping
from datetime import UTC, datetime

from minrl.core import keys
from minrl.core.errors import ConfigError

EXPERIMENT_VARIABLE = "MLFLOW_EXPERIMENT_NAME"
NO_ID = "unknown"  # in place of the id, for runs of earlier releases and of `minrl train`

TagsAndStart = tuple[Mapping[str, str], int | None]  # of a run; the time is in milliseconds since the epoch


class AmbiguousSweepError(ConfigError):
    """The user has to choose among sweeps of one name."""


def get_experiment_name() -> str:
    """The experiment for new sweeps."""
    return os.environ.get(EXPERIMENT_VARIABLE) or keys.EXPERIMENT


def get_tagged_sweep_id(tags: Mapping[str, str]) -> str:
    return tags.get(keys.TAG_SWEEP_ID, NO_ID)


def strip_sweep_id(reference: str) -> str:
    """``demo`` for ``demo@3c0c1327``."""
    return reference.partition("@")[0]


def choose_sweep_id(reference: str, runs: Iterable[TagsAndStart], own_id: str | None = None) -> str:
    """The id of the sweep that ``NAME`` or ``NAME@ID`` means. `runs` are all parents and trials with this name.

    The sweep in the runs folder (`own_id`) comes first, then that in the experiment of MLFLOW_EXPERIMENT_NAME, then
    that in minrl's default experiment. Raises `AmbiguousSweepError` with the candidates unless exactly one is left.
    """
    name, _, id_prefix = reference.partition("@")
    sweeps: dict[str, TagsAndStart] = {}
    for tags, started_ms in runs:
        if get_tagged_sweep_id(tags) not in sweeps or tags.get(keys.TAG_KIND) == "sweep":
            sweeps[get_tagged_sweep_id(tags)] = tags, started_ms
    if not sweeps:
        return NO_ID
    if id_prefix:
        matching = [sweep_id for sweep_id in sweeps if sweep_id.startswith(id_prefix)]
    elif own_id in sweeps:
        matching = [str(own_id)]
    elif os.environ.get(EXPERIMENT_VARIABLE):
        matching = _list_ids_in(get_experiment_name(), sweeps) or _list_ids_in(keys.EXPERIMENT, sweeps)
    else:
        matching = list(sweeps)
    if len(matching) == 1:
        return matching[0]
    if matching:
        problem = f"MLflow has {len(matching)} sweeps called {reference!r}"
    elif id_prefix:
        problem = f"MLflow has no sweep {reference!r}"
    else:
        problem = f"the experiment {get_experiment_name()!r} has no sweep {name!r}"
    candidates = [f"  {name}@{sweep_id[:8]}  {_describe_sweep(*run)}" for sweep_id, run in sweeps.items()]
    raise AmbiguousSweepError("\n".join([f"{problem}: write one of these in place of its name", *candidates]))


def _list_ids_in(experiment: str, sweeps: Mapping[str, TagsAndStart]) -> list[str]:
    return [sweep_id for sweep_id, (tags, _) in sweeps.items() if _get_experiment(tags) == experiment]


def _get_experiment(tags: Mapping[str, str]) -> str:
    return tags.get(keys.TAG_EXPERIMENT, keys.EXPERIMENT)


def _describe_sweep(tags: Mapping[str, str], started_ms: int | None) -> str:
    owner = repr(tags[keys.TAG_USER]) if keys.TAG_USER in tags else "an unknown user"
    started = datetime.fromtimestamp((started_ms or 0) / 1000, UTC)
    return f"by {owner}, {started:%Y-%m-%d %H:%M} UTC, in the experiment {_get_experiment(tags)!r}"
