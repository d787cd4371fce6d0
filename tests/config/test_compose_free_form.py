"""Dictionaries whose keys the schema does not fix: told whole or key by key, on presets and on a recorded trial."""

from typing import Any

import pytest

from minrl.config.compose import apply_overrides, compose
from minrl.config.preset_files import list_presets
from minrl.core.errors import ConfigError

OWN = ["task=own", "task.name=module:Class"]


@pytest.mark.parametrize(
    ("overrides", "params"),
    [
        (["task.params={name: chain_sum}"], {"name": "chain_sum"}),
        (["task.params.name=chain_sum"], {"name": "chain_sum"}),
        (["task.params={name: a, size: {low: 1, high: 2}}"], {"name": "a", "size": {"low": 1, "high": 2}}),
        (["task.params.size={low: 1}", "task.params.size={high: 2}"], {"size": {"low": 1, "high": 2}}),
        (["task.params={size: {low: 1, high: 2}}", "task.params.size.low=3"], {"size": {"low": 3, "high": 2}}),
        (["task.params={of: [1, 2]}", "task.params={of: [3]}"], {"of": [3]}),
        (["task.params={a: 1, b: 2}", "~task.params.a"], {"b": 2}),
        (["task.params={a: {x: 1}}", "~task.params.a", "task.params.a={y: 2}"], {"a": {"y": 2}}),
        (["task.params={}"], {}),
    ],
)
def test_dictionary_override_equals_single_key_overrides(overrides: list[str], params: dict[str, Any]) -> None:
    assert compose([*OWN, *overrides]).task.params == params
    assert apply_overrides(compose(OWN), overrides).task.params == params, "on top of a trial"


@pytest.mark.parametrize("scale", list_presets("scale"))
def test_custom_task_inherits_no_params_from_the_scale(scale: str) -> None:
    assert compose([f"scale={scale}", *OWN, "task.params.bits=3"]).task.params == {"bits": 3}
    assert compose([*OWN, f"scale={scale}", "task.params.bits=3"]).task.params == {"bits": 3}, "in any order"


def test_dictionary_is_merged_with_the_preset_unless_deleted_first() -> None:
    levels = compose(["task.params={levels: {sum2: {share: 5}}}"]).task.params["levels"]
    assert set(levels) == {"sum2", "sum3", "sum4", "far2", "far3"}
    assert levels["sum2"] == {"operands": 2, "low": 1, "high": 29, "share": 5, "within_reach": True}
    alone = compose(["~task.params.levels", "task.params.levels={mine: {share: 1}}"]).task.params
    assert alone["levels"] == {"mine": {"share": 1}}
    assert alone["train_problems"] == 4096


def test_dictionary_is_merged_with_a_recorded_trial_and_not_a_preset() -> None:
    trial = compose(["task=math", "task.params.train=data/mine", "task.params.eval={one: data/one}", "seed=3"])
    changed = apply_overrides(trial, ["task.params={system: Be brief., eval: {two: data/two}}", "rollout.n=7"])
    assert changed.task.params == {
        **trial.task.params,
        "system": "Be brief.",
        "eval": {"one": "data/one", "two": "data/two"},
    }
    assert (changed.rollout.n, changed.seed) == (7, 3)
    assert apply_overrides(trial, ["scale=small"]).seed == 3
    assert "two" not in apply_overrides(changed, ["~task.params.eval.two"]).task.params["eval"]


@pytest.mark.parametrize("override", ["trainer.stop_at={reward/accuracy: 0.9}", "trainer.stop_at.reward/accuracy=0.9"])
def test_the_name_of_a_metric_may_be_a_key(override: str) -> None:
    assert compose([override]).trainer.stop_at == {"reward/accuracy": 0.9}


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("task.params=3", "task.params"),
        ("task.params=[1]", "task.params"),
        ("~task.params", "not of the form key=value"),
        ("~task.params.none", "task.params.none"),
        ("~rollout.n=4", "only entries of task.params, trainer.stop_at, .* can be taken out"),
        ("task.paramsx={a: 1}", "unknown key 'task.paramsx'"),
        ("trainer.stop_at={reward/accuracy: high}", "trainer.stop_at"),
    ],
)
def test_invalid_dictionary_override_is_rejected_in_one_line(override: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message) as refused:
        compose([override])
    assert "\n" not in str(refused.value)


@pytest.mark.parametrize("path", ["runs/s/grpo-n=8-seed0/policy", "a(b", "a,b", "a#b", "~/model", "[old]/x", "it's"])
def test_text_value_is_taken_literally(path: str) -> None:
    assert compose([f"model.path={path}"]).model.path == path
    assert compose([*OWN, f"task.params.of={path}"] if "," not in path and path[0] != "[" else OWN).task.params in (
        {"of": path},
        {},
    )


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("'rollout.n'=8", "write the key without quotes, rollout.n="),
        ("task.params.'x'=1", "write the key without quotes, task.params.x="),
        ("task.params={'a': 1}", "write keys without quotes"),
        ("seed='", "cannot be read"),
    ],
)
def test_a_quoted_key_is_reported(override: str, message: str) -> None:
    with pytest.raises(ConfigError, match=message):
        compose([override])


def test_lone_surrogate_is_replaced() -> None:
    """It stands for a byte that is not UTF-8, and no file can hold it."""
    assert compose([*OWN, "task.params.of=caf\udce9"]).task.params == {"of": "caf\ufffd"}


def test_another_sampler_or_engine_keeps_what_a_trial_measures() -> None:
    trial = compose(["scale=paper_qwen_1_5b", "rollout.temperature=0.7", "engine.dtype=float32"])
    changed = apply_overrides(trial, ["rollout=native", "engine=torch", "resources.gpus=1"])
    assert (changed.rollout.backend.name, changed.engine.backend.name) == ("native", "torch")
    assert changed.rollout.max_response_length == trial.rollout.max_response_length
    assert (changed.rollout.temperature, changed.engine.dtype) == (0.7, trial.engine.dtype)
