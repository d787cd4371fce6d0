import json
from dataclasses import replace
from itertools import islice

import pytest

from minrl.core.errors import ConfigError, MissingError
from minrl.core.rollout import Problem, Verdict
from minrl.trainer.tasks.asdiv import AsdivTask

SUMS = [
    {"body": f"Eva has {a} pens and gets {b}.", "question": "How many has she?", "formula": f"{a}+{b}={a + b}"}
    for a in range(15)
    for b in range(15)
]


def load(folder, rows):
    (folder / "asdiv.jsonl").write_text("\n".join(map(json.dumps, rows)))
    return AsdivTask(str(folder / "asdiv.jsonl"))


def test_each_story_with_one_small_operation_is_used_once(tmp_path):
    others = [
        SUMS[0] | {"question": "And how many is that?"},
        {"body": "Large.", "question": "Sum?", "formula": "100+1=101"},
        {"body": "Long.", "question": "Sum?", "formula": "1+1+1=3"},
    ]
    task = load(tmp_path, SUMS + others)
    assert (len(task.train()), len(task.heldout())) == (25, 200)
    assert sorted(int(problem.id) for problem in (*task.train(), *task.heldout())) == list(range(225))


def test_levels_can_be_the_operations_and_nothing_else_changes(tmp_path):
    others = [{"body": formula, "question": "?", "formula": formula} for formula in ("9-2=7", "3*4=12", "8/2=4")]
    plain = load(tmp_path, SUMS + others)
    task = AsdivTask(str(tmp_path / "asdiv.jsonl"), by_operation=True)
    problems = [*task.train(), *task.heldout()]
    levels = {problem.id: problem.difficulty for problem in problems}
    assert [levels[str(row)] for row in range(224, 228)] == ["addition", "subtraction", "multiplication", "division"]
    assert [replace(problem, difficulty="one_step") for problem in problems] == [*plain.train(), *plain.heldout()]


def test_fine_tuning_sees_right_solutions_of_training_problems(tmp_path):
    task = load(tmp_path, SUMS)
    for problem, solution in islice(task.supervision(0), 50):
        assert problem in task.train()
        assert task.verify(problem, solution) is Verdict.correct


def test_a_response_must_be_one_equation_with_the_answer(tmp_path):
    task, problem = load(tmp_path, SUMS), Problem("0", "?", "9", "asdiv", "one_step")
    verdicts = [task.verify(problem, text) for text in (" 7 + 2 = 9\n", "7 + 2 = 99", "9", "7 + 2 = 9 = 8")]
    assert verdicts == [Verdict.correct, Verdict.wrong, Verdict.unparsable, Verdict.unparsable]


def test_errors_name_their_cause(tmp_path):
    with pytest.raises(MissingError, match="QwenLM"):
        AsdivTask(str(tmp_path / "absent.jsonl"))
    with pytest.raises(ConfigError, match="formula"):
        load(tmp_path, [{"body": "a", "question": "b"}])
    with pytest.raises(ConfigError, match="7 problems"):
        load(tmp_path, SUMS[:7])
