"""A result counts only while the files that its code has read are the same. Failed evaluations are named as such."""

import json
import shutil
import sys
import zipfile
from collections import OrderedDict

import pytest

from minrl.records.directory import MetricLine
from minrl.records.reevaluation import choose_result_folder, write_final_metrics
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.running.start_log import read_start_log
from minrl.sweeps.storage.shared_folder import SharedFolder
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.evaluation.result_files import describe_loaded_files
from tests.sweeps.changing.cheap_trainer import Study
from tests.sweeps.changing.project import Project
from tests.sweeps.changing.shell_study import ShellStudy

RESULT = "final/all/average_at_1"
GRADER = """import os
AT_IMPORT = float(open("top.txt").read())

def grade(response):
    cached = open("cache.txt").read() if os.path.exists("cache.txt") else ""
    if not cached:
        with open("cache.txt", "w") as file:
            file.write("first")
    return AT_IMPORT + float(open("key" + ".txt").read())
"""
TRAIN = """import json, sys
rows = (json.dumps({"step": step, "accuracy": 0.1}) + "\\n" for step in (1, 2))
open(sys.argv[1] + "/m.jsonl", "w").writelines(rows)
"""
EVALUATE = """import json, sys
from helper import OFFSET
open("calls.log", "a").write("x")
json.dump({"accuracy": float(sys.argv[2]) + OFFSET}, open(sys.argv[1] + "/scores.json", "w"))
"""
SWEEP = """name: week
command: {python} -S train.py {{dir}} {{v}} {{seed}}
evaluate: {python} -SB evaluate.py {{results}} {{add}}
overrides: {{add: {add}}}
variants: {{a: {{v: 1}}, b: {{v: 2}}}}
seeds: [0]
metrics: jsonl
"""


@pytest.fixture
def study(tmp_path, monkeypatch):
    (tmp_path / "project").mkdir()
    study = Study(tmp_path / "project", monkeypatch)
    study.environment["XDG_CACHE_HOME"] = str(tmp_path / "cache")
    return study


def test_an_edit_of_a_file_that_a_grader_reads_repeats_the_evaluation(study, monkeypatch):
    grades = []

    def evaluate_trial(record, planned, _):
        sys.modules.pop("keyed", None)
        monkeypatch.setattr("minrl.trainer.custom_code.file_reads._written", OrderedDict())
        grades.append(import_custom_object("task.reward", "keyed:grade", "function")(""))
        files = describe_loaded_files(planned.value.apply_to(record.config()), record.path)
        folder = choose_result_folder(record, planned.name, planned.key)
        line = MetricLine(2, len(grades), {RESULT: grades[-1]})
        write_final_metrics(folder, line, planned.describe_request() | files.to_request())

    def train_in_new_process(*arguments, train=study._train, **options):
        sys.modules.pop("keyed", None)
        yield from train(*arguments, **options)

    def submit(**contents):
        for name, content in contents.items():
            (study.folder / f"{name}.txt").write_text(str(content))
        study.save()
        with open(study.folder / "week.yaml", "a") as file:
            file.write("evaluations: {x: ['task.reward=keyed:grade']}\n")
        study.minrl("sweep", "week.yaml", "--offline")
        return [row.metrics[f"evaluations/x/{RESULT}"] for row in study.rows()], len(grades)

    monkeypatch.setattr("minrl.trainer.trial.named_evaluations.evaluate_trial", evaluate_trial)
    study._train = train_in_new_process
    study.forget_modules = lambda: [sys.modules.pop(name, None) for name in ("ideas", "keyed")]
    study.evaluate = lambda record, size: (record.path / "policy").mkdir()
    study.seeds, study.settings["evaluation.final_k"] = [0], 4
    (study.folder / "keyed.py").write_text(GRADER)
    (study.folder / "cache.txt").touch()
    assert submit(top=0, key=0.25) == ([0.25] * 2, 2)
    study.seeds = [0, 1]
    assert submit(key=0.5) == ([0.5] * 4, 6)
    assert submit(top=0.125) == ([0.625] * 4, 10)
    assert submit(top=0) == ([0.5] * 4, 10)
    assert submit(key=0.25) == ([0.25] * 4, 12)  # only the later seed lacks it


