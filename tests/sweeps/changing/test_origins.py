"""Each edit of a project that can cause a difference is named and prevents a verdict, and no other edit does."""

import base64
import gzip
import json
import re
import shutil

import pytest
from mlflow import MlflowClient

from minrl import open_study
from minrl.core import keys
from minrl.records.directory import TrialRecord
from minrl.records.origin import Origin, read_origin, write_origin
from minrl.sweeps.progress.conclusion import print_sweep_summary
from minrl.sweeps.trainers.custom import command_origin
from minrl.trainer.recording import origin_recorder
from tests.mock_gpus import MockGpus
from tests.sweeps.changing.project import CONFIG, DATA, PACKAGE, UNUSED, Project

TASK = """
from minrl.config.compose import compose
from minrl.trainer.tasks.arithmetic import ArithmeticTask

class Sums(ArithmeticTask):
    DATA, NOT_IN_THE_BASE = ("file",), ()

    def __init__(self, file):
        super().__init__(**compose([]).task.params | {"train_problems": 64, "heldout_problems": 32})
"""
SWEEP_RUNS = f"tags.`{keys.TAG_KIND}` = 'sweep'"
both_trainers = pytest.mark.parametrize("project", [False, True], ids=["minrl", "custom"], indirect=True)


@pytest.fixture
def project(request, tmp_path, monkeypatch):
    """The variant a has finished."""
    project = Project(tmp_path, monkeypatch, has_custom_trainer=getattr(request, "param", True))
    project.variants = ["a"]
    project.submit()
    project.variants = ["a", "b"]
    return project


@both_trainers
def test_an_edit_is_named_until_the_trials_are_trained_again(project):
    for name in (PACKAGE, CONFIG, DATA):
        project.write(name, 1)
    names = f"{CONFIG}, {DATA}, {PACKAGE}"
    assert f"2 trials (a seeds 0-1) ran with another version of {names}" in project.submit()
    assert project.list_lines() == [f"a and b also differ in {names}"]
    assert "another version" not in project.submit("--retrain", "--variants", "a")
    assert project.list_lines() == []
    assert project.compare()[0]["difference"] == 0


@both_trainers
def test_harmless_edits_cause_no_line_and_no_training(project):
    project.write("notes.md", 1)
    project.write("explore.ipynb", 1)
    project.write("ideas for later.txt", 1)
    for name in (PACKAGE, project.main):
        project.append(name, "\n# a comment\n")
    project.append(PACKAGE, "def next_mark(text):\n    return 7\n")
    if not project.has_custom_trainer:
        project.append(project.main, "def next_idea(step):\n    return 7\n")
    project.commit()
    assert "another version" not in project.submit()
    assert project.count_trainings() == 4
    assert project.list_lines() == []
    assert {"name": "same origin", "state": "holds"}.items() <= project.compare()[0]["conditions"][-1].items()


@both_trainers
def test_an_accepted_edit_keeps_the_trials_and_is_in_the_history(project):
    project.write(UNUSED, 1)
    project.append(project.main, "NEXT_IDEA = abs(1)\n")
    assert "train again: 2 trials" in project.submit("--dry-run")
    assert "plots.py" in project.submit("--accept-edit", project.main, "--accept-edit", "plots.py", codes=(2,))
    assert "another version" not in project.submit("--accept-edit", project.main, "--accept-edit", "src")
    assert "another version" not in project.submit()
    assert (project.count_trainings(), project.list_lines()) == (4, [])
    assert f"accept {', '.join(sorted([project.main, UNUSED]))}" in project.minrl("status", "week", "--trials")

    project.name = "month"  # it reuses the trials
    assert "another version" not in project.submit()

    project.write(UNUSED, 2)  # the next edit of the file is another one
    project.variants.append("c")
    assert UNUSED in project.submit()
    assert project.list_lines() == [
        f"a and c also differ in {UNUSED}",
        f"runs have not used the submitted version of {UNUSED}",  # a and b
    ]


