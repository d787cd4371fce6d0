"""Each evaluated model plays by the rules of its trial. The policy is a script that always calls a tool."""

import json
import shutil
from itertools import count
from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.rollout import Rollout
from minrl.extras.explain.variants import find_differing_episode_rules
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.trainer.evaluation import policy_sampler
from minrl.trainer.evaluation.base_model import BaseModelEvaluation
from minrl.trainer.evaluation.display import describe_evaluation_plan, list_evaluation_warnings
from minrl.trainer.evaluation.request import EvaluationRequest
from minrl.trainer.evaluation.results import build_evaluation_summary
from minrl.trainer.evaluation.run import plan_evaluation, run_evaluation
from minrl.trainer.models.build import build_character_tokenizer
from minrl.trainer.sampling import RolloutSource

CALL = "[add(3)]"


class Caller(RolloutSource):
    def sample(self, problems, n, seed, sampling=None):
        tokenizer = build_character_tokenizer()
        tokens = (*tokenizer(CALL, add_special_tokens=False)["input_ids"], tokenizer.eos_token_id)
        return [[Rollout(problem, i, (1,), tokens, CALL, "stop") for i in range(n)] for problem in problems]

    def close(self): ...


@pytest.fixture
def make_trial(policies, tmp_path, monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parent)
    monkeypatch.setattr(policy_sampler, "build_saved_model_sampler", lambda *arguments: Caller())
    monkeypatch.setattr(policy_sampler.gc, "collect", lambda: None)
    seeds = count(1)

    def make(task, *settings):
        seed = next(seeds)
        usual = ["task=own", f"task.name=rules_tasks:{task}", "task.max_turns=3", "rollout.max_response_length=200"]
        record = TrialRecord(tmp_path / f"trial{seed}")
        record.create(compose([*usual, *settings]), TrialIdentity("single", "grpo", 0, "0" * 16), {})
        if task != "Plain":
            record.append_metrics(1, {keys.EPISODE_TURNS: 2.0})
        shutil.copytree(policies(900, seed), record.path / "policy")
        (record.path / "policy" / "chat_template.jinja").unlink()
        return str(record.path)

    return make


@pytest.fixture
def on_data(prepared):
    return {"data": [str(prepared("bench", range(2)))], "overrides": ["task.params.chat=false"]}


def evaluate(model, **options):
    planned = plan_evaluation(EvaluationRequest(model, **{"k": 1, "allowed_code": ["rules_tasks"], **options}))
    return planned, run_evaluation(planned, lambda subject: lambda progress: None)


def first_episodes(result):
    return [groups[0].rollouts[0].as_episode() for groups in result.groups]


def count_turns(model, **options):
    return [len(episode.turns) for episode in first_episodes(evaluate(model, **options)[1])]


@pytest.mark.parametrize("task", [["WithTool"], ["Plain", "task.tools=rules_tasks:add"]])
def test_other_data_keep_the_tools(make_trial, on_data, task):
    trial = make_trial(*task, "task.tool_params.b=4", "task.stops=[END]")
    planned, result = evaluate(trial, **on_data)
    assert [turn.calls[0].result for turn in first_episodes(result)[0].turns] == ["7"] * 3
    assert "episodes: at most 3 turns; tools: add (b=4); stops at 'END'" in describe_evaluation_plan(planned)
    with pytest.raises(ConfigError, match=r"--allow-code rules_tasks.*--single-turn"):
        evaluate(trial, allowed_code=[], **on_data)
    assert "episodes: single-turn; no tools" in describe_evaluation_plan(
        plan_evaluation(EvaluationRequest(trial, single_turn=True, **on_data))
    )


def test_a_single_turn_trial_needs_no_code_on_other_data(make_trial, on_data):
    assert plan_evaluation(EvaluationRequest(make_trial("Plain"), **on_data)).rules[0].is_plain


def test_other_data_keep_the_reply_start_and_close(make_trial, on_data):
    planned, result = evaluate(make_trial("Game"), **on_data)
    [episode] = first_episodes(result)
    assert (len(episode.turns), episode.state) == (3, {"is_open": False})
    assert any("not its own" in line for line in list_evaluation_warnings(planned, result))


