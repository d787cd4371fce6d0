"""Turns the options of `minrl tune` into a sweep with a search, and reads its best values."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

from minrl.analysis.compare.choosing import find_best_values
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.runs import Runs
from minrl.analysis.runs.searches import list_searched_axes
from minrl.analysis.runs.tuning import TUNED_SUFFIX
from minrl.config.compose import override_key
from minrl.core.errors import ConfigError
from minrl.core.values import parse_scalar
from minrl.sweeps.file.changes import select_variants
from minrl.sweeps.file.search_keys import DEFAULT_MAX_ADDED, filter_axes, merge_axes
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.grid.sweep_grid import Axes, Scalar
from minrl.sweeps.planning.trials import expand_to_trials

DEFAULT_LR_GRID: Axes = {"optim.lr_scale": (0.333, 1, 3)}  # factors of the file's value


def parse_tuning_values(options: Sequence[str]) -> Axes:
    """Converts ``["optim.lr=1e-4,3e-4"]`` to ``{"optim.lr": (1e-4, 3e-4)}``. Raises `ConfigError` for anything else."""
    parsed: dict[str, tuple[Scalar, ...]] = {}
    for option in options:
        key, _, listed = option.partition("=")
        texts = [text.strip() for text in listed.split(",")]
        values = tuple(parse_scalar(text) for text in texts if text)
        if not key or key in parsed or len(set(values)) < 2 or len(set(values)) < len(values):
            raise ConfigError(f"--over {option!r}: write each setting once, with different values: optim.lr=1e-4,3e-4")
        parsed[key] = values
    return parsed


def add_search(
    spec: SweepSpec, over: Axes | None, seeds: Sequence[int], metric: str | None, runs_dir: Path
) -> SweepSpec:
    """The sweep NAME_tuned, which searches these values instead of those that the file has for their settings.

    seeds: they come before those of the file. Raises `ConfigError` if its trials are invalid.
    """
    if spec.tuned is not None:
        raise ConfigError(f"{spec.source} is tuned already: tune the original file, with --over for each setting")
    if spec.search is not None:
        raise ConfigError(f"{spec.source} has a search already: edit it there, and run `minrl sweep`")
    values = {key: list(listed) for key, listed in (over or DEFAULT_LR_GRID).items()}
    searched = replace(
        spec,
        name=f"{spec.name}{TUNED_SUFFIX}",
        variants={label: _remove_settings(overrides, values) for label, overrides in spec.variants.items()},
        seeds=tuple(dict.fromkeys([*seeds, *spec.seeds])),
        search={"settings": list(values), "by": metric, "max_added": DEFAULT_MAX_ADDED},
    ).with_axes(merge_axes(filter_axes(spec.axes_to_dict(), list(values), keep=False), values))
    if (error := _find_error(searched, runs_dir)) is None:
        return searched
    if over is None:
        raise ConfigError(f"{error}. To tune another setting, name it, as in --over lr=1e-6,3e-6")
    # A shared value must not replace one that defines a variant's preset. The variant's own may.
    for label in spec.variants:
        with_own = searched.with_axes(merge_axes(searched.axes_to_dict(), {label: values}))
        before, after = (_find_error(select_variants(sweep, [label]), runs_dir) for sweep in (searched, with_own))
        if before is not None and after is None:
            searched = with_own
    if (error := _find_error(searched, runs_dir)) is not None:
        raise error
    return searched


def _remove_settings(overrides: Sequence[str], settings: Mapping[str, object]) -> tuple[str, ...]:
    return tuple(override for override in overrides if override_key(override) not in settings)


def _find_error(spec: SweepSpec, runs_dir: Path) -> ConfigError | None:
    try:
        expand_to_trials(spec, spec.seeds[:1], [], runs_dir)
    except ConfigError as error:
        return error
    return None


def list_best_settings(spec: SweepSpec, runs: Runs) -> dict[str, list[str]]:
    """The settings of each variant, followed by its best values."""
    best = find_best_values(Comparisons([runs], checks=False).at_all_values().endpoints, list_searched_axes(runs))
    choices = {} if best is None else best.by_variant
    settings = {label: list(map(str, overrides)) for label, overrides in spec.variants.items()}
    for label, choice in choices.items():
        settings[label] += [str(spec.trainer.format_setting(key, value)) for key, value in choice.values.items()]
    return settings
