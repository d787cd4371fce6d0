"""Questions that are built from several columns, in the layouts of public datasets."""

import json
import shlex
from collections.abc import Callable
from contextlib import closing
from itertools import islice
from pathlib import Path
from typing import Any

import pytest
from rich.console import Console
from tokenizers import Tokenizer, models, processors
from transformers import PreTrainedTokenizerFast

from minrl.config.compose import compose, config_from_dict, config_to_dict
from minrl.core.errors import ConfigError
from minrl.core.rollout import Problem, Verdict
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.data import DataOptions, prepare_sweep_datasets
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.check import check_template_marks
from minrl.trainer.data.columns import ColumnSettings
from minrl.trainer.data.multiple_choice import LETTER_REQUEST
from minrl.trainer.data.prepare.prepare import PrepareRequest, prepare_dataset
from minrl.trainer.data.prepare.published_datasets import CustomColumns
from minrl.trainer.data.prepared import read_manifest, read_prepared_dataset, write_prepared_dataset
from minrl.trainer.evaluation.settings import build_evaluation_config
from minrl.trainer.models.prompts import encode_prompt
from minrl.trainer.recording.input_hashes import clear_hash_caches
from minrl.trainer.recording.trial_ids import compute_trial_id

MakeRow = Callable[[int], dict[str, Any]]
COLORS = ["red", "green", "blue"]
LETTERED = f"A. red\nB. green\nC. blue\n{LETTER_REQUEST}"
CHATML = "<|im_start|>user\n{}?<|im_end|>\n<|im_start|>assistant\n"
ROWS = 30
both_tasks = pytest.mark.parametrize("task", ["math", "data"])


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)


def write_rows(make_row: MakeRow, name: str = "rows.jsonl") -> None:
    Path(name).write_text("".join(json.dumps({"question": f"Q{n}?", **make_row(n)}) + "\n" for n in range(ROWS)))


def list_overrides(*params: str, task: str = "math") -> list[str]:
    params = ("train=rows.jsonl", "instruction=''", *params)
    return [f"task={task}", "task.clean=false", *(f"task.params.{param}" for param in params)]


def open_task(*params: str, task: str = "math") -> Any:
    return load_task(config_from_dict(config_to_dict(compose(list_overrides(*params, task=task)))).task)


def read_problems(*params: str, task: str = "math") -> list[Problem]:
    opened = open_task(*params, task=task)
    return sorted([*opened.train(), *opened.heldout()], key=lambda problem: int(problem.id.rpartition("-")[2]))


def find_warnings(*params: str, task: str = "math") -> list[str]:
    opened = open_task(*params, task=task)
    opened.heldout()
    return list(opened.describe_columns(False)[1])


def find_rejection(*params: str, task: str = "math") -> str:
    with pytest.raises(ConfigError, match="the model does not see") as error:
        find_warnings(*params, task=task)
    return str(error.value)


@both_tasks
@pytest.mark.parametrize(
    ("cells", "references"),
    [
        ({"x": COLORS}, [0, 1, 2]),
        ({"x": COLORS}, ["1", "2", "3"]),
        ({"x": COLORS}, COLORS),
        ({"x": [*COLORS, None]}, [["A"], ["B"], ["C"]]),
        ({"x": str(COLORS)}, ["(A)", "(B)", "(C)"]),
        ({"x": "['red' 'green'\n 'blue']"}, "ABC"),
        ({"x": ["A)red", "B)green", "C)blue"]}, "ABC"),
        ({"x": "a ) red , b ) green , c ) blue"}, "abc"),
        ({"x": {"text": COLORS, "label": ["1", "2", "3"]}}, "123"),
        ({"x": [{"text": text, "label": label} for text, label in zip(COLORS, "FGH", strict=True)]}, "FGH"),
        ({"x": {"A": "red", "B": "green", "C": "blue"}}, "ABC"),
        ({"op a": "red", "op b": "green", "op c": "blue"}, [0, 1, 2]),
    ],
)
def test_the_error_has_the_setting_that_shows_the_choices(cells: dict[str, Any], references: Any, task: str) -> None:
    write_rows(lambda n: {**cells, "answer": references[n % 3]})
    error = find_rejection(task=task)
    setting = shlex.split(error)[-1].removeprefix("task.params.")
    problems = read_problems(setting, task=task)
    assert [(row.prompt, row.answer) for row in problems] == [(f"Q{n}?\n{LETTERED}", "ABC"[n % 3]) for n in range(ROWS)]
    assert not find_warnings(setting, task=task)


