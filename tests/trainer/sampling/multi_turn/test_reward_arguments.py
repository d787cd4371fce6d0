"""What each form of reward function gets of a multi-turn episode."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from minrl.config import TaskConfig
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.rewards.reward_arguments import RewardFunction, build_reward_rows
from tests.trainer.sampling.multi_turn.conftest import PROBLEM

JSON = '{"name": "look", "arguments": {}}'
CALL = f"<tool_call>{JSON}</tool_call>"
CHAT = replace(PROBLEM, chat=True)


def look() -> str:
    """Looks."""
    return "treasure"


TASK = SimpleNamespace(tools=[look])


@pytest.fixture(autouse=True)
def notes(monkeypatch):
    lines = []
    monkeypatch.setattr("minrl.trainer.rewards.reward_arguments.print_note_once", lines.append)
    return lines


def call_reward(function, rollout):
    [arguments] = RewardFunction("f", "f", function).build_call_kwargs(
        [rollout], build_reward_rows(TASK, [rollout.problem]), {}, {}
    )
    return function(**arguments)


def test_only_the_forms_of_verl_and_trl_get_tool_output(play):
    rollout = play(TASK, [CALL, "7"], model="json")
    assert call_reward(lambda response: response, rollout) == "7"
    text = call_reward(lambda solution_str: solution_str, rollout)
    assert text.index(CALL) < text.index("treasure") < text.index("7")
    assert call_reward(lambda solution_strs: solution_strs, rollout) == [text]
    assert call_reward(lambda completions: completions, rollout) == [text]
    assert call_reward(lambda solution_str, response: response, rollout) == "7"
    assert call_reward(lambda solution_str, extra_info: extra_info["num_turns"], rollout) == 4
    [tokens] = call_reward(lambda completion_ids: completion_ids, rollout)
    assert (*rollout.prompt_ids, *tokens) == rollout.sequence


@pytest.mark.parametrize(
    ("model", "text", "content", "calls"),
    [
        ("json", f"Wait.\n{CALL}\n{CALL}", "Wait.", 2),
        ("xml", "<tool_call><function=look></function></tool_call>", "", 1),
        ("alone", JSON, "", 1),
        ("json", "<tool_call>{</tool_call>", "<tool_call>{</tool_call>", 0),
    ],
)
def test_readable_calls_leave_the_content_of_a_message(play, model, text, content, calls):
    [[first, *_, last]] = call_reward(
        lambda completions: completions, play(TASK, [text, "7"], model=model, problem=CHAT)
    )
    assert (first["content"], len(first.get("tool_calls", ()))) == (content, calls)
    assert last == {"role": "assistant", "content": "7"}


def test_a_declared_argument_is_passed_or_named(play, notes):
    rollout = play(TASK, [CALL, "7"], model="json", problem=CHAT)
    assert call_reward(lambda response, episode=None: episode, rollout) is rollout.episode
    assert call_reward(lambda completions, episodes=None: episodes, rollout) == [rollout.episode]
    assert not notes
    assert call_reward(lambda completions, episode=3, environments=None: episode, rollout) == 3
    assert ["episode=3" in notes[0], "environments=None" in notes[1]] == [True, True]


@pytest.mark.parametrize(("parameter", "is_named"), [("solution_str", True), ("response", False)])
def test_the_report_says_which_argument_has_tool_output(play, tmp_path, parameter, is_named):
    (tmp_path / "marks.py").write_text(f"def f({parameter}):\n    return 1\n")
    config, reports = TaskConfig(reward=f"{tmp_path}/marks.py:f", prompt_in_solution_str=False), []
    grade_rollouts(TASK, [[play(TASK, [CALL, "7"], model="json")]], config, None, object(), reports.append)
    assert ("solution_str has all turns, with tool output" in reports[0].text) == is_named
