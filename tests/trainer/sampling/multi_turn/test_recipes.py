"""Common forms of episodes get their prompts and rewards, and no value that custom code returns is lost."""

import json
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest

from minrl import ConfigError
from minrl.config.compose import compose
from minrl.trainer.custom_code.open_episodes import close_episodes
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.custom_code.tools import load_tool_schemas
from minrl.trainer.rewards.grading import grade_rollouts
from minrl.trainer.rewards.reward_functions import check_reward_functions
from minrl.trainer.sampling.episodes import EpisodeSampler
from minrl.trainer.sampling.multi_turn.check import check_environment_class
from minrl.trainer.sampling.multi_turn.given_responses import attach_to_problems
from tests.trainer.sampling.multi_turn import recipes
from tests.trainer.sampling.multi_turn.conftest import PROBLEM, Scripted

MODULE = recipes.__name__
CLIMB = '<tool_call>{"name": "climb", "arguments": {"rungs": 2}}</tool_call>'
DICE = SimpleNamespace(start_episode=lambda episode: f" {episode.rng.random()}")


def chat(text):
    return [{"role": "user", "content": text}]


def game(environment, reward="height"):
    return f"task.environment={MODULE}:{environment}", f"task.reward={MODULE}:{reward}"


@pytest.fixture
def run_recipe(play, tmp_path):
    """Checks the settings, and returns the graded group of the first training row, without thinking."""

    def run(rows, texts, *settings):
        (tmp_path / "rows.jsonl").write_text("\n".join(map(json.dumps, rows)))
        data = ["task=data", f"task.params.train={tmp_path}/rows.jsonl", "rollout.max_prompt_length=300"]
        config = compose([*data, *settings]).task
        run.task = task = load_task(config)
        check_reward_functions(task, config)
        check_environment_class(task, config, task.heldout())
        switch = [f"model.path={tmp_path}", "model.chat_template_kwargs.enable_thinking=false"]
        play(task, texts, *data, *settings, *switch, model="switch", problem=task.train()[0], n=2)
        return grade_rollouts(task, [play.group], config, tokenizer=play.rules.tokenizer)[0]

    return run


def test_each_episode_reads_and_plays_its_own_game(run_recipe, play):
    from transformers.utils import get_json_schema

    group = run_recipe([{"prompt": chat("Go.")}] * 20, [CLIMB, "Done"], *game("Ladder"), "task.tool_params.stride=5")
    tools = [get_json_schema(recipes.Ladder().climb)]
    assert load_tool_schemas(None, compose(game("Ladder")).task) == tools
    assert len(set(group.scores)) == 2
    for rollout, score in zip(group.rollouts, group.scores, strict=True):
        assert list(rollout.prompt_ids) == play.rules.tokenizer.apply_chat_template(
            chat(f"Go. At {score - 10:g}."), tools=tools, enable_thinking=False, return_dict=False
        )


