"""What minrl works around in reasoning-gym: datasets that `gym_audit.json` excludes."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.upstream
reasoning_gym = pytest.importorskip("reasoning_gym")

SIZE = 8
PRINT = """
import reasoning_gym

print([item["question"] for item in reasoning_gym.create_dataset("list_functions", size=8, seed=0)])
"""


def test_game_of_life_halting_accepts_any_text() -> None:
    """The scorer gives 1 to any text. Workaround: trainer/tasks/environments/gym_audit.json excludes the dataset."""
    problems = reasoning_gym.create_dataset("game_of_life_halting", size=SIZE, seed=0)
    assert [problems.score_answer("perhaps", item) for item in problems] == [1.0] * SIZE


def test_puzzle24_accepts_the_answer_to_another_puzzle() -> None:
    """The scorer accepts most answers to other puzzles. Workaround: trainer/tasks/environments/gym_audit.json excludes
    the dataset.
    """
    problems = reasoning_gym.create_dataset("puzzle24", size=SIZE, seed=0)
    scores = [problems.score_answer(problems[index - 1]["answer"], problems[index]) for index in range(SIZE)]
    assert scores.count(1.0) > SIZE // 2


@pytest.mark.parametrize("name", ["graph_color", "rush_hour", "propositional_logic"])
def test_some_data_sets_have_no_reference_answers(name: str) -> None:
    """The stored answers are empty and score below 1. Workaround: trainer/tasks/environments/gym_audit.json excludes
    the dataset.
    """
    problems = reasoning_gym.create_dataset(name, size=SIZE, seed=0)
    assert not any(item["answer"] for item in problems)
    assert max(problems.score_answer(item["answer"], item) for item in problems) < 1


def test_list_functions_differs_between_processes() -> None:
    """The same seed gives other problems in the next process. Workaround: trainer/tasks/environments/gym_audit.json
    excludes the dataset.
    """
    first, second = (subprocess.check_output([sys.executable, "-c", PRINT], text=True) for _ in range(2))
    assert first != second
