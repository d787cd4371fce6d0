"""The versions of given models in a trial's origin."""

from dataclasses import replace

from minrl.config.compose import compose
from minrl.trainer.recording.origin_recorder import describe_setup_versions


def test_a_teacher_has_a_version_unless_it_is_another_variant(tmp_path):
    (tmp_path / "teacher").mkdir()
    (tmp_path / "teacher" / "config.json").write_text("{}")
    (tmp_path / "teacher" / "model.safetensors").write_text("weights")
    config = compose(["algorithm=grpo"])

    def list_added_names(teacher):
        with_teacher = replace(config, model=replace(config.model, others={"teacher": teacher}))
        return describe_setup_versions(with_teacher, tmp_path).keys() - describe_setup_versions(config, tmp_path).keys()

    assert list_added_names(str(tmp_path / "teacher")) == {"teacher"}
    assert list_added_names("grpo@50") == set()
