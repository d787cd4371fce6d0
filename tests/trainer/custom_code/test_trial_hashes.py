"""A task of one's own counts by what its sources say, and those beside it; see `test_sources` for what that means."""

import sys
from pathlib import Path

import pytest

from minrl.config.compose import compose
from minrl.core.errors import ConfigError, MissingError
from minrl.trainer.custom_code.trial_hashes import task_package_versions, task_source_hash
from minrl.trainer.recording.trial_ids import base_model_hash, compute_trial_id
from tests.in_process import own_modules

TASK = (
    "from minrl.core.rollout import Problem\n\n\nclass Parity:\n    def __init__(self, bits: int = 8) -> None:\n"
    "        self.bits = bits\n\n    def train(self) -> list[Problem]:\n        from helper import problems\n\n"
    "        return problems(self.bits)\n"
)
ALONE = {
    "parity.py": TASK,
    "helper.py": "import sums\n\ndef problems(bits):\n    return [bits]\n",
    "sums.py": "ONE = 1\n",
}
PACKAGE = {
    "lab/__init__.py": "",
    "lab/tasks/__init__.py": "from .parity import Parity as Parity\n",
    "lab/tasks/parity.py": TASK.replace("from helper", "from .helper"),
    "lab/tasks/helper.py": "from .. import words\nfrom ..more import TWO\n\ndef problems(bits):\n    return [TWO]\n",
    "lab/words.py": "WORD = 'a'\n",
    "lab/more.py": "TWO = 2\n",
    "lab/other.py": "THREE = 3\n",
}


def said(folder: Path, files: dict[str, str], name: str, place: Path | None = None) -> list[str]:
    """The hashes of the task `name` where the current directory is `folder`, once `files` are written there.

    Of its sources, of a base trained on it, and of a trial; or what is wrong. `place` is on Python's path, too.
    """
    for file, text in files.items():
        (folder / file).parent.mkdir(parents=True, exist_ok=True)
        (folder / file).write_text(text)
    with own_modules(), pytest.MonkeyPatch.context() as patch:
        patch.setattr(sys, "dont_write_bytecode", True)  # two versions of a module may be of the same second
        patch.chdir(folder)
        for found in filter(None, (place, folder)):
            patch.syspath_prepend(found)
        own = compose(["task=own", f"task.name={name}"])
        try:
            return [str(task_source_hash(name)), base_model_hash(own), compute_trial_id(own)]
        except ConfigError as error:
            return [str(error)]


@pytest.mark.parametrize(
    ("file", "old", "new", "counts"),
    [
        ("parity.py", "= 8", "= 9", True),
        ("helper.py", "[bits]", "[bits, bits]", True),  # imported when the task is asked for problems
        ("sums.py", "1", "2", True),  # imported by what it imports
        ("parity.py", "class Parity:\n", 'class Parity:\n    """Text."""\n\n    # why\n', False),
        ("other.py", "", "ONE = 1\n", False),
    ],
)
def test_a_module_and_what_it_imports_from_beside_it_count(
    file: str, old: str, new: str, counts: bool, tmp_path: Path
) -> None:
    before = said(tmp_path, ALONE, "parity:Parity")
    changed = {file: ALONE.get(file, "").replace(old, new, 1)}
    after = said(tmp_path, changed, "parity:Parity")
    assert [one != other for one, other in zip(before, after, strict=True)] == [counts] * 3


@pytest.mark.parametrize(
    ("file", "counts"),
    [
        *(("lab/tasks/helper.py", True), ("lab/words.py", True), ("lab/more.py", True)),
        *(("lab/other.py", False), ("neighbour.py", False)),
    ],
)
@pytest.mark.parametrize("name", ["lab.tasks.parity:Parity", "lab.tasks:Parity"])
def test_hash_covers_only_imported_modules_of_a_package(name: str, file: str, counts: bool, tmp_path: Path) -> None:
    before = said(tmp_path, PACKAGE, name)
    after = said(tmp_path, {file: PACKAGE.get(file, "") + "\nNEW = 1\n"}, name)
    assert [one != other for one, other in zip(before, after, strict=True)] == [counts] * 3


