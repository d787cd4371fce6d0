"""A reward function that agrees with the answer checker gives the checker's prompts and advantages."""

from dataclasses import replace
from pathlib import Path

import pytest

from minrl.config.choices import Normalize, Objective, Reward
from minrl.config.compose import compose, config_from_dict, config_to_dict
from minrl.config.preset_files import list_presets, precompose_algorithms
from minrl.config.reward_choice import describe_trained_reward
from minrl.config.setting_warnings import list_setting_warnings
from minrl.core.errors import ConfigError
from minrl.core.rollout import Rollout, Verdict
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.custom_code.task_loading import close_task, load_task
from minrl.trainer.data.check import check_data
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.rewards.reward_arguments import build_reward_rows
from tests.small_model import sums, write_rows

CODE = """
def zero_one(response, answer):
    return response == f"\\\\boxed{{{answer}}}"

def pm1(response, answer):
    return 1 if zero_one(response, answer) else -1
"""
FUNCTION = "task.reward=agreeing.py:zero_one"
# The instruction asks for the box that the answer checker grades, so only the checker has a default.
DATA = ["task.params.train=rows.jsonl", "task.params.instruction=Box it.", "task.params.checker=exact"]
ARE_CORRECT = [(1, 0, 0, 0), (1, 1, 0, 1), (0, 0, 0, 0), (1, 1, 1, 1), (0, 1, 0, 1)]
SPAN = {"pm1": 2, "zero_one": 1}  # between the rewards of a correct and a wrong response


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("agreeing.py").write_text(CODE)
    write_rows(Path("rows.jsonl"), sums(range(20)))


@pytest.fixture(scope="module", autouse=True)
def _presets():
    precompose_algorithms(list_presets("algorithm"))


def train_on(config):
    """The prompts of some groups, with their advantages."""
    task = load_task(config.task)
    sampled = [
        [
            Rollout(problem, index, (1,), (1,) * (index + 1), f"\\boxed{{{problem.answer if right else 0}}}", "stop")
            for index, right in enumerate(pattern)
        ]
        for problem, pattern in zip(task.train(), ARE_CORRECT, strict=False)
    ]
    groups = grade_rollouts(task, sampled, config.task)
    greedy = grade_rollouts(task, [rollouts[:1] for rollouts in sampled], config.task)
    groups = [replace(group, greedy=first) for group, first in zip(groups, greedy, strict=True)]
    return [group.problem.messages for group in groups], compute_advantages(groups, config.algorithm, seed=3)


@pytest.mark.parametrize("preset", list_presets("algorithm"))
def test_each_preset_keeps_its_prompts_and_advantages(preset):
    checked = compose([f"algorithm={preset}", *DATA])
    prompts, expected = train_on(checked)
    algorithm = checked.algorithm
    assert any(any(group.advantages) for group in expected)
    for function in SPAN:
        config = compose([f"algorithm={preset}", *DATA, f"task.reward=agreeing.py:{function}"])
        own_prompts, groups = train_on(config)
        assert own_prompts == prompts
        assert [group.kept for group in groups] == [group.kept for group in expected]
        scale, shift = 1.0, 0.0
        is_scale_free = algorithm.normalize is not Normalize.none or algorithm.objective is Objective.dpo
        is_scale_free |= preset == "shuffled_rewards"  # its function standardizes like GRPO
        if preset in ("ppo", "released/ppo"):  # the critic's values are subtracted later, so these are the rewards
            scale = SPAN[function] / SPAN[algorithm.reward]
            shift = 1 - scale
        elif config.algorithm.reward is Reward.score and not is_scale_free:  # differences of rewards
            scale = SPAN[function] / SPAN[algorithm.reward]
        for group, original in zip(groups, expected, strict=True):
            assert group.advantages == pytest.approx([scale * a + shift for a in original.advantages], abs=1e-5)


@pytest.mark.parametrize(
    ("settings", "reward"),
    [
        ("algorithm=reinforce_rej", "pm1"),
        ("algorithm=reinforce_01", "zero_one"),
        ("algorithm=raftpp", "pm1"),
        ("algorithm=w_reinforce algorithm.baseline=group_mean", "weighted"),
        ("algorithm=grpo algorithm.baseline=none algorithm.normalize=none", "pm1"),
        ("algorithm=grpo algorithm.reward=zero_one", "zero_one"),
        ("algorithm=grpo", "score"),
        ("algorithm=remax", "score"),
        ("algorithm=reinforce algorithm.baseline=leave_one_out", "score"),
        ("algorithm=reinforce algorithm.reward=score", "score"),
    ],
)
def test_the_settings_decide_what_is_trained_on(settings, reward):
    config = compose([*settings.split(), FUNCTION])
    assert config.algorithm.reward == reward
    assert f"algorithm.reward={reward}" in describe_trained_reward(config.algorithm)
    assert list_setting_warnings(config) == []


