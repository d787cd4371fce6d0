"""What stays light, and that pages name files which exist. pyproject.toml has the rules for imports."""

import ast
import json
import pkgutil
import re
import subprocess
import sys
from collections.abc import Set
from functools import cache
from pathlib import Path

import pytest

from tests.conftest import CORE_PATHS, RELEASE_RULES, is_listed_for_release
from tools.sources import ROOT, list_package_files, list_python_files

HEAVY = ("torch", "ray", "vllm", "transformers", "deepspeed", "mlflow", "pandas", "plotly", "numpy", "hydra")


def module_of(path: Path) -> str:
    name = ".".join(path.relative_to(ROOT).with_suffix("").parts).removesuffix(".__init__")
    return f"minrl.{name.removeprefix('minrl.')}"


# --- weight -----------------------------------------------------------------------------------------------------------


# Imports each of its arguments in a fork of an interpreter that has imported nothing of this project: modules do not
# hide from each other what they load, and Python and the command line's packages start once.
IMPORTS = """
import json, os, sys, typer, rich.console, yaml

for modules in sys.argv[1:]:
    reads, writes = os.pipe()
    if os.fork() == 0:
        for module in modules.split():
            __import__(module)
        os.write(writes, json.dumps(sorted({".".join(name.split(".")[:2]) for name in sys.modules})).encode())
        os._exit(0)
    os.close(writes)
    with os.fdopen(reads) as found:
        print(modules, found.read(), sep=":")
    assert os.wait()[1] == 0, modules
"""


def loaded_by(*modules: str) -> dict[str, set[str]]:
    """The modules, down to the second level, that each import loads; one may name several modules."""
    command = [sys.executable, "-c", IMPORTS, *modules]
    result = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr
    found = dict(line.split(":", 1) for line in result.stdout.splitlines())
    return {name: set(json.loads(packages)) for name, packages in found.items()}


def heavy_ones(*modules: str, allowed: Set[str] = frozenset()) -> dict[str, set[str]]:
    """Of `modules`, those that load a heavy package which is not `allowed`, and which."""
    found = {name: packages & {*HEAVY} - allowed for name, packages in loaded_by(*modules).items()}
    return {name: packages for name, packages in found.items() if packages}


@pytest.mark.long
def test_configuration_names_and_pure_parts_import_without_torch() -> None:
    configuration = (
        "minrl.config",
        *(f"minrl.config.{name}" for name in ("validate", "compose", "machine")),
    )
    records = ("minrl.trainer.recording.trial_ids", "minrl.records.directory", "minrl.trainer.trial.preflight")
    pure = (
        "minrl.core.keys",
        "minrl.core.rollout",
        "minrl.trainer.trial.forecast.estimate",
        "minrl.trainer.tasks.arithmetic",
    )
    others = ("minrl.trainer.algorithm.advantage", "minrl.sweeps.file.spec")  # a sweep's grid also needs no Ray
    assert heavy_ones(*configuration, *records, *pure, *others, allowed={"hydra"}) == {}


# In addition to all of minrl/core.
LIGHT = (
    "analysis/measures/x_axis.py",
    "minrl/cli/data.py",
    "minrl/cli/model.py",
    "sweeps/trainers/custom/file_keys.py",
    "sweeps/file/spec.py",
    "sweeps/planning/estimate/needs.py",
    "sweeps/planning/trials.py",
    "trainer/algorithm/advantage.py",
    "trainer/algorithm/custom_functions.py",
    "trainer/algorithm/mini_batches.py",
    "trainer/algorithm/preference_pairs.py",
    "minrl/config/accelerators.py",
    "minrl/config/compose.py",
    "sweeps/trainers/custom/placeholders.py",
    "minrl/config/machine.py",
    "minrl/config/preset_files.py",
    "minrl/config/pretrained.py",
    "minrl/config/sampling.py",
    "minrl/config/schema.py",
    "sweeps/trainers/custom/shell.py",
    "sweeps/trainers/custom/shell_code.py",
    "minrl/config/unused_settings.py",
    "minrl/config/validate.py",
    "trainer/custom_code/approved_hashes.py",
    "trainer/custom_code/source_hashes.py",
    "trainer/custom_code/task_loading.py",
    "trainer/custom_code/trial_hashes.py",
    "trainer/data/heldout_sample.py",
    "trainer/data/overlap.py",
    "trainer/data/prepared.py",
    "trainer/evaluation/majority_vote.py",
    "trainer/evaluation/settings.py",
    "trainer/evaluation/size.py",
    "trainer/models/config_files.py",
    "trainer/models/packing.py",
    "trainer/models/prefix_tree.py",
    "trainer/models/prompt_lengths.py",
    "trainer/models/prompt_sharing.py",
    "trainer/models/prompts.py",
    "trainer/recording/content_hashes.py",
    "trainer/recording/environment.py",
    "trainer/recording/input_hashes.py",
    "trainer/recording/recipes.py",
    "minrl/records/result_versions.py",
    "minrl/records/stop_request.py",
    "trainer/recording/trial_ids.py",
    "trainer/trial/forecast/compute_time.py",
    "trainer/trial/forecast/estimate.py",
    "trainer/trial/forecast/fitting.py",
    "trainer/trial/forecast/memory.py",
    "trainer/trial/forecast/placement.py",
    "trainer/trial/forecast/shapes.py",
)