@both_tasks
@pytest.mark.parametrize("name", ["my text", "code", "test", "kwargs", "function_body", "test_input"])
@pytest.mark.parametrize("text", ["def f(x): return x + {n}", "[{n}, 70, 80]"])
def test_other_unused_columns_are_listed_without_a_warning(name: str, text: str, task: str) -> None:
    write_rows(lambda n: {name: text.format(n=n), "answer": n + 100})
    opened = open_task(task=task)
    opened.heldout()
    notes, warnings = opened.describe_columns(False)
    assert name in notes[0]
    assert not warnings


@both_tasks
@pytest.mark.parametrize("name", ["my passage", "nums"])
def test_a_passage_is_advised_for_the_prompt(name: str, task: str) -> None:
    write_rows(lambda n: {name: f"def f(x): return x + {n}", "answer": n + 100})
    error = find_rejection(task=task)
    setting = shlex.split(error)[-1].removeprefix("task.params.")
    assert read_problems(setting, task=task)[0].prompt == "def f(x): return x + 0\nQ0?"
    assert not find_warnings(setting, task=task)


@both_tasks
def test_a_user_who_names_the_question_decides_on_the_passage(task: str) -> None:
    write_rows(lambda n: {"premise": f"Story {n}.", "answer": n + 100})
    assert "task.params.question=question" in find_rejection(task=task)
    assert not find_warnings("question=question", task=task)


def test_a_passage_in_late_rows_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in ("columns", "column_report"):
        monkeypatch.setattr(f"minrl.trainer.data.{module}.SAMPLE_ROWS", 10)
    write_rows(lambda n: {"answer": n + 100} | ({"premise": f"Story {n}."} if n > 25 else {}))
    assert "'premise'" in find_rejection()


def test_a_set_without_its_passage_is_not_prepared() -> None:
    write_rows(lambda n: {"Table": f"Story {n}.", "answer": n + 100})
    with pytest.raises(ConfigError, match="does not see 'Table'"):
        prepare_dataset(PrepareRequest("own", "rows.jsonl", Path("made")))
    assert not Path("made").exists()
    named = CustomColumns(question=["question"])
    assert prepare_dataset(PrepareRequest("own", "rows.jsonl", Path("made"), own=named))["problems"] == ROWS
    assert not find_warnings("train=made")
    warned = {**read_manifest(Path("made")), "column_warnings": ["rows.jsonl: the model does not see 'Body'"]}
    write_prepared_dataset(Path("made"), read_prepared_dataset(Path("made")), warned)
    assert "prepared again" in find_rejection("train=made")


@both_tasks
def test_a_file_with_several_splits_is_rejected(task: str) -> None:
    write_rows(lambda n: {"split": "train", "answer": n + 100})
    assert not find_warnings(task=task)
    write_rows(lambda n: {"split": "train" if n < 25 else "Test", "answer": n + 100})
    with pytest.raises(ConfigError, match=r"several splits .* \(test, train\)"):
        find_warnings(task=task)


def test_accepted_answers_are_not_advised_as_choices() -> None:
    write_rows(lambda n: {"aliases": [f"town {n}", f"city {n}"], "answer": f"town {n}"})
    assert "choices" not in " ".join(find_warnings())


