"""Small recipes in the forms of public ones get their prompts, rewards and verdicts, or a warning."""

from dataclasses import replace

import pytest

from minrl.core.errors import ConfigError
from minrl.core.rollout import Rollout
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.models.build import build_character_tokenizer
from minrl.trainer.models.prompts import encode_prompts
from minrl.trainer.rewards.grading import grade_rollouts
from tests.small_model import TEMPLATE
from tests.trainer.rewards.test_reward_functions import configured, folder, graded

__all__ = ["folder"]

CHAT_ROW = {"prompt": [{"role": "system", "content": "Use <>."}, {"role": "user", "content": "5*8?"}], "answer": "40"}
CHAT_REWARDS = """
def tags(completions, **kwargs):
    return [1.5 * each[0]["content"].startswith("<") for each in completions]
def gaps(completions, answer):
    return [abs(int(each[0]["content"].strip("<>")) - int(right)) for each, right in zip(completions, answer)]
def exact(completions, answer, **kwargs):
    return [2 * (gap == 0) for gap in gaps(completions, answer)]
def near(completions, answer, **kwargs):
    return [{0: 5, 1: 2}.get(gap, -2) for gap in gaps(completions, answer)]
"""
RESPONSES = ("<40>", "<41>", "90")


def grade_with_report(config, responses=RESPONSES, thinking_tag=""):
    """The prompt, the graded group and the report."""
    tokenizer = build_character_tokenizer()
    tokenizer.chat_template = config.model.chat_template or TEMPLATE
    task = load_task(config.task)
    [problem] = task.heldout()
    [prompt] = encode_prompts(tokenizer, [problem])
    problem = replace(problem, thinking_tag=thinking_tag)
    rollouts = [
        Rollout(problem, index, tuple(prompt), tuple(tokenizer.encode(text)), text, "stop")
        for index, text in enumerate(responses)
    ]
    reports = []
    [group] = grade_rollouts(task, [rollouts], config.task, None, tokenizer, reports.append)
    return tokenizer.decode(prompt), group, reports[0]


@pytest.mark.parametrize("settings", [[], ["task.correct_by=exact"]])
def test_a_format_that_earns_more_than_the_threshold(settings):
    config = configured(CHAT_REWARDS, *settings, row=CHAT_ROW, name="mine.py:tags,mine.py:exact")
    prompt, group, report = grade_with_report(config)
    assert (prompt, group.scores) == ("[system]Use <>.[user]5*8?[assistant]", (3.5, 1.5, 0))
    assert (group.num_correct, bool(group.guess_reason)) == ((1, False) if settings else (2, True))
    assert f"'<41>', reference '40': {'wrong' if settings else 'correct'}" in report.text
    assert (report.text.count("answer = ['40']"), report.warnings) == (1, [])


@pytest.mark.parametrize("settings", [[], ["task.correct_from=5"]])
def test_a_custom_template_and_credit_for_a_near_miss(settings, folder):
    (folder / "t.jinja").write_text("{% for m in messages %}{{ m.content }}|{% endfor %}Work:")
    settings = [*settings, "task.correct_by=near", "model.chat_template=t.jinja"]
    config = configured(CHAT_REWARDS, *settings, row=CHAT_ROW, name="mine.py:tags,mine.py:near")
    prompt, group, _ = grade_with_report(config)
    assert (prompt, group.scores) == ("Use <>.|5*8?|Work:", (6.5, 3.5, -2))
    assert (group.num_correct, bool(group.guess_reason)) == ((1, False) if config.task.correct_from == 5 else (2, True))


@pytest.mark.parametrize(
    ("value", "scores", "warnings"), [("true", (1, 0.1, 0), 0), ("null", (0, 0, 0), 1), ("false", (0, 0, 0), 0)]
)
def test_a_reward_that_cuts_off_the_prompt(value, scores, warnings):
    code = """
    def f(solution_str, ground_truth):
        said = solution_str.partition("Bot:")[2]
        return 1 if said == f"<{ground_truth['target']}>" else 0.1 * ("<" in said)
    """
    row = {"prompt": [{"role": "user", "content": "5*8? Bot:"}], "reward_model": {"ground_truth": {"target": 40}}}
    settings = [f"task.prompt_in_solution_str={value}", "task.correct_from=1", "task.params.chat=false"]
    prompt, group, report = grade_with_report(configured(code, *settings, row=row))
    assert (prompt, group.scores, group.num_correct, len(report.warnings)) == ("5*8? Bot:", scores, scores[0], warnings)


def test_a_reward_for_the_response_alone_gets_no_warning_and_shows_no_secret():
    config = configured("f = lambda solution_str, key: solution_str == '90'", "task.reward_params.key=hunter2")
    report = grade_with_report(config)[2]
    assert (report.warnings, "hunter2" in report.text, "task.prompt_in_solution_str" in report.text) == (
        [],
        False,
        True,
    )


def test_the_prompt_cannot_be_added_to_other_arguments():
    with pytest.raises(ConfigError, match="solution_str"):
        graded(configured("f = lambda response: 1", "task.prompt_in_solution_str=true"))


@pytest.mark.parametrize("settings", [[], ["task.params.system=Hi"]])
def test_a_system_message_that_breaks_a_reward_for_texts_is_named(settings):
    report = grade_with_report(configured("f = lambda completions: ['40' in text for text in completions]", *settings))[
        2
    ]
    assert ["task.params.system" in line for line in report.warnings] == [True] * len(settings)


@pytest.mark.parametrize(("question", "warnings"), [("What is 1*40?", 1), ("What is 5*8?", 0)])
def test_a_reward_that_finds_its_answer_in_the_prompt(question, warnings):
    code = "f = lambda solution_str, ground_truth: ground_truth in solution_str"
    config = configured(code, "task.prompt_in_solution_str=true", row={"prompt": question, "answer": "40"})
    assert ["task.correct_by" in line for line in grade_with_report(config)[2].warnings] == [True] * warnings


@pytest.mark.parametrize(
    ("code", "warnings"),
    [
        ("f = lambda response: ('<think>' + response).count('<think>') == 1", 1),
        ("f = lambda completion: ('<think>' + completion).count('<think>') == 1", 0),
        ("f = lambda response: '40' in response.rpartition('</think>')[2].partition('<think>')[0]", 0),
    ],
)
def test_a_reward_that_adds_the_thinking_tag_itself(code, warnings):
    report = grade_with_report(configured(code), ("so</think>40", "40, or"), "<think>")[2]
    assert ["<think>" in line for line in report.warnings] == [True] * warnings


@pytest.mark.parametrize(("variable", "warnings"), [("WITH_LENGTH", 1), ("OPENAI_API_KEY", 0)])
def test_a_switch_in_the_environment_is_named(variable, warnings):
    code = f"import os\nf = lambda response: {{'score': 0, 'bonus': os.getenv('{variable}') == 'on'}}"
    report = grade_with_report(configured(code))[2]
    assert [variable in line for line in report.warnings] == [True] * warnings
    assert "bonus: 0" in report.text
