"""Reward functions in the forms of TRL and verl: their arguments, results, errors, files and ids."""

import json
import signal
import sys
import textwrap
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

import pytest

from minrl.config import TrialConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.core.rollout import Group, Rollout, Turn, Verdict
from minrl.trainer.algorithm.advantage import compute_advantages
from minrl.trainer.custom_code import trial_hashes
from minrl.trainer.custom_code.loading import SEARCH_FOLDER_ENV_VAR, wrap_custom_code_errors
from minrl.trainer.custom_code.permission import check_task_code_allowed
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.data.prepared import PreparedProblem, write_prepared_dataset
from minrl.trainer.rewards.accuracy import compute_score_metrics
from minrl.trainer.rewards.grading import TrainerState, grade_rollouts
from minrl.trainer.rewards.reward_functions import check_reward_functions
from tests.ids import compute_ids

CHAT = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "3+4? "}]
TEXT = {"question": "3+4?", "answer": "7"}
VERL = {"prompt": CHAT, "data_source": "sums", "reward_model": {"ground_truth": {"sum": 7}}, "extra_info": {"i": 1}}


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """An empty current directory, whose modules are forgotten afterwards."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(sys, "path", [*sys.path])
    monkeypatch.setenv(SEARCH_FOLDER_ENV_VAR, "")
    yield tmp_path
    for name, module in [*sys.modules.items()]:
        if str(vars(module).get("__file__") if module else "").startswith(str(tmp_path)):
            del sys.modules[name]


def write(path: str, text: str) -> None:
    Path(path).parent.mkdir(exist_ok=True)
    Path(path).write_text(textwrap.dedent(text))


def configured(code: str, *settings: str, row: Any = TEXT, name: str = "mine.py:f") -> TrialConfig:
    write("mine.py", code)
    write("rows.jsonl", json.dumps(row))
    return compose([f"task.reward={name}", "task.params.eval.set=rows.jsonl", *settings])


def graded(config: TrialConfig, responses: Sequence[str] = ("7", "eight")) -> Group:
    task = load_task(config.task)
    check_reward_functions(task, config.task)
    rollouts = [Rollout(task.heldout()[0], i, (1,), (5,) * len(text), text, "stop") for i, text in enumerate(responses)]
    [group] = grade_rollouts(task, [rollouts], config.task, TrainerState(3, 10))
    return group


RECORDS = "calls = []\n{kind} f({parameters}):\n    calls.append(dict(locals()))\n    return {result}\n"


def calls(parameters: str, result: str, row: Any, *settings: str, kind: str = "def") -> Any:
    graded(configured(RECORDS.format(kind=kind, parameters=parameters, result=result), *settings, row=row))
    return sys.modules["mine"].calls


@pytest.mark.parametrize("kind", ["def", "async def"])
def test_trls_form_gets_lists_of_messages_and_all_columns(kind: str) -> None:
    row = {"prompt": CHAT, "question": "bare", "tests": [{"in": 1}], "level": None}
    [call] = calls("completions, **kwargs", "[1, 0]", row, kind=kind)
    assert call["completions"] == [[{"role": "assistant", "content": text}] for text in ("7", "eight")]
    state, _, _ = (call["kwargs"].pop(name) for name in ("trainer_state", "log_extra", "log_metric"))
    assert (state.global_step, state.max_steps) == (3, 10)
    assert call["kwargs"] == {
        "prompts": [CHAT] * 2,
        "completion_ids": [[5], [5] * 5],
        "question": ["bare"] * 2,
        "tests": [[{"in": 1}]] * 2,
        "level": [None] * 2,
    }


def test_trls_form_gets_texts_for_texts() -> None:
    found = calls("prompts, completions", "[1, 0]", {"prompt": "The sky is "})
    assert found == [{"prompts": ["The sky is "] * 2, "completions": ["7", "eight"]}]


@pytest.mark.parametrize("kind", ["def", "async def"])
def test_verls_form_gets_one_response_and_its_parameters(kind: str) -> None:
    found = calls(
        "data_source, solution_str, ground_truth, extra_info, bonus", "1", VERL, "task.reward_params.bonus=2", kind=kind
    )
    info = {"i": 1, "num_turns": 2, "rollout_reward_scores": {}}
    same = {"data_source": "sums", "ground_truth": {"sum": 7}, "extra_info": info, "bonus": 2}
    assert found == [{"solution_str": text, **same} for text in ("7", "eight")]


def test_verls_batch_form_gets_lists() -> None:
    [call] = calls("data_sources, solution_strs, ground_truths, extra_infos", "[1, 0]", TEXT)
    assert (call["solution_strs"], call["ground_truths"]) == (["7", "eight"], ["7", "7"])


def test_a_function_that_changes_its_arguments_changes_no_row() -> None:
    config = configured("def f(response, tests):\n    return tests.pop()", row={"question": "?", "tests": [1, 2]})
    assert graded(config).scores == (2.0, 2.0)


@pytest.mark.parametrize(
    "result",
    ["[True, False]", "numpy.array([1, 0])", "torch.tensor([[1.0], [0.0]])", "[numpy.bool_(1), numpy.float32(0)]"],
)
def test_the_numbers_of_numpy_and_torch_are_numbers(result: str) -> None:
    group = graded(
        configured(
            f"import {result.strip('[').partition('.')[0] if '.' in result else 'os'}\nf = lambda completions: {result}"
        )
    )
    assert (group.scores, group.verdicts) == ((1.0, 0.0), (Verdict.correct, Verdict.wrong))
    assert {type(score) for score in group.scores or ()} == {float}


SEVERAL = """
    import functools
    def right(completions, answer, log_metric, **kwargs):
        log_metric("calls", 3)
        return [None if text == "?" else text == each for text, each in zip(completions, answer)]
    class Long:
        async def __call__(self, completion_ids, **kwargs):
            return [len(ids) if len(ids) > 1 else None for ids in completion_ids]
    def constant(solution_str, value):
        return None if solution_str == "?" else value
    f = [right, Long(), functools.partial(constant, value=0.5)]
