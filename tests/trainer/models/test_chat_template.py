"""`model.chat_template` replaces the model's template in prompts, ids and saved models."""

from pathlib import Path

import pytest

from minrl.config.compose import compose, config_from_dict, config_to_dict
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem
from minrl.trainer.models.build import build_character_tokenizer, load_tokenizer
from minrl.trainer.models.prompts import check_chat_template, render_prompt_from_files, render_prompts
from minrl.trainer.models.saving import save_chat_template
from minrl.trainer.recording.recorded_defaults import find_changed_defaults
from minrl.trainer.recording.trial_ids import compute_trial_id

TEMPLATE = "{% for m in messages %}Q: {{ m['content'] + '\\n' }}{% endfor %}A, \\boxed:"
PROBLEM = Problem("0", "1+1", "2", "", "")


@pytest.mark.parametrize("original", [None, "{{ messages }}", {"default": "{{ messages }}", "tool_use": "{{ tools }}"}])
def test_prompts_and_the_saved_model_use_it(tmp_path: Path, original: str | dict[str, str] | None) -> None:
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = original
    tokenizer.save_pretrained(tmp_path)
    arguments = compose([f"model.chat_template={TEMPLATE}"]).model.template_arguments
    [prompt] = render_prompts(load_tokenizer(tmp_path, arguments), [PROBLEM])
    assert prompt.text == render_prompt_from_files(tmp_path, PROBLEM, arguments) == "Q: 1+1\nA, \\boxed:"
    save_chat_template(tmp_path, TEMPLATE)
    assert load_tokenizer(tmp_path).chat_template == TEMPLATE


def test_the_id_counts_its_text_and_not_its_path(tmp_path: Path) -> None:
    ids = []
    for name, text in [("a.jinja", TEMPLATE), ("b.jinja", TEMPLATE), ("a.jinja", f"{TEMPLATE} ")]:
        (tmp_path / name).write_text(text)
        config = compose(["model.path=some/model", f"model.chat_template={tmp_path / name}"])
        (tmp_path / name).unlink()
        assert config_from_dict(config_to_dict(config)).model.chat_template == text
        ids.append(compute_trial_id(config))
    assert ids[0] == ids[1] != ids[2]


@pytest.mark.parametrize("value", ["missing.jinja", "{% for m in messages %}", "{{ question }}"])
def test_an_unusable_template_is_rejected(tmp_path: Path, value: str) -> None:
    with pytest.raises(ConfigError, match=r"model\.chat_template\b"):
        check_chat_template(tmp_path, [PROBLEM], compose([f"model.chat_template={value}"]).model.template_arguments)


def test_an_edit_of_the_file_reaches_a_sweep_that_has_begun(tmp_path: Path) -> None:
    file = tmp_path / "a.jinja"
    file.write_text(TEMPLATE)
    recorded = compose([f"model.chat_template={file}"])
    file.write_text(f"{TEMPLATE}!")
    today = compose([f"model.chat_template={file}"])
    assert today.model.chat_template == f"{TEMPLATE}!"
    assert not find_changed_defaults(recorded, today)