@pytest.mark.parametrize("task", ["Secret", "ById", "Remote"])
def test_a_task_that_needs_its_own_problems_names_the_option(make_trial, on_data, task):
    with pytest.raises(ConfigError, match="add --single-turn"):
        evaluate(make_trial(task), **on_data)


@pytest.mark.parametrize("task", [["Plain"], ["WithTool", "task.params.has_tool=false"]])
def test_two_trials_keep_their_rules_in_either_order(make_trial, task):
    plain, tools = make_trial(*task, "rollout.max_response_length=10"), make_trial("WithTool")
    assert count_turns(plain, against=tools) == [1, 3]
    assert count_turns(tools, against=plain) == [3, 1]
    assert count_turns(tools, against=plain, single_turn=True) == [1, 1]
    planned, result = evaluate(plain, against=tools)
    stored = json.loads(json.dumps(build_evaluation_summary(planned, result)))
    assert [model["rules"]["tools"] for model in stored["models"]] == [[], ["add"]]
    assert {"tools", "max_turns", "max_response_length"} <= set(stored["differing_rules"])
    assert any("different episode rules" in line for line in list_evaluation_warnings(planned, result))


def test_a_task_that_reads_episodes_grades_its_own(make_trial):
    plain, game = make_trial("Plain"), make_trial("Game")
    assert evaluate(game, against=plain)[1].comparison["all"]["all"].difference == 1
    assert evaluate(plain, against=game)[1].comparison["all"]["all"].difference == -1
    assert count_turns(game, single_turn=True) == [1]


def test_a_model_folder_gets_the_rules_of_the_trial(make_trial, tmp_path):
    trial = make_trial("WithTool")
    bare = str(shutil.copytree(Path(make_trial("Plain"), "policy"), tmp_path / "bare"))
    assert count_turns(bare, against=trial) == count_turns(trial, against=bare) == [3, 3]
    assert count_turns(str(shutil.copytree(bare, Path(trial, "policies", "step_2")))) == [3]


def test_the_limit_on_turns(make_trial):
    short, long = make_trial("WithTool"), make_trial("WithTool", "evaluation.max_turns=5")
    assert count_turns(long, against=short) == [5, 3]
    assert count_turns(long, against=short, overrides=["task.max_turns=2"]) == [2, 2]
    planned, result = evaluate(short, against=long, overrides=["evaluation.max_turns=4"])
    assert [len(episode.turns) for episode in first_episodes(result)] == [4, 4]
    assert not list(list_evaluation_warnings(planned, result))
    with pytest.raises(ConfigError, match=r"evaluation\.max_turns"):
        compose(["evaluation.max_turns=0"])
    with pytest.raises(ConfigError, match=r"leave out task\.max_turns=2"):
        evaluate(short, overrides=["task.max_turns=2"], single_turn=True)


def test_other_rules_get_their_own_evaluation_of_the_base_model(make_trial, tmp_path):
    planned, result = evaluate(make_trial("WithTool"))
    others = [
        "evaluation.max_turns=2",
        "task.max_turns=4",
        "task.stops=[END]",
        "task.tool_params.b=2",
        "task.tools=null",
    ]
    measured = []
    for setting in ["seed=0", "seed=1", *others]:
        config = compose(["task.tools=rules_tasks:add", "evaluation.final_k=1", setting])
        evaluation = BaseModelEvaluation(config, planned.subjects[0].trial, tmp_path / "bases", "base")
        groups = result.groups[0]
        evaluation.measure_once(planned.problems, lambda at=setting, groups=groups: measured.append(at) or (groups, []))
    assert measured == ["seed=0", *others]


def test_explain_finds_variants_with_other_rules():
    assert find_differing_episode_rules(compose(["task.max_turns=2"]), compose([])) == ["task.max_turns"]
    assert not find_differing_episode_rules(compose(["evaluation.max_turns=2"]), compose([]))