"""


def test_several_functions_add_up_with_weights_and_may_abstain() -> None:
    config = configured(SEVERAL, "task.reward_weights=[2, 0.25, -1]", "task.correct_by=right", "algorithm=dr_grpo")
    group = graded(config, ["7", "?", "eighteen"])
    assert group.scores == (2 - 0.5, 0, 2 - 0.5)
    assert group.verdicts == (Verdict.correct, Verdict.unparsable, Verdict.wrong)
    assert compute_score_metrics([group]) == {
        "score": 1.5,
        "score_right": 0.5,
        "score_Long": 8,
        "score_constant": 0.5,
        "score_calls": 3,
    }


def test_the_score_is_trained_on_and_unscored_responses_are_in_no_baseline() -> None:
    config = configured("f = lambda response: None if response == '?' else len(response)", "algorithm=dr_grpo")
    groups = [graded(config, texts) for texts in (["?", "?"], ["a", "?", "abcde"])]
    nothing, credit = compute_advantages(groups, config.algorithm, 0, penalties=[9, 9, 1, 9, 1])
    assert nothing.kept == (False, False)
    assert (credit.rewards, credit.advantages, credit.kept) == ((1, 0, 5), (-2, 0, 2), (True, False, True))
    assert credit.penalties == (1, 0, 1)


@pytest.mark.parametrize(
    ("settings", "correct"),
    [([], (False, True)), (["task.correct_by=score"], (True, False)), (["task.correct_from=0"], (True, True))],
)
def test_acc_decides_what_is_correct_unless_a_setting_does(settings: list[str], correct: tuple[bool, ...]) -> None:
    code = "f = lambda solution_str: {'score': 2 - len(solution_str), 'acc': solution_str != '7', 'pred': 'x'}"
    group = graded(configured(code, *settings))
    assert (group.scores, group.parts) == ((1, -3), ({"acc": 0}, {"acc": 1}))
    assert tuple(each is Verdict.correct for each in group.verdicts) == correct


@pytest.mark.parametrize(
    ("code", "cause"),
    [
        ("def f(response):\n    exec('import sys; sys.exit(0)')", r"SystemExit \(0\) .* mine.py line 2"),
        ("async def f(completions):\n    raise SystemExit", "SystemExit at mine.py line 2"),
        ("def f(response):\n    raise SystemExit\nf.threaded = True", "SystemExit"),
        ("import asyncio as a\nasync def g(): raise SystemExit\nasync def f(response): await a.gather(g())", "Exit"),
        ("import asyncio\nasync def f(response):\n    raise asyncio.CancelledError", "CancelledError"),
        ("def f(response):\n    raise BaseException('a\\nb')", r"BaseException \(a b\)"),
        ("f = lambda completions: [completions[0][0]['content']]", "task.params.chat=true"),
        ("f = lambda response: float('nan')", "returned nan for problem 'set/row-1'"),
        ("f = lambda response: '1'", "returned '1'"),
        ("f = lambda response: {'reward': 1}", "under 'score'"),
        ("f = lambda completions: [1]", "1 rewards for 2 responses"),
        ("f = lambda completions: 1.0", "return a list"),
        ("f = lambda completions, answers: []", "needs 'answers' .did you mean 'answer'"),
        ("f = lambda size: 1", "takes no response"),
        ("f = ['a/model']", "must be a function"),
    ],
)  # fmt: skip
def test_a_failure_is_one_line(code: str, cause: str) -> None:
    with pytest.raises(ConfigError, match=f"^task.reward=mine.py:f .*{cause}") as error:
        graded(configured(code))
    assert "\n" not in str(error.value)


@pytest.mark.parametrize("setting", ["task.reward_weights=[1,2]", "task.reward_params.x=1", "task.correct_by=x"])
def test_a_setting_that_does_not_fit_the_function_is_rejected(setting: str) -> None:
    with pytest.raises(ConfigError, match=setting.partition("=")[0]):
        graded(configured("f = lambda response: 1", setting))


def test_a_logged_accuracy_does_not_decide_what_is_correct() -> None:
    group = graded(configured("f = lambda completions, log_metric: log_metric('acc', 0.5) or [1, 0]"))
    assert (group.verdicts, group.parts) == ((Verdict.correct, Verdict.wrong), ({"logged_acc": 0.5}, {}))


def test_an_exit_by_a_signal_is_no_failure_of_the_function() -> None:
    before = signal.signal(signal.SIGUSR1, lambda *_: sys.exit(1))
    try:
        with pytest.raises(SystemExit):
            graded(configured("import signal\nf = lambda response: signal.raise_signal(signal.SIGUSR1)"))
    finally:
        signal.signal(signal.SIGUSR1, before)


def test_an_exit_anywhere_in_a_custom_module_is_one_line() -> None:
    write("leaves.py", "class Task:\n    def train(self):\n        raise SystemExit(0)\n    heldout = verify = train")
    task = load_task(compose(["task=own", "task.name=leaves.py:Task"]).task)
    with (
        pytest.raises(ConfigError, match=r"leaves:train raised SystemExit \(0\) at leaves.py line 3"),
        wrap_custom_code_errors(),
    ):
        task.train()


MATH_VERIFY = """
    from math_verify import parse, verify
    {kind} f(solution_str, ground_truth):
        try:
            return verify(parse(ground_truth), parse(solution_str))
        except Exception:
            return 0
    f.threaded = {threaded}
