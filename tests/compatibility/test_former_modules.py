"""Imports of earlier releases give today's objects, and a user's own modules with the same names keep working."""

from __future__ import annotations

import importlib.util
import json
import pickle
import subprocess
import sys
from pathlib import Path

import pytest

from minrl.core import moved
from minrl.core.moved import own_module, stored_name
from minrl.trainer.config.compose import compose
from minrl.trainer.records.trial_ids import compute_trial_id

pytestmark = pytest.mark.long  # each needs a new interpreter

EARLIER = Path(__file__).with_name("modules.json")  # all modules up to 0.6, by the names that they had there
REMOVED = {  # internal modules that were removed before 0.4.0, and that no single module replaces
    *("analysis.cli.tables", "analysis.imports.charts", "analysis.imports.lines", "minrl.analysis.compare.grid"),
    *("sweeps.running.idle_agent", "sweeps.running.preloaded"),
    *("trainer.pretrained", "trainer.pretrained.convert", "trainer.pretrained.fetch", "trainer.pretrained.package"),
    *("minrl.trainer.step.dynamic_sampling", "minrl.trainer.step.greedy"),
}
LOSS = "def loss(x):\n    return -x.advantages * x.logprobs\n"


def python(folder: Path, environment: dict[str, str], files: dict[str, str], *arguments: str) -> str:
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    done = subprocess.run([sys.executable, *arguments], cwd=folder, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def test_former_names_give_the_same_objects(tmp_path, environment) -> None:
    script = f"""
import importlib, json, sys
from analysis import open_study
import trainer
assert trainer.errors.ConfigError is sys.modules["minrl"].ConfigError  # without importing it by that name
from trainer import keys
from sweeps.progress import ledger
from sweeps.progress.ledger import Standing, fold
from trainer.rollout import Problem
import analysis.notebook
assert analysis.notebook.open_study is open_study and not hasattr(analysis, "open_studies")
import analysis, minrl, minrl.analysis, minrl.core.keys
assert open_study is minrl.open_study and Problem is minrl.Problem and analysis is minrl.analysis
assert keys is minrl.core.keys and Standing is ledger.TrialState and fold is ledger.read_rows
for name in json.load(open({str(EARLIER)!r})):
    if name in {REMOVED!r}:
        continue
    if ".specs.trl_" in name or "vllm_adapters" in name:  # these need TRL or vLLM
        assert importlib.util.find_spec(name), name
        continue
    module = importlib.import_module(name)
    assert module.__name__.startswith("minrl.") and module is sys.modules[module.__spec__.name], name
"""
    python(tmp_path, environment, {"script.py": script}, "script.py")


@pytest.mark.parametrize(
    "script",
    [
        "from minrl.api.reading import RunsRequest",
        "from minrl.api import reading",
        "from minrl.trainer.tasks import load_task, order; from minrl.trainer.record import identity",
        "from minrl.sweeps.reuse import archived_trials, archives, recorded, sharing",
        "from minrl.sweeps.studies import reevaluation, tuning",
        "import minrl.sweeps.studies.tuning.grid; minrl.sweeps.studies.tuning.grid.__name__",
    ],
)
def test_a_former_name_can_be_the_first_import(tmp_path, environment, script) -> None:
    python(tmp_path, environment, {}, "-c", script)


@pytest.mark.parametrize("theirs", ["trainer.py", "trainer/__init__.py", "trainer/config.py"])
def test_a_script_named_analysis_next_to_a_trainer(tmp_path, environment, theirs) -> None:
    module = theirs.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    script = f"import minrl\nfrom {module} import MINE\nprint(MINE, minrl.open_study('shipped').runs.empty)"
    assert python(tmp_path, environment, {theirs: "MINE = 7", "analysis.py": script}, "analysis.py") == "7 False"


def test_a_folder_of_results_does_not_hide_the_former_package(tmp_path, environment) -> None:
    files = {"analysis/plot.py": "MINE = 7", "trainer/log.txt": ""}
    script = "from analysis import open_study, plot; import trainer.errors; print(plot.MINE, open_study.__name__)"
    assert python(tmp_path, environment, files, "-c", script) == "7 open_study"


def test_their_trainer_runs_only_if_it_is_used(tmp_path, environment) -> None:
    """For a command, the current folder comes last on the path."""
    script = "import os, sys; sys.path.append(os.getcwd()); from trainer.rollout import Problem; print('first')\n"
    script += "import trainer; print(trainer.MINE)"
    shown = python(tmp_path, environment, {"trainer.py": "print('runs'); MINE = 7"}, "-P", "-c", script)
    assert shown.split() == ["first", "runs", "7"]


@pytest.mark.parametrize("module", ["trainer", "trainer.losses", "trainer.rewards"])
def test_a_custom_loss_in_their_trainer_is_found_and_hashed(tmp_path, environment, module) -> None:
    script = f"""
from minrl.trainer.config.compose import compose
from minrl.trainer.custom_code import load_custom
from minrl.trainer.record.identity import trial_id
print(load_custom("algorithm.loss", "{module}:loss", "function").__module__)
print(trial_id(compose(["algorithm.loss={module}:loss"])))
"""
    file = f"{module.replace('.', '/')}.py"
    first, second = (python(tmp_path, environment, {file: text}, "-P", "-c", script) for text in (LOSS, LOSS + "x = 1"))
    assert first.split()[0] == module
    assert first != second


def test_every_former_name_in_the_table_gives_an_object() -> None:
    table = json.loads(Path(moved.__file__).with_suffix(".json").read_text())
    for former in table["modules"]:
        assert importlib.util.find_spec(moved.current_name(former)), former
    for name, aliases in table["names"].items():
        if "vllm_adapters" in name or ".verifiers_" in name:  # these need their packages, or a process of their own
            continue
        module = importlib.import_module(f"minrl.{name}")
        assert [alias for alias in aliases if not hasattr(module, alias)] == [], name


def test_the_extras_keep_their_paths_in_sweeps() -> None:
    folder = Path(moved.__file__).parents[1] / "extras"
    paths = (file.relative_to(folder).with_suffix("").parts for file in folder.glob("*/*.py"))
    names = [".".join(parts).removesuffix(".__init__") for parts in paths]
    assert "audit.result" in names
    for name, current in {"reevaluation": "sweeps.reevaluation", **{name: f"extras.{name}" for name in names}}.items():
        assert importlib.import_module(f"minrl.sweeps.studies.{name}") is importlib.import_module(f"minrl.{current}")
    assert pickle.loads(b"cminrl.sweeps.studies.audit.result\nAudit\n.") is sys.modules["minrl"].Audit


def test_settings_name_built_in_code_by_either_name() -> None:
    for setting in (
        "algorithm.loss={}trainer.algorithm.methods.sapo:loss",
        "task.name={}trainer.tasks.arithmetic:ArithmeticTask",
    ):
        assert compute_trial_id(compose([setting.format("")])) == compute_trial_id(compose([setting.format("minrl.")]))
    assert stored_name("minrl.trainer.tasks.math:MathTask") == "trainer.tasks.math:MathTask"
    assert own_module("trainer.tasks.math") == "minrl.trainer.tasks.math"
    assert own_module("trainer.tasks.theirs") is None


def test_a_copied_job_script_finds_its_module(tmp_path, environment) -> None:
    assert python(tmp_path, environment, {}, "-P", "-m", "minrl.sweeps.clusters.shielded", "echo", "runs") == "runs"
