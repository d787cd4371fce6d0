"""`minrl reevaluate` runs the code that the trials ran. Only the evaluation itself is replaced."""

import pytest

from minrl.records.directory import MetricLine
from minrl.records.reevaluation import choose_result_folder, write_final_metrics
from minrl.trainer.custom_code.loading import import_custom_object
from minrl.trainer.evaluation.size import EvaluationSize
from tests.sweeps.changing.cheap_trainer import Study

REWARD = "from grades import GRADE\n\ndef grade(response):\n    return GRADE\n"


@pytest.fixture
def study(tmp_path, monkeypatch):
    """A finished study. `grades` gets what the reward returns in each later evaluation."""
    (tmp_path / "project").mkdir()
    study = Study(tmp_path / "project", monkeypatch)
    study.environment["XDG_CACHE_HOME"] = str(tmp_path / "cache")
    (study.folder / "marks.py").write_text(REWARD)
    (study.folder / "grades.py").write_text("GRADE = 1\n")
    study.settings["task.reward"], study.seeds, study.grades = "marks:grade", [0], []

    def grade_once(record, named, *_):
        study.grades.append(import_custom_object("task.reward", "marks:grade", "function")(""))
        size = EvaluationSize(4, request=named.describe_request())
        write_final_metrics(choose_result_folder(record, named.name, named.key), MetricLine(2, 0, {}), size.to_dict())

    monkeypatch.setattr("minrl.trainer.trial.named_evaluations.evaluate_trial", grade_once)
    study.evaluate = lambda record, size: (record.path / "policy").mkdir()
    study.submit()
    return study


def reevaluate(study, *options, codes=(0,)):
    return study.minrl("reevaluate", "week", "--offline", "--k", str(2 + len(study.grades)), *options, codes=codes)


def test_edits_do_not_reach_the_evaluation_unless_the_reward_is_named_again(study):
    reevaluate(study)
    (study.folder / "marks.py").write_text(f"{REWARD}\ndef unused():\n    return 0\n")
    study.submit()
    (study.folder / "grades.py").write_text("GRADE = 0\n")
    reevaluate(study)
    reevaluate(study, "task.reward=marks:grade")
    assert study.grades == [1, 1, 1, 1, 0, 0]


def test_the_copy_is_found_in_a_moved_project_without_the_files(study):
    for name in ("marks.py", "grades.py"):
        (study.folder / name).unlink()
    study.folder = study.folder.rename(study.folder.with_name("moved"))
    reevaluate(study)
    assert study.grades == [1, 1]


def test_the_copy_of_another_user_needs_permission(study, tmp_path):
    study.environment["XDG_CACHE_HOME"] = str(tmp_path / "of a colleague")
    (study.folder / "grades.py").write_text("GRADE = 0\n")
    assert "--allow-code grades" in reevaluate(study, codes=(2,))
    reevaluate(study, *(word for name in ("grades", "marks", "ideas") for word in ("--allow-code", name)))
    assert study.grades == [1, 1]
