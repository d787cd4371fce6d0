"""Files in the layouts of public benchmarks need no settings."""

import json
from pathlib import Path

import pytest

from minrl.core.errors import ConfigError
from minrl.core.rollout import Verdict
from minrl.trainer.data.multiple_choice import LETTER_REQUEST
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.tasks.data import DataTask
from minrl.trainer.tasks.math import MathTask

COLORS = ["red", "green", "blue"]
LETTERED = f"A. red\nB. green\nC. blue\n{LETTER_REQUEST}"
LABELLED = [{"text": text, "label": label} for text, label in zip(COLORS, "ABC", strict=True)]
LAYOUTS = {
    "amc": (lambda n: {"problem": f"Q{n}?", "question": f"Q{n}? ", "answer": 100.0 + n}, "Q1?", "101"),
    "two answers": (lambda n: {"problem": f"Q{n}?", "answer": 100.0 + n, "final_answer": f"{100 + n}"}, "Q1?", "101"),
    "empty twin": (lambda n: {"problem": None, "question": f"Q{n}?", "answer": 100 + n}, "Q1?", "101"),
    "svamp": (lambda n: {"Body": f"Tom has {n}", "Question": "Why?", "Answer": 100 + n}, "Tom has 1. Why?", "101"),
    "asdiv": (lambda n: {"body": f"Tom has {n}.", "question": "Why?", "answer": 100 + n}, "Tom has 1. Why?", "101"),
    "drop": (lambda n: {"passage": f"Text {n}", "question": "Why?", "answer": 100 + n}, "Text 1\nWhy?", "101"),
    "some passages": (lambda n: {"context": None if n else "Text", "question": f"Q{n}?", "answer": 100}, "Q1?", "100"),
    "mmlu": (lambda n: {"question": f"Q{n}?", "choices": COLORS, "answer": n % 3}, f"Q1?\n{LETTERED}", "B"),
    "mmlu-pro": (
        lambda n: {"question": f"Q{n}?", "options": COLORS, "answer": "ABC"[n % 3], "answer_index": n % 3},
        f"Q1?\n{LETTERED}",
        "B",
    ),
    "arc": (
        lambda n: {"question": f"Q{n}?", "choices": {"text": COLORS, "label": list("ABC")}, "answerKey": "ABC"[n % 3]},
        f"Q1?\n{LETTERED}",
        "B",
    ),
    "commonsense-qa": (
        lambda n: {"question": {"stem": f"Q{n}?", "choices": LABELLED}, "answerKey": "ABC"[n % 3]},
        f"Q1?\n{LETTERED}",
        "B",
    ),
    "aqua": (
        lambda n: {"question": f"Q{n}?", "options": ["A)red", "B)green", "C)blue"], "correct": "ABC"[n % 3]},
        f"Q1?\n{LETTERED}",
        "B",
    ),
    "c-eval": (
        lambda n: {"question": f"Q{n}?", **dict(zip("ABC", COLORS, strict=True)), "answer": "ABC"[n % 3]},
        f"Q1?\n{LETTERED}",
        "B",
    ),
    "agieval": (
        lambda n: {
            "passage": None,
            "question": f"Q{n}?",
            "options": dict(zip("ABC", COLORS, strict=True)),
            "label": "ABC"[n % 3],
            "answer": None,
        },
        f"Q1?\n{LETTERED}",
        "B",
    ),
    "some formulas": (lambda n: {"content": f"Q{n}?", "answer": "4a-2" if n == 1 else str(n)}, "Q1?", "4a-2"),
    "race": (
        lambda n: {"article": f"Text {n}", "question": "Why?", "options": COLORS, "answer": "ABC"[n % 3]},
        f"Text 1\nWhy?\n{LETTERED}",
        "B",
    ),
}


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_rows(make_row, count=12):
    Path("rows.jsonl").write_text("".join(json.dumps(make_row(n)) + "\n" for n in range(count)))


def open_benchmark(path="rows.jsonl", task_class=MathTask, **params):
    task = task_class(eval={"test": path}, instruction="", **params)
    task.cleans_files = False
    task.describe_columns(is_rewarded=False)
    return task


def read_benchmark(**params):
    return sorted(open_benchmark(**params).heldout(), key=lambda problem: int(problem.id.rpartition("-")[2]))


@pytest.mark.parametrize("layout", LAYOUTS)
def test_a_usual_layout_needs_no_settings(layout):
    make_row, prompt, answer = LAYOUTS[layout]
    write_rows(make_row)
    problems = read_benchmark()
    assert (len(problems), problems[1].prompt, problems[1].answer) == (12, prompt, answer)
    assert read_benchmark(task_class=DataTask)[1].prompt.strip() == prompt


@pytest.mark.parametrize("layout", ["amc", "svamp", "arc"])
def test_preparing_gives_the_same_problems(layout):
    make_row, prompt, answer = LAYOUTS[layout]
    write_rows(make_row)
    prepare_dataset(PrepareRequest("own", "rows.jsonl", Path("made"), processes=1))
    task = open_benchmark("made", checker="exact")
    problem = next(problem for problem in task.heldout() if problem.prompt == prompt)
    assert problem.answer == answer
    assert task.verify(problem, r"\boxed{B. green}" if layout == "arc" else r"\boxed{101}") is Verdict.correct


