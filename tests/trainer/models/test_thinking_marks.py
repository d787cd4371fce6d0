"""Only what follows a model's thinking is graded, with every chat template that TRL ships."""

import copy
import json
from importlib.metadata import distribution

import pytest
from jinja2 import TemplateError

from minrl.config import TaskConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Rollout, Verdict
from minrl.trainer.models.build import build_character_tokenizer, load_tokenizer
from minrl.trainer.models.eos_tokens import decode_response
from minrl.trainer.models.prompts import with_thinking_tags
from minrl.trainer.models.thinking import find_trailing_thinking_tag
from minrl.trainer.models.thinking_marks import THINKING_FIELDS
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.tasks.word_problems import WordProblemsTask
from tests.trainer.models.test_thinking_models import PLAIN, saved

PROBLEM = Problem("1", "What is 3+4?", "7", "set", "level", chat=True)
QUESTION = [{"role": "user", "content": PROBLEM.prompt}]
TASK = WordProblemsTask(1, 1)
PLANS = {
    "start_anchor": "[assistant]",
    "fields": {"reasoning_content": {"open": "<plan>", "close": "</plan>"}, "content": {}},
}
MESSAGES = []


def record_messages(completions, **_):
    MESSAGES.extend(completions)
    return [0.0] * len(completions)


def build_byte_tokenizer():
    from tokenizers import Tokenizer, decoders, models, pre_tokenizers
    from transformers import PreTrainedTokenizerFast

    alphabet = sorted(pre_tokenizers.ByteLevel.alphabet())
    backend = Tokenizer(models.BPE({byte: index for index, byte in enumerate(alphabet)}, []))
    backend.pre_tokenizer, backend.decoder = pre_tokenizers.ByteLevel(add_prefix_space=False), decoders.ByteLevel()
    return PreTrainedTokenizerFast(tokenizer_object=backend, eos_token="<eos>", bos_token="<bos>")


def write_turn(tokenizer, thought, answer):
    """The prompt, and what the template shows of a response to it. None if it does not show the thought there."""
    options = {"tokenize": False, "enable_thinking": True, "thinking": True}
    message = {"role": "assistant", "content": answer, **dict.fromkeys(THINKING_FIELDS, thought)}
    try:
        prompt = tokenizer.apply_chat_template(QUESTION, add_generation_prompt=True, **options)
        whole = tokenizer.apply_chat_template([*QUESTION, message], **options)
    except TemplateError, TypeError:
        return None
    return (prompt, whole.removeprefix(prompt)) if whole.startswith(prompt) and thought in whole else None


def make_rollout(tokenizer, prompt, response):
    prompt_ids, ids = (tuple(tokenizer.encode(text, add_special_tokens=False)) for text in (prompt, response))
    [problem] = with_thinking_tags(tokenizer, [PROBLEM], [prompt_ids])
    return Rollout(problem, 0, prompt_ids, ids, decode_response(tokenizer, ids, ends=()), "stop")


def is_correct(tokenizer, prompt, response):
    rollout = make_rollout(tokenizer, prompt, response)
    return TASK.verify(rollout.problem, rollout.response) is Verdict.correct


@pytest.fixture(scope="module")
def thinkers():
    """For each of TRL's templates that show thinking, a tokenizer without a response template, and one with TRL's."""
    from trl.chat_template_utils import add_response_schema

    plain, tokenizers = build_byte_tokenizer(), {}
    for file in sorted(distribution("trl").locate_file("trl/chat_templates").glob("*.jinja")):
        plain.chat_template = file.read_text()
        if write_turn(plain, "Hm.", "7") is not None:
            tokenizers[file.stem, "learned"] = copy.copy(plain)
            try:
                tokenizers[file.stem, "parsed"] = add_response_schema(copy.copy(plain))
            except ValueError:  # TRL has no response template for it
                continue
    assert len(tokenizers) > 100
    return tokenizers


@pytest.mark.long
def test_only_the_answer_counts_with_any_template(thinkers):
    wrong = {}
    for name, tokenizer in thinkers.items():
        prompt, guess = write_turn(tokenizer, r"It is \boxed{7}. Or not?", r"It is \boxed{8}.")
        _, solution = write_turn(tokenizer, r"It is \boxed{8}. Or not?", r"It is \boxed{7}.")
        verdicts = [is_correct(tokenizer, prompt, text) for text in (guess.partition(" Or")[0], guess, solution)]
        if verdicts != [False, False, True]:
            wrong[name] = verdicts
    assert not wrong


