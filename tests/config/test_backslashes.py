import pytest

from minrl.config.compose import compose
from minrl.config.setting_warnings import list_setting_warnings
from minrl.core.errors import ConfigError


def instructed(text):
    return compose(["task=math", f"task.params.instruction='{text}'"])


@pytest.mark.parametrize(
    ("text", "command"), [("\boxed{}", "boxed"), ("\frac12", "frac"), ("\text{a}", "text"), ("\right)", "right")]
)
def test_a_command_that_became_a_control_character_is_rejected(text, command):
    with pytest.raises(ConfigError, match=rf"instruction.*\\{command}"):
        instructed(text)


@pytest.mark.parametrize(
    ("text", "warnings"), [("\nThink.\tThen \\boxed{} if a \\neq b", 0), ("\\nThink.", 1), ("in \\\\boxed{}", 1)]
)
def test_an_escape_that_stays_as_it_is_gets_a_warning(text, warnings):
    config = instructed(text)
    assert config.task.params["instruction"] == text
    assert len(list_setting_warnings(config)) == warnings
