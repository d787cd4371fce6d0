"""Cleaning never merges different problems, and keeps held-out sets complete."""

import random

import pytest

from minrl.config.compose import compose
from minrl.core.file_hashes import hash_json
from minrl.core.file_versions import VERSION_DIGITS
from minrl.records.directory import TrialRecord
from minrl.records.origin import Origin, start_histories, write_origin
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.heldout_sample import select_fixed_sample, split_train_eval
from minrl.trainer.data.overlap import find_leaked_problems
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.data.prepared import PreparedProblem, dataset_sha256, read_prepared_dataset, write_prepared_dataset
from minrl.trainer.recording.content_hashes import hash_path_contents
from minrl.trainer.recording.data_versions import has_trained_on_lookalikes
from minrl.trainer.recording.origin_recorder import describe_setup_versions
from tests.small_model import sums, write_rows

pytestmark = pytest.mark.usefixtures("checked_here")

SPELLINGS = [
    ["1 21", "12 1", "121", "1  21", "1\t21", "1\u00a021", "1\\,21"],
    ["ab", "Ab", "aB", "a b"],
    ["5", "$5", "5!", "(5)", "\\(5\\)", "5."],
    ["x2", "x\u00b2", "x\u2082", "x\uff12"],
    ["\u00e9ss", "e\u0301ss", "\u00e9\u00df"],
    ["if a:\n  b\nc", "if a:\n  b\n  c", "if a: b\nc"],
]
REWARD = "task.reward=statistics:mean"


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))


def draw_rows(rng, count):
    """Different problems that look alike. Half of all pairs also have the same answer."""
    rows = {}
    while len(rows) < count:
        question = f"Read {' and '.join(map(rng.choice, rng.sample(SPELLINGS, rng.randint(1, 2))))} now"
        system = rng.choice(["Count a.", "Count A."])
        rows[system, question] = {"system": system, "question": question, "answer": rng.choice("12")}
    return list(rows.values())


def configure(train, *settings):
    return compose(
        ["scale=one_gpu", f"task.params.train={train}", "task=math", "task.params.instruction=''", *settings]
    )


def has_rows(problems, rows):
    contents = [(problem.system, problem.prompt, problem.answer) for problem in problems]
    return sorted(contents) == sorted((row.get("system"), row["question"], row["answer"]) for row in rows)


@pytest.mark.parametrize("seed", range(5))
def test_different_problems_that_look_alike_all_stay(tmp_path, seed):
    rng = random.Random(seed)
    trained = draw_rows(rng, 200)
    held = [{**row, "question": row["question"].replace("now", "later")} for row in draw_rows(rng, 100)]
    copies = rng.sample(trained, 15) + rng.sample(held, 15)
    held += [held[0], {**held[1], "answer": "3"}]
    train = write_rows(tmp_path / "train.jsonl", trained + copies)
    quiz = write_rows(tmp_path / "quiz.jsonl", held)
    prepare_dataset(PrepareRequest("own", str(quiz), tmp_path / "quiz", keep_all=True))
    prepare_dataset(PrepareRequest("own", str(train), tmp_path / "train", exclude=[tmp_path / "quiz"]))
    for suffix in ("", ".jsonl"):
        task = load_task(configure(f"train{suffix}", f"task.params.eval.quiz=quiz{suffix}").task)
        assert has_rows(task.train(), trained)
        assert has_rows(task.heldout(), held)


@pytest.mark.parametrize("setting", ["task.clean=false", "task=data"])
def test_a_reward_function_gets_each_test_of_a_question(tmp_path, setting):
    rows = [{"question": f"Write f{n}.", "answer": f"assert f{n}({test})"} for n in range(20) for test in range(2)]
    config = configure(write_rows(tmp_path / "train.jsonl", rows), REWARD, setting)
    task = load_task(config.task)
    assert has_rows([*task.train(), *task.heldout()], rows)
    assert not find_leaked_problems(task.train(), task.heldout())


