"""What presets and overrides come to is what Hydra composes of them: to the last key, in its order."""

import itertools
import json
from functools import cache
from typing import Any

import pytest
from hydra import compose as hydra_compose
from hydra import initialize_config_dir
from hydra.core.config_store import ConfigStore
from omegaconf import OmegaConf

from minrl.config import TrialConfig
from minrl.config.compose import compose, config_to_dict, is_free_form, override_key
from minrl.config.model import TOY_SIZE_SETTINGS
from minrl.config.preset_files import PRESETS_DIR, _compose_with_hydra, list_presets, precompose_algorithms
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import find_sweep_file, list_built_in_sweeps, load_spec
from minrl.sweeps.trainers.custom.command_trainer import CommandTrainer

ConfigStore.instance().store(name="trial_config", node=TrialConfig)


@cache
def by_hydra(*overrides: str) -> str:
    with initialize_config_dir(str(PRESETS_DIR), version_base="1.3", job_name="minrl"):
        composed = OmegaConf.to_object(hydra_compose("config", list(overrides)))
    return text_of(OmegaConf.structured(composed))


def text_of(content: Any) -> str:
    """In the order of its keys. A pretrained model has no size settings."""
    settings: Any = OmegaConf.to_container(content, resolve=True, enum_to_str=True)
    if settings["model"]["path"] is not None:
        for name in TOY_SIZE_SETTINGS:
            del settings["model"][name]
    return json.dumps(settings)


def in_hydras_syntax(override: str) -> str:
    """Hydra needs ``++`` for a new key in a free-form dictionary such as `task.params`. minrl does not."""
    is_plain = not override.startswith(("+", "~"))
    return f"++{override}" if is_plain and is_free_form(override_key(override), inside=True) else override


def by_us(*overrides: str) -> str:
    return json.dumps(config_to_dict(compose(overrides)))


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[] if name == "quickstart" else [pytest.mark.long, pytest.mark.release])
        for name in list_built_in_sweeps()
    ],
)
def test_built_in_variants_compose_as_with_hydra(name: str) -> None:
    spec = load_spec(find_sweep_file(name))
    if isinstance(spec.trainer, CommandTrainer):  # its variants are settings of another trainer
        return
    points = list(itertools.product(*spec.axes.values()))
    shown = max(len(spec.variants), len(points))  # each variant and each point at least once
    for variant, values in itertools.islice(
        zip(itertools.cycle(spec.variants.values()), itertools.cycle(points), strict=False), shown
    ):
        axes = [f"{key}={value}" for key, value in zip(spec.axes, values, strict=True)]
        # A base seed of null is ours: the trial's own, which is 0 here as the schema's default is.
        common = [override for override in spec.overrides if override != "model.base_seed=null"]
        overrides = [f"scale={spec.scale}", *common, *variant, *axes]
        assert by_us(*overrides) == by_hydra(*map(in_hydras_syntax, overrides))


@pytest.mark.parametrize(
    "overrides",
    [
        ["seed=3", "optim.lr=2e-5", "optim.weight_decay=0", "optim.grad_clip=1_0"],
        ["rollout.n=8", "algorithm=grpo", "rollout.n=6", "algorithm=rloo"],
        ["algorithm.baseline=group_mean", "algorithm.value_clip=null", "engine.gradient_checkpointing=TRUE"],
        ["model.path=org/model", "model=tiny_qwen2", "scale=smollm2_135m", "task=arithmetic"],
        [
            "task=own",
            "task.name='module:Class'",
            "++task.params.text='a, b = {c}'",
            "++task.params.of=[1, 2.5, x, null]",
        ],
        ["++task.params={levels: {sum2: {share: 5}}}", "++trainer.stop_at={reward/accuracy: 1}"],
        ["optim.lr_scale=int(2)", "++task.params.seed=str(3)"],
    ],
)
def test_every_kind_of_value_is_read_as_hydra_reads_it(overrides: list[str]) -> None:
    assert by_us(*overrides) == by_hydra(*overrides)


@pytest.mark.parametrize("override", ["seed=1,2", "seed=range(3)", "seed=choice(1,2)", "rollout.n@here=3", "seed=[1"])
def test_malformed_override_is_rejected_in_one_line(override: str) -> None:
    with pytest.raises(ConfigError) as refused:
        compose([override])
    assert "\n" not in str(refused.value)


def test_configs_share_no_mutable_state() -> None:
    first = compose(["task=arithmetic"])
    first.task.params["levels"].clear()
    config_to_dict(first)["task"]["params"].clear()
    assert compose(["task=arithmetic"]).task.params["levels"]
    assert first.task.params


@pytest.mark.release
@pytest.mark.long
def test_precomposed_algorithms_equal_separately_composed_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("minrl.config.preset_files._precomposed", {})
    precompose_algorithms([*list_presets("algorithm"), "no such one"])
    for name, scale in zip(list_presets("algorithm"), itertools.cycle(("tiny", "small")), strict=False):
        overrides = [f"scale={scale}", f"algorithm={name}", "rollout.n=6"]
        assert by_us(*overrides) == by_hydra(*overrides)
    with pytest.raises(ConfigError, match="unknown algorithm 'no such one'"):
        compose(["algorithm=no such one"])


def test_trials_with_the_same_presets_are_composed_by_hydra_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """What else is said of them, a seed or a rate, goes over a copy."""
    asked: list[list[str]] = []

    def counted(name: str, overrides: list[str]) -> Any:
        asked.append(overrides)
        return hydra_compose(name, overrides)

    monkeypatch.setattr("hydra.compose", counted)
    monkeypatch.setattr("minrl.config.preset_files._precomposed", {})
    _compose_with_hydra.cache_clear()
    for algorithm in ("rloo", "grpo"):
        for seed in range(5):
            assert compose([f"algorithm={algorithm}", "scale=small", f"seed={seed}"]).seed == seed
    assert asked == [["algorithm=rloo", "scale=small"], ["algorithm=grpo", "scale=small"]]
