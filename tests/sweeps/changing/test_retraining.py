"""Training trials again with --retrain, and the question before any other submission does so."""

import shutil

import pytest

from minrl.records.submissions import read_submissions
from minrl.sweeps.planning.ledger import list_trial_folders
from tests.sweeps.changing.cheap_trainer import Study

SHELL_SWEEP = """
name: shell
command: bash train.sh {dir} {seed} {variant}
metrics: jsonl
variants: {a: {}, b: {}}
seeds: [0]
"""
SHELL_TRAINER = """
echo "$3" >> "$TRAINED"
echo '{"step": 1, "accuracy": 0.25}' >> "$1/log.jsonl"
"""


@pytest.fixture
def finished(tmp_path, monkeypatch):
    study = Study(tmp_path, monkeypatch)
    study.submit()
    study.steps_taken.clear()
    return study


def list_ids(study):
    return [row.trial_id for row in study.rows()]


def test_only_chosen_trials_are_trained_again_and_nothing_is_deleted(finished):
    ids, folders = list_ids(finished), set(list_trial_folders(finished.sweep_dir))
    options = "--retrain", "--variants", "b", "--seeds", "1"
    assert "train again: 1 trial, 2 steps (b seed 1): --retrain" in finished.submit(*options, "--dry-run")
    assert list_ids(finished) == ids
    finished.submit(*options)
    assert finished.steps_taken == [(2, 0.1, 1, 1), (2, 0.1, 1, 2)]
    assert [new == old for new, old in zip(list_ids(finished), ids, strict=True)] == [True, True, True, False]
    assert folders < set(list_trial_folders(finished.sweep_dir))


def test_later_submissions_keep_the_newest_training(finished):
    finished.submit("--retrain")
    finished.submit("--retrain")
    assert len(finished.steps_taken) == 16
    ids = list_ids(finished)
    finished.submit()
    for rate in (0.2, 0.1):
        finished.settings["optim.lr"] = rate
        finished.submit()
    finished.variants["c"] = finished.variants.pop("b")
    finished.submit()
    assert (list_ids(finished), len(finished.steps_taken)) == (ids, 24)


@pytest.mark.parametrize("options", [(), ("--retrain",)])
def test_a_resume_neither_repeats_the_retraining_nor_reuses_another_sweep(finished, options):
    shutil.copytree(finished.sweep_dir, finished.sweep_dir.with_name("copy"))
    finished.between_steps = lambda job: job.identity.variant == "b" and finished.minrl("stop", "week")
    finished.submit("--retrain", codes=(143,))
    assert [row.state for row in finished.rows()] == ["done", "interrupted", "planned", "planned"]
    finished.between_steps = lambda job: None
    finished.submit(*options)
    assert len(set(finished.steps_taken)) == len(finished.steps_taken) == 8


def test_a_new_sweep_reuses_other_sweeps_unless_it_retrains(finished):
    finished.sweep_dir.rename(finished.sweep_dir.with_name("earlier"))
    assert "0 to run" in finished.submit("--dry-run")
    assert "4 to run" in finished.submit("--dry-run", "--retrain")


def test_a_running_trial_is_replaced(finished):
    finished.seeds = [0, 1, 2]
    finished.once(lambda: finished.submit("--retrain", "--variants", "a", "--seeds", "2"))
    finished.submit()
    assert [step for value, *_, step in finished.steps_taken if value == 1] == [1, 1, 2]
    assert {row.state for row in finished.rows()} == {"done"}


def test_each_retraining_has_its_own_trunks(finished):
    names = set()
    finished.between_steps = lambda job: names.add(job.forks.retraining)
    for options in (["--add-seeds", "2"], ["--retrain"], ["--add-seeds", "3"], ["--retrain"]):
        finished.submit(*options)
    assert len(names) == 3
    assert "" in names


@pytest.mark.long
def test_further_workers_do_not_repeat_a_retraining(tmp_path, minrl, monkeypatch):
    (tmp_path / "shell.yaml").write_text(SHELL_SWEEP)
    (tmp_path / "train.sh").write_text(f"cat helper.py {SHELL_TRAINER}")
    (tmp_path / "helper.py").write_text("RATE = 1\n")
    trained = tmp_path / "runs" / "trained"
    monkeypatch.setenv("TRAINED", str(trained))
    monkeypatch.chdir(tmp_path)
    work = "work", "shell.yaml", "--offline", "--allow-command"
    for options in ((), ("--retrain", "--variants", "b"), ("--retrain", "--variants", "b"), ()):
        code, printed = minrl(*work, *options)
        assert code == 0, printed
    assert trained.read_text().split() == ["a", "b", "b"]
    (tmp_path / "helper.py").write_text("RATE = 2\n")
    assert minrl(*work, "--retrain", "--variants", "b")[0] == 0
    assert trained.read_text().split() == ["a", "b", "b", "b"]
    assert minrl(*work, "--variants", "b")[0] == minrl(*work, "--retrain", "--seeds", "7")[0] == 2


@pytest.fixture
def answer(monkeypatch):
    """Makes the commands run in a terminal, whose user gives this answer. Returns the list of questions."""

    def set_answer(is_yes):
        questions = []
        monkeypatch.setattr("minrl.api.sweeping.can_ask_user", lambda: True)
        monkeypatch.setattr("typer.confirm", lambda question, **_: questions.append(question) or is_yes)
        return questions

    return set_answer


def test_finished_trials_are_trained_again_only_after_a_yes(finished, answer):
    finished.ideas["second"] = 5
    answer(False)
    assert "ideas.py changed" in finished.submit(codes=(2,))
    finished.submit("optim.lr=0.3", codes=(2,))
    assert (len(read_submissions(finished.sweep_dir)), finished.steps_taken) == (1, [])
    assert [file.name for file in finished.folder.glob("*.yaml")] == ["week.yaml"]
    questions = answer(True)
    finished.submit()
    assert (len(questions), len(finished.steps_taken)) == (1, 4)


def test_nothing_else_needs_an_answer(finished, answer):
    questions = answer(False)
    finished.settings["trainer.steps"] = 3
    finished.submit("--add-seeds", "2")
    finished.submit("--retrain")
    finished.ideas["second"] = 5
    finished.submit("--dry-run")
    assert not questions