@pytest.mark.parametrize(("answer", "kept"), [("4", 8), ("4.0", 8), ("So 3+1=4.\n#### 4", 8), ("5", 9)])
def test_a_lookalike_of_a_held_out_problem_is_left_out(tmp_path, answer, kept):
    train = write_rows(tmp_path / "train.jsonl", sums(range(9)))
    quiz = write_rows(tmp_path / "quiz.jsonl", [{"question": "what is $3+1$?", "answer": answer}])
    assert prepare_dataset(PrepareRequest("own", str(train), tmp_path / "ready", exclude=[quiz]))["problems"] == kept
    prepare_dataset(PrepareRequest("own", str(train), tmp_path / "whole"))
    for source, *settings in ([train], ["whole"], [train, "task=data", REWARD]):
        task = load_task(configure(source, f"task.params.eval.quiz={quiz}", *settings).task)
        assert len(task.train()) == kept
        assert [*task.list_left_out_lookalikes()] == ([] if kept == 9 else ["own-3" if source == "whole" else "row-4"])


@pytest.mark.parametrize(
    ("make_row", "copy"),
    [
        (lambda n: {"question": f"Write poem {n}."}, {"question": "write poem 21 ."}),
        (lambda n: {"question": "Play.", "system": f"You are in room {n}."}, None),
        (lambda n: {"question": "Is it even?", "system": f"It is {n}.", "answer": n % 2}, None),
        (lambda n: {"question": f"Count the spaces: |{' ' * n}|"}, None),
    ],
)
def test_rows_stay_if_spelling_or_system_message_is_the_point(tmp_path, make_row, copy):
    write_rows(tmp_path / "train.jsonl", [*map(make_row, range(20)), *filter(None, [copy])])
    write_rows(tmp_path / "quiz.jsonl", list(map(make_row, range(20, 24))))
    task = load_task(configure("train.jsonl", "task.params.eval.quiz=quiz.jsonl", "task=data", REWARD).task)
    assert [problem.id for problem in task.train()] == [f"row-{n}" for n in range(1, 21)]


def test_repeats_in_a_benchmark_have_different_ids(tmp_path):
    quiz = write_rows(tmp_path / "quiz.jsonl", [{"id": "a", **row} for row in sums([1, 1, 1])])
    prepare_dataset(PrepareRequest("own", str(quiz), tmp_path / "quiz", keep_all=True))
    assert len({problem.id for problem in read_prepared_dataset(tmp_path / "quiz")}) == 3


@pytest.mark.parametrize("name", ["math", "data"])
@pytest.mark.parametrize("tuning", [False, True])
@pytest.mark.parametrize(("form", "system"), [("what is ${} - 1$ ?", None), ("What is {}-1?", "Be brief.")])
def test_the_split_keeps_lookalikes_on_one_side(tmp_path, name, tuning, form, system):
    forms = [("What is {}-1?", None), (form, system)]
    rows = [{"question": text.format(n + 1), "system": first, "answer": n} for n in range(50) for text, first in forms]
    write_rows(tmp_path / "train.jsonl", rows)
    train, held = split_train_eval(load_task(configure("train.jsonl", REWARD, f"task={name}").task), tuning)
    assert (len(train), len(held)) == (80 if tuning else 90, 10)
    assert not {row.answer for row in train} & {row.answer for row in held}


@pytest.mark.parametrize(
    "make_row",
    [
        lambda n: {"question": f"What is {n}+1?", "answer": n + 1},
        lambda n: {"question": f"Count the capitals: {'aA'[n % 2]}{n // 2}", "answer": n % 2},
        lambda n: {"question": "Play.", "system": f"You are in room {n}."},
        lambda n: {"question": f"Count the spaces: |{' ' * n}|"},
    ],
)
def test_a_split_without_a_leak_is_the_plain_sample(tmp_path, make_row):
    write_rows(tmp_path / "train.jsonl", list(map(make_row, range(40))))
    task = load_task(configure("train.jsonl", REWARD, "task=data").task)
    assert set(task.heldout()) == set(select_fixed_sample([*task.train(), *task.heldout()], 4))


def test_the_origin_shows_lookalikes_that_are_left_out(tmp_path):
    train = write_rows(tmp_path / "train.jsonl", sums(range(9)))

    def find_version(question):
        write_rows(tmp_path / f"{question}.jsonl", [{"question": question, "answer": "4"}])
        config = configure("train.jsonl", f"task.params.eval.quiz='{question}.jsonl'")
        return describe_setup_versions(config, tmp_path)["train.jsonl"]

    assert hash_path_contents(train).startswith(find_version("Two times two?"))
    assert hash_path_contents(train).startswith(find_version("What is 3 + 1?"))
    assert not hash_path_contents(train).startswith(find_version("what is 3+1?"))