@pytest.mark.parametrize(
    ("template", "prompt"),
    [
        (r"{{question}}\nUse {{nums | join(', ')}}, $a \neq b$", "Q0?\nUse 1, 2, $a \\neq b$"),
        ("[x] {{question.strip('?')}} {{nums}} {{info.values}}{{empty}}", "[x] Q0 [1,2] {{kept}}"),
        ("{% for n in nums %}{{n}};{% endfor %}{{question | regex_replace('Q', 'R')}}", "1;2;R0?"),
        ("{{other if other is defined else question}}\n{{nums | lettered}}", "Q0?\nA. 1\nB. 2"),
    ],
)
def test_templates(template: str, prompt: str) -> None:
    write_rows(lambda n: {"nums": "[1,2]", "info": {"values": "{{kept}}"}, "empty": None, "answer": "so = 7"})
    first = read_problems(f"question={template}", "answer={{answer.split('=')[-1]}}")[0]
    assert (first.prompt, first.answer) == (prompt, "7")


@pytest.mark.parametrize(
    ("setting", "cause"),
    [
        ("question={{questoin}}", "questoin"),
        ("question={{[question, typo]}}", "typo"),
        ("question={{question}", "line 1"),
        ("question={{x[5]}}", "row 1"),
        ("question={{question.strip}}", "method"),
        ("question={{question.__class__}}", "unsafe"),
        ("question={{x | random}}", "random"),
        ("question=prompt.jinja", "question_file"),
        ("question_file=none.jinja", "none.jinja"),
        ("choices=question", "Q"),
        ("choices=[question,typo]", "typo"),
        ("choices=x", "index0.*index1"),
        ("answer_format=index0", "choices"),
        ("columns.typo.choices=x", "typo"),
    ],
)
def test_mistakes_are_rejected(setting: str, cause: str) -> None:
    write_rows(lambda n: {"x": COLORS, "answer": 1 + n % 2})
    with pytest.raises(ConfigError, match=cause):
        read_problems(setting)


def test_the_user_decides_between_an_index_and_a_text() -> None:
    write_rows(lambda n: {"x": [2, 0, 1], "answer": n % 3})
    with pytest.raises(ConfigError, match="answer_format"):
        read_problems("choices=x")
    assert [read_problems("choices=x", f"answer_format={name}")[0].answer for name in ("index0", "text")] == ["A", "B"]
    with pytest.raises(ConfigError, match="row 1"):
        read_problems("choices=x", "answer_format=index1")


@pytest.mark.parametrize("choices", ["x", "[A,B,C]"])
def test_choices_in_the_template_are_not_repeated(choices: str) -> None:
    write_rows(lambda n: {"x": COLORS, "answer": n % 3})
    second = read_problems("question={{question}} (A) {{x[0]}} (B) {{x[1]}} (C) {{x[2]}}", f"choices={choices}")[1]
    assert (second.prompt, second.answer) == ("Q1? (A) red (B) green (C) blue", "B")


@pytest.mark.parametrize("answer", ["0", "best"])
def test_a_correct_choice_in_a_fixed_position_is_shuffled(answer: str) -> None:
    write_rows(lambda n: {"best": "red", "other": "blue"})
    problems = read_problems("choices=[best,other]", f"answer={answer}")
    assert {problem.answer for problem in problems} == {"A", "B"}
    assert all(f"{problem.answer}. red" in problem.prompt for problem in problems)


@pytest.mark.parametrize("longest", [2, 3])
def test_a_template_that_shows_too_few_choices(longest: int) -> None:
    write_rows(lambda n: {"x": COLORS[: longest if n == 7 else 2], "answer": "AB"[n % 2]})
    assert len(find_warnings("question={{question}} A. {{x[0]}} B. {{x[1]}}")) == (longest > 2)


def test_lettered_choices_need_lettered_references() -> None:
    write_rows(lambda n: {"x": COLORS, "answer": n % 3})
    template = r"question={{question}}\n{{x | lettered}}"
    assert "task.params.choices" in find_warnings(template)[0]
    assert not find_warnings(template, "choices=x")


