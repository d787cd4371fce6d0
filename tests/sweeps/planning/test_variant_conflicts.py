"""A trial has what its variant asks for, or the sweep is rejected."""

import re
from typing import Any

import pytest

from minrl.config.compose import compose, flatten_config
from minrl.config.preset_files import list_presets, precompose_algorithms
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import load_spec, parse_spec
from minrl.sweeps.grid.overrides import format_override
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.sweeps.trainers.built_in.variant_conflicts import check_presets_kept
from tests.sweeps.conftest import WriteSpec

GRPO, DAPO, REINFORCE = ["algorithm=grpo"], ["algorithm=dapo"], ["algorithm=reinforce"]
HIGHER, FILTERED = ["algorithm=raftpp_clip_higher"], ["algorithm=reinforce_remove_all_wrong"]
ZERO_ONE = "algorithm.reward=zero_one"


def plan(variants: dict[str, list[str]], **keys: Any) -> dict[str, dict[str, Any]]:
    """The settings of each trial, by its variant and the values of its axes."""
    spec = parse_spec({"name": "mine", "variants": variants, "seeds": [0], **keys}, "mine.yaml")
    return {trial.identity.point: flatten_config(trial.config) for trial in expand_to_trials(spec)}


def test_no_value_of_an_algorithm_can_be_replaced_from_outside() -> None:
    names = list_presets("algorithm")
    precompose_algorithms(names)
    defaults, tried = flatten_config(compose([])), 0
    for name in names:
        config = compose([f"algorithm={name}"])
        content = {"name": "mine", "variants": {"it": [f"algorithm={name}"]}, "seeds": [0]}
        for key, value in flatten_config(config).items():
            if value == (other := defaults.get(key)):
                continue
            tried += 1
            kept = parse_spec(content | {"overrides": [format_override(key, value)]}, "mine.yaml")
            check_presets_kept(kept, "it", {}, config)
            shared = parse_spec(content | {"overrides": [format_override(key, other)]}, "mine.yaml")
            with pytest.raises(ConfigError, match=f"shared {key}=.* would replace {key}=.* of algorithm={name}"):
                check_presets_kept(shared, "it", {}, config)
            with_axis = parse_spec(content | {"axes": {key: [value, other]}}, "mine.yaml")
            with pytest.raises(ConfigError, match=f"axis {key} would replace"):
                check_presets_kept(with_axis, "it", {key: other}, config)
    assert tried > 150


@pytest.mark.parametrize(
    ("variant", "keys", "message"),
    [
        (["algorithm.kl_loss_coef=0"], {"axes": {"algorithm.kl_loss_coef": [0.002, 0.04]}}, "its algorithm.kl_loss"),
        (["optim.lr=3e-4"], {"axes": {"optim.lr": [1e-4, 2e-4]}}, "would replace its optim.lr=3e-4"),
        (["task.params={seed: 3}"], {"axes": {"task.params.seed": [1, 2]}}, "axis task.params.seed"),
        (["~task.params.levels.far3"], {"axes": {"task.params.levels.far3.share": [1, 2]}}, "would replace its ~"),
        (DAPO, {"axes": {"algorithm": ["rloo", "raft"]}}, "the axis algorithm would replace"),
        (HIGHER, {"overrides": ["algorithm.clip_ratio_high=0.2"]}, "Add algorithm.clip_ratio_high=0.28 to the variant"),
        (
            ["algorithm=raftpp_no_clip"],
            {"overrides": ["algorithm.clip_ratio_low=0.1", "algorithm.clip_ratio_high=0.1"]},
            "clip_ratio_low=null of",
        ),
        (DAPO, {"axes": {"algorithm.clip_ratio_high": [0.28, 0.4]}}, "make algorithm an axis, too"),
        (["algorithm=dr_grpo"], {"overrides": ["algorithm.normalize=group_std"]}, "algorithm.normalize=none of"),
        (
            FILTERED,
            {"overrides": ["algorithm.keep_all_correct=false"]},
            "would replace algorithm.keep_all_correct=true",
        ),
        (REINFORCE, {"overrides": [ZERO_ONE]}, "would remove the reward of -1"),
        (REINFORCE, {"axes": {"algorithm.reward": ["pm1", "zero_one"]}}, "would remove the reward of -1"),
        (["algorithm.keep_all_wrong=false"], {"overrides": [ZERO_ONE]}, "move it to the variants that need it"),
        (["model=tiny_llama"], {"overrides": ["model.architecture=qwen2"]}, "architecture=llama of model=tiny_llama"),
        (["rollout=transformers"], {"overrides": ["rollout.backend=native"]}, "of rollout=transformers"),
        (["task=word_problems"], {"overrides": ["task.name=arithmetic"]}, "of task=word_problems"),
    ],
)
def test_a_lost_value_is_rejected(variant: list[str], keys: dict[str, Any], message: str) -> None:
    with pytest.raises(ConfigError, match=f"^mine.yaml: variant mine: .*{re.escape(message)}"):
        plan({"mine": variant, "grpo": GRPO}, **keys)