def test_the_correct_choice_of_its_own_column_is_shuffled_among_the_wrong_ones():
    wrong = {"Incorrect Answer 1": "green", "Incorrect Answer 2": "blue"}
    write_rows(lambda n: {"Question": f"Q{n}?", "Correct Answer": "red", **wrong})
    problems = read_benchmark()
    assert all(f"{problem.answer}. red" in problem.prompt for problem in problems)
    assert len({problem.answer for problem in problems}) > 1


@pytest.mark.parametrize(
    ("make_row", "count", "message"),
    [
        (lambda n: {"problem": f"Q{n}?", "question": f"Q{min(n, 1100)}?", "answer": 1}, 1102, "may hold the question"),
        (lambda n: {"problem": f"Q{n}?", "answer": n, "final_answer": min(n, 10)}, 12, "may hold the answer"),
        (lambda n: {"question": f"Q{n}?", "choices": COLORS, "answer": n % 3}, 6, "does not see 'choices'"),
        (lambda n: {"question": f"Q{n}?", "choices": COLORS, "answer": 1 + n % 2}, 12, "does not see 'choices'"),
        (lambda n: {"question": "Why?", "story": f"S{n}", "context": f"C{n}", "answer": 50}, 12, "does not see"),
        (lambda n: {"Body": "Tom.", "Question": "Why?" * n, "Answer": 5}, 12, "row 1 has no question in 'Question'"),
    ],
)
def test_an_unclear_file_is_rejected(make_row, count, message):
    write_rows(make_row, count)
    with pytest.raises(ConfigError, match=message):
        read_benchmark()


def test_a_file_that_needs_no_layout_is_read_as_it_is():
    write_rows(lambda n: {"question": f"Q{n}? A. red B. green C. blue", "options": COLORS, "answer": COLORS[n % 3]})
    assert read_benchmark()[1].answer == "green"


def test_a_benchmark_of_numbers_may_also_ask_for_names():
    names = [f"Mrs. {letter}ilt" for letter in "BCDFGHJKLM"]
    write_rows(lambda n: {"question": f"Q{n}?", "answer": names[n] if n < 10 else f"{n} (apples)"}, 120)
    task = open_benchmark(processes=1)
    problems = {problem.id: problem for problem in task.heldout()}
    pairs = [(1, "Mrs. Bilt"), (1, "Mrs. Cilt"), (21, "20"), (21, "21")]
    verdicts = task.verify_all([(problems[f"test/row-{row}"], rf"\boxed{{{answer}}}") for row, answer in pairs])
    task.close()
    assert len(problems) == 120
    assert verdicts == [Verdict.correct, Verdict.wrong, Verdict.correct, Verdict.wrong]


@pytest.mark.parametrize(
    ("layout", "training", "prompt"),
    [
        ("amc", {"question": "task", "answer": "gt", "choices": "opts", "group_by": "topic"}, "Q1?"),
        ("amc", {"question": "{{passage}} {{task}}", "choices": ["yes", "no"]}, "Q1?"),
        ("amc", {"question": "Solve: {{ task }} Now!"}, "Solve: Q1? Now!"),
        ("amc", {"question": "Solve: {{problem}}", "answer": "gt"}, "Solve: Q1?"),
        ("asdiv", {"question": "Solve: {{question}}"}, "Solve: Tom has 1. Why?"),
        ("svamp", {"question": "Solve: {{question}}"}, "Solve: Tom has 1. Why?"),
        ("arc", {"question": "Solve: {{task}}", "answer": "gt"}, f"Solve: Q1?\n{LETTERED}"),
    ],
)
def test_settings_for_the_training_file_apply_as_far_as_they_fit(layout, training, prompt):
    make_row, _, answer = LAYOUTS[layout]
    write_rows(make_row)
    problem = read_benchmark(**training, inherited=list(training))[1]
    assert (problem.prompt, problem.answer) == (prompt, answer)


def test_a_mistake_in_a_setting_of_the_benchmark_is_rejected():
    write_rows(LAYOUTS["amc"][0])
    with pytest.raises(ConfigError, match="did you mean 'answer'"):
        read_benchmark(question="task", answer="anwser", inherited=["question"])


def test_a_planned_benchmark_in_another_template_is_left_out_of_training():
    write_rows(lambda n: {"question": f"What is {n} plus {n}?", "answer": 2 * n})
    Path("test.jsonl").write_text(json.dumps({"question": "What is 3 plus 3?", "answer": "six"}))
    task = MathTask(train="rows.jsonl", eval="test.jsonl", columns={"test": {"question": "Given 1+1=2 {{question}}"}})
    task.cleans_files = False
    assert {f"row-{n}" for n in range(1, 13)} - {problem.id for problem in task.train()} == {"row-4"}


def test_a_column_with_another_use_stays_out_of_the_prompt():
    write_rows(lambda n: {"question": f"Q{n}?", "body": f"Solution {n}", "answer": 100 + n})
    task = MathTask(train="rows.jsonl", instruction="", solution="body")
    task.cleans_files = False
    assert {problem.prompt[0] for problem in task.train()} == {"Q"}
