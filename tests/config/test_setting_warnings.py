import pytest

from minrl.config.compose import compose
from minrl.config.setting_warnings import list_setting_warnings


@pytest.mark.parametrize(
    "overrides", [[], ["model.path=gpt2", "optim.lr=1e-6"], ["scale=smollm2_135m"], ["optim.lr=1e-3"]]
)
def test_usual_settings_give_no_warning(overrides: list[str]) -> None:
    assert list_setting_warnings(compose(overrides)) == []


@pytest.mark.parametrize(
    ("overrides", "warned"),
    [
        ([], False),
        (["engine.dtype=bfloat16"], True),
        (["resources.gpus=1"], True),
        (["resources.gpus=1", "engine.dtype=float32"], False),
        (["resources.gpus=1", "model.sft.dtype=auto"], False),
        (["engine.dtype=bfloat16", "model.sft.dtype=auto"], True),
        (["engine.dtype=bfloat16", "model.sft.dtype=bfloat16"], False),
        (["engine.dtype=bfloat16", "model.sft.steps=0"], False),
    ],
)
def test_fine_tuning_in_float32_for_trials_in_bfloat16(overrides: list[str], warned: bool) -> None:
    if "model.sft.steps=0" not in overrides:
        overrides = [*overrides, "model.sft.steps=5"]
    lines = list_setting_warnings(compose(["scale=smollm2_135m", *overrides]))
    assert any("model.sft.dtype=bfloat16" in line for line in lines) == warned


@pytest.mark.parametrize(
    ("settings", "warned"),
    [
        ("algorithm=released/reinforce_rej", True),
        ("algorithm=reinforce_rej algorithm.reward=zero_one", True),
        ("algorithm=reinforce_remove_all_wrong algorithm.reward=zero_one", True),
        ("algorithm=released/reinforce_rej_pm1", False),
        ("algorithm=dapo algorithm.reward=zero_one", False),
        ("algorithm=reinforce_01", False),
    ],
)
def test_reinforce_rej_without_a_penalty(settings: str, warned: bool) -> None:
    assert (
        any("penalises no wrong response" in line for line in list_setting_warnings(compose(settings.split())))
        == warned
    )
