"""The result of a sweep depends on its file, and neither on its history nor on the way to start it.

Each submission takes another way, and must print the findings of a dry run.
After each submission, the scores are those of a fresh sweep, or minrl withholds the verdict and names the edit. Nothing
unchanged is trained again. MINRL_TEST_SEQUENCES sets the number of histories for each trainer.
"""

import json
import os
import random
import re
import shutil
from collections import Counter
from dataclasses import replace

import pytest

from minrl import open_study
from minrl.records.directory import MetricLine
from minrl.records.reevaluation import choose_result_folder, write_final_metrics
from minrl.trainer.evaluation.size import EvaluationSize
from minrl.trainer.recording.project_listing import ProjectListing
from tests.sweeps.changing.histories import DATA_FILES, HELPER, VALUES, VARIABLE, EditedProject, User

NUM_ROUNDS = 4  # of edits, each with a submission
FINDING = re.compile(r"  [a-z ]+: \d+ trials?\b|warning: |add --retrain|to keep these")
both_trainers = pytest.mark.parametrize("has_custom_trainer", [False, True], ids=["minrl", "custom"])


def read_scores(project, runs_dir="runs"):
    runs = open_study(project.name, runs_dir=project.folder / runs_dir).runs
    rates = runs[project.rate_key] if project.state.search else [project.state.rate] * len(runs)
    return dict(zip(zip(runs["variant"], runs["seed"], rates, strict=True), runs["score"], strict=True))


def list_findings(printed):
    """The lines on what happens to each trial, the warnings, and the advice. Only a dry run estimates the power."""
    return [line for line in printed.splitlines() if FINDING.match(line) and "seeds cannot show" not in line]


def submit_as_announced(user, *options):
    announced = list_findings(user.project.submit("--dry-run", *options))
    assert announced
    assert list_findings(user.submit(*options)) == announced, "this way to start has other trials or findings"


def list_withheld_variants(project):
    """The variants of the comparisons whose verdict an edit prevents. The reason must name the edited file."""
    first = project.state.variants[0][0]
    printed = project.minrl("compare", "week", "--against", first, "--json", "--no-png")
    comparisons = json.loads(printed)["comparisons"]
    assert {entry["of"] for entry in comparisons} == {label for label, _, _ in project.state.variants[1:]}
    withheld = {}
    for entry in comparisons:
        reasons = [condition["reason"] for condition in entry["conditions"] if condition["state"] == "fails"]
        if reasons:
            assert entry["verdict"] == "untested"
            names = project.data_file, HELPER, VARIABLE, ".env", "prepared/"
            assert any(name in reason for name in names for reason in reasons), reasons
        withheld[first, entry["of"]] = withheld.get((first, entry["of"]), True) and bool(reasons)
    return withheld


def check_result(project):
    """Returns whether all scores are those of the present files."""
    expected, scores = project.state.list_scores(), read_scores(project)
    stale = {trial[0] for trial, score in scores.items() if score != pytest.approx(expected[trial])}
    other_race = stale if project.state.search else ()
    assert not [trial for trial in scores.keys() ^ project.state.list_needed() if trial[0] not in other_race]
    for pair, is_withheld in list_withheld_variants(project).items():
        assert is_withheld or not stale.intersection(pair), "a verdict rests on scores that the file does not give"
        assert stale.intersection(pair) or not is_withheld, "right scores get no verdict"
    return not stale


def check_reevaluation(project, monkeypatch):
    """`minrl reevaluate` takes exactly the trials of the last submission, and has its warnings."""

    def evaluate(record, named, *_):
        evaluated.append(record.path)
        size = EvaluationSize(2, request=named.describe_request())
        write_final_metrics(choose_result_folder(record, named.name, named.key), MetricLine(2, 0, {}), size.to_dict())

    monkeypatch.setattr("minrl.trainer.trial.named_evaluations.evaluate_trial", evaluate)
    folders, evaluated, num_steps = [row.path for row in project.rows()], [], len(project.steps_taken)
    for folder in folders:
        (folder / "policy").mkdir(exist_ok=True)
    announced, printed = project.submit("--dry-run"), project.minrl("reevaluate", "week", "--k", "2", "--offline")
    assert (sorted(evaluated), len(project.steps_taken)) == (sorted(folders), num_steps)
    first, second = ([line for line in list_findings(text) if line[0] != " "] for text in (announced, printed))
    assert first == second


class Trainings:
    """Finds trials that were trained although the sweep had finished the same before."""

    def __init__(self, project):
        self.project, self.seen, self.finished = project, set(), Counter()

    def list_repeated(self):
        """Those since the last call. A copy of a trial shares its files, or their times."""
        project, repeated = self.project, []
        for row in project.rows():
            file = row.path / "used.json"
            if row.state == "done" and (training := (file.read_text(), file.stat().st_mtime_ns)) not in self.seen:
                self.seen.add(training)
                # A command names the whole script, so each of its functions counts.
                key = file.read_text(), project.state.levels if project.has_custom_trainer else None
                repeated += [key] * (key in self.finished)
                self.finished[key] += 1
        return repeated


def play(folder, monkeypatch, has_custom_trainer, seed, edits=None, **start):
    generator = random.Random(f"{seed} {has_custom_trainer}")
    project = EditedProject(folder, monkeypatch, has_custom_trainer, generator.choice)
    project.state = replace(project.state, **start)
    print(project.parameter, project.data_folder, project.data_file)
    user, trainings = User(project, generator), Trainings(project)
    has_retrained = False
    for number in range(NUM_ROUNDS + 1):
        for _ in range(generator.randint(1, 2) if number else 0):
            user.edit(edits and generator.choice(edits))
        if generator.random() < 0.25:
            user.submit_and_interrupt()
            trainings.list_repeated()
            user.edit(edits and generator.choice(edits))
        submit_as_announced(user)
        is_fresh = check_result(project)
        assert not trainings.list_repeated() or has_retrained, "an unchanged trial is trained again"
        if not is_fresh and generator.random() < 0.5:
            submit_as_announced(user, "--retrain")
            assert check_result(project), "the advice does not help"
            has_retrained = True  # it retires trials for good, so an undo may train them again
            trainings.list_repeated()
    return project