"""


def test_math_verify_works_in_an_async_function_and_is_reported_in_a_thread() -> None:
    assert graded(configured(MATH_VERIFY.format(kind="async def", threaded=False)), ["$14/2$", "$8$"]).scores == (1, 0)
    del sys.modules["mine"]
    with pytest.raises(ConfigError, match="Math-Verify in a thread"):
        graded(configured(MATH_VERIFY.format(kind="def", threaded=True)))


def test_rows_need_no_answer_and_duplicates_stay_in_one_split() -> None:
    write("rows.csv", "prompt,n\n" + "".join(f"Poem {n % 10},{n}\n" for n in range(30)))
    task = load_task(compose(["task.reward=mine.py:f", "task.params.train=rows.csv"]).task)
    train, heldout = task.train(), task.heldout()
    assert sorted(each.id for each in (*train, *heldout)) == sorted({each.id for each in (*train, *heldout)})
    assert (len(train), len(heldout), len({each.prompt for each in heldout})) == (27, 3, 1)
    assert {each.prompt for each in (*train, *heldout)} == {f"Poem {n}" for n in range(10)}


def test_a_text_with_a_chat_template_does_not_get_a_second_one() -> None:
    row = {"prompt": "<|im_start|>user\nHi<|im_end|>\n"}
    with pytest.raises(ConfigError, match=r"task\.params\.chat=false"):
        graded(configured("f = lambda response: 1", row=row))
    assert (
        graded(configured("f = lambda response: 1", "task.params.chat=false", row=row)).problem.prompt == row["prompt"]
    )


def test_a_function_grades_the_problems_of_another_task() -> None:
    write("mine.py", "f = lambda response, answer: response == answer")
    config = compose(["task.reward=mine:f"])
    answer = load_task(config.task).heldout()[0].answer
    assert graded(config, [answer, "x"]).scores == (1, 0)


@pytest.mark.parametrize("file", ["my-code/math.py", "my-code/a reward.py", "package/inner.py"])
def test_a_file_may_have_any_name_and_import_its_neighbours(file: str) -> None:
    is_package = file.startswith("package")
    write(f"{Path(file).parent}/{'__init__' if is_package else 'next_to_it'}.py", "HALF = 0.5")
    write(
        file,
        f"import math\nfrom {'.' if is_package else 'next_to_it'} import HALF\nf = lambda response: math.e // 1 * HALF",
    )
    assert graded(configured("", name=f"{file}:f")).scores == (1, 1)


def test_a_file_does_not_get_the_neighbour_of_another_one() -> None:
    for number, version in enumerate(("old", "new")):
        write(f"{version}/helper.py", f"X = {number}")
        write(f"{version}/reward.py", "from helper import X\nf = lambda response: X")
    with pytest.raises(ConfigError, match="helper next to it is hidden by"):
        graded(configured("", name="old/reward.py:f,new/reward.py:f"))


def test_a_prepared_set_gives_its_turns_and_answers() -> None:
    turns = (Turn("user", "Hi"), Turn("assistant", "Hello"))
    Path("set").mkdir()
    write_prepared_dataset(Path("set"), [PreparedProblem("p", "3+4?", "7", "mine", "easy", turns=turns)], {})
    code = "f = lambda prompt, response, answer: len(prompt) * (response == answer)"
    assert graded(configured(code, "task.params.eval.set=set")).scores == (3, 0)


def test_the_id_follows_code_parameters_and_data_but_not_paths() -> None:
    def ids(*settings: str) -> Any:
        trial_hashes.module_source_hash.cache_clear()
        return compute_ids(compose(settings))

    for path in ("mine.py", "there/mine.py", "other/mine.py"):
        write(path, "from helper import X\nf = g = lambda response, x=0: X")
        write(str(Path(path).with_name("helper.py")), f"X = {2 if 'other' in path else 1}")
    first = ids("task.reward=mine.py:f")
    assert first == ids("task.reward=mine:f") == ids("task.reward=there/mine.py:f")
    assert first.base == ids().base
    more = ("task.reward=other/mine.py:f", "task.reward=mine.py:g", "task.reward_params.x=1", "task.correct_from=0.5")
    assert len({first.trial, *(ids("task.reward=mine.py:f", each).trial for each in more)}) == 5
    for name in "ab":
        write(f"{name}.csv", f"question\n{name}")
    assert len({ids("task.reward=mine.py:f", f"task.params.train={name}.csv").trial for name in "ab"}) == 2


def test_a_sweep_file_may_name_only_files_in_its_folder(folder: Path) -> None:
    for path in ("outside.py", "sweep/inside.py"):
        write(path, "raise RuntimeError('imported')")
    check_task_code_allowed(compose(["task.reward=inside.py:f"]).task, [], folder / "sweep")
    for name in ("outside.py", "../outside.py", str(folder / "outside.py"), "outside", "os"):
        task = compose([f"task.reward=[inside.py:f,{name}:f]"]).task
        with pytest.raises(ConfigError, match="--allow-code"):
            check_task_code_allowed(task, [], folder / "sweep")
        check_task_code_allowed(task, [name], folder / "sweep")
    with pytest.raises(ConfigError, match="--allow-code"):
        check_task_code_allowed(compose(["task.reward=outside.py:f"]).task, [])