@pytest.mark.parametrize(("mark", "chat", "warns"), [("[INST]", False, 0), ("[INST]", True, 1), ("<|user|>", False, 1)])
def test_a_foreign_or_nested_chat_template(mark: str, chat: bool, warns: int) -> None:
    words = Tokenizer(models.WordLevel({"?": 0}, unk_token="?"))
    tokenizer = PreTrainedTokenizerFast(tokenizer_object=words, chat_template="[INST]{{messages[0].content}}[/INST]")
    assert len(check_template_marks(tokenizer, [Problem("", f"{mark} Hi", "", "", "", chat=chat)])) == warns


def test_letters_are_graded() -> None:
    choices = ["-5", "Vitamin C", "False", *(f"{n} m" for n in range(9))]
    write_rows(lambda n: {"x": choices, "answer": n % len(choices)})
    forms = ["{0}", "({0})", "{1}", r"\text{{{0}}}", r"\textbf{{({0})}}\ {2}", "{0}. {2}", r"\text{{{0}) {2}}}"]
    with closing(open_task("choices=x", "eval.test=rows.jsonl", "processes=1")) as task:
        for problem in {problem.answer: problem for problem in task.heldout()}.values():
            for letter, text in zip("ABCDEFGHIJKL", choices, strict=True):
                pairs = [(problem, rf"\boxed{{{form.format(letter, letter.lower(), text)}}}") for form in forms]
                assert {verdict is Verdict.correct for verdict in task.verify_all(pairs)} == {letter == problem.answer}
            for guess in ("A, B", "A or B", "AB", "(A) (B)", "A. -5 B. Vitamin C"):
                assert task.verify(problem, rf"\boxed{{{guess}}}") is not Verdict.correct


@pytest.mark.parametrize(
    ("make_row", "warns"),
    [
        (lambda n: {"question": f"Use 3, 5 and 8 to make {n + 20}.", "answer": n + 20}, True),
        (lambda n: {"question": f"Add 20 to {n}.", "answer": n + 20}, False),
        (lambda n: {"question": f"Is {n} odd, yes or no?", "answer": ["no", "yes"][n % 2]}, False),
        (lambda n: {"question": f"Pick. A) {3 * n} B) {3 * n + 1}", "answer": 3 * n + n % 2}, False),
    ],
)
def test_questions_that_state_their_reference(make_row: MakeRow, warns: bool) -> None:
    write_rows(make_row)
    assert len(find_warnings()) == warns
    assert not open_task().describe_columns(is_rewarded=True)[1]


@both_tasks
@pytest.mark.parametrize(
    ("text", "is_finished"),
    [
        (CHATML, True),
        ("<s>[INST] {}? [/INST]", True),
        ("A conversation.\nUser: {}?\nAssistant: Let me see.\n<think>", True),
        ("What do [INST] and [/INST] mean in line {}?", False),
        ("User: {}?\nAssistant: 4\nIs the assistant right?", False),
    ],
)
def test_a_finished_prompt_stays_as_it_is(text: str, is_finished: bool, task: str) -> None:
    write_rows(lambda n: {"question": [{"role": "user", "content": text.format(n)}], "answer": n + 1})
    first = read_problems("instruction=Go", "system=Help", task=task)[0]
    expected = (text.format(0), False, None) if is_finished else (text.format(0) + "Go", True, "Help")
    assert (first.prompt, first.chat, first.system) == expected


@pytest.mark.parametrize("start", ["", "<s>"])
def test_a_finished_prompt_has_one_bos_token(start: str) -> None:
    words = Tokenizer(models.WordLevel({"<s>": 0, "?": 1}, unk_token="?"))
    words.post_processor = processors.TemplateProcessing(single="<s> $A", special_tokens=[("<s>", 0)])
    tokenizer = PreTrainedTokenizerFast(tokenizer_object=words, bos_token="<s>")
    assert encode_prompt(tokenizer, Problem("", f"{start}[INST] Hi [/INST]", "", "", "", chat=False)) == [0, 1]


@both_tasks
def test_the_id_has_the_content_of_a_template_file(task: str) -> None:
    write_rows(lambda n: {"answer": n})
    ids = []
    for name, text in (("a", "{{question}}"), ("b", "{{question}}"), ("a", "${{question}}\n")):
        Path(name).write_text(text)
        clear_hash_caches()
        ids.append(compute_trial_id(compose(list_overrides(f"question_file={name}", task=task))))
    assert ids[0] == ids[1] != ids[2]
    assert read_problems("question_file=a", task=task)[0].prompt == "$Q0?"