def test_an_environment_can_own_the_reward_and_equal_rows_stay_on_one_side(run_recipe):
    rows = [{"prompt": "Go.", "start": index // 2} for index in range(40)]
    group = run_recipe(rows, [CLIMB, "Done"], *game("ScoredLadder", "ScoredLadder"))
    task = run_recipe.task
    train, heldout = (
        [task.reward_row(row).columns["start"] for row in part] for part in (task.train(), task.heldout())
    )
    assert group.scores[0] == train[0] + 2
    assert set(train).isdisjoint(heldout)


@pytest.mark.parametrize(
    ("settings", "cause"),
    [
        (game("ScoredLadder"), "get_reward"),
        (game("GymLadder"), "reset returned"),
        (game("Library"), "page"),
        (game("height"), "class"),
        (game("Ladder")[1:], "task.environment"),
        ((*game("Ladder"), "task.tool_params.pace=1"), "pace"),
        (game("Ladder", "match_after_example"), "columns"),
    ],
)
def test_a_recipe_that_does_not_fit_is_rejected(run_recipe, settings, cause):
    with pytest.raises(ConfigError, match=cause):
        run_recipe([{"prompt": f"Go {index}.", "answer": "1"} for index in range(20)], ["Done"], *settings)


@pytest.mark.parametrize(("first", "reply"), [("<find>x</find>", "In Rome."), ("Hm", "Write <a>it</a>.")])
@pytest.mark.parametrize(("answer", "correct"), [("Rome", 2), ("Oslo", 0)])
def test_replies_and_rewards_get_the_columns_of_the_file(run_recipe, first, reply, answer, correct):
    columns = {"page": "In Rome.", "reward_model": {"ground_truth": {"target": ["Rome"]}}}
    rows = [{"prompt": chat(f"Like <a>Bern</a>: {index}?"), **columns} for index in range(20)]
    settings = [*game("Library", "match_after_example"), 'task.stops=["</find>"]', "task.prompt_in_solution_str=true"]
    group = run_recipe(rows, [first, f"<a>{answer}</a>"], *settings)
    assert (group.rollouts[0].episode.turns[0].reply, group.num_correct) == (reply, correct)


@pytest.mark.parametrize(("answer", "score", "correct"), [("yes", 2.6, 2), ("no", 1.0, 0)])
def test_rewards_get_the_list_that_a_tool_returns(run_recipe, answer, score, correct):
    rows = [{"prompt": chat(f"{index}?"), "answer": "yes"} for index in range(20)]
    settings = [f"task.tools={MODULE}:select", f"task.reward=[{MODULE}:count_rows,{MODULE}:partial_credit]"]
    texts = ['<tool_call>{"name": "select", "arguments": {}}</tool_call>', answer]
    group = run_recipe(rows, texts, *settings, "task.correct_by=partial_credit", "task.correct_from=0.6")
    assert (group.scores[0], group.num_correct) == (score, correct)


def test_branches_and_scoring_keep_the_first_observation(play):
    parent = play(DICE, ["AB"])
    assert play.policy.contexts == [f"Q{parent.observation}"] != ["Q"]
    [moved] = attach_to_problems(play.rules, [parent], [replace(PROBLEM, prompt="Hint", prefix="C")], seed=1)
    assert play.rules.tokenizer.decode(moved.sequence[:-1]) == f"Hint{parent.observation}CAB"
    fork = replace(parent.problem, prefix=parent.response_ids[:1])
    for task, warnings in ((DICE, 0), (SimpleNamespace(start_episode=lambda episode: "other"), 1)):
        assert play(task, ["B"], problem=fork, seed=2).sequence == parent.sequence
        assert len(play.warnings) == warnings


def test_episodes_with_the_same_observation_get_different_random_numbers(play):
    play(SimpleNamespace(start_episode=lambda episode: "same"), ["A"])
    draws = set()

    def sample(requests, n, *options):
        draws.update((request.draw, index) for request in requests for index in range(n))
        return Scripted(play.rules, ["A"]).sample(requests, n, *options)

    EpisodeSampler(SimpleNamespace(sample=sample, keep_awake=nullcontext), play.rules).sample([PROBLEM], 3, seed=0)
    assert len(draws) == 3


def test_an_observation_counts_towards_the_prompt(play):
    assert play(DICE, ["A"], "rollout.max_response_length=2").finish_reason == "stop"
    with pytest.raises(ConfigError, match=r"observation.*max_prompt_length"):
        play(DICE, ["A"], "rollout.max_prompt_length=5")


@pytest.mark.parametrize("returned", [None, iter([1])], ids=["nothing", "object"])
@pytest.mark.parametrize("name", ["start_episode", "close_episode", "tools"])
def test_a_value_that_nothing_can_use_is_reported(play, name, returned):
    def look(episode):
        """Looks."""
        return returned

    task = SimpleNamespace(**{name: [look] if name == "tools" else look})
    close_episodes([play(task, ["[look()]", "A"]).episode])
    assert len(play.warnings) == (returned is not None)


@pytest.mark.parametrize("ending", ["", "\n"])
def test_a_message_keeps_its_white_space(tmp_path, ending):
    file = tmp_path / "rows.jsonl"
    file.write_text("\n".join(json.dumps({"prompt": chat(f"{index}?{ending}")}) for index in range(20)))
    config = compose(["task=data", f"task.params.train={file}", *game("Ladder")])
    assert load_task(config.task).train()[0].prompt.endswith(f"?{ending}")
