from collections.abc import Callable
from pathlib import Path

import pytest
import torch

from minrl.trainer.recording.checkpoint import TrialProgress, load_latest_checkpoint, save_checkpoint


def test_checkpoint_round_trips_and_only_two_are_kept(tmp_path: Path) -> None:
    save_checkpoint(tmp_path, TrialProgress(8), {})
    save_checkpoint(tmp_path, TrialProgress(9, 100, 50, 1.5), {"weight": torch.zeros(2)})
    save_checkpoint(tmp_path, TrialProgress(10, 110, 55, 1.75), {"weight": torch.tensor([1.0, 2.0])})
    loaded = load_latest_checkpoint(tmp_path)
    assert loaded is not None
    assert loaded[0] == TrialProgress(10, 110, 55, 1.75)
    assert loaded[1]["weight"].tolist() == [1.0, 2.0]
    assert {path.name for path in tmp_path.iterdir()} == {"step_9", "step_10"}


def _cut(content: bytes) -> bytes:
    return content[: len(content) // 2]


def _with_a_flipped_bit(content: bytes) -> bytes:
    place = content.index(torch.full((64,), 0.1).numpy().tobytes()) + 100
    return content[:place] + bytes([content[place] ^ 1]) + content[place + 1 :]


@pytest.mark.parametrize("harm", [_cut, _with_a_flipped_bit, lambda content: b""])
def test_a_damaged_checkpoint_is_named_and_the_one_before_it_taken(
    harm: Callable[[bytes], bytes], tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    for step in (3, 4):
        save_checkpoint(tmp_path, TrialProgress(step), {"weight": torch.full((64,), 0.1)})
    (tmp_path / "step_x").mkdir()
    file = tmp_path / "step_4" / "state.pt"
    file.write_bytes(harm(file.read_bytes()))
    loaded = load_latest_checkpoint(tmp_path)
    assert loaded is not None
    assert loaded[0].step == 3
    assert str(file) in caplog.text
    assert not file.exists()


def test_parts_of_two_ranks_are_joined_and_checked(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    """The weight has three rows of two, of which the second is split. Its name is tied."""
    whole = {"weight": torch.arange(6.0), "exp_avg": torch.arange(6.0, 12.0), "exp_avg_sq": torch.ones(6)}
    layout = {
        "files": ["rank_0.pt", "rank_1.pt"],
        "names": {"embed": "embed", "head": "embed"},
        "shapes": {"embed": (3, 2)},
        "updates": 7,
        "param_groups": [{"params": [0]}],
    }

    def write_parts(folder: Path) -> None:
        for file, start, end in zip(layout["files"], (0, 3), (3, 6), strict=True):
            part = {"start": start, **{key: value[start:end].clone() for key, value in whole.items()}}
            torch.save({"embed": part}, folder / file)

    for step in (3, 4):
        save_checkpoint(tmp_path, TrialProgress(step), layout, write_parts)
    loaded = load_latest_checkpoint(tmp_path)
    assert loaded is not None
    policy, optimizer = loaded[1]["policy"], loaded[1]["optimizer"]
    assert policy.keys() == {"embed", "head"}
    assert policy["head"].tolist() == [[0, 1], [2, 3], [4, 5]]
    assert optimizer["param_groups"] == layout["param_groups"]
    moments = {key: value.tolist() for key, value in optimizer["state"][0].items()}
    assert moments == {"step": 7, "exp_avg": [[6, 7], [8, 9], [10, 11]], "exp_avg_sq": [[1, 1]] * 3}

    (tmp_path / "step_4" / "rank_1.pt").unlink()
    loaded = load_latest_checkpoint(tmp_path)
    assert loaded is not None
    assert loaded[0].step == 3
    assert "rank_1.pt is damaged" in caplog.text


def test_steps_are_compared_as_numbers(tmp_path: Path) -> None:
    """Two folders are there only if a process died between writing the new one and removing the old one."""
    save_checkpoint(tmp_path / "a", TrialProgress(9), {})
    save_checkpoint(tmp_path / "b", TrialProgress(10), {})
    (tmp_path / "a" / "step_9").rename(tmp_path / "b" / "step_9")
    loaded = load_latest_checkpoint(tmp_path / "b")
    assert loaded is not None
    assert loaded[0].step == 10


def test_unfinished_checkpoint_is_ignored(tmp_path: Path) -> None:
    assert load_latest_checkpoint(tmp_path) is None
    (tmp_path / ".step_7.123.tmp").mkdir()
    (tmp_path / ".step_7.123.tmp" / "state.pt").write_bytes(b"half")
    assert load_latest_checkpoint(tmp_path) is None
    save_checkpoint(tmp_path, TrialProgress(8), {})
    assert [path.name for path in tmp_path.iterdir()] == ["step_8"]
