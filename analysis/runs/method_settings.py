"""The settings behind the names of methods that built-in claims, notebooks and the paper's figures use."""

from collections.abc import Mapping
from functools import cache
from typing import Any

from minrl.config.preset_files import PRESETS_DIR
from minrl.core.values import format_scalar, read_yaml

_RESAMPLING = {"algorithm.rejected": "resample", "algorithm.resample_rounds": 10}
_BOTH_FILTERS = {"algorithm.keep_all_correct": False, "algorithm.keep_all_wrong": False}
# The variants of built-in sweeps that claims name and that are no presets: each is a preset with further settings.
CHANGED_PRESETS: Mapping[str, tuple[str, Mapping[str, Any]]] = {
    "grpo_constant_length": ("grpo", {"algorithm.loss_agg_mode": "constant"}),
    "grpo_token_mean": ("grpo", {"algorithm.loss_agg_mode": "token_mean"}),
    "grpo_filtered": ("grpo", _BOTH_FILTERS),
    "grpo_resampled": ("grpo", _BOTH_FILTERS | _RESAMPLING),
    "grpo_higher_lr": ("grpo", {"optim.lr_scale": 1.4}),
    "grpo_n2_p96": ("grpo", {"rollout.n": 2, "rollout.prompts_per_step": 96}),
    "grpo_n16_p12": ("grpo", {"rollout.n": 16, "rollout.prompts_per_step": 12}),
    "raftpp_entropy_bonus": ("raftpp", {"algorithm.entropy_coeff": 0.01}),
    "reinforce_rej_resampled": ("reinforce_rej", _RESAMPLING),
    **{f"grpo_n{size}": ("grpo", {"rollout.n": size}) for size in (2, 4, 8, 16)},
    **{
        f"{preset}_{suffix}": (preset, settings)
        for preset in ("grpo", "raftpp")
        for suffix, settings in (
            ("long", {"trainer.steps": 72}),
            ("every_5", {"rollout.refresh_every": 5}),
            ("every_25", {"rollout.refresh_every": 25}),
            ("offline", {"rollout.refresh_every": None}),
        )
    },
}


@cache
def list_known_methods() -> frozenset[str]:
    return frozenset((*(file.stem for file in (PRESETS_DIR / "algorithm").glob("*.yaml")), *CHANGED_PRESETS))


@cache
def read_method_settings(method: str) -> Mapping[str, Any]:
    """The settings that a known method sets, by dotted name. It has the defaults of all others."""
    if method in CHANGED_PRESETS:
        preset, changes = CHANGED_PRESETS[method]
        return {**read_method_settings(preset), **changes}
    content = dict(read_yaml(PRESETS_DIR / "algorithm" / f"{method}.yaml"))  # Hydra would take a third of a second
    settings: dict[str, Any] = {}
    for parent in content.pop("defaults", ()):
        if parent != "_self_":
            settings |= read_method_settings(parent)
    return settings | {f"algorithm.{name}": value for name, value in content.items()}


def describe_method(method: str) -> str:
    """A preset's name, or else the preset with its further settings: ``grpo with rollout.n=4``."""
    preset, changes = CHANGED_PRESETS.get(method, (method, {}))
    return f"{preset} with {', '.join(_format_overrides(changes))}" if changes else preset


def _format_overrides(settings: Mapping[str, Any]) -> list[str]:
    return [f"{key}={format_scalar(value)}" for key, value in settings.items()]


def format_variant_line(method: str) -> str:
    """The line that adds a known method to the `variants` of a sweep file: ``grpo: [algorithm=grpo]``."""
    preset, changes = CHANGED_PRESETS.get(method, (method, {}))
    overrides = [f"algorithm={preset}", *_format_overrides(changes)]
    return f"{method}: [{', '.join(overrides)}]"