def test_light_modules_import_without_torch_ray_and_mlflow() -> None:
    """Python cannot import a name that is None in `sys.modules`, and its traceback shows who has tried."""
    paths = [ROOT / path for path in LIGHT]
    modules = ["benchmarks.machine", *map(module_of, [*paths, *list_python_files("minrl/core")])]
    script = f"import sys; sys.modules.update(torch=None, ray=None, mlflow=None); import {', '.join(modules)}"
    result = subprocess.run([sys.executable, "-c", script], cwd=ROOT, capture_output=True, text=True)
    assert result.returncode == 0, result.stderr


@pytest.mark.long
def test_a_command_line_imports_nothing_heavy_before_its_command_runs() -> None:
    commands = [module for path in list_package_files() if "cli" in (module := module_of(path)).split(".")]
    assert len(commands) > 10
    assert heavy_ones("minrl.analysis", *commands) == {}


@pytest.mark.long
def test_the_front_door_imports_no_package_before_a_command_is_chosen() -> None:
    for loaded in loaded_by("minrl", "minrl.cli.main").values():
        assert {name for name in loaded if name in HEAVY or name.startswith("minrl.")} <= {"minrl.cli"}


@pytest.mark.long
def test_the_driver_of_a_sweep_and_analysis_need_no_torch() -> None:
    driver = "minrl.sweeps.run minrl.sweeps.ray_tune.runner minrl.sweeps.ray_tune.tuner minrl.sweeps.ray_tune.trial"
    assert heavy_ones(driver, allowed={"ray", "pandas", "numpy", "hydra"}) == {}
    study = "minrl.api.study minrl.cli.figures minrl.cli.claims minrl.analysis.publication.tables"
    assert heavy_ones(study, allowed={"pandas", "plotly", "numpy"}) == {}
    everything = " ".join(map(module_of, list_python_files("analysis")))
    assert heavy_ones(everything, allowed={"pandas", "plotly", "numpy", "mlflow", "hydra"}) == {}


# --- names ------------------------------------------------------------------------------------------------------------


UNTRACKED = ("build", "data", "dist", "runs")
PAGES = (
    "ARCHITECTURE.md",
    "CONTRIBUTING.md",
    "README.md",
    *(str(p.relative_to(ROOT)) for p in ROOT.glob("docs/**/*.md")),
)


@cache
def project_files() -> list[Path]:
    """Python, YAML and TOML files, without a search in environments and runs."""
    folders = [folder for folder in ROOT.iterdir() if folder.name not in UNTRACKED and not folder.name.startswith(".")]
    found = [*ROOT.iterdir(), *(path for folder in folders for path in folder.rglob("*.*"))]
    return [path for path in found if path.suffix in (".py", ".yaml", ".toml")]


@pytest.mark.parametrize("page", PAGES)
def test_what_a_page_links_to_is_there(page: str) -> None:
    linked = re.findall(r"\]\(([\w./-]+)\)", (ROOT / page).read_text())
    assert [name for name in linked if not ((ROOT / page).parent / name).exists()] == []


FILES_OF_A_USER = {
    "parity.py",
    "graded.py",
    "several.py",
    "judged.py",
    "my_ablation.yaml",
    "clip_from_python.yaml",
}


