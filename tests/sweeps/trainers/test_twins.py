"""Rules that hold in the same way for all trainers."""

import pytest

from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.power.noise import find_similar_runs
from tests.sweeps.changing.shell_study import ShellStudy


@pytest.fixture
def study(tmp_path, monkeypatch):
    return ShellStudy(tmp_path, monkeypatch)


@pytest.mark.parametrize(("text", "planned"), [("submitted", "0 to run"), ("edited", "1 to run")])
def test_a_restored_trial_knows_the_files_that_its_values_name(study, text, planned):
    study.command, study.variants = "bash train.sh {conf} {dir} {seed}", {"a": {"conf": "conf.yaml"}}
    study.submit()
    study.minrl("export", "week", "kept.zip")
    study.submit("--reuse", "kept.zip", "--runs-dir", "other")
    study.write({"conf.yaml": text})
    assert planned in study.submit("--dry-run", "--runs-dir", "other")


@pytest.mark.parametrize(("command", "is_measured"), [(None, False), ("bash other.sh", False), ("bash train.sh", True)])
def test_only_a_sweep_with_the_same_trainer_shows_the_noise(study, command, is_measured):
    study.variants = {"a": {}}
    study.command = "bash train.sh conf.yaml {dir} {seed}"
    study.submit()
    keys = f"command: {command} conf.yaml {{dir}} {{seed}}\nmetrics: jsonl\n" if command else ""
    study.write({"next.yaml": f"name: next\nvariants: {{a: []}}\nseeds: [1]\n{keys}"})
    spec = load_spec(study.folder / "next.yaml")
    assert bool(list(find_similar_runs(spec, study.sweep_dir.parent))) == is_measured
