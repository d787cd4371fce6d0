"""An archive with weights and an earlier end: `b` has continued from 2 to 3 steps. A model is a file with its score."""

from minrl import open_study
from minrl.analysis.runs.archive_weights import PackedModels
from tests.compatibility.conftest import HERE

ARCHIVE = HERE / "archive_with_weights.zip"


def test_its_models_have_the_compared_scores(tmp_path):
    frame = open_study(ARCHIVE).view("weights").frame
    assert list(zip(frame["point"], frame["step"], frame["score"].round(3), strict=True)) == [
        ("b", 2, 0.221),
        ("a", 2, 0.211),
    ]
    PackedModels(ARCHIVE, "week").unpack_trial(frame["run_id"][0], tmp_path)
    assert float((tmp_path / "ends/step_2/policies/averaged/model.safetensors").read_text()) == frame["score"][0]