@both_tasks
def test_each_set_can_have_other_columns(task: str) -> None:
    write_rows(lambda n: {"x": COLORS, "answer": n % 3})
    write_rows(lambda n: {"story": f"S{n}", "answer": n}, "test.jsonl")
    opened = open_task("choices=x", "eval.test=test.jsonl", "columns.test.question=story", task=task)
    assert LETTERED in opened.train()[0].prompt
    assert {problem.prompt for problem in opened.heldout()} == {f"S{n}" for n in range(ROWS)}


def test_prepare_and_evaluate_build_the_same_problems() -> None:
    write_rows(lambda n: {"x": {"text": COLORS, "label": list("ABC")}, "answerKey": "ABC"[n % 3]})

    def prepare_with(*params: str) -> None:
        overrides = [*list_overrides("train=data/mine", *params), "task.data.mine.source=rows.jsonl"]
        sweep = {"name": "s", "overrides": overrides, "variants": {"a": ["algorithm=grpo"]}, "seeds": [0]}
        Path("s.yaml").write_text(json.dumps(sweep))
        prepare_sweep_datasets(load_spec(Path("s.yaml")), DataOptions(processes=1), Console(quiet=True))

    prepare_with("choices=x.text")
    config = build_evaluation_config(["task.params.choices=x.text", "task.params.instruction=''"], None, ["rows.jsonl"])
    for problems in (read_prepared_dataset(Path("data/mine")), load_task(config.task).heldout()):
        assert {row.prompt: row.answer for row in problems} == {f"Q{n}?\n{LETTERED}": "ABC"[n % 3] for n in range(ROWS)}
    assert not find_warnings("train=data/mine", "choices=x.text")
    assert find_warnings("train=data/mine", "question=other")
    with pytest.raises(ConfigError, match="--replace"):
        prepare_with("choices=x.text", "question=Now {{question}}")


def prepare_answers(source: str = "rows.jsonl", **settings: Any) -> list[str]:
    own = CustomColumns(settings=ColumnSettings(**settings))
    prepare_dataset(PrepareRequest(name="own", source=source, out=Path("out"), own=own, keep_all=True, processes=1))
    return [problem.answer for problem in read_prepared_dataset(Path("out"))]


def open_cleaned(*params: str) -> Any:
    task = open_task("processes=1", *params)
    task.cleans_files = True
    return task


def test_a_text_like_a_list_is_kept_or_reported(capsys: pytest.CaptureFixture[str]) -> None:
    text = "['a', None]"
    write_rows(lambda n: {"answer": COLORS[n % 3] if n else text})
    assert read_problems("answer=answer")[0].answer == prepare_answers(answer="answer")[0] == text
    assert not find_warnings("answer=answer")
    assert read_problems()[0].answer == prepare_answers()[0] == "a"  # as in stored trials
    assert text in find_warnings()[0]
    assert text in capsys.readouterr().err


def test_a_column_of_lists_is_unpacked_with_a_note() -> None:
    write_rows(lambda n: {"answer": f"['{n + 100}']"})
    assert read_problems("answer=answer")[0].answer == "100"
    assert "['100']" in open_task("answer=answer").describe_columns(False)[0][0]


def test_exact_grading_keeps_every_text() -> None:
    texts = ["['']", "['a', None]", "{}", "'a #### b'", "1.0", "1", "nan", "$x$", "proof", "Proof"]
    write_rows(lambda n: {"answer": texts[n % 10]})
    task = open_cleaned("checker=exact", "take=last_tag")
    problems = [*task.train(), *task.heldout()]
    assert sorted(problem.answer for problem in problems) == sorted(texts * 3)
    for problem in problems:
        correct = [text for text in texts if task.verify(problem, f"<answer> {text}</answer>") is Verdict.correct]
        assert correct == [problem.answer]
    assert not task.describe_columns(False)[1]
    assert "last_tag" in find_warnings("checker=exact")[0]  # a box cannot hold {}
    with pytest.raises(ConfigError, match="tolerance"):
        open_task("checker=exact", "tolerance=2%")


