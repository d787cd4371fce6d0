"""Two workers of one machine share a GPU only if both trials have room there."""

from __future__ import annotations

import os
import tempfile
import time
from pathlib import Path

import pytest

from minrl.core.files import read_json, write_json
from minrl.sweeps.running.workers.gpus import VISIBLE_DEVICES_VARIABLE, reserve_gpus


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
    with reserve_gpus(gpus, ranks) as room:
        assert room == (shown is not None)
        assert os.environ[VISIBLE_DEVICES_VARIABLE] == (shown or "2,3")
        mine = [each["gpu"] for each in read_json(uses)["uses"] if each["pid"] == os.getpid()]
        assert mine == (shown.split(",") if shown else [])
    assert os.environ[VISIBLE_DEVICES_VARIABLE] == "2,3"
    assert len(read_json(uses)["uses"]) == len(others)


def test_the_gpus_of_a_dead_worker_are_free(uses: Path) -> None:
    use(uses, since=1.0, _2=1.0, _3=1.0)  # a process of this id has started since
    with reserve_gpus(1, 2) as room:
        assert room


def test_a_trial_without_gpus_needs_no_room(uses: Path) -> None:
    with reserve_gpus(0, 1) as room:
        assert room
    assert not uses.exists()
