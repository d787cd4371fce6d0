"""Two runners of one machine share a GPU only if both trials have room there."""

from __future__ import annotations

import os
import tempfile
import time
from pathlib import Path

import pytest

from minrl.core.files import read_json, write_json
from minrl.core.locks import hold_file_lock
from minrl.sweeps.other_trainers.process import COMMAND_LOCK_FILE
from minrl.sweeps.running.gpus import (
    VISIBLE_DEVICES_VARIABLE,
    describe_gpu_users,
    list_visible_gpus,
    release_gpus,
    reserve_gpus,
    use_reserved_gpus,
)

TRIAL, OTHER = Path("morning/grpo-seed0-1234abcd"), Path("noon/grpo-seed0-1234abcd")


@pytest.fixture
def uses(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The list of what is used, on a machine with GPUs 2 and 3 whose driver does not answer."""
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setenv(VISIBLE_DEVICES_VARIABLE, "2,3")
    return tmp_path / f"minrl-gpus-{os.getuid()}.json"


def use(uses: Path, since: float | None = None, **shares: float) -> None:
    """Another process, which runs, uses so much of the GPUs."""
    process = {"pid": os.getppid(), "since": since or time.time()}
    write_json(uses, {"uses": [{"gpu": gpu[1:], "share": share, **process} for gpu, share in shares.items()]})


@pytest.mark.parametrize(
    ("others", "gpus", "ranks", "shown"),
    [
        ({}, 1, 1, "2"),
        ({}, 1, 2, "2,3"),
        ({"_2": 1.0}, 1, 1, "3"),
        ({"_2": 0.5, "_3": 1.0}, 0.5, 1, "2"),
        ({"_2": 0.25}, 0.25, 1, "3"),
        ({"_2": 0.5}, 1, 2, None),
        ({"_2": 0.75, "_3": 0.75}, 0.5, 1, None),
    ],
)
def test_a_trial_sees_gpus_with_room(
    others: dict[str, float], gpus: float, ranks: int, shown: str | None, uses: Path
) -> None:
    use(uses, **others)
    devices = reserve_gpus(TRIAL, list_visible_gpus(), gpus, ranks)
    assert devices == (shown and tuple(shown.split(",")))
    mine = [each["gpu"] for each in read_json(uses)["uses"] if each["pid"] == os.getpid()]
    assert mine == list(devices or ())
    release_gpus(TRIAL)
    assert reserve_gpus(OTHER, list_visible_gpus(), gpus, ranks) == devices


def test_the_gpus_of_a_dead_worker_are_free(uses: Path) -> None:
    use(uses, since=1.0, _2=1.0, _3=1.0)  # a process of this id has started since
    assert reserve_gpus(TRIAL, list_visible_gpus(), 1, 2)


def test_a_gpu_is_taken_until_the_last_process_of_its_trial_has_ended(uses: Path, tmp_path: Path) -> None:
    visible = {"2": "2"}
    assert use_reserved_gpus(TRIAL, reserve_gpus(TRIAL, visible, 1, 1), tmp_path)
    assert os.environ[VISIBLE_DEVICES_VARIABLE] == "2"
    release_gpus(TRIAL)
    assert reserve_gpus(OTHER, visible, 1, 1) is None
    assert "morning/grpo-seed0" in describe_gpu_users(visible)
    with hold_file_lock(tmp_path / COMMAND_LOCK_FILE):  # the trial's process is dead, and its command still saves
        write_json(uses, {"uses": [{**read_json(uses)["uses"][0], "process": [os.getpid(), 1.0]}]})
        assert reserve_gpus(OTHER, visible, 1, 1) is None
    assert reserve_gpus(OTHER, visible, 1, 1) == ("2",)
    assert not use_reserved_gpus(TRIAL, ["2"], tmp_path)


def test_gpus_have_the_ids_that_the_driver_gives(monkeypatch):
    monkeypatch.setattr("minrl.sweeps.running.gpus.query_gpus", lambda fields, timeout: ["0, GPU-a", "1, GPU-b", ""])
    monkeypatch.setenv(VISIBLE_DEVICES_VARIABLE, "1")
    assert list_visible_gpus() == {"1": "GPU-b"}
    monkeypatch.delenv(VISIBLE_DEVICES_VARIABLE)
    assert list_visible_gpus() == {"0": "GPU-a", "1": "GPU-b"}


def test_one_rank_can_reserve_two_gpus(uses):
    assert reserve_gpus(TRIAL, list_visible_gpus(), 2, 1) == ("2", "3")


def test_a_worker_of_an_earlier_release_is_named_by_its_process(uses):
    use(uses, _2=1.0)
    assert str(os.getppid()) in describe_gpu_users(list_visible_gpus())
