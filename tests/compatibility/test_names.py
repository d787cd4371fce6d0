"""The names that the manual shows exist. `tests/test_documented.py` runs its examples."""

import inspect
import pkgutil
import re

import pytest

import minrl
from tests.conftest import ROOT

PAGES = [ROOT / "README.md", *(page for page in ROOT.glob("docs/**/*.md") if page.name != "upgrading.md")]
DOTTED_NAME = re.compile(r"(?:[`(=\s]|^)(minrl(?:\.\w+)+)(?=[(`)\s])", re.MULTILINE)
IMPORT = re.compile(r"from (minrl[\w.]*) import (\w+(?:, \w+)*)")
STUDY_MEMBER = re.compile(r"\b[Ss]tudy\.(\w+)\(")
TAGS = re.compile(r"minrl\.(?!\w+\.)[a-z_]+")  # MLflow's tags look like functions


def find_missing_names(text: str) -> list[str]:
    names = {f"{module}.{name}" for module, listed in IMPORT.findall(text) for name in listed.split(", ")}
    names |= {f"minrl.Study.{member}" for member in STUDY_MEMBER.findall(text)}
    names |= {name for name in DOTTED_NAME.findall(text) if f"{name}(" in text or not TAGS.fullmatch(name)}
    return sorted(name for name in names if not _exists(name))


def _exists(name: str) -> bool:
    try:
        pkgutil.resolve_name(name)
    except ImportError, AttributeError:
        return False
    return True


def test_the_names_in_the_manual_exist() -> None:
    missing = {page.name: find_missing_names(page.read_text()) for page in PAGES}
    assert {page: names for page, names in missing.items() if names} == {}


@pytest.mark.parametrize(
    "text", ["from minrl import Problem, Riddle", "`minrl.open_runs()`", "study.plot(1)", "-m minrl.sweeps.start "]
)
def test_a_missing_name_is_found(text: str) -> None:
    assert len(find_missing_names(text)) == 1


@pytest.mark.parametrize("name", minrl.__all__)
def test_each_public_name_is_described_and_in_the_reference(name: str) -> None:
    assert inspect.getdoc(getattr(minrl, name))
    assert re.search(rf"\b{name}\b", (ROOT / "docs" / "reference" / "python_names.md").read_text())