def test_a_preset_on_an_axis_is_protected_from_shared_settings() -> None:
    with pytest.raises(ConfigError, match="Write the axis algorithm as variants"):
        plan({"all": []}, overrides=["algorithm.kl_loss_coef=0.01"], axes={"algorithm": ["grpo", "dapo"]})


def test_an_axis_does_not_replace_a_value_for_a_custom_trainer(write_spec: WriteSpec) -> None:
    keys = {"command": "train {lr} {seed}", "overrides": None, "axes": {"lr": [1, 2]}}
    assert len(expand_to_trials(load_spec(write_spec(variants={"a": {}}, **keys)))) == 2
    with pytest.raises(ConfigError, match="the axis lr would replace its lr=3"):
        expand_to_trials(load_spec(write_spec(variants={"a": {"lr": 3}}, **keys)))


def test_the_suggested_repairs_work() -> None:
    key = "algorithm.clip_ratio_high"
    trials = plan(
        {"grpo": GRPO, "kept": [*DAPO, f"{key}=0.28"], "same": [*DAPO, f"{key}=0.1"]}, overrides=[f"{key}=0.1"]
    )
    assert [trial[key] for trial in trials.values()] == [0.1, 0.28, 0.1]
    with pytest.raises(ConfigError, match="move algorithm=dapo from the variants to overrides"):
        plan({"dapo": DAPO}, axes={key: [0.2, 0.4]})
    assert [trial[key] for trial in plan({"dapo": []}, overrides=DAPO, axes={key: [0.2, 0.4]}).values()] == [0.2, 0.4]
    crossed = plan({"all": []}, axes={"algorithm": ["grpo", "dapo"], key: [0.2, 0.4]})
    assert [trial[key] for trial in crossed.values()] == [0.2, 0.4, 0.2, 0.4]


def test_values_for_all_variants_stay_easy() -> None:
    shared = ["optim.lr=2e-4", "algorithm.loss_agg_mode=token_mean", "algorithm.kl_loss_coef=0", "model.base_seed=null"]
    variants = {"grpo": GRPO, "dapo": DAPO, "own": [*FILTERED, "optim.lr=3e-4"], "llama": ["model=tiny_llama"]}
    trials = plan(variants, overrides=shared, axes={"optim.lr_scale": [1, 3]}).values()
    assert {(trial["algorithm.loss_agg_mode"], trial["algorithm.kl_loss_coef"]) for trial in trials} == {
        ("token_mean", 0)
    }
    assert [trial["optim.lr"] for trial in trials][::2] == [2e-4, 2e-4, 3e-4, 2e-4]
    variants = {"grpo": GRPO, "raftpp": ["algorithm=raftpp"], "reinforce": [*REINFORCE, "algorithm.reward=pm1"]}
    trials = plan(variants, overrides=[ZERO_ONE], axes={"algorithm.keep_all_correct": [True, False]}).values()
    assert [trial["algorithm.reward"] for trial in trials][::2] == ["zero_one", "zero_one", "pm1"]


def test_a_variant_replaces_the_shared_resources_and_stop_rules() -> None:
    own = ["resources.cpus=2", "trainer.stop_at.reward/accuracy=0.5"]
    trials = plan({"grpo": GRPO, "own": own}, resources={"cpus": 1}, stop={"reward/accuracy": 0.9}).values()
    assert [(trial["resources.cpus"], trial["trainer.stop_at.reward/accuracy"]) for trial in trials] == [
        (1, 0.9),
        (2, 0.5),
    ]


@pytest.mark.parametrize(
    ("variants", "keys", "expected"),
    [
        ({"cold": ["rollout.temperature=0.6"], "usual": []}, {}, [1, None]),
        ({"usual": []}, {"axes": {"rollout.temperature": [0.6, 0.8]}}, [None, 0.6]),
        ({"hot": ["rollout.temperature=1"], "usual": []}, {"overrides": ["rollout.temperature=0.7"]}, [0.7, None]),
        ({"cold": ["rollout.temperature=0.6"], "usual": []}, {"overrides": ["evaluation.temperature=0.3"]}, [0.3, 0.3]),
        ({"cold": ["rollout.temperature=0.6"], "grpo": [*GRPO, "rollout.temperature=0.6"]}, {}, [None, None]),
    ],
)
def test_all_trials_are_evaluated_at_one_temperature(
    variants: dict[str, list[str]], keys: dict[str, Any], expected: list[float | None]
) -> None:
    trials = plan(variants, **keys).values()
    assert [trial["evaluation.temperature"] for trial in trials] == expected
    assert len({trial["evaluation.temperature"] or trial["rollout.temperature"] for trial in trials}) == 1


@pytest.mark.parametrize(
    ("own", "remedy"),
    [
        ("rollout.max_response_length=20", "evaluation.max_response_length=20"),
        ("task.max_turns=2", "evaluation.max_turns=5"),
    ],
)
def test_variants_with_other_limits_need_a_choice(own: str, remedy: str) -> None:
    variants = {"usual": [], "short": [own]}
    with pytest.raises(ConfigError, match=f"usual and short differ in .* Add {remedy} to overrides"):
        plan(variants, scale="tiny_tools")
    for choice in (remedy, f"{remedy.partition('=')[0]}=null"):
        assert len(plan(variants, scale="tiny_tools", overrides=[choice])) == 2