@pytest.mark.parametrize(("question", "has_leaked"), [("what is 3+1?", True), ("Two times two?", False)])
def test_a_stored_trial_that_trained_on_lookalikes_is_recognized(tmp_path, question, has_leaked):
    train = write_rows(tmp_path / "train.jsonl", sums(range(9)))
    quiz = write_rows(tmp_path / "quiz.jsonl", [{"question": question, "answer": "4"}])
    config = configure(train, f"task.params.eval.quiz={quiz}")
    today = describe_setup_versions(config, tmp_path)
    for versions in (today, {"train.jsonl": hash_path_contents(train)[:VERSION_DIGITS]}):
        write_origin(TrialRecord(tmp_path), Origin(setup=start_histories(versions)))
        assert has_trained_on_lookalikes(tmp_path, config) == (has_leaked and versions is not today)


def test_a_stored_trial_that_lacked_only_some_copies_is_recognized(tmp_path):
    train = write_rows(tmp_path / "train.jsonl", sums(range(9)))
    held = [{"question": "what is 3+1?", "answer": "4"}, {"question": "Quick! What is 5 + 1?", "answer": "6"}]
    config = configure(train, f"task.params.eval.quiz={write_rows(tmp_path / 'quiz.jsonl', held)}")
    for left_out, has_leaked in ((["row-4"], True), (["row-4", "row-6"], False)):
        version = hash_json([hash_path_contents(train), left_out])[:VERSION_DIGITS]
        write_origin(TrialRecord(tmp_path), Origin(setup=start_histories({"train.jsonl": version})))
        assert has_trained_on_lookalikes(tmp_path, config) == has_leaked


@pytest.mark.parametrize("tuning", [False, True])
def test_a_split_leaves_out_copies_with_an_instruction(tmp_path, tuning):
    forms = ["What is {}-1?", "What is {}-1? Be quick."]
    rows = [{"question": form.format(n + 1), "answer": n} for n in range(50) for form in forms]
    file = write_rows(tmp_path / "train.jsonl", rows)
    settings = ["evaluation.tuning=true", f"task.params.eval.quiz={write_rows(tmp_path / 'q.jsonl', sums(range(9)))}"]
    config = configure("train.jsonl", *settings * tuning)
    train, held = split_train_eval(load_task(config.task), tuning)
    assert {row.answer for row in train} == set(map(str, range(50))) - {row.answer for row in held}
    assert not hash_path_contents(file).startswith(describe_setup_versions(config, tmp_path)["train.jsonl"])


def test_every_way_leaves_out_copies_with_an_instruction(tmp_path):
    rows = [{**row, "question": f"{row['question']} Be quick."} for row in sums(range(9))]
    train, quiz = write_rows(tmp_path / "train.jsonl", rows), write_rows(tmp_path / "quiz.jsonl", sums([2, 3, 20]))
    assert prepare_dataset(PrepareRequest("own", str(train), tmp_path / "ready", exclude=[quiz]))["problems"] == 7
    prepare_dataset(PrepareRequest("own", str(train), tmp_path / "whole"))
    for source, *settings in ([train], ["whole"], [train, "task=data", REWARD]):
        task = load_task(configure(source, f"task.params.eval.quiz={quiz}", *settings).task)
        assert [problem.answer for problem in task.train()] == list("1256789")
        assert task.data_notes()[-1].endswith("question of quiz with other text around it: 2 rows")


def test_a_published_set_that_an_earlier_rule_has_cleaned_is_checked_again(tmp_path):
    quiz = write_rows(tmp_path / "quiz.jsonl", [{"question": "Quick! What is 5 + 1?", "answer": "6"}])
    manifest = {"set": "numina_math", "excluded": {"quiz": dataset_sha256(tmp_path / "quiz.jsonl")}}
    rows = [PreparedProblem(f"r{n}", f"What is {n} + 1?", str(n + 1), "sums", "easy") for n in range(9)]
    write_prepared_dataset(tmp_path / "ready", rows, manifest)
    assert [*load_task(configure("ready", f"task.params.eval.quiz={quiz}").task).list_left_out_lookalikes()] == ["r5"]
