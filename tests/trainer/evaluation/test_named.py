"""The settings of a named evaluation give one complete value."""

from dataclasses import replace

import pytest

from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.records.evaluation import Evaluation, Grader
from minrl.trainer.evaluation.named import resolve_evaluation

DATA = ["task=math", "task.params.train=a.jsonl", "task.params.eval.b=b.jsonl"]
GRADING = [
    "task.reward=train.py:paid",
    "task.reward_weights=[2]",
    "task.reward_params.bonus=1",
    "task.prompt_in_solution_str=true",
    "task.correct_by=train.py:judge",
    "task.correct_from=2",
    "task.params.tolerance=0.1",
    "task.params.expects=number",
]


def resolve(trained, *settings):
    return resolve_evaluation(compose([*DATA, *trained]), settings)


@pytest.mark.parametrize(
    ("setting", "grader"),
    [
        ("task.reward=own.py:same", Grader("own.py:same")),
        ("task.correct_by=own.py:same", Grader("own.py:same")),
        ("task.params.checker=exact", Grader(params={"checker": "exact"})),
        ("task.params={checker: math_verify}", Grader(params={"checker": "math_verify"})),
        ("task.params.tolerance=0.5", Grader(params={"tolerance": 0.5})),
        ("task.reward=null", Grader()),
        ("task.correct_by=task", Grader()),
    ],
)
def test_a_named_grader_replaces_all_grading_of_training(setting, grader):
    assert resolve(GRADING, setting).grader == grader


def test_a_threshold_or_a_parameter_alone_adjusts_the_grader_of_training():
    trained = resolve(GRADING, "evaluation.final_k=2").grader
    assert (trained.reward, trained.correct_from) == ("train.py:paid", 2)
    assert resolve(GRADING, "task.correct_from=3").grader == replace(trained, correct_from=3)
    assert resolve(GRADING, "task.reward_params.bonus=0").grader == replace(trained, reward_params={"bonus": 0})
    assert resolve(GRADING, "task.correct_by=acc").grader == replace(trained, correct_by="acc", correct_from=1)


def test_a_named_checker_reads_the_format_that_the_prompt_asks_for():
    assert resolve(["task.params.take=last_tag"], "task.params.checker=exact").prompt.params["take"] == "last_tag"
    own = ("task.params.checker=exact", "task.params.instruction=Box it.")
    assert resolve(["task.params.take=last_tag"], *own) == resolve([], *own)


@pytest.mark.parametrize(
    ("training", "own", "trained"),
    [
        ("rollout.temperature", "temperature", "evaluation.temperature=1.2"),
        ("rollout.max_response_length", "max_response_length", "evaluation.max_response_length=8"),
        ("task.max_turns", "max_turns", "evaluation.max_turns=8"),
    ],
)
def test_both_names_of_a_sampling_setting_mean_the_same(training, own, trained):
    expected = resolve([], f"evaluation.{own}=100")
    assert getattr(expected.sampling, own) == 100
    assert resolve([trained], f"{training}=100") == expected
    assert resolve([trained], f"{training}=3", f"evaluation.{own}=100") == expected
    assert resolve([trained], f"{training}=100", f"evaluation.{own}=null") == expected


def test_temperature_0_gives_one_response_under_both_names():
    greedy = resolve(["evaluation.top_p=0.9"], "rollout.temperature=0")
    assert greedy == resolve([], "evaluation.temperature=0.0")
    assert (greedy.sampling.k, greedy.sampling.top_p) == (1, 1)


@pytest.mark.parametrize("setting", ["evaluation.final_k=null", "rollout.max_response_length=0", "task.typo=1"])
def test_an_evaluation_without_a_meaning_is_rejected(setting):
    with pytest.raises(ConfigError):
        resolve([], setting)


def test_a_configuration_gives_back_the_evaluation_that_was_applied_to_it():
    evaluation = resolve(GRADING, "task.stops=[x]", "evaluation.temperature=0.3", "task.params.system=Hi")
    assert Evaluation.from_config(evaluation.apply_to(compose([]))) == evaluation