def test_a_custom_trainer_repeats_only_the_evaluation(study, monkeypatch):
    def submit(add, offset, codes=(0,)):
        (study.folder / "helper.py").write_text(f"OFFSET = {offset}\n")
        (study.folder / "week.yaml").write_text(SWEEP.format(python=sys.executable, add=add))
        assert "another version" not in study.minrl("sweep", "week.yaml", "--offline", "--allow-command", codes=codes)
        return [row.metrics.get(RESULT) for row in study.rows()], len((study.folder / "calls.log").read_text())

    monkeypatch.setattr("minrl.sweeps.trainers.custom.run.POLL_S", 0.02)
    monkeypatch.setattr(
        "minrl.sweeps.running.job.redirect_output_to_log",
        lambda path: path.parent.mkdir(parents=True, exist_ok=True) or path.touch(),
    )
    (study.folder / "train.py").write_text(TRAIN + 'open(sys.argv[1] + "/model.pt", "w")\n')
    (study.folder / "evaluate.py").write_text(EVALUATE)
    assert submit("0.5", 0) == ([0.5] * 2, 2)
    assert submit("0.5", 0.25) == ([0.75] * 2, 4)
    assert "other origin" not in study.minrl("compare", "week")
    assert submit("0.50", 0) == ([0.5] * 2, 4)
    assert "to evaluate" not in study.minrl("sweep", "week", "--offline", "--allow-command")

    assert submit("bad", 0, codes=(1,)) == ([None] * 2, 6)
    printed = study.minrl("compare", "week", codes=(0, 2))
    assert "2 evaluation failed" in printed
    assert "interrupted" not in printed
    assert "not finished" not in printed
    assert not read_start_log(SharedFolder(study.sweep_dir)).list_failures()


def test_a_planned_evaluation_without_results_is_named(study, monkeypatch):
    monkeypatch.setattr("minrl.trainer.trial.named_evaluations.evaluate_trial", lambda *_: 1 / 0)
    study.evaluate = lambda record, size: (record.path / "policy").mkdir()
    study.seeds = [0]
    study.save()
    with open(study.folder / "week.yaml", "a") as file:
        file.write("evaluations: {warm: [evaluation.temperature=0.5]}\n")
    study.minrl("sweep", "week.yaml", "--offline", codes=(1,))
    assert "the evaluation 'warm' has failed" in study.minrl("compare", "week", "--metric", "warm", codes=(2,))
    assert "neither an endpoint" in study.minrl("compare", "week", "--metric", "cold", codes=(2,))


@pytest.fixture
def graded(tmp_path, monkeypatch):
    """Two equal variants, whose `evaluate` gets its bonus from a file and from a variable."""
    study = ShellStudy(tmp_path / "project", monkeypatch)
    study.seeds, study.keys = [0, 1], {"evaluate": "bash eval.sh {results}", "priority": ["low"]}
    script = """. ./grader.sh; echo "{\\"accuracy\\": 0.$((40 + BONUS + ${EXTRA:-0}))}" > "$1/scores.json" """
    study.write({"eval.sh": script, "grader.sh": "BONUS=0"})
    return study


def find_failure(study, *sources):
    printed = study.minrl("compare", *sources, "--against", "low", "--json", "--no-png")
    return Project.find_origin_failure(json.loads(printed)["comparisons"][0])


@pytest.mark.parametrize("name", ["grader.sh", "$EXTRA"])
def test_results_of_two_graders_get_no_verdict_until_the_sweep_repeats_them(graded, name):
    variants, graded.variants = graded.variants, {"low": {"level": 30}}
    graded.submit()
    graded.write({"grader.sh": "BONUS=10"}) if name == "grader.sh" else graded.environment.update(EXTRA="10")
    graded.variants = {"high": variants["high"]}
    graded.keys |= {"name": "month", "priority": []}
    graded.submit()
    line = f"the evaluations also differ in {name}"
    graded.minrl("export", "week", "week.zip")
    assert find_failure(graded, "week", "month") == find_failure(graded, "week.zip", "month") == line
    graded.variants = variants
    assert "another version" not in graded.submit()
    assert find_failure(graded, "month") is None
    assert {row.metrics[RESULT] for row in read_ledger(graded.folder / "runs/month")} == {0.5}


def test_an_edit_of_the_grader_during_a_sweep_shows_in_every_store(graded):
    def edit(job):
        if job.identity.variant == "high":
            graded.write({"grader.sh": "BONUS=10"})

    graded.between_steps = edit
    graded.submit()
    graded.minrl("sync", "week")
    line = "the evaluations also differ in grader.sh"
    assert find_failure(graded, "week") == line
    shutil.rmtree(graded.sweep_dir)
    assert find_failure(graded, "week") == line


def test_an_archive_has_the_grader_of_the_results_that_count(graded):
    graded.submit()
    graded.write({"grader.sh": "BONUS=10"})
    graded.submit()
    graded.minrl("export", "week", "week.zip", "--code")
    with zipfile.ZipFile(graded.folder / "week.zip") as archive:
        assert {archive.read(name) for name in archive.namelist() if name.endswith("/grader.sh")} == {b"BONUS=10"}
