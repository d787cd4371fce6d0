"""What a file names is not run for that alone: which modules may be, from where, and what is only looked up."""

import importlib
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from minrl.config import TaskConfig
from minrl.config.compose import compose
from minrl.core.errors import ConfigError
from minrl.records.directory import TrialIdentity, TrialRecord
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import expand_to_trials
from minrl.trainer.custom_code.loading import SEARCH_FOLDER_ENV_VAR
from minrl.trainer.custom_code.permission import check_task_code_allowed
from minrl.trainer.custom_code.task_loading import load_task
from minrl.trainer.evaluation.settings import build_evaluation_config

LOUD = """
from pathlib import Path
from minrl.trainer.tasks.arithmetic import ArithmeticTask

Path(__file__).with_suffix(".ran").touch()

class Own(ArithmeticTask): ...
"""

Write = Callable[[str], Path]


@pytest.fixture(autouse=True)
def as_before(monkeypatch: pytest.MonkeyPatch) -> None:
    """What processes inherit is each test's own."""
    monkeypatch.setenv(SEARCH_FOLDER_ENV_VAR, "")
    importlib.invalidate_caches()


@pytest.fixture
def write(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Write:
    """Writes a module that leaves a mark when it runs; the current directory is another one."""
    (tmp_path / "here").mkdir()
    monkeypatch.chdir(tmp_path / "here")

    def module(name: str) -> Path:
        file = tmp_path / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(LOUD)
        return file.with_suffix(".ran")

    return module


def sweep(folder: Path, name: str, *allowed: str, **params: object) -> SweepSpec:
    own = [f"task.name={name}", *(f"task.params.{key}={value}" for key, value in params.items())]
    return SweepSpec(str(folder / "s.yaml"), "s", {"a": tuple(own)}, (0,), allowed_code=allowed)


def refusal(folder: Path, name: str, *allowed: str, **params: object) -> str:
    with pytest.raises(ConfigError) as refused:
        expand_to_trials(sweep(folder, name, *allowed, **params), missing=[])
    assert "\n" not in str(refused.value)
    return str(refused.value)


@pytest.mark.parametrize("name", ["subprocess:Popen", "os:system", "shutil:rmtree", "antigravity:geohash"])
def test_no_installed_module_is_run_because_a_file_names_it(name: str, tmp_path: Path) -> None:
    told = refusal(tmp_path, name, args="[touch,x]")
    assert f"add --allow-code {name.partition(':')[0]}" in told
    assert "antigravity" not in sys.modules


def test_non_task_is_rejected_before_it_is_called(tmp_path: Path) -> None:
    made = tmp_path / "made"
    for name, says in {"subprocess:Popen": "it lacks train, heldout, verify()", "os:system": "must be a class"}.items():
        assert says in refusal(tmp_path, name, "subprocess", "os", args=f"[touch,{made}]")
        with pytest.raises(ConfigError, match=r"is not a task"):
            load_task(TaskConfig(name, {"args": ["touch", str(made)]}))
    assert not made.exists()


def test_a_module_beside_the_file_is_found_from_any_directory(write: Write, tmp_path: Path) -> None:
    ran = write("sweeps/beside.py")
    (trial,) = expand_to_trials(sweep(tmp_path / "sweeps", "beside:Own"))
    assert ran.exists()
    assert trial.config.task.name == "beside:Own"


def test_a_module_elsewhere_is_run_where_the_command_line_allows_it(write: Write, tmp_path: Path) -> None:
    ran = write("here/near.py")
    (tmp_path / "sweeps").mkdir()
    assert "near is not next to the file" in refusal(tmp_path / "sweeps", "near:Own")
    assert not ran.exists()
    assert len(expand_to_trials(sweep(tmp_path / "sweeps", "near:Own", "near"))) == 1
    assert ran.exists()


def test_a_package_that_is_allowed_allows_its_modules_and_no_namesake(write: Write, tmp_path: Path) -> None:
    write("here/lab/tasks.py")
    ran = write("here/laboratory.py")
    assert len(expand_to_trials(sweep(tmp_path, "lab.tasks:Own", "lab"))) == 1
    assert "--allow-code laboratory" in refusal(tmp_path, "laboratory:Own", "lab")
    assert not ran.exists()


def test_module_next_to_the_file_is_not_confused_with_a_namesake(write: Write, tmp_path: Path) -> None:
    beside, here = write("sweeps/twin.py"), write("here/twin.py")
    sys.path.append(str(tmp_path / "here"))
    assert len(expand_to_trials(sweep(tmp_path / "sweeps", "twin:Own"))) == 1
    assert (beside.exists(), here.exists()) == (True, False)
    write("sweeps/this.py")  # Python has one, too, which prints a poem
    assert "hidden by" in refusal(tmp_path / "sweeps", "this:Own")
    assert "this" not in sys.modules


@pytest.mark.parametrize("name", ["':'", "'a/b:C'", "'..x:C'", "'x:'", "'x:C.d'", "'../beside:Own'", "'import:C'"])
def test_invalid_class_name_is_rejected(name: str, write: Write, tmp_path: Path) -> None:
    ran = write("beside.py")
    assert "module:Class" in refusal(tmp_path, name) or "is not next to" in refusal(tmp_path, name)
    assert not ran.exists()


def test_the_command_line_may_name_any_module_but_a_record_may_not(write: Write) -> None:
    ran = write("here/recorded.py")
    task = TaskConfig("recorded:Own", {"train_problems": 4, "heldout_problems": 2, "levels": {}})
    with pytest.raises(ConfigError, match=r"the record alone names module recorded: .*--allow-code recorded$"):
        check_task_code_allowed(task, ())
    assert not ran.exists()
    check_task_code_allowed(task, ["recorded"])
    check_task_code_allowed(TaskConfig("arithmetic"), ())


def test_a_trial_of_a_strangers_task_is_evaluated_where_the_command_line_names_it(write: Write, tmp_path: Path) -> None:
    ran = write("here/recorded.py")
    trial = TrialRecord(tmp_path / "trial")
    trial.create(compose(["task.name=recorded:Own"]), TrialIdentity("s", "a", 0, "0" * 16), {})
    with pytest.raises(ConfigError, match="--allow-code recorded"):
        build_evaluation_config([], trial, [])
    assert not ran.exists()
    assert (
        build_evaluation_config([], trial, [], ["recorded"]).task
        == build_evaluation_config(["task.name=recorded:Own"], trial, []).task
    )


def test_an_environment_that_a_file_names_is_code_like_a_task(write: Write, tmp_path: Path) -> None:
    pytest.importorskip("verifiers")
    ran = write("here/lab/taskset.py")
    write("here/lab/__init__.py")
    task = TaskConfig("verifiers", {"environment": "lab.taskset:Own"})
    with pytest.raises(ConfigError, match=r"--allow-code lab\.taskset"):
        check_task_code_allowed(task, (), tmp_path)
    assert not ran.exists()
    assert not ran.with_name("__init__.ran").exists(), "to look for a module must not import its package"
    check_task_code_allowed(task, ("lab",), tmp_path)


@pytest.mark.parametrize(
    "text", ["raise ValueError('a\\nb')", "import sys; sys.exit(0)", "def", "import nowhere_at_all"]
)
def test_import_failure_gives_a_one_line_error(text: str, tmp_path: Path) -> None:
    (tmp_path / "faulty.py").write_text(text)
    assert "task.name=faulty:Own: " in refusal(tmp_path, "faulty:Own")