def test_row_has_the_columns_in_the_order_of_the_file() -> None:
    write_rows(lambda n: {**dict.fromkeys("zbyaxc", n), "meta": {"id": n}, "answer": 1})
    prompt = read_problems('question={{c}} {{row | join(" ")}}')[0].prompt
    assert prompt == "0 question z b y a x c meta answer"


@both_tasks
def test_a_file_without_a_header(task: str) -> None:
    lines = "".join(f"Q{n},red,green,blue,{'ABC'[n % 3]}\n" for n in range(ROWS))
    Path("rows.csv").write_text(lines)
    with pytest.raises(ConfigError, match="no header"):
        read_problems("train=rows.csv", task=task)
    assert "no header" in find_warnings("train=rows.csv", "question=Q0", "answer=A", task=task)[0]
    params = ("train=rows.csv", "question={{row[0]}}", "choices={{[row[1],row[2],row[3]]}}", "answer={{row[4]}}")
    problems = read_problems(*params, task=task)
    assert [(row.prompt, row.answer) for row in problems] == [(f"Q{n}\n{LETTERED}", "ABC"[n % 3]) for n in range(ROWS)]
    assert not find_warnings(*params, task=task)
    Path("rows.csv").write_text("question,A,B,C,answer\n" + lines)
    with pytest.raises(ConfigError, match="column names"):
        read_problems(*params, task=task)


def test_a_folder_of_files_without_headers() -> None:
    Path("parts").mkdir()
    for n in (1, 2):
        Path(f"parts/{n}.csv").write_text(f"What is {n}+1?,same,same,{n + 1}\n")
    assert prepare_answers("parts", question="{{row[0]}}", answer="{{row[3]}}") == ["2", "3"]


@pytest.mark.parametrize(
    ("make_row", "setting"),
    [
        (lambda n: {"answer": "The seeds pass through your digestive system, and nothing happens"}, "task.reward"),
        (lambda n: {"question": "cause", "answer": n % 2}, "task.params.question"),
    ],
)
def test_a_large_loss_names_the_settings_that_help(make_row: MakeRow, setting: str) -> None:
    write_rows(make_row)
    with pytest.raises(ConfigError, match=setting) as error:
        open_cleaned().train()
    assert "task.params.choices" in str(error.value)
    assert "task.clean" not in str(error.value)


@pytest.mark.parametrize("cells", [{"option1": "Ian", "option2": "Eva"}, {"options": ["Ian", "Eva"]}])
@pytest.mark.parametrize(
    ("text", "references", "is_appended"),
    [("Ian met Eva", "12", True), ("Ian met Eva", ["Ian", "Eva"], False), ("1) Ian 2) Eva", "12", False)],
)
def test_mentioned_choices_need_labels(cells: dict[str, Any], text: str, references: Any, is_appended: bool) -> None:
    write_rows(lambda n: {"question": f"Q{n}? {text}", **cells, "answer": references[n % 2]})
    assert not find_warnings()
    assert ("A. Ian\nB. Eva" in read_problems()[0].prompt) == is_appended


@pytest.mark.parametrize("params", [(), ("choices=[yes,no]",)])
def test_keywords_are_no_part_of_the_question(params: tuple[str, ...]) -> None:
    terms = ["Humans", "Cell Death", "Adult", "Risk Factors", "Mice"]
    write_rows(lambda n: {"LABELS": COLORS, "x": terms[: 2 + n % 4], "answer": ["yes", "no"][n % 2]})
    assert not find_warnings(*params)


def test_fixed_letters_do_not_replace_the_choices() -> None:
    write_rows(lambda n: {"x": COLORS, "answer": n % 3})
    assert "choices=x" in find_rejection("choices=[A,B,C]")