def test_an_edit_prevents_the_verdict_in_every_view(project, monkeypatch):
    script = project.folder / project.main  # its scores get so close that none is a collapse
    script.write_text(script.read_text().replace(".random()", ".uniform(0.5, 0.55)"))
    project.variants, project.seeds = ["a"], [0, 1, 2]
    project.submit()
    project.write(PACKAGE, 1)
    project.variants = ["a", "b"]
    project.submit()
    line = f"a and b also differ in {PACKAGE}"
    remedy = f"run the sweep with --retrain, or with --accept-edit {PACKAGE} if this changes no result"
    printed = " ".join(project.minrl("compare", "week", "--no-png").split())
    assert f"b gets no verdict, because {line}: {remedy}." in printed
    assert re.search(r" b [+-][\d.]+ ± [\d.]+ no verdict", printed)
    withheld = project.compare()[0]
    assert (withheld["verdict"], withheld["p"], withheld["is_better"]) == ("untested", None, None)
    gate = ("compare", "week", "--of", "b", "--against", "a", "--require", "accuracy >= -0.99", "--json")
    for options in ([], ["--accept-differences"]):
        assert json.loads(project.minrl(*gate, *options, codes=(3,)))["verdict"] == "not_comparable"
    project.minrl("report", "week", "--out", "report.html")
    assert line in read_report(project.folder / "report.html")
    project.minrl("export", "week", "week.zip")
    project.minrl("sync", "week")
    store = MlflowClient(f"sqlite:///{project.folder}/runs/mlflow.db")
    [parent] = store.search_runs([entry.experiment_id for entry in store.search_experiments()], SWEEP_RUNS)
    assert parent.data.tags[keys.TAG_VERDICT].startswith("b gets no verdict")
    monkeypatch.chdir(project.folder)
    difference = open_study("week.zip").compare("b", "a")
    assert (difference.is_tested, difference.p, difference.failure.name) == (False, 1, "same origin")

    project.submit("--accept-edit", PACKAGE)
    accepted = project.compare()[0]
    assert accepted["p"] is not None
    assert [accepted[key] for key in ("difference", "interval")] == [withheld["difference"], withheld["interval"]]
    assert json.loads(project.minrl(*gate))["verdict"] == "shown"

    shutil.rmtree(project.sweep_dir)
    assert project.list_lines("week.zip") == project.list_lines("week") == [line]
    assert project.compare("week.zip", "--accept-differences")[0]["p"] == accepted["p"]


def read_report(file):
    """The texts of the page's documents, which it stores compressed."""
    packed = re.findall(r"H4sI[\w+/=]+", file.read_text())
    return " ".join(gzip.decompress(base64.b64decode(text)).decode() for text in packed)


@both_trainers
def test_reused_trials_bring_their_origin(project):
    project.minrl("export", "week", "week.zip")
    project.write(CONFIG, 1)
    project.name = "month"
    for options in ([], ["--reuse", "week.zip"]):
        assert f"(a seeds 0-1) ran with another version of {CONFIG}" in project.submit(*options)
        assert project.list_lines() == [f"a and b also differ in {CONFIG}"]
        shutil.rmtree(project.folder / "runs")


def test_two_sweeps_are_compared_with_their_origins(project):
    project.write(PACKAGE, 1)
    project.name, project.variants = "month", ["b"]
    project.submit()
    assert project.list_lines("week", "month") == [f"a and b also differ in {PACKAGE}"]


@both_trainers
def test_kept_code_is_named(project):
    project.write(project.main, 1)
    project.submit("--keep-code")
    assert project.list_lines() == [f"a and b also differ in {project.main}"]


@both_trainers
def test_seeds_on_another_branch_are_named_and_record_its_commit(project):
    project.submit()
    project.git("checkout", "-b", "idea")
    project.write(PACKAGE, 1)
    project.commit()
    project.seeds = [0, 1, 2]
    project.submit()
    assert project.list_lines() == [f"runs have not used the submitted version of {PACKAGE}"]
    assert project.compare()[0]["p"] is None
    assert len({read_origin(row.path).commits for row in project.rows()}) == 2


@both_trainers
def test_an_edit_during_the_last_trial_is_named(project):
    project.seeds = [0]
    project.write_during_next_trial(CONFIG, 1)
    project.submit()
    [line] = project.list_lines()
    assert CONFIG in line


@both_trainers
def test_a_new_file_counts_once_a_trial_reads_it(project):
    project.append(project.main, "import glob\nfor name in glob.glob('conf/*'):\n    open(name).close()\n")
    project.variants = ["a"]
    project.submit()
    for name in ("conf/plugin.yaml", "scores.csv"):
        project.write(name, 1)
    project.variants = ["a", "b"]
    project.submit()
    assert project.list_lines() == ["a and b also differ in conf/plugin.yaml"]
    assert "(a seeds 0-1) ran with another version of conf/plugin.yaml\n" in project.submit("--dry-run")
    project.submit("--accept-edit", "conf/plugin.yaml")
    assert project.list_lines() == []

    project.write("conf/next.yaml", 1)  # no trial has read it yet
    project.variants.append("c")
    project.submit("--accept-edit", "conf/next.yaml")
    assert project.list_lines() == []


def test_a_file_that_only_one_variant_writes_is_no_edit(tmp_path, monkeypatch):
    project = Project(tmp_path, monkeypatch, has_custom_trainer=True)
    project.append(project.main, "open(f'last_{sys.argv[3]}.json', 'w').write(sys.argv[2])\n")
    project.variants, project.seeds = ["a", "b", "c"], [0, 1, 2]
    project.submit()
    assert project.list_lines() == project.list_lines("week", "--of", "b") == []


def test_trials_with_an_older_record_keep_their_verdict_until_others_join(project):
    project.submit()
    for row in project.rows():
        origin = read_origin(row.path)
        write_origin(TrialRecord(row.path), Origin({name: origin.files[name] for name in project.inputs}))
    assert "warning" not in project.submit()
    assert project.list_lines() == []
    project.variants.append("c")
    assert "--accept-edit record-format" in project.submit()
    assert project.list_lines() == ["a and c also differ in record-format"]
    assert "another version" not in project.submit("--accept-edit", "record-format")
    assert (project.list_lines(), project.count_trainings()) == ([], 6)


