"""pyproject.toml declares what minrl imports, and allows the versions that are tested."""

import re
import sys
import tomllib
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from tools import oldest_versions
from tools.sources import ROOT, list_package_files

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
REQUIRED = [*map(Requirement, PROJECT["dependencies"])]
OPTIONAL = [
    Requirement(each) for extra, all_ in PROJECT["optional-dependencies"].items() if extra != "dev" for each in all_
]

OTHER_TRAINERS = ROOT / "sweeps" / "specs"  # their scripts run in the environments of TRL and verl
IMPORT = re.compile(r"^ *(?:from (\w+)[\w.]* import |import (\w+)[\w.]*(?: as \w+)?(?:$|  #))", re.MULTILINE)
PACKAGE_OF = {
    "google": "protobuf",
    "hydra": "hydra-core",
    "pynvml": "nvidia-ml-py",
    "dotenv": "python-dotenv",
    "yaml": "pyyaml",
}


def imported(file: Path) -> set[str]:
    return {"".join(names) for names in IMPORT.findall(file.read_text())} - {*sys.stdlib_module_names, "minrl"}


def test_every_imported_package_is_declared() -> None:
    files = [file for file in list_package_files() if file.parent != OTHER_TRAINERS]
    used = {canonicalize_name(PACKAGE_OF.get(name, name)): file for file in files for name in imported(file)}
    declared = {canonicalize_name(each.name) for each in (*REQUIRED, *OPTIONAL)}
    assert {"torch", "protobuf", "vllm"} <= used.keys()
    assert {name: file for name, file in used.items() if name not in declared} == {}
    assert set(PACKAGE_OF.values()) <= used.keys()
    assert set().union(*map(imported, OTHER_TRAINERS.glob("*.py"))) - declared, "that folder needs no exception"


def pins(text):
    return {canonicalize_name(name): version for name, version in re.findall(r"([\w.-]+)===?([\w.]+)", text)}


MAKEFILE = (ROOT / "Makefile").read_text()
TESTED = pins((ROOT / "constraints.txt").read_text()) | pins(re.search(r"^TORCH_SPEC .*", MAKEFILE, re.MULTILINE)[0])
LOCKED = pins((ROOT / "constraints-gpu.txt").read_text())


def test_every_requirement_has_a_tested_version() -> None:
    assert [str(each) for each in REQUIRED if TESTED[canonicalize_name(each.name)] not in each.specifier] == []


def test_the_lock_for_gpus_has_the_same_main_libraries() -> None:
    for name in ("transformers", "deepspeed", "ray", "mlflow", "hydra-core", "pandas", "plotly", "peft"):
        assert LOCKED[name] == TESTED[name], name
    assert [str(each) for each in REQUIRED if LOCKED[canonicalize_name(each.name)] not in each.specifier] == []


def test_the_lock_for_gpus_admits_no_build_of_torch_for_cpus() -> None:
    assert f"\ntorch==={LOCKED['torch']}\n" in (ROOT / "constraints-gpu.txt").read_text()


USED_INTERNALS = """choreographer deepspeed hydra-core kaleido latex2sympy2-extended math-verify mlflow omegaconf
peft ray reasoning-gym torch transformers verifiers vllm wandb"""


@pytest.mark.parametrize("name", USED_INTERNALS.split())
def test_no_untested_release_is_admitted_of_a_library_whose_internals_are_used(name):
    tested = LOCKED | TESTED
    requirement = next(each for each in (*REQUIRED, *OPTIONAL) if each.name == name)
    assert [limit.version for limit in requirement.specifier if limit.operator in ("<=", "==")] == [tested[name]]


def test_the_oldest_admitted_torch_is_tested_with_vllm():
    [requirement] = [each for each in REQUIRED if each.name == "torch"]
    assert f">={LOCKED['torch']}" in map(str, requirement.specifier)


def test_all_installations_have_one_version_of_mlflow():
    [requirement] = [each for each in REQUIRED if each.name == "mlflow"]
    for file in ("constraints.txt", "constraints-gpu.txt"):
        assert str(requirement.specifier) == f"=={pins((ROOT / file).read_text())['mlflow']}"


def test_the_oldest_versions_are_the_lower_limits_or_the_only_version(capsys):
    oldest_versions.main()
    oldest = pins(capsys.readouterr().out)
    limits = {canonicalize_name(each.name): each.specifier for each in REQUIRED}
    assert {"ray", "pandas", "mlflow-skinny"} <= oldest.keys()
    for name, version in oldest.items():
        assert {f">={version}", f"=={version}"} & set(map(str, limits[name])), name
