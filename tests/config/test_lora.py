"""LoRA's settings: the learning rate that comes with it, what has an effect, and ids that stay what they were."""

import pytest

from minrl.config import machine
from minrl.config.compose import compose
from minrl.config.unused_settings import find_unused_settings, warn_unused_overrides
from minrl.core.errors import ConfigError, MissingError
from tests.ids import compute_ids

LORA = "model.lora_rank=32"


@pytest.mark.parametrize(
    ("overrides", "rate"),
    [
        ([], 1e-4),
        ([LORA], 1e-3),
        (["scale=smollm2_135m", LORA], 1.5e-4),
        ([LORA, "optim.lr=3e-5"], 3e-5),
        (["optim.lr=1e-4", LORA], 1e-4),
        (["model.lora_rank=0"], 1e-4),
        ([LORA, "optim.lr_scale=3"], 1e-3),
    ],
)
def test_a_preset_s_learning_rate_is_raised_for_adapters_and_a_user_s_is_not(overrides: list[str], rate: float) -> None:
    assert compose(overrides).optim.lr == rate


def test_full_and_lora_trials_differ_in_their_id_and_share_a_base() -> None:
    full, lora, wider = (compute_ids(compose(overrides)) for overrides in ([], [LORA], [LORA, "model.lora_alpha=64"]))
    assert len({full.trial, lora.trial, wider.trial}) == 3
    assert full.base == lora.base == wider.base
    assert compute_ids(compose(["model.lora_rank=0"])) == full
    assert compute_ids(compose([LORA, "model.lora_merge=false"])).base == lora.base


def test_settings_of_adapters_have_an_effect_for_given_models_and_only_with_a_rank(
    capsys: pytest.CaptureFixture[str],
) -> None:
    given = ["model.path=gpt2", LORA, "model.lora_alpha=16", "model.lora_merge=false"]
    warn_unused_overrides(given, find_unused_settings(compose(given)))
    assert capsys.readouterr().err == ""
    warn_unused_overrides(["model.lora_alpha=16"], find_unused_settings(compose(["model.lora_alpha=16"])))
    assert "model.lora_alpha=16 has no effect here: it is for LoRA: set model.lora_rank, too" in capsys.readouterr().err


@pytest.mark.parametrize("wrong", ["model.lora_rank=-1", "model.lora_rank=5000", "model.lora_alpha=0"])
def test_a_rank_or_alpha_without_a_meaning_is_rejected(wrong: str) -> None:
    with pytest.raises(ConfigError, match=r"model\.lora_\w+=\S+ must .*32 is usual"):
        compose([wrong])


def test_a_missing_peft_is_reported_with_the_command_that_installs_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(machine, "find_spec", lambda name: None)
    machine.check_peft_installed(compose([]))
    with pytest.raises(MissingError, match=r"needs the package peft, which is not installed: run .*install peft"):
        machine.check_peft_installed(compose([LORA]))