@pytest.mark.parametrize("cells", [[r"['a\nb']", "[1]", "5"], [r"['a\nb']", "[1]"], [["a\nb"], ["c"]]])
def test_a_list_that_is_printed_whole_is_not_cut(cells: list[Any]) -> None:
    write_rows(lambda n: {"x": cells[n % len(cells)], "answer": n + 100})
    assert not find_warnings("question={{question}} f({{x}})")


def test_an_answer_key_needs_no_choices() -> None:
    write_rows(lambda n: {"answerKey": "AB"[n % 2]})
    assert [problem.answer for problem in read_problems()] == prepare_answers() == list("AB" * 15)


def write_csv(cells: list[str], column: str = "x") -> None:
    rows = [{"question": f"Q{n}?", "answer": str(n + 100), column: cells[n % len(cells)]} for n in range(ROWS)]
    Path("rows.csv").write_text("\n".join([";".join(rows[0]), *(";".join(row.values()) for row in rows)]))


def test_only_an_instruction_replaces_a_request_for_a_format(capsys: pytest.CaptureFixture[str]) -> None:
    request = r" Please reason step by step, and put your final answer within \boxed{}."
    write_rows(lambda n: {"whole": f"Q{n}?{request}", "answer": n + 100})
    template = "{{question}}" + request
    for question in (template, "whole"):
        assert read_problems(f"question={question}")[0].prompt == f"Q0?{request}"
        assert not find_warnings(f"question={question}")
        prepare_answers(question=question)
        is_kept = read_prepared_dataset(Path("out"))[0].prompt.endswith(request)
        assert is_kept == (question == template) != (request[1:20] in capsys.readouterr().err)
    assert find_warnings(f"question={template}", "instruction=Go")
    replaced = ("question=whole", "instruction=Go")
    assert read_problems(*replaced)[0].prompt == "Q0?Go"
    assert request[1:20] in " ".join(open_task(*replaced).describe_columns(False)[0])


@both_tasks
@pytest.mark.parametrize(("end", "warns"), [("{{info.gold}}", True), ("{{info}}", True), ("{{info.id}}", False)])
def test_a_question_that_reads_the_answer(end: str, warns: bool, task: str) -> None:
    write_rows(lambda n: {"info": {"gold": n + 100, "id": n}})
    warnings = find_warnings(r"question={{question}} \boxed" + end, "answer=info.gold", task=task)
    assert any("info.gold" in warning for warning in warnings) == warns


@both_tasks
@pytest.mark.parametrize(
    ("text", "expected", "is_new"),
    [
        (r"\nd) $4\ne) $5\ni) 9\ne.g. 1", "\nd) $4\ne) $5\ni) 9\ne.g. 1", True),
        (r" \newcommand", r" \newcommand", True),
        (r"\n$a \ne b$, f(\nu), $\nu.$", "\n" + r"$a \ne b$, f(\nu), $\nu.$", False),
        ("{% if nan %}Hint{% endif %}", "", True),
        ("{{null | trim}}{{null ~ nan}}{{[null, nan] | join}}", "", True),
        ("{{null is none}}{{null == none}}{{null | tojson}}{{[null]}}", "TrueTruenull[None]", False),
        ("{% if null | int > 0 %}Some{% endif %}{{null | int(7)}}", "7", False),
        ("{{[1, 2, null] | lettered}}", "A. 1\nB. 2", False),
        ("{{nums}}", "[1.5, 2]", True),
    ],
)
def test_a_template_changes_no_text(text: str, expected: str, is_new: bool, task: str) -> None:
    write_rows(lambda n: {"nan": float("nan"), "null": None, "nums": [1.5, 2], "answer": n})
    setting = "question={{question}}" + text
    assert read_problems(setting, task=task)[0].prompt == f"Q0?{expected}"


def test_a_template_file_keeps_its_backslashes() -> None:
    write_rows(lambda n: {"answer": n})
    Path("q.jinja").write_text(r'{{question}} print("a\n")')
    assert read_problems("question_file=q.jinja")[0].prompt == r'Q0? print("a\n")'


