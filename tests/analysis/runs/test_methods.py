"""Methods are found by the recorded settings of variants."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

import pytest

from minrl.analysis.claims.claims_file import CLAIMS_FILE, list_sweep_claims_files, load_claims
from minrl.analysis.runs.method_settings import (
    CHANGED_PRESETS,
    format_variant_line,
    list_known_methods,
    read_method_settings,
)
from minrl.analysis.runs.methods import MethodMatches, find_methods, match_configs
from minrl.analysis.runs.untrained import UNTRAINED_VARIANT
from minrl.config import default_settings
from minrl.config.compose import compose, flatten_config
from minrl.config.preset_files import precompose_algorithms
from minrl.core.values import read_yaml
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from tests.analysis.simulated_sweeps import plan_runs

GRPO, RAFTPP, REINFORCE = ["algorithm=grpo"], ["algorithm=raftpp"], ["algorithm=reinforce"]
AS_THE_AUTHORS = [
    "algorithm.loss_agg_mode=token_mean",
    "algorithm.rejected=zero_advantage",
    "algorithm.denominator=all",
]


def _find(variants: Mapping[str, Sequence[str]], *methods: str, shared: Sequence[str] = ()) -> MethodMatches:
    return find_methods(plan_runs(variants, shared), methods)


@pytest.mark.parametrize(
    "shared", [(), (*AS_THE_AUTHORS, "algorithm.kl_loss_coef=0", "algorithm.clip_ratio_high=0.28")]
)
def test_a_method_is_found_under_any_label_whatever_the_sweep_shares(shared: Sequence[str]) -> None:
    variants = {"a": GRPO, "no_std": [*GRPO, "algorithm.normalize=none"], "b": RAFTPP}
    found = _find(variants, "reinforce_mean_zero", "raftpp_clip_higher", "grpo", "raftpp", "psr", shared=shared)
    assert found.labels == {"reinforce_mean_zero": "no_std", "grpo": "a", "raftpp": "b"}
    assert found.lines_to_add == ["raftpp_clip_higher: [algorithm=raftpp_clip_higher]", "psr: [algorithm=psr]"]
    assert not found.questions
    assert not found.caveats


def test_a_variant_that_differs_from_the_others_in_further_settings_is_not_the_method() -> None:
    others = {"fast": [*GRPO, "optim.lr_scale=1.4"], "long": [*GRPO, "trainer.steps=72"], "b": RAFTPP, "c": REINFORCE}
    methods = ("grpo", "grpo_higher_lr", "grpo_long")
    assert _find({"plain": GRPO, **others}, *methods).labels == dict(
        zip(methods, ("plain", "fast", "long"), strict=True)
    )
    assert _find(others, "grpo").absent == ("grpo",)


def test_settings_that_most_presets_of_a_sweep_change_do_not_hide_the_plain_one() -> None:
    found = _find({"a": GRPO, "b": ["algorithm=dapo"], "c": ["algorithm=lite_ppo"]}, "grpo", "dapo")
    assert found.labels == {"grpo": "a", "dapo": "b"}
    assert not _find({"a": ["algorithm=raftpp_no_clip"], "b": ["algorithm=raft"]}, "raftpp").labels


def test_a_label_does_not_make_a_method() -> None:
    variants = {"grpo": [*GRPO, "algorithm.normalize=none"], "raftpp": RAFTPP}
    found = _find(variants, "grpo", "raftpp")
    assert found.labels == {"raftpp": "raftpp"}
    assert "algorithm.normalize=none" in found.questions["grpo"]
    assert found.get_label("grpo") not in variants
    assert _find(variants | {"real": GRPO}, "grpo").labels == {"grpo": "real"}


def test_a_labelled_variant_with_a_further_setting_is_used_with_a_caveat() -> None:
    found = _find({"grpo": [*GRPO, "algorithm.kl_loss_coef=0"], "raftpp": RAFTPP}, "grpo", "raftpp")
    assert list(found.labels) == ["grpo", "raftpp"]
    assert list(found.caveats) == ["grpo"]
    assert "algorithm.kl_loss_coef=0" in found.caveats["grpo"]


def test_among_several_variants_that_fit_the_user_chooses() -> None:
    slow, fast = [*GRPO, "optim.lr_scale=0.5"], [*GRPO, "optim.lr_scale=2"]
    runs = plan_runs({"slow": slow, "fast": fast})
    found = find_methods(runs, ["grpo"])
    assert (found.labels, found.absent) == ({}, ())
    assert "fast, slow" in found.questions["grpo"]
    assert find_methods(runs.select(["fast"]), ["grpo"]).labels == {"grpo": "fast"}
    assert _find({"slow": slow, "grpo": fast}, "grpo").labels == {"grpo": "grpo"}


def test_no_variant_stands_in_for_one_that_has_not_started() -> None:
    runs = plan_runs({"grpo": GRPO, "long": [*GRPO, "trainer.steps=72"]})
    found = find_methods(replace(runs, runs=runs.runs[runs.runs["variant"] == "long"]), ["grpo"])
    assert (found.labels, found.absent) == ({}, ())


def test_runs_of_another_trainer_are_found_by_their_labels() -> None:
    runs = plan_runs({"grpo": [], "other": []})
    custom = replace(runs, runs=runs.runs.assign(**{"program.command": "train.sh"}))
    assert find_methods(custom, ["grpo", "reinforce"]).labels == {"grpo": "grpo"}
    assert "grpo" not in find_methods(runs, ["grpo"]).labels


def test_the_lines_to_add_train_the_methods(tmp_path) -> None:
    methods = sorted(list_known_methods() - {"grpo_n4"})
    (file := tmp_path / "variants.yaml").write_text("\n".join(map(format_variant_line, methods)))
    precompose_algorithms(methods)
    for method, overrides in read_yaml(file).items():
        expected = default_settings() | dict(read_method_settings(method))
        composed = flatten_config(compose(overrides))
        keys = [key for key in expected if key.startswith("algorithm.") or key in read_method_settings(method)]
        keys = [key for key in keys if not key.endswith("_params")]  # a mapping is not one setting
        assert {key: composed[key] for key in keys} == {key: expected[key] for key in keys}, method


@pytest.mark.parametrize(
    "name",
    [
        pytest.param(name, marks=[] if "ablations" in name else [pytest.mark.release])
        for name in list_sweep_claims_files()
    ],
)
def test_each_role_of_a_built_in_study_is_found_without_its_label(name: str) -> None:
    spec, roles = load_spec(find_sweep_file(name)), load_claims(list_sweep_claims_files()[name]).roles
    precompose_algorithms(list_known_methods() & spec.variants.keys())
    common = [f"scale={spec.scale}", *spec.overrides]
    configs = {label: compose([*common, *overrides]) for label, overrides in spec.variants.items()}
    methods = [method for method in roles.values() if method in configs]
    assert match_configs(configs, methods).labels == {method: method for method in methods}
    assert not match_configs(configs, methods).caveats
    renamed = match_configs({f"my_{label}": config for label, config in configs.items()}, methods)
    assert all(renamed.labels.get(method) == f"my_{method}" for method in methods if method not in renamed.questions)
    assert not renamed.questions or "ablations" not in name


def test_built_in_claims_name_only_known_methods_and_all_changed_presets() -> None:
    named = {
        method
        for file in (CLAIMS_FILE, *list_sweep_claims_files().values())
        for method in load_claims(file).roles.values()
    }
    assert CHANGED_PRESETS.keys() <= named - {UNTRAINED_VARIANT} <= list_known_methods()
