"""A comparison looks at the sampling that was in effect, and not at the settings that gave it."""

import yaml

from tests.sweeps.changing.project import Project


class TemperatureStudy(Project):
    """The variant b has the settings `of_b`."""

    of_b = ()

    def save(self):
        super().save()
        file = self.folder / "week.yaml"
        content = yaml.safe_load(file.read_text())
        file.write_text(yaml.safe_dump(content | {"variants": {"a": [], "b": list(self.of_b)}}))


def test_an_ablation_of_the_temperature_gets_its_verdict(tmp_path, monkeypatch):
    project = TemperatureStudy(tmp_path, monkeypatch, has_custom_trainer=False)
    project.seeds, project.of_b = [0, 1, 2], ["rollout.temperature=1.2"]
    project.submit()
    comparison = project.compare()[0]
    assert [entry["name"] for entry in comparison["conditions"] if entry["state"] == "fails"] == []
    assert comparison["p"] is not None


def test_two_temperatures_of_evaluation_get_none(tmp_path, monkeypatch):
    project = TemperatureStudy(tmp_path, monkeypatch, has_custom_trainer=False)
    project.seeds, project.of_b = [0, 1, 2], ["rollout.temperature=1.2", "evaluation.temperature=1.2"]
    project.submit()
    comparison = project.compare()[0]
    assert "same measure" in [entry["name"] for entry in comparison["conditions"] if entry["state"] == "fails"]
    assert comparison["p"] is None
