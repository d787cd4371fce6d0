"""An accepted edit keeps trials, and brings back none that the user has left behind."""

import pytest
import yaml

from tests.sweeps.changing.project import Project

pytestmark = pytest.mark.parametrize("project", [False, True], ids=["minrl", "custom"], indirect=True)


class Grid(Project):
    """The project with an axis, which changes no score."""

    rates = (1, 3)

    def save(self):
        super().save()
        file = self.folder / "week.yaml"
        content = yaml.safe_load(file.read_text())
        content["axes"] = {"rate" if self.has_custom_trainer else "optim.lr_scale": list(self.rates)}
        if self.has_custom_trainer:
            content["command"] += " {rate}"
        file.write_text(yaml.safe_dump(content))

    def list_levels(self, variant):
        """The versions of the main file behind the variant's trials."""
        return [self.read_used_values(row)[self.main][0] for row in self.rows() if row.variant == variant]


@pytest.fixture
def project(request, tmp_path, monkeypatch):
    """Both rates have finished. Then the user has removed one of them, and edited the main file."""
    project = Grid(tmp_path, monkeypatch, has_custom_trainer=request.param)
    project.seeds = [0]
    project.submit()
    project.rates = [3]
    project.submit()
    project.write(project.main, 1)
    return project


@pytest.mark.parametrize("is_one_command", [True, False])
def test_a_retrained_variant_gets_no_old_trial_back(project, is_one_command):
    accept = "--accept-edit", project.main
    if not is_one_command:
        project.submit(*accept)
    project.submit(*accept * is_one_command, "--retrain", "--variants", "b")
    project.rates = [1, 3]
    project.submit()
    assert (project.list_levels("a"), project.list_levels("b")) == ([0, 0], [1, 1])
    assert project.count_trainings() == 6


def test_an_undo_reaches_the_variant_that_was_trained_with_the_edit(project):
    project.submit("--accept-edit", project.main, "--retrain", "--variants", "b")
    project.write(project.main, 0)
    project.submit()
    assert (project.list_levels("a"), project.list_levels("b")) == ([0], [0])


def test_an_accepted_edit_holds_for_removed_trials_and_after_its_undo(project):
    project.submit("--accept-edit", project.main)
    project.rates, project.seeds = [1, 3], [0, 1]
    project.submit()
    project.write(project.main, 0)
    project.submit()
    assert (project.count_trainings(), project.list_lines()) == (8, [])


def test_retraining_after_an_edit_leaves_the_earlier_version_for_an_undo(project):
    project.submit("--retrain")
    project.write(project.main, 0)
    project.rates = [1, 3]
    project.submit()
    assert project.count_trainings() == 6
