"""Rejects variants that differ in the arguments of their chat template, although these change no prompt."""

from collections.abc import Sequence
from dataclasses import replace
from itertools import combinations

from minrl.core.errors import ConfigError
from minrl.core.values import format_scalar
from minrl.sweeps.planning.code import use_kept_code
from minrl.sweeps.planning.trials import PlannedTrial
from minrl.trainer.models.prompts import SETTING
from minrl.trainer.trial.preflight import render_example_prompts


def reject_equal_prompts(trials: Sequence[PlannedTrial], source: str) -> None:
    """Raises `ConfigError`, because a comparison would show that a setting does not matter which was never tried."""
    by_rest: dict[str, dict[str, PlannedTrial]] = {}
    for trial in trials:
        model = trial.config.model
        rest = repr((model.path, model.chat_template, replace(trial.config.task, reward=None)))
        by_rest.setdefault(rest, {}).setdefault(repr(sorted(model.chat_template_kwargs.items())), trial)
    for alike in by_rest.values():
        for first, second in combinations(alike.values(), 2):
            if (prompts := _render_prompts(first)) is not None and prompts == _render_prompts(second):
                raise ConfigError(
                    f"{source}: {_describe(first, second)} and {_describe(second, first)} get the same prompts from "
                    "the model's chat template: use values that it knows, or give both the same"
                )


def _render_prompts(trial: PlannedTrial) -> list[str] | None:
    with use_kept_code(trial):
        return render_example_prompts(trial.config)


def _describe(trial: PlannedTrial, other: PlannedTrial) -> str:
    own, others = trial.config.model.chat_template_kwargs, other.config.model.chat_template_kwargs
    values = [
        f"{SETTING}.{name}={format_scalar(own[name])}" if name in own else f"no {name}"
        for name in own | others
        if name not in own or name not in others or own[name] != others[name]
    ]
    return f"{trial.identity.variant} ({', '.join(values)})"
