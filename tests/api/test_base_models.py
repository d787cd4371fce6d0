"""`minrl base` evaluates its model with the settings that its trials would have."""

import pytest

from minrl.api.base_models import list_evaluation_settings
from minrl.config.compose import compose
from minrl.config.preset_files import list_presets
from minrl.trainer.evaluation.settings import build_evaluation_config


@pytest.mark.parametrize("scale", list_presets("scale"))
def test_the_evaluation_has_valid_settings_at_every_scale(scale: str, capsys: pytest.CaptureFixture[str]) -> None:
    overrides = [f"scale={scale}", "task=word_problems", "model.base_seed=1"]
    trained = compose(overrides)
    evaluated = build_evaluation_config(list_evaluation_settings(overrides, trained), None, ())
    assert evaluated.task == trained.task
    assert evaluated.rollout.max_response_length == trained.rollout.max_response_length
    assert evaluated.rollout.backend == "native"
    assert capsys.readouterr() == ("", "")