@pytest.mark.long
def test_a_reward_gets_the_message_that_trl_would_give_it(thinkers):
    from trl.chat_template_utils import parse_response

    config, wrong = TaskConfig(reward=f"{__name__}:record_messages"), {}
    for (name, kind), tokenizer in thinkers.items():
        if kind == "parsed":
            prompt, whole = write_turn(tokenizer, "Let me see. Or not?", "It is 7.")
            rollouts = [make_rollout(tokenizer, prompt, text) for text in (whole, whole.partition(" Or")[0])]
            MESSAGES.clear()
            grade_rollouts(ChatTask(), [rollouts], config, tokenizer=tokenizer)
            expected = [
                [parse_response(tokenizer, list(it.response_ids), prefix=list(it.prompt_ids))] for it in rollouts
            ]
            if expected != MESSAGES:
                wrong[name] = list(MESSAGES), expected
    assert not wrong


class ChatTask:
    def verify(self, problem, response):
        return Verdict.correct


def test_a_file_gives_the_marks_that_a_template_does_not_show(tmp_path):
    folder, file = saved(tmp_path / "model", PLAIN), tmp_path / "response.json"
    file.write_text(json.dumps(PLANS))
    arguments = compose([f"model.path={folder}", f"model.response_template={file}"]).model.template_arguments
    tokenizer = load_tokenizer(folder, arguments)
    assert is_correct(load_tokenizer(folder), "[assistant]", "<plan>7")
    assert not is_correct(tokenizer, "[assistant]", "<plan>7")
    assert is_correct(tokenizer, "[assistant]", "<plan>8</plan>7")
    file.write_text("<plan>")
    with pytest.raises(ConfigError, match="is not JSON"):
        compose([f"model.path={folder}", f"model.response_template={file}"])


def test_thinking_without_a_known_end_stops_the_trial(tmp_path):
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = PLAIN + "<deep_thought>"
    with pytest.raises(ConfigError, match=r"cannot find where its thinking ends.*model\.response_template"):
        make_rollout(tokenizer, "[assistant]<deep_thought>", "7")


def respond(field, opening, closing):
    return PLANS | {"fields": {field: {"open": opening, "close": closing}, "content": {}}}


@pytest.mark.parametrize(
    ("template", "header", "opening", "closing"),
    [
        (None, "<think>\nOkay,", "", "</think>"),
        (PLANS, "<plan>Okay,", "", "</plan>"),
        (PLANS, "<plan></plan>Well,", "<plan>", "</plan>"),
        (respond("analysis", "<plan>", "</plan>"), "", "<plan>", "</plan>"),
        (
            respond("thinking", "<|im_start|>think", "<|im_start|>answer"),
            "",
            "<|im_start|>think ",
            "<|im_start|>answer",
        ),
        (None, "", "<|START_THINKING|>", "<|END_THINKING|>"),
        (None, "", "<|begin_of_thought|>", "<|end_of_thought|>"),
    ],
)
def test_other_forms_of_thinking(template, header, opening, closing):
    tokenizer = build_byte_tokenizer()
    tokenizer.add_tokens(["<|im_start|>", "<|START_THINKING|>", "<|END_THINKING|>"], special_tokens=True)
    tokenizer.chat_template = "{# <|begin_of_thought|> <|end_of_thought|> #}" + PLAIN + header
    tokenizer.response_template = template
    prompt = tokenizer.apply_chat_template(QUESTION, tokenize=False)
    assert not is_correct(tokenizer, prompt, rf"{opening} My answer is \boxed{{7}}")
    assert is_correct(tokenizer, prompt, rf"{opening} \boxed{{8}} {closing} \boxed{{7}}")


@pytest.mark.parametrize(
    ("question", "tag"),
    [
        ("Reason after a <think> tag.", ""),
        ("User: 3+4?\nAssistant: <think>Okay,", "<think>"),
        ("An assistant <b>x", ""),
    ],
)
def test_a_tag_in_a_question_opens_nothing(question, tag):
    assert find_trailing_thinking_tag(question, (), question) == tag