def test_a_script_that_no_trial_reads_needs_one_answer(project):
    project.write("plot.py", 1)
    assert "list it in .minrlignore" in project.submit()
    assert project.list_lines() == ["a and b also differ in plot.py"]
    (project.folder / ".minrlignore").write_text("plot.py")
    for value, variant in ((2, "c"), (3, "d")):
        project.write("plot.py", value)
        project.variants.append(variant)
        assert "another version" not in project.submit()
        assert project.list_lines() == []


@both_trainers
def test_a_terminal_is_asked_once_before_a_verdict_is_lost(project, monkeypatch):
    questions, answers = [], [False, True]
    monkeypatch.setattr("minrl.api.sweeping.can_ask_user", lambda: True)
    monkeypatch.setattr("typer.confirm", lambda text, **_: questions.append(text) or answers.pop(0))
    project.write("notes.md", 1)
    project.submit()
    project.write(DATA, 1)
    project.variants.append("c")
    assert f"add --retrain to train them again, or --accept-edit {DATA}" in project.submit(codes=(2,))
    assert project.count_trainings() == 4
    project.submit()
    project.seeds.append(2)
    project.submit()
    project.submit("--retrain")
    assert questions == ["Continue, although this costs the verdict?"] * 2


@pytest.mark.parametrize("project", [False], indirect=True)
def test_an_upgrade_is_named(project, monkeypatch):
    monkeypatch.setattr(origin_recorder, "find_package_version", {"torch": "99.0"}.get)
    assert "ran with another version of torch" in project.submit()
    assert project.list_lines() == ["a and b also differ in torch"]
    project.submit("--accept-edit", "torch")
    assert project.list_lines() == []


@both_trainers
def test_another_gpu_is_named(project, monkeypatch):
    recorder = command_origin if project.has_custom_trainer else origin_recorder
    for variant, gpu in (("a", "A100"), ("b", "H100")):
        monkeypatch.setattr(recorder, "describe_gpu", lambda config, gpu=gpu, **_: {origin_recorder.GPU_TYPE: gpu})
        project.submit("--retrain", "--variants", variant)
    assert project.list_lines() == ["a and b also differ in the type of GPU"]
    assert project.find_origin_failure(project.compare()[0]) is None
    assert "differ in the type of GPU" in " ".join(project.minrl("compare", "week", "--no-png").split())


def test_the_type_of_gpu_comes_from_nvidia_smi(tmp_path, monkeypatch):
    MockGpus(tmp_path, monkeypatch).show(0, 0, name="NVIDIA H100")
    for visible, count in (("1", 1), ("GPU-1a", 1), ("0, 1", 2), ("7", 0)):
        monkeypatch.setenv("CUDA_VISIBLE_DEVICES", visible)
        assert origin_recorder._query_visible_gpus() == ["NVIDIA H100"] * count


def test_a_lost_record_is_unknown(project, monkeypatch):
    project.write(PACKAGE, 1)
    project.submit()
    monkeypatch.setattr("minrl.analysis.runs.load._origins_by_digest", {})
    for row in project.rows():
        if row.variant == "a":
            (row.path / "origin.json").write_text(json.dumps({"files": 7}))
    [comparison, *_] = project.compare()
    assert {"name": "same origin", "state": "cannot be checked"}.items() <= comparison["conditions"][-1].items()
    assert project.list_lines() == ["origin.json of 2 runs is lost, so it is unknown with which files they ran"]


def test_a_sweep_without_a_verdict_names_the_edit_at_its_end(project, monkeypatch):
    monkeypatch.setattr("minrl.sweeps.running.ending.print_sweep_summary", print_sweep_summary)
    project.variants = ["a"]
    assert "the trials differ" not in project.submit()
    project.write(PACKAGE, 1)
    project.seeds = [0, 1, 2]
    assert f"the trials differ in {PACKAGE}" in project.submit()


@pytest.mark.parametrize("project", [False], indirect=True)
def test_an_edit_of_the_dataset_is_named_and_can_be_accepted(project):
    project.write("sums.jsonl", 0)
    (project.folder / "mine.py").write_text(TASK)
    project.variants, project.task = ["a"], {"task": "own", "task.name": "mine:Sums", "task.params.file": "sums.jsonl"}
    project.submit()
    trainings = project.count_trainings()
    project.append("sums.jsonl", "\n")
    assert "(a seeds 0-1): sums.jsonl changed" in project.submit("--dry-run")
    project.variants = ["a", "b"]
    project.submit("--accept-edit", "sums.jsonl")
    project.submit()
    assert (project.count_trainings(), project.list_lines()) == (trainings + 2, [])


def test_a_worker_names_and_accepts_edits_of_a_finished_sweep(project):
    def work(*options):
        return project.minrl("work", "week.yaml", "--offline", "--allow-command", *options)

    project.write(PACKAGE, 1)
    assert f"another version of {PACKAGE}" in work()
    work("--accept-edit", PACKAGE)
    assert work().endswith("week: all 2 trials have ended, so nothing is left to train\n")