def read_problems(*settings):
    config = compose([*DATA, "rollout.prompts_per_step=4", *settings])
    task = load_task(config.task)
    data = check_data(config, task)
    return task, data, [sorted(str(problem.messages) for problem in part) for part in (data.training, task.heldout())]


def write_chats(name, numbers, system="Explain."):
    rows = []
    for row in sums(numbers):
        question = row["question"] + ' Let\'s think step by step and output the final answer after "####".'
        messages = [{"role": "system", "content": system}, {"role": "user", "content": question}]
        rows.append({"prompt": messages if system else messages[1:], "answer": row["answer"]})
    write_rows(Path(name), rows)


@pytest.mark.parametrize("task", [[], ["task=math"]])
@pytest.mark.parametrize(
    "setting", ["system=Be brief.", "chat=false", "chat=null", "eval.test=test.jsonl", "eval=test.jsonl"]
)
def test_a_setting_means_the_same_with_a_reward_function(setting, task):
    write_chats("rows.jsonl", range(20))
    write_chats("test.jsonl", range(15, 25), system=None)
    _, checked, expected = read_problems(f"task.params.{setting}")
    _, rewarded, problems = read_problems(f"task.params.{setting}", FUNCTION, *task)
    assert problems == expected
    assert "####" not in str(problems)
    assert len(problems[0]) == (15 if "eval" in setting else 18)
    assert rewarded.notes == checked.notes or not task


def test_a_stored_trial_with_a_reward_function_keeps_its_rows():
    for grader, is_cleaned in (([], True), ([FUNCTION], False)):
        stored = config_to_dict(compose(["task=math", *DATA, *grader]))
        assert config_from_dict(stored).task.clean
        stored["task"] |= {"clean_version": 2, "group_lookalikes": True}  # as 0.8 wrote them
        assert config_from_dict(stored).task.clean is is_cleaned


def test_held_out_questions_that_are_left_out_are_reported():
    write_rows(Path("test.jsonl"), sums(range(15, 25)))
    _, data, _ = read_problems("task.params.eval.test=test.jsonl", FUNCTION)
    assert any("test: 5 rows" in note for note in data.notes)


def test_the_function_gets_the_system_message_that_the_model_gets():
    write_chats("rows.jsonl", range(20))
    task, data, _ = read_problems("task.params.system=Be brief.", "task.params.instruction=''", FUNCTION)
    [row] = build_reward_rows(task, data.training[:1])
    assert row.prompt == data.training[0].messages
    assert row.prompt[0]["content"] == "Be brief."


@pytest.mark.parametrize("grader", [[], [FUNCTION, "task.correct_by=task"]])
def test_the_answer_checker_grades_rows_that_are_kept_as_they_are(grader):
    write_rows(Path("rows.jsonl"), [{"question": f"Half of {n}? ", "answer": f"So #### {n / 2}"} for n in range(20)])
    config = compose(["task=data", "task.params.train=rows.jsonl", "task.params.processes=1", *grader])
    task = load_task(config.task)
    try:
        problem = next(problem for problem in task.train() if problem.prompt == "Half of 3? ")
        rollouts = [Rollout(problem, 0, (1,), (1,), text, "stop") for text in (r"\boxed{\frac32}", r"\boxed{3}")]
        assert grade_rollouts(task, [rollouts], config.task)[0].verdicts == (Verdict.correct, Verdict.wrong)
        assert "task.params.instruction" in task.data_notes()[-1]
    finally:
        close_task(task)


def test_only_the_answer_checker_needs_answers():
    write_rows(Path("rows.jsonl"), [{"question": f"Write poem {n}."} for n in range(20)])
    settings = ["task=data", "task.params.train=rows.jsonl"]
    assert len(load_task(compose([*settings, FUNCTION]).task).train()) == 18
    with pytest.raises(ConfigError, match=r"task\.params\.answer"):
        load_task(compose(settings).task).train()
