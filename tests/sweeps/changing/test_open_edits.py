"""Trials that agree with each other get no verdict while they lack an edit that the user has submitted."""

import pytest

from tests.sweeps.changing.project import DATA, Project

LINE = f"runs have not used the submitted version of {DATA}"


@pytest.fixture(params=[False, True], ids=["minrl", "custom"])
def project(request, tmp_path, monkeypatch):
    """All trials have finished. Then the user has edited the data."""
    project = Project(tmp_path, monkeypatch, has_custom_trainer=request.param)
    project.submit()
    project.write(DATA, 1)
    return project


@pytest.mark.parametrize("command", ["sweep", "work"])
def test_the_verdict_returns_with_an_undo(project, command):
    arguments = command, "week.yaml", "--offline", "--allow-command"
    assert project.list_lines() == []  # the edit is not submitted
    project.minrl(*arguments)
    project.minrl("export", "week", "week.zip")
    assert project.list_lines() == project.list_lines("week.zip") == [LINE]
    project.write(DATA, 0)
    project.minrl(*arguments)
    assert (project.list_lines(), project.count_trainings()) == ([], 4)


def test_the_verdict_returns_if_the_edit_is_accepted(project):
    project.submit()
    project.submit("--accept-edit", DATA)
    assert (project.list_lines(), project.count_trainings()) == ([], 4)


def test_a_deleted_file_costs_no_verdict(project):
    (project.folder / DATA).unlink()
    project.submit()
    assert project.list_lines() == []
