"""The public API's docstrings are complete, and their examples run."""

import ast
import doctest
import inspect
import json
import pkgutil
import re
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import fields, is_dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import pytest

import minrl
from minrl.api import explaining, preparing, stepping, training
from minrl.api.settings import as_overrides
from tests.extras.rehearsal.test_rehearsal import in_this_process  # noqa: F401  # a fixture
from tests.in_process import _restored
from tests.trainer.conftest import TINY

PAGE = (Path(__file__).parents[2] / "docs" / "reference" / "python_names.md").read_text()
ALIASES = {
    f"{owner}.{member}"
    for owner, members in re.findall(r"minrl\.(\w+)\n +:exclude-members: (.*)", PAGE)
    for member in members.split(", ")
}
NOT_RUN = {"sweep", "tune", "audit"}  # they need Ray or another trainer


def list_public_objects() -> Iterator[tuple[str, Any]]:
    for name in minrl.__all__:
        owner = getattr(minrl, name)
        yield name, owner
        for member in vars(owner):
            value = None if member.startswith("_") else getattr(owner, member)
            if callable(value) or isinstance(value, property | cached_property):
                yield f"{name}.{member}", value


PUBLIC = dict(list_public_objects())
EXAMPLES = {name: doctest.DocTestParser().get_examples(value.__doc__ or "") for name, value in PUBLIC.items()}


def list_section_entries(docstring: str, heading: str) -> list[str]:
    section = docstring.partition(f"\n{heading}:\n")[2].partition("\n\n")[0]
    return re.findall(r"^    \**(\w+)", section, re.MULTILINE)


def test_the_reference_lists_every_public_name_once() -> None:
    assert sorted(re.findall(r":: minrl\.(\w+)", PAGE)) == sorted(minrl.__all__)
    assert PUBLIC.keys() >= ALIASES


@pytest.mark.parametrize("name", sorted(PUBLIC.keys() - ALIASES))
def test_a_docstring_describes_all_arguments_results_and_fields(name: str) -> None:
    value = PUBLIC[name]
    docstring = inspect.cleandoc(value.__doc__ or "")
    assert docstring, "autodoc omits a member without a docstring"
    if is_dataclass(value):
        public_fields = {field.name for field in fields(value) if not field.name.startswith("_")}
        assert set(list_section_entries(docstring, "Attributes")) == public_fields
    elif inspect.isfunction(value) or inspect.ismethod(value):
        signature = inspect.signature(value)
        parameters = [parameter for parameter in signature.parameters if parameter not in ("self", "study")]
        assert list_section_entries(docstring, "Args") == parameters
        assert ("\nReturns:\n" in docstring) == (signature.return_annotation not in (None, "None"))
        if name in minrl.__all__:
            assert EXAMPLES[name]


def test_skipped_examples_fit_the_signatures() -> None:
    for name, examples in EXAMPLES.items():
        for example in examples:
            assert example.options.get(doctest.SKIP, False) == (name in NOT_RUN), name
            if name in NOT_RUN:
                [call] = [node for node in ast.walk(ast.parse(example.source)) if isinstance(node, ast.Call)]
                function = pkgutil.resolve_name(ast.unparse(call.func))
                inspect.signature(function).bind(*call.args, **{word.arg: word.value for word in call.keywords})


class ProgressIgnoringChecker(doctest.OutputChecker):
    """Lets a statement without expected output print its progress."""

    def check_output(self, want: str, got: str, optionflags: int) -> bool:
        return not want or super().check_output(want, got, optionflags)


def call_in_this_process(function: str, *arguments: Any, path: object = (), **options: Any) -> Any:
    return pkgutil.resolve_name(function)(*arguments, **options)


def with_tiny_model(settings: Any) -> list[str]:
    return as_overrides([TINY, *settings]) if settings else []


def write_gsm8k_files() -> None:
    """Writes the files that the example of `prepare_data` names."""
    Path("math.yaml").write_text("name: math\nvariants: {grpo: [task=gsm8k]}\nseeds: [0]\n")
    Path("copies").mkdir()
    for split, question in (("train", "What is 2 + 3?"), ("test", "Ann has 9 pears and eats 4. How many remain?")):
        Path(f"copies/gsm8k_{split}.jsonl").write_text(json.dumps({"question": question, "answer": "#### 5"}) + "\n")


@pytest.fixture(scope="module")
def study() -> minrl.Study:
    return minrl.open_study("word_problems.zip")


@pytest.fixture(scope="module")
def shared_runs_dir(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Keeps the toy model and the trial, so that each is trained once."""
    return tmp_path_factory.mktemp("runs")


@pytest.fixture
def example_environment(shared_runs_dir: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Examples run in an empty folder and in this process, with a smaller toy model."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MINRL_RUNS_DIR", str(shared_runs_dir))
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)
    for module in (explaining, preparing, training):
        monkeypatch.setattr(module, "call_in_child", call_in_this_process)
    for module in (stepping, training):
        monkeypatch.setattr(module, "as_overrides", with_tiny_model)
    with _restored():
        yield


@pytest.mark.long
@pytest.mark.usefixtures("example_environment", "in_this_process")
@pytest.mark.parametrize("name", [name for name in PUBLIC if EXAMPLES[name] and name not in NOT_RUN])
def test_an_example_gives_the_output_that_it_shows(name: str, study: minrl.Study) -> None:
    if name == "prepare_data":
        write_gsm8k_files()
    flags = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
    runner = doctest.DocTestRunner(ProgressIgnoringChecker(), verbose=False, optionflags=flags)
    variables = {"minrl": minrl, "study": study}
    report: list[str] = []
    with ExitStack() as stack:
        if name.startswith(("Step", "OpenStep", "Response")):
            variables["step"] = stack.enter_context(minrl.open_step("algorithm=grpo"))
        result = runner.run(doctest.DocTest(EXAMPLES[name], variables, name, None, None, None), out=report.append)
    assert not result.failed, "".join(report)
