"""What decides which responses are correct, and what happens if it abstains."""

import pytest

from minrl.config.compose import compose
from minrl.core import notes
from minrl.core.errors import ConfigError
from minrl.core.rollout import Verdict
from minrl.trainer.custom_code import trial_hashes
from minrl.trainer.custom_code.permission import check_task_code_allowed
from minrl.trainer.custom_code.task_loading import load_task
from tests.ids import compute_ids, is_same_experiment
from tests.trainer.rewards.test_reward_functions import CHAT, TEXT, configured, folder, graded, write

__all__ = ["folder"]

TWO = """
def right(response, answer):
    return None if response == "?" else {"score": response == answer, "acc": response == answer}
def letters(response):
    return 1.0
"""
BOTH = "mine.py:right,mine.py:letters"


@pytest.fixture(autouse=True)
def _no_earlier_notes(monkeypatch):
    monkeypatch.setattr(notes, "_printed", set())


@pytest.mark.parametrize("by", ["null", "right", "acc", "mine.py:right"])
def test_a_function_that_abstains_marks_no_response_wrong_or_correct(by, capsys):
    group = graded(configured(TWO, f"task.correct_by={by}", name=BOTH), ("7", "eight", "?"))
    assert group.verdicts == (Verdict.correct, Verdict.wrong, Verdict.unparsable)
    assert (group.scores, group.undecided, group.unscored) == ((2.0, 1.0, 1.0), {2}, set())
    assert "abstained" in capsys.readouterr().err


def test_another_function_measures_and_adds_nothing_to_the_reward():
    group = graded(configured(TWO, "task.correct_by=mine.py:right", name="mine.py:letters"))
    assert (group.verdicts, group.scores) == ((Verdict.correct, Verdict.wrong), (1.0, 1.0))


def test_the_measuring_function_is_custom_code_like_a_reward():
    write("other.py", "def f(response):\n    return 1\n")
    config = configured(TWO, "task.correct_by=other.py:f", name="mine.py:letters")
    with pytest.raises(ConfigError, match=r"--allow-code other\.py"):
        check_task_code_allowed(config.task, ["mine.py"])
    before = compute_ids(config).trial
    write("other.py", "def f(response):\n    return 0.5\n")
    trial_hashes.module_source_hash.cache_clear()
    assert compute_ids(config).trial != before


def test_the_answer_checker_of_the_task_can_measure():
    write("mine.py", TWO)
    plain, rewarded = compose([]), compose(["task.reward=mine.py:letters", "task.correct_by=task"])
    responses = (f"#{load_task(plain.task).heldout()[0].answer}", "#0", "?")
    found, expected = graded(rewarded, responses), graded(plain, responses)
    assert (found.verdicts, found.scores, found.undecided) == (expected.verdicts, (1.0, 1.0, 1.0), set())
    assert len({*found.verdicts}) > 1
    with_file = configured(TWO, "task.correct_by=task", "task.params.checker=exact", name="mine.py:letters")
    assert graded(with_file, (r"\boxed{7}", r"\boxed{8}")).verdicts == ("correct", "wrong")


@pytest.mark.parametrize("parameters", ["solution_str, score=1.0", "response, score=1.0"])
def test_a_column_that_replaces_a_default_is_named_and_the_advice_works(parameters, capsys):
    code, row = f"def f({parameters}):\n    return score\n", TEXT | {"score": 0.25}
    assert graded(configured(code, "task.reward_params.score=1.0", row=row)).scores == (1.0, 1.0)
    assert "column" not in capsys.readouterr().err
    assert graded(configured(code, row=row)).scores == (0.25, 0.25)
    assert "task.reward_params.score=VALUE" in capsys.readouterr().err


@pytest.mark.parametrize(
    "row", [TEXT, {"prompt": CHAT, "label": "7"}, {"prompt": CHAT, "reward_model": {"ground_truth": "7"}}]
)
def test_the_form_of_openrlhf_gets_advice_that_works(row):
    code = "def f(queries, prompts, labels, **kwargs):\n    return [a.endswith(b) for a, b in zip(queries, labels)]\n"
    with pytest.raises(ConfigError, match="OpenRLHF"):
        graded(configured(code, row=row))
    write("adapted.py", code.replace("queries", "solution_strs").replace("labels", "ground_truths"))
    assert graded(configured(code, row=row, name="adapted.py:f")).scores == (1.0, 0.0)


def test_the_form_of_slime_gets_advice_that_works():
    with pytest.raises(ConfigError, match=r"slime.*`response` and `ground_truth`"):
        graded(configured("async def f(args, sample, **kwargs):\n    return 1\n"))
    write("adapted.py", "async def f(response, ground_truth):\n    return response.endswith(ground_truth)\n")
    assert graded(configured("", name="adapted.py:f")).scores == (1.0, 0.0)


@pytest.mark.parametrize(
    ("values", "settings", "is_guess"),
    [
        ("0 1", [], False),
        ("-1 2 2.0000000001", [], False),
        ("0 0", [], False),
        ("0 0.6", [], True),
        ("1 2", [], True),
        ("-1 2 4", ["task.correct_by=f"], True),
        ("-1 2 4", ["task.correct_by=mine.py:f"], True),
        ("-1 2 4", ["task.correct_from=4"], False),
        ("0 0.1 1", [], True),
        ("0 0.1 1", ["task.correct_from=1"], False),
        ("0 1", ["task.reward=mine.py:f,mine.py:never"], True),
        ("0 1", ["task.reward=mine.py:f,mine.py:never", "task.reward_weights=[1,0]"], False),
        ("0 0.5 1", ["task.reward=mine.py:with_acc"], False),
    ],
)
def test_the_default_threshold_is_a_guess_unless_it_separates_two_values(values, settings, is_guess):
    code = """
    f = lambda response: float(response)
    never = lambda response: 0
    with_acc = lambda response: {"score": float(response), "acc": response == "1"}
    """
    assert bool(graded(configured(code, *settings), values.split()).guess_reason) is is_guess


@pytest.mark.parametrize(
    ("setting", "is_same"),
    [("correct_from=1", True), ("prompt_in_solution_str=false", True), ("prompt_in_solution_str=true", False)],
)
def test_confirming_a_default_keeps_the_trial(setting, is_same):
    before, after = (configured(TWO, *more, name=BOTH) for more in ([], [f"task.{setting}"]))
    assert is_same_experiment(before, after) is is_same
    assert compute_ids(before).base == compute_ids(after).base


def test_the_named_column_of_answers_fills_the_parameter_answer():
    code, row = "f = lambda response, answer: response == answer", {"question": "3+4?", "solution": "7"}
    assert graded(configured(code, "task.params.answer=solution", row=row)).scores == (1.0, 0.0)
    with pytest.raises(ConfigError, match=r"task\.params\.answer"):
        graded(configured(code, row=row))