@both_trainers
@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "3"))))
def test_the_result_depends_on_the_file_and_not_on_its_history(tmp_path, monkeypatch, has_custom_trainer, seed):
    project = play(tmp_path, monkeypatch, has_custom_trainer, seed)
    if not has_custom_trainer:
        check_reevaluation(project, monkeypatch)
    if seed == 0:  # the expected scores are indeed those of a fresh sweep
        project.submit("--runs-dir", "fresh")
        assert read_scores(project, "fresh") == pytest.approx(project.state.list_scores())


@both_trainers
@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "1"))))
def test_variables_graders_and_copies_of_the_folder_give_no_other_result(
    tmp_path, monkeypatch, has_custom_trainer, seed
):
    edits = [*User.OUTSIDE_EDITS[: 2 + has_custom_trainer] * 2, "key", "variant", "undo"]
    project = play(tmp_path, monkeypatch, has_custom_trainer, seed, edits, offset=0 if has_custom_trainer else None)
    runs_dir, original = project.folder / "runs", project.folder
    project.folder, project.name = original / "second", "second"
    shutil.copytree(original, project.folder, ignore=shutil.ignore_patterns("runs", ".git", "second"))
    project.state = replace(project.state, data=7)
    project.submit("--runs-dir", str(runs_dir))
    assert read_scores(project, runs_dir) == pytest.approx(project.state.list_scores())


@both_trainers
@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "1"))))
def test_an_old_cache_gives_no_verdict_until_it_is_deleted(tmp_path, monkeypatch, has_custom_trainer, seed):
    generator = random.Random(f"{seed} cache")
    project = EditedProject(tmp_path, monkeypatch, has_custom_trainer, generator.choice)
    user = User(project, generator)
    project.write("prepared/up.bin", "7")  # from a try by hand
    for number in range(NUM_ROUNDS):
        deletes = number % 2
        for cache in project.folder.glob("prepared/*") if deletes else ():
            cache.unlink()
        user.submit(*["--retrain"] * (number > 0))
        is_fresh = read_scores(project) == pytest.approx(project.state.list_scores())
        is_withheld = all(list_withheld_variants(project).values())
        assert is_withheld or is_fresh, "a verdict rests on scores that the file does not give"
        assert not deletes or (is_fresh and not is_withheld), "the advice does not help"
        user.edit(generator.choice(["data", "data", "helper", "seeds", "variable"]))


@both_trainers
@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "1"))))
def test_the_race_of_a_search_depends_on_the_file_alone(tmp_path, monkeypatch, has_custom_trainer, seed):
    edits = [*User.EDITS, "search", "search", "seeds", "seeds", "undo", "undo"]
    play(tmp_path, monkeypatch, has_custom_trainer, seed, edits, search=(2, 4), seeds=(0, 1, 2))


@pytest.mark.parametrize("seed", range(int(os.environ.get("MINRL_TEST_SEQUENCES", "2"))))
def test_train_gives_the_trial_that_a_fresh_sweep_would_have(tmp_path, monkeypatch, seed):
    """It has no verdict to withhold, so each result must be that of the present files."""
    generator = random.Random(f"{seed} train")
    project = EditedProject(tmp_path, monkeypatch, False, generator.choice)
    user, folders = User(project, generator), {}
    for _ in range(3 * NUM_ROUNDS):
        (label, trial_seed, _), used = next(iter(project.state.list_used().items()))
        folder = project.train(label, trial_seed)
        assert json.loads((folder / "used.json").read_text()) == used
        trained = folder, (folder / "used.json").stat().st_mtime_ns
        key = repr((label, used, project.state.levels))  # only a submitted copy shows that a function is unused
        assert folders.setdefault(key, trained) == trained, "an unchanged trial is trained again"
        user.edit()


def play_until_a_fault_shows(folder, monkeypatch, has_custom_trainer, edits):
    with pytest.raises(AssertionError, match="a verdict rests on scores that the file does not give"):  # noqa: PT012
        for seed in range(20):
            play(folder / str(seed), monkeypatch, has_custom_trainer, seed, edits)


@both_trainers
@pytest.mark.release
def test_the_histories_notice_a_setting_that_is_taken_for_a_secret(tmp_path, monkeypatch, has_custom_trainer):
    def mask_by_name(value):
        if not isinstance(value, dict):
            return value
        return {key: "MASKED" if "_" in key and item in VALUES else mask_by_name(item) for key, item in value.items()}

    monkeypatch.setattr("minrl.trainer.recording.recipes._masked_sections", {})
    monkeypatch.setattr("minrl.trainer.recording.recipes.mask_certain_secrets", mask_by_name)
    play_until_a_fault_shows(tmp_path, monkeypatch, has_custom_trainer, ["value"])


@pytest.mark.release
def test_the_histories_notice_a_record_without_ignored_data(tmp_path, monkeypatch):
    read_files = ProjectListing.read_files

    def skip_data(self, stamps):
        return read_files(self, {path: stamp for path, stamp in stamps.items() if not path.endswith(DATA_FILES)})

    monkeypatch.setattr(ProjectListing, "read_files", skip_data)
    play_until_a_fault_shows(tmp_path, monkeypatch, True, ["data", "variant"])