def test_hash_does_not_depend_on_the_folder(tmp_path: Path) -> None:
    (tmp_path / "one").mkdir()
    (tmp_path / "two").mkdir()
    one = said(tmp_path / "one", ALONE, "parity:Parity")
    assert said(tmp_path / "two", {}, "parity:Parity", place=tmp_path / "one") == one


def test_which_of_two_modules_a_relative_import_means_counts(tmp_path: Path) -> None:
    both = {**PACKAGE, "lab/tasks/words.py": "WORD = 'b'\n"}
    both["lab/all.py"] = "import lab.words\nfrom lab.tasks import words\n"  # both count, whichever is meant
    both["lab/tasks/__init__.py"] += "import lab.all\n"
    before = said(tmp_path, both, "lab.tasks:Parity")
    helper = PACKAGE["lab/tasks/helper.py"].replace("[TWO]", "[TWO, words]")
    here = said(
        tmp_path,
        {"lab/tasks/helper.py": helper.replace("from .. import words", "from . import words")},
        "lab.tasks:Parity",
    )
    above = said(tmp_path, {"lab/tasks/helper.py": helper}, "lab.tasks:Parity")
    assert len({before[0], here[0], above[0]}) == 3


def test_a_docstring_counts_where_it_is_read(tmp_path: Path) -> None:
    prompt = TASK + "\nPROMPT = Parity.__doc__\n"
    texts = [prompt.replace("Parity:\n", f'Parity:\n    """{text}"""\n', 1) for text in ("One.", "Two.")]
    one, two = (said(tmp_path, {"helper.py": "", "parity.py": text}, "parity:Parity") for text in texts)
    assert one[0] != two[0]


def test_syntax_error_gives_a_one_line_error(tmp_path: Path) -> None:
    [answer] = said(tmp_path, {**ALONE, "sums.py": "ONE = = 1\n"}, "parity:Parity")
    assert answer.startswith("task.name=parity:Parity: a source that it imports cannot be read: invalid syntax")
    assert len(answer.splitlines()) == 1


def test_a_task_of_the_trainers_own_has_the_trainers_hash() -> None:
    assert task_source_hash("arithmetic") is None
    assert task_source_hash("trainer.tasks.math:MathTask") is None
    assert task_source_hash("builtins:dict") is None


def test_a_task_counts_by_the_versions_of_the_packages_that_it_names(monkeypatch: pytest.MonkeyPatch) -> None:
    versions = {"reasoning-gym": "0.1.25"}
    monkeypatch.setattr("minrl.trainer.custom_code.trial_hashes.version", lambda package: versions[package])
    found = []
    for versions["reasoning-gym"] in ("0.1.25", "0.1.26"):
        task_package_versions.cache_clear()
        found.append(
            (compute_trial_id(compose(["task=reasoning_gym"])), base_model_hash(compose(["task=reasoning_gym"])))
        )
        assert task_package_versions("arithmetic") == {}
    task_package_versions.cache_clear()
    assert len({*found[0], *found[1]}) == 4


def test_a_package_that_is_not_installed_is_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(
        "minrl.trainer.tasks.environments.reasoning_gym.ReasoningGymTask.PACKAGES", ("no-such-package",)
    )
    task_package_versions.cache_clear()
    with pytest.raises(MissingError, match=r"task reasoning_gym needs no-such-package, .*: .*install no-such-package"):
        task_package_versions("reasoning_gym")
    task_package_versions.cache_clear()


def test_hash_of_an_installed_module_ignores_other_packages() -> None:
    """`typing` imports a dozen modules of the standard library that lie beside it."""
    from minrl.trainer.custom_code import trial_hashes

    reached = trial_hashes.collect_source_files("typing", Path(sys.modules["typing"].__file__ or ""))
    assert list(reached) == ["typing"]
    package = trial_hashes.collect_source_files("json.decoder", Path(sys.modules["json.decoder"].__file__ or ""))
    assert sorted(package) == ["json", "json.decoder", "json.encoder", "json.scanner"]