def test_a_file_that_a_page_names_is_there_with_what_it_names_in_it() -> None:
    """Like ``loop.py: learning_rate``, from any folder on; NAME and PACKAGE stand for the reader's own."""
    paths, missing = {path.as_posix(): path for path in project_files()}, {}
    for page in PAGES:
        for name, _, symbol in re.findall(r"`([\w./-]+\.(py|yaml|toml))(?:: (\w+))?`", (ROOT / page).read_text()):
            found = [path for text, path in paths.items() if text.endswith(f"/{name}")]
            if not re.search("NAME|PACKAGE", name) and not any(symbol in path.read_text() for path in found):
                missing[f"{name} {symbol}".strip()] = page
    assert missing.keys() == FILES_OF_A_USER, missing


def test_the_checks_of_sources_see_every_package() -> None:
    packages = {module_of(file).split(".")[1] for file in list_package_files() if file.parent != ROOT / "minrl"}
    assert packages == {module.name for module in pkgutil.iter_modules([ROOT / "minrl"]) if module.ispkg}


@pytest.mark.long
def test_git_and_the_linters_see_every_source() -> None:
    """They pass over what .gitignore names: a pattern for a user's folder must not match a package of the same name."""
    named = [str(path) for path in (*list_package_files(), *list_python_files("tests", "benchmarks", "tools"))]
    command = ["git", "-C", str(ROOT), "check-ignore", "--no-index", "--stdin"]
    done = subprocess.run(command, input="\n".join(named), capture_output=True, text=True)
    if done.returncode == 128:
        pytest.skip("not a git checkout")
    assert done.stdout.splitlines() == []


def test_nothing_is_left_to_do_in_the_sources() -> None:
    mark = re.compile(r"\b(TODO|FIXME|XXX)\b")
    assert [str(path) for path in list_package_files() if mark.search(path.read_text())] == []


def test_no_mark_of_a_file_is_inside_a_string() -> None:
    """conftest.py reads these marks from the text. With such a mark, no layer of tests would run the file."""
    for path in list_python_files("tests"):
        text = path.read_text()
        if re.search("^pytestmark = ", text, re.MULTILINE):
            assignments = [ast.unparse(node) for node in ast.parse(text).body if isinstance(node, ast.Assign)]
            assert any(each.startswith("pytestmark = ") for each in assignments), path


def test_the_listed_core_tests_exist() -> None:
    """`make test` would silently lose a renamed file."""
    assert CORE_PATHS
    assert [path for path in CORE_PATHS if not path.exists()] == []


def test_the_tests_in_the_rules_of_ci_exist() -> None:
    for rule in RELEASE_RULES:
        path, _, test = rule.removeprefix("!").partition("::")
        assert (ROOT / "tests" / path).exists(), rule
        assert not test or f"def {test.partition('[')[0]}(" in (ROOT / "tests" / path).read_text(), rule
        assert is_listed_for_release(rule.removeprefix("!")) is not rule.startswith("!"), rule


SCENARIOS = {
    "Ray": "sweeps/test_interrupt.py::test_a_sweep_that_was_stopped_and_killed_ends_like_an_undisturbed_one",
    "workers": "sweeps/running/workers/test_worker.py::test_two_workers_of_which_one_is_killed",
    "Slurm": "sweeps/slurm/test_slurm.py::test_one_command_runs_a_sweep_to_its_end",
    "DeepSpeed": "trainer/engines/test_deepspeed.py::test_a_rank_that_dies_ends_the_run_with_its_name",
    "vLLM": "trainer/test_vllm_run.py::test_an_interrupted_trial_resumes_to_the_same_numbers",
    "MLflow": "records/tracking/test_mirror.py::test_a_server_that_goes_away_and_comes_back",
    "browser": "dashboards/test_page.py::test_an_exported_page_shows_everything_without_a_network",
}


@pytest.mark.parametrize("boundary", SCENARIOS)
def test_ci_has_a_real_scenario_for_each_boundary(boundary: str) -> None:
    path, _, beginning = SCENARIOS[boundary].partition("::")
    body = ast.parse((ROOT / "tests" / path).read_text()).body
    [test] = [node for node in body if isinstance(node, ast.FunctionDef) and node.name.startswith(beginning)]
    assert "pytest.mark.release" not in map(ast.unparse, test.decorator_list)
    assert not is_listed_for_release(f"{path}::{test.name}")
