"""A checkpoint of two ranks (format 4) opens as the release that wrote it read it."""

import tarfile
from pathlib import Path

import pytest

from minrl.trainer.recording.checkpoint import TrialProgress, load_latest_checkpoint
from tests.compatibility.conftest import HERE


def test_a_checkpoint_of_two_ranks_opens(tmp_path: Path) -> None:
    """ZeRO-2 after two updates of a model with 1,472 parameters, tied embeddings included."""
    with tarfile.open(HERE / "checkpoint_of_two_ranks.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    loaded = load_latest_checkpoint(tmp_path)
    assert loaded is not None
    progress, state = loaded
    assert progress == TrialProgress(1)
    policy, moments = state["policy"], state["optimizer"]["state"]
    assert policy["lm_head.weight"].equal(policy["model.embed_tokens.weight"])
    assert sum(weight.double().sum().item() for weight in policy.values()) == pytest.approx(20.382423863891745)
    sums = {key: sum(each[key].double().sum().item() for each in moments.values()) for key in moments[0]}
    assert sums == pytest.approx({"step": 28.0, "exp_avg": 0.05688380482251887, "exp_avg_sq": 0.001272179284141867})
