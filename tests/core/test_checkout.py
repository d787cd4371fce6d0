"""Custom code may use the name of any folder of minrl's repository."""

import subprocess
import sys
import tomllib

import pytest

from minrl.core.package import EDITABLE_DIR, PACKAGES, own_module, stored_name
from tests.conftest import ROOT

# Each folder with a module that the repository has, too.
MODULES = (
    "benchmarks.machine",
    "tools.profiling",
    "tests.command",
    "examples.tools",
    "docs.figures",
    "skinny.hatch_build",
    "trainer.loop",
    "analysis.runs",
    "sweeps.file",
    "dashboards.page",
)
PROGRAM = """
import pathlib, sys
from minrl.trainer.custom_code.loading import resolve_module_and_file, import_custom_object
for module in sys.argv[1:]:
    assert import_custom_object("task.reward", f"{module}:OWNER", "function") == "user", module
    assert resolve_module_and_file(f"{module}:OWNER")[1].is_relative_to(pathlib.Path.cwd()), module
"""


@pytest.mark.parametrize("form", ["folder", "package", "module"])
@pytest.mark.parametrize("named_as", ["import", "file", "module"])
def test_the_users_code_comes_first(form, named_as, tmp_path, environment):
    names = []
    for index, dotted in enumerate(MODULES):
        module = dotted.partition(".")[0] if form == "module" else dotted
        if named_as == "module":  # in a setting, `trainer.loop` always means minrl's module
            module = module.replace("trainer.loop", "trainer.grading")
        path = f"{module.replace('.', '/')}.py"
        (tmp_path / path).parent.mkdir(exist_ok=True)
        (tmp_path / path).write_text("OWNER = 'user'")
        if form == "package":
            (tmp_path / path).with_name("__init__.py").touch()
        (tmp_path / f"reward_{index}.py").write_text(f"from {module} import OWNER")
        names.append({"import": f"reward_{index}.py", "file": path, "module": module}[named_as])
    environment["PYTHONPATH"] = str(EDITABLE_DIR)
    subprocess.run([sys.executable, "-P", "-c", PROGRAM, *names], cwd=tmp_path, env=environment, check=True)


def test_no_folder_for_contributors_is_a_regular_package():
    assert {file.parent.name for file in ROOT.glob("*/__init__.py")} == {"minrl", *PACKAGES}
    assert not list(ROOT.glob("*.py"))


def test_an_editable_installation_exposes_only_minrl():
    hatch = tomllib.loads((ROOT / "pyproject.toml").read_text())["tool"]["hatch"]
    skinny = tomllib.loads((ROOT / "skinny" / "pyproject.toml").read_text())["tool"]["hatch"]
    folders = [ROOT / name for name in hatch["build"]["dev-mode-dirs"]]
    folders += [ROOT / "skinny" / name for name in skinny["build"]["targets"]["wheel"]["dev-mode-dirs"]]
    assert [[entry.resolve() for entry in folder.iterdir()] for folder in folders] == [[ROOT.resolve() / "minrl"]] * 2


@pytest.mark.parametrize("name", PACKAGES)
def test_a_script_in_the_checkout_gets_no_second_copy_of_a_package(name):
    done = subprocess.run([sys.executable, "-c", f"import {name}"], cwd=ROOT, capture_output=True, text=True)
    assert f"import it as minrl.{name}" in done.stderr


@pytest.mark.parametrize("module", ["trainer.algorithm.methods.sapo", "trainer.tasks.arithmetic"])
def test_settings_name_built_in_methods_and_tasks_with_or_without_minrl(module):
    assert own_module(module) == own_module(f"minrl.{module}") == f"minrl.{module}"
    assert stored_name(f"minrl.{module}:name") == stored_name(f"{module}:name") == f"{module}:name"


@pytest.mark.parametrize(
    "module", ["trainer", "trainer.answers", "trainer.config", "trainer.tasks", "trainer.tasks.mine"]
)
def test_other_modules_of_a_package_trainer_are_the_users(module):
    assert own_module(module) is None
