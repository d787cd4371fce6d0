"""Models that think: arguments of their templates, their tags, and the version of their results."""

from dataclasses import replace
from pathlib import Path

import pytest
import torch
from transformers import PreTrainedTokenizerBase

from minrl.config import ModelConfig, RolloutConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Problem, Rollout, Turn, Verdict
from minrl.records.samples import earlier_messages_json
from minrl.trainer.models.build import build_character_tokenizer, build_model, load_tokenizer
from minrl.trainer.models.eos_tokens import decode_response
from minrl.trainer.models.prompts import check_chat_template, encode_prompt, render_prompt_from_files
from minrl.trainer.rewards.accuracy import unclosed_thinking_share
from minrl.trainer.tasks.word_problems import WordProblemsTask
from minrl.trainer.trial.base_models.sft_loss import encode_sft_examples
from tests.hot_path import build_native, build_transformers
from tests.ids import compute_ids

PLAIN = "{% for m in messages %}[{{ m.role }}]{{ m.content }}{% endfor %}[assistant]"
THINKS = PLAIN + "<think>\n{% if enable_thinking is false %}</think>{% endif %}"
ASKED = Problem("1", "And 3+4?", "7", "set", "level", "S", turns=(Turn("user", "1+1?"), Turn("assistant", "2")))
WHOLE = "[system]S[user]1+1?[assistant]2[user]And 3+4?[assistant]<think>\n"
OFF = {"enable_thinking": False}


def saved(folder: Path, template: str = THINKS, special: tuple[str, ...] = ()) -> Path:
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = template
    tokenizer.add_tokens(list(special), special_tokens=True)
    tokenizer.save_pretrained(folder)
    model_of(tokenizer).config.save_pretrained(folder)
    return folder


def model_of(tokenizer: PreTrainedTokenizerBase):
    return build_model(ModelConfig(hidden_size=16, intermediate_size=16, num_layers=1), tokenizer, seed=0)


@pytest.mark.parametrize(("kwargs", "text"), [({}, WHOLE), (OFF, WHOLE + "</think>")])
def test_messages_and_arguments_reach_the_template(tmp_path: Path, kwargs: dict[str, bool], text: str) -> None:
    tokenizer = load_tokenizer(saved(tmp_path), kwargs)
    assert (
        tokenizer.decode(encode_prompt(tokenizer, ASKED)) == render_prompt_from_files(tmp_path, ASKED, kwargs) == text
    )


def test_what_the_template_would_ignore_is_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"never reads.*enable_thinkin\b.*enable_thinking"):
        load_tokenizer(saved(tmp_path), {"enable_thinkin": False})
    with pytest.raises(ConfigError, match="plain text"):
        check_chat_template(tmp_path, [Problem("1", "1+1=", "2", "set", "level", chat=False)], OFF)
    with pytest.raises(ConfigError, match="role assistant out"):
        check_chat_template(saved(tmp_path, PLAIN.replace("messages", "messages if m.role != 'assistant'")), [ASKED])


@pytest.mark.parametrize(("kwargs", "tag"), [({}, "<think>"), (OFF, "")])
def test_samplers_note_that_the_template_opened_the_thinking(tmp_path: Path, kwargs: dict[str, bool], tag: str) -> None:
    tokenizer, config = load_tokenizer(saved(tmp_path), kwargs), RolloutConfig(max_response_length=2)
    config, model = replace(config, max_prompt_length=100), model_of(tokenizer)
    native = build_native(model, tokenizer, config, torch.float32, True)
    for sampler in (native, build_transformers(model, tokenizer, config, True)):
        [[rollout]] = sampler.sample([ASKED], 1, seed=0)
        assert (rollout.problem, rollout.problem.thinking_tag) == (ASKED, tag)
    assert WordProblemsTask(1, 1).verify(rollout.problem, "7") is (Verdict.unparsable if tag else Verdict.correct)
    [example] = encode_sft_examples(tokenizer, [(ASKED, "7")])
    assert example.response == ("</think>\n\n7" if tag else "7")


def test_a_response_keeps_its_tags_and_loses_ends_and_padding(tmp_path: Path) -> None:
    tokenizer = load_tokenizer(saved(tmp_path, special=("<think>", "</think>", "<sep>", "<|im_end|>", "<stop>")))
    ids = tokenizer.encode("<think>1<pad></think><sep>7<|im_end|><stop>", add_special_tokens=False)
    assert decode_response(tokenizer, ids, [ids[-1]]) == "<think>1</think><sep>7"


def test_the_share_of_unclosed_thinking() -> None:
    def group(tag: str, *texts: str) -> Group:
        problem = replace(ASKED, thinking_tag=tag)
        return Group(problem, tuple(Rollout(problem, 0, (), (), text, "stop") for text in texts), ())

    assert unclosed_thinking_share([group("", "7", "8")]) is None
    assert (
        unclosed_thinking_share([group("", "7", "<think>7", "<think></think>"), group("<think>", "7", "</think>7")])
        == 2 / 5
    )


def test_recorded_samples_name_the_earlier_messages() -> None:
    assert earlier_messages_json(replace(ASKED, turns=())) == '[{"role": "system", "content": "S"}]'
    assert earlier_messages_json(replace(ASKED, turns=(), system=None)) is None


@pytest.mark.parametrize("steps", [0, 1])
def test_arguments_of_the_template_count_in_ids(steps: int) -> None:
    given = ["model.path=some/model", f"model.sft.steps={steps}"]
    on, off = (
        compute_ids(compose(given)),
        compute_ids(compose([*given, "model.chat_template_kwargs.enable_thinking=false"])),
    )
    assert on.trial != off.trial
    assert (on.base != off.base) is bool(steps)
