"""An axis applies only to the variants that use its setting, and a variant can have its own."""

import json
from pathlib import Path
from typing import Any

import pytest

from minrl.config.trunks import list_trunks_recursively
from minrl.core.errors import ConfigError
from minrl.sweeps.file.spec import SweepSpec, load_spec, parse_spec
from minrl.sweeps.grid.values import TuningRecord
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.planning.trials import build_plan, expand_to_trials

GRPO, ALPHA, LR = ["algorithm=grpo"], "algorithm.step_params.alpha", "optim.lr_scale"
IDEAS = """
def shaped(step, alpha=0.4):
    step.update(step.assign(step.sample()))


def other(step, beta=1):
    step.update(step.assign(step.sample()))
"""


@pytest.fixture
def variants(tmp_path: Path) -> dict[str, list[str]]:
    """GRPO and two step functions. Each test has its own module, because Python imports a name only once."""
    module = f"ideas_{tmp_path.name}"
    (tmp_path / f"{module}.py").write_text(IDEAS)
    return {"grpo": GRPO} | {name: [*GRPO, f"algorithm.step={module}:{name}"] for name in ("shaped", "other")}


@pytest.fixture
def make_spec(tmp_path: Path) -> Any:
    def make(variants: dict[str, list[str]], axes: dict[str, Any]) -> SweepSpec:
        content = {"name": "mine", "variants": variants, "axes": axes, "seeds": [0]}
        return parse_spec(content, str(tmp_path / "mine.yaml"))

    return make


def list_cells(spec: SweepSpec) -> list[str]:
    return [trial.identity.point for trial in expand_to_trials(spec)]


def test_a_parameter_varies_only_where_a_function_has_it(make_spec: Any, variants: Any) -> None:
    assert list_cells(make_spec(variants, {ALPHA: [0.2, 0.8]})) == [
        "grpo",
        "shaped, alpha=0.2",
        "shaped, alpha=0.8",
        "other",
    ]
    with pytest.raises(ConfigError, match="step_params has no effect"):
        list_cells(make_spec({"grpo": GRPO}, {ALPHA: [0.2, 0.8]}))
    with pytest.raises(ConfigError, match="are the same trial"):
        list_cells(make_spec(variants, {ALPHA: [0.2, 0.2]}))


def test_an_axis_can_depend_on_the_value_of_another(make_spec: Any) -> None:
    axes = {"optim.schedule": ["constant", "cosine"], "optim.min_lr_ratio": [0.1, 0.5]}
    assert list_cells(make_spec({"a": []}, axes)) == [
        "a, schedule=constant",
        "a, schedule=cosine, min_lr_ratio=0.1",
        "a, schedule=cosine, min_lr_ratio=0.5",
    ]


def test_own_axes_replace_shared_values_and_those_of_a_preset(make_spec: Any) -> None:
    own = {LR: [9], "algorithm.clip_ratio_high": [0.3, 0.4]}
    spec = make_spec({"grpo": GRPO, "dapo": ["algorithm=dapo"]}, {LR: [1, 3], "dapo": own})
    assert list_cells(spec) == [
        "grpo, lr_scale=1",
        "grpo, lr_scale=3",
        "dapo, lr_scale=9, clip_ratio_high=0.3",
        "dapo, lr_scale=9, clip_ratio_high=0.4",
    ]
    with pytest.raises(ConfigError, match=r"there is no variant 'grop'.*grpo"):
        make_spec({"grpo": GRPO}, {"grop": {LR: [1, 3]}})
    with pytest.raises(ConfigError, match=r"axes\.grpo\.optim\.lr_scale must be a list"):
        make_spec({"grpo": GRPO}, {"grpo": {LR: 3}})


def test_lists_and_mappings_are_values_and_survive_in_the_plan(make_spec: Any, variants: Any) -> None:
    del variants["other"]
    spec = make_spec(variants, {"algorithm.step_params": [{"alpha": [1, 2]}, {"alpha": 3}], "grpo": {LR: [1, 3]}})
    trials = expand_to_trials(spec)
    assert [trial.config.algorithm.step_params for trial in trials] == [{}, {}, {"alpha": [1, 2]}, {"alpha": 3}]
    stored = json.loads(json.dumps(build_plan(spec, trials, "")["axes"]))
    assert [trial.config for trial in expand_to_trials(spec.with_axes(stored))] == [trial.config for trial in trials]


def test_forks_with_an_own_axis_share_one_trunk(make_spec: Any) -> None:
    variants = {"grpo": GRPO, "fork": ["algorithm=raft", "trainer.start_from=grpo@1"]}
    trunk, *forks = expand_to_trials(make_spec(variants, {"fork": {LR: [1, 3]}}))
    assert [list_trunks_recursively(fork.config)[0].config for fork in forks] == [trunk.config] * 2
    with pytest.raises(ConfigError, match="it needs grpo, which has several values"):
        expand_to_trials(make_spec(variants, {"grpo": {LR: [1, 3]}}))


def test_a_variant_of_a_custom_trainer_has_its_own_axis(write_spec: Any) -> None:
    keys = {"command": "train {lr} {seed}", "overrides": None, "variants": {"a": {"lr": 3}, "b": {}}}
    assert list_cells(load_spec(write_spec(axes={"b": {"lr": [1, 2]}}, **keys))) == ["a", "b, lr=1", "b, lr=2"]


def test_a_new_axis_keeps_the_trials_that_have_one_of_its_values(recorded_here, write_spec, minrl, variants) -> None:
    del variants["other"]
    assert minrl("sweep", str(write_spec(variants=variants)))[0] == 0
    before = {row.trial_id for row in read_ledger(recorded_here / "small")}
    code, printed = minrl("sweep", str(write_spec(variants=variants, axes={ALPHA: [0.4, 0.8], LR: [1, 3]})))
    assert code == 0, printed
    kept = {row.label for row in read_ledger(recorded_here / "small") if row.trial_id in before}
    assert kept == {"grpo, lr_scale=1", "shaped, alpha=0.4, lr_scale=1"}


def test_only_variants_that_are_as_tune_wrote_them_count_as_tuned() -> None:
    record = TuningRecord({LR: [1, 3]}, [1000], variants={"a": ["x=1", f"{LR}=3"], "b": [f"{LR}=1"]})
    now = {"renamed": (f"{LR}=3", "x=1"), "b": (f"{LR}=2",), "added": ("x=2", f"{LR}=1")}
    assert list(record.for_variants(now).to_dict()["variants"]) == ["renamed"]
