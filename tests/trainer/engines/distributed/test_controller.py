"""Rank 0 notices a dead rank while it waits in a collective that reports nothing, as NCCL's can."""

import threading
from contextlib import closing
from types import SimpleNamespace
from unittest.mock import MagicMock

import pytest
import torch.distributed as dist

from minrl.core.errors import RankDiedError
from minrl.trainer.config import TrialConfig
from minrl.trainer.engines.distributed import controller
from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup


@pytest.fixture
def ranks(monkeypatch, tmp_path):
    dead, aborted = [], threading.Event()
    world = MagicMock(
        ranks=3, count_joined_ranks=lambda: 2, abort_collectives=aborted.set, collect=lambda answer: [answer]
    )
    launcher = MagicMock(list_dead_ranks=lambda: list(dead), end=lambda patience_s: dead.clear())
    monkeypatch.setattr(controller, "TrialProcessGroup", lambda seat: world)
    monkeypatch.setattr(controller, "WATCH_INTERVAL_S", 0.01)
    monkeypatch.setattr(controller, "DEATH_NOTICE_S", 0.01)

    def reduce(seconds, dying):
        dead.extend(dying)
        if aborted.wait(seconds):
            raise RuntimeError("the communicator was aborted")
        return "sum"

    seat = RankConfig(TrialConfig(), tmp_path, 0, 3, 8)
    with closing(controller.RankController(seat, launcher, lambda world: SimpleNamespace(reduce=reduce))) as started:
        yield started
    assert not started._watcher.is_alive()


def test_a_dead_rank_ends_the_wait_and_is_named(ranks):
    with pytest.raises(RankDiedError, match="rank 2 of 3"):
        ranks.call("reduce", 20, [2])


def test_a_slow_collective_is_left_alone(ranks):
    assert ranks.call("reduce", 0.2, []) == ["sum"]


def test_a_world_can_be_left_after_its_collectives_were_aborted(tmp_path):
    """With gloo in NCCL's place."""
    had_group = dist.is_initialized()
    with TrialProcessGroup(RankConfig(TrialConfig(), tmp_path, 0, 1, 8)) as world:
        world.expose_earlier_groups()
        world._on_gpu = True
        world.abort_collectives()
        assert dist.is_initialized()
    assert dist.is_initialized() is had_group
