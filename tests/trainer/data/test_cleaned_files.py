"""A data file that is given directly loses the same rows as a prepared one."""

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.tasks.math import MathTask
from tests.small_model import sums, write_rows

pytestmark = pytest.mark.usefixtures("checked_here")

FAULTY = [
    {"question": "What is 3 + 1?", "answer": "4"},
    {"question": "What is 4 + 1?", "answer": "6"},
    {"question": "Show it.", "answer": "Proof"},
    {"question": "Find it.", "answer": "\\text{not found}"},
    {"question": "Forgot it.", "answer": ""},
]


@pytest.fixture(autouse=True)
def own_cache(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def test_a_file_gives_the_problems_of_its_prepared_set_also_from_the_cache(tmp_path):
    file = write_rows(tmp_path / "mine.jsonl", sums(range(60)) + FAULTY)
    quiz = write_rows(tmp_path / "quiz.jsonl", [{"question": "What is 5 + 1?", "answer": "6"}])
    prepare_dataset(PrepareRequest("own", str(file), tmp_path / "ready", exclude=[quiz]))
    tasks = [MathTask(str(train), {"quiz": str(quiz)}) for train in (tmp_path / "ready", file, file)]
    for task in tasks:
        assert [int(problem.answer) - 1 for problem in task.train()] == [0, 1, 2, 3, *range(6, 60)]
    assert tasks[1].data_notes() == tasks[2].data_notes()
    for reason in (
        "without an answer",
        "another answer: 2 rows",
        "repeated question: 1 row",
        "of quiz: 1 row",
        "task.clean=false",
    ):
        assert reason in " ".join(tasks[1].data_notes())


def test_the_cleaning_does_not_depend_on_the_grader(tmp_path):
    settings = ["task=math", f"task.params.train={write_rows(tmp_path / 'mine.jsonl', sums(range(60)) + FAULTY)}"]
    checked, rewarded = (load_task(compose([*settings, *more]).task) for more in ([], ["task.reward=statistics:mean"]))
    assert len([*checked.train(), *checked.heldout()]) == 59
    assert (rewarded.train(), rewarded.heldout()) == (checked.train(), checked.heldout())


def test_a_reward_function_gets_all_columns_and_the_parsed_answer(tmp_path):
    rows = [{"question": f"Task {n}", "answer": f"So #### {n}"} | ({"hint": "odd"} if n % 2 else {}) for n in range(4)]
    task = MathTask(
        str(write_rows(tmp_path / "a.jsonl", rows[:2])), {"b": str(write_rows(tmp_path / "b.jsonl", rows[2:]))}
    )
    columns = [task.reward_row(problem).columns for problem in [*task.train(), *task.heldout()]]
    assert {row["answer"]: row["hint"] for row in columns} == {"0": None, "1": "odd", "2": None, "3": "odd"}


def test_an_unknown_placeholder_is_named(tmp_path):
    rows = sums(range(20)) + [{"question": f"Task {n}", "answer": "omitted"} for n in range(8)]
    task = MathTask(str(write_rows(tmp_path / "mine.jsonl", rows)))
    task.train()
    assert "'omitted' (8 rows)" in task.data_notes()[0]


@pytest.mark.parametrize("large", ["1.001,5", "1 001,5", "1'001,5", "1\u202f001,5"])
def test_decimal_commas_are_noticed_next_to_separators_of_thousands(tmp_path, large):
    rows = [{"question": f"Task {n}", "answer": answer} for n, answer in enumerate(["4,5", "2,25", large, "7"])]
    with pytest.raises(ConfigError, match="decimal comma"):
        MathTask(str(write_rows(tmp_path / "mine.jsonl", rows)))


def test_verls_layout_in_several_row_groups(tmp_path):
    rows = [
        {"prompt": [{"role": "user", "content": f"{'A story. ' * 80}{n}?"}], "reward_model": {"ground_truth": "7"}}
        for n in range(4000)
    ]
    pq.write_table(pa.Table.from_pylist(rows), tmp_path / "train.parquet", row_group_size=1000)
    assert (
        prepare_dataset(PrepareRequest("own", str(tmp_path / "train.parquet"), tmp_path / "ready"))["problems"] == 4000
    )


def test_a_numbered_problem_that_the_model_invents_is_not_graded(tmp_path):
    task = MathTask(str(write_rows(tmp_path / "mine.jsonl", sums(range(3)))))
    assert task.answer("It is \\boxed{7}.\nProblem 2: What is 2 + 2?\n\\boxed{4}") == "7"
    by_number = MathTask(str(tmp_path / "mine.jsonl"), take="last_number")
    assert by_number.answer("It takes 2 steps.\nQuestion 1: How many are left?\nThere are 7") == "7"


def test_a_ground_truth_with_several_fields(tmp_path):
    truths = [{"question": f"Task {n}", "solution": "A long story.", "target": str(n)} for n in range(3)]
    rows = [{"prompt": truth["question"], "reward_model": {"ground_truth": truth}} for truth in truths]
    task = MathTask(str(write_rows(tmp_path / "mine.jsonl", rows)))
    assert sorted(problem.answer for problem in [*task.train(), *task.heldout()]) == ["0", "1", "2"]