@pytest.mark.parametrize(("cells", "end"), [(["FALSE", "TRUE", ""], ""), (["0", "1"], ""), (["False", "Maybe"], "!")])
def test_truth_values_in_csv(cells: list[str], end: str) -> None:
    write_csv(cells)
    problems = read_problems("train=rows.csv", "question={{question}}{{x}}{% if x %}!{% endif %}")
    assert [row.prompt for row in problems[:2]] == [f"Q0?{cells[0]}{end}", f"Q1?{cells[1]}!"]


@pytest.mark.parametrize("name", ["int", "float"])
@pytest.mark.parametrize("cell", ["1,200", "NaN", ""])
def test_no_text_becomes_zero(name: str, cell: str) -> None:
    write_csv(["12", cell])
    with pytest.raises(ConfigError, match="row 3"):
        read_problems("train=rows.csv", "question={{question}}{{x | " + name + "}}")


@pytest.mark.parametrize(("expression", "warns"), [("x * 2", True), ("x == 1", True), ("x | int * 2", False)])
def test_calculating_with_a_text(expression: str, warns: bool) -> None:
    write_csv(["1", "2"])
    assert bool(find_warnings("train=rows.csv", "question={{question}}{{" + expression + "}}")) == warns


@pytest.mark.parametrize(
    ("cells", "warns"),
    [
        *((["7", cell], True) for cell in ("1.250", "(4)", "4-", "5-Jan", "#NAME?", "1.23457E+14")),
        ([r"['\frac12']"], True),
        (["1.250", "0.5", "1,250", "-4", "1e14", '"7"'], False),
        (["2024-01-05", "2024-01-06"], False),
    ],
)
def test_cells_that_may_be_misread(cells: list[str], warns: bool) -> None:
    write_csv(cells, "answer")
    assert bool(find_warnings("train=rows.csv", task="data")) == warns


def test_a_template_that_runs_out_of_memory() -> None:
    write_rows(lambda n: {"answer": n})
    with pytest.raises(ConfigError, match="memory"):
        read_problems("question={{question * 10**18}}")


@both_tasks
@pytest.mark.parametrize("solution", ["steps", "chat", r'{{answer | replace("#### ", "\\boxed{")}}}'])
def test_fine_tuning_gets_the_solutions_of_the_training_rows(solution: str, task: str) -> None:
    texts = [rf" So \boxed{{{n}}}" for n in range(ROWS)]
    write_rows(lambda n: {"answer": f" So #### {n}", "steps": texts[n], "chat": [{"from": "gpt", "value": texts[n]}]})
    opened = open_task(f"solution={solution}", task=task)
    expected = {problem: texts[int(problem.prompt[1:-1])] for problem in opened.train()}
    assert dict(islice(opened.supervision(0), 2 * ROWS)) == expected
    assert not opened.check_solutions(False)


def test_missing_solutions_are_reported() -> None:
    write_rows(lambda n: {"answer": n, "steps": "No box." if n % 2 else None})
    assert len(open_task("solution=steps").check_solutions(False)) == 2
    assert "task.params.solution" in open_task().check_solutions(False)[0]
    for params in ([], ["solution=typo"]):
        with pytest.raises(ConfigError, match=r"task\.params\.solution"):
            open_task(*params, task="data").check_solutions(True)


@both_tasks
@pytest.mark.parametrize(("params", "name"), [(["eval.test=rows.jsonl"], "test"), ([], "heldout")])
def test_held_out_sets_by_source(params: list[str], name: str, task: str) -> None:
    write_rows(lambda n: {"answer": n, "data_source": f"hub/{n % 2}"})
    plain = open_task(*params, task=task)
    expected = {problem.id: f"{name}_hub_{int(problem.answer) % 2}" for problem in plain.heldout()}
    assert "group_by=data_source" in plain.describe_columns(False)[0][-1]
    assert {
        row.id: row.split_set for row in open_task(*params, "group_by=data_source", task=task).heldout()
    } == expected
    with pytest.raises(ConfigError, match="typo"):
        open_task(*params, "group_by=typo", task=task).heldout()
