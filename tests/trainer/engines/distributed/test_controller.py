"""An error or a death on any rank ends a command on rank 0, whatever it waits for. The ranks are real processes."""

import errno
import os
import signal
import sys
import threading
import time
from importlib import import_module

import pytest
import torch
import torch.distributed as dist

from minrl.config import TrialConfig
from minrl.core.errors import ConfigError, MachineError, RankDiedError
from minrl.trainer.engines.distributed import process_group, watcher
from minrl.trainer.engines.distributed.error_reports import ErrorReport, find_error_report
from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.engines.distributed.process_group import TrialProcessGroup

pytestmark = pytest.mark.timeout(300)
FORKS = pytest.mark.long  # the fork server takes seconds to start


def reduce(world):
    total = torch.ones(1)
    dist.all_reduce(total)
    return total.item()


def gather(world):
    return world.gather(None)


def compute_forever(world):
    while True:
        time.sleep(0.01)


def create_group(world):
    dist.new_group()


def get_rank(world):
    return world.rank


def fail_or_call(world, rank, error, function):
    """Without an `error`, the rank is killed."""
    if world.rank != rank:
        return function(world)
    if error is None:
        os.kill(os.getpid(), signal.SIGKILL)
    raise error


def yield_and_fail(world, rank):
    yield reduce(world)
    yield fail_or_call(world, rank, KeyError("weight"), reduce)


@FORKS
@pytest.mark.parametrize("function", [reduce, gather, compute_forever, get_rank])
def test_the_error_of_another_rank_is_raised_on_rank_0(start_ranks, function, caplog):
    ranks = start_ranks(3)
    for _ in range(2):  # also by later commands
        with pytest.raises(torch.OutOfMemoryError, match=r"^no room$") as raised:
            ranks.call("run", fail_or_call, 2, torch.OutOfMemoryError("no room"), function)
    assert find_error_report(raised.value).rank == 2
    assert "in fail_or_call" in str(raised.value.__cause__)
    assert "no room" in caplog.text


@FORKS
@pytest.mark.parametrize("function", [reduce, gather])
def test_a_dead_rank_is_named_and_not_those_that_lose_it(start_ranks, function):
    with pytest.raises(RankDiedError, match="rank 2 of 3 died"):
        start_ranks(3).call("run", fail_or_call, 2, None, function)


@FORKS
@pytest.mark.parametrize("rank", [0, 1])
def test_an_error_ends_a_stream(start_ranks, rank):
    items = start_ranks().stream("run", yield_and_fail, rank)
    assert next(items) == 2
    with pytest.raises(KeyError, match="weight"):
        next(items)


@FORKS
@pytest.mark.parametrize(("rank", "function"), [(0, reduce), (1, gather)])
def test_a_recoverable_error_is_fatal_only_if_other_ranks_wait_for_its_rank(start_ranks, monkeypatch, rank, function):
    ranks = start_ranks()
    with pytest.raises(ConfigError, match="first"):
        ranks.call("run", fail_or_call, rank, ConfigError("first"), get_rank)
    monkeypatch.setattr(watcher, "RECOVERY_TIMEOUT_S", 0.1)
    time.sleep(0.3)
    assert ranks.call("run", reduce) == [2, 2]
    with pytest.raises(ConfigError, match="second"):
        ranks.call("run", fail_or_call, rank, ConfigError("second"), function)


def import_slowly(world):
    import_module("slow_library")
    compute_forever(world)


@FORKS
def test_an_import_is_not_interrupted(start_ranks, tmp_path, monkeypatch):
    (tmp_path / "slow_library.py").write_text("import time\nfor _ in range(100): time.sleep(0.01)")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ValueError, match="early"):
        start_ranks().call("run", fail_or_call, 1, ValueError("early"), import_slowly)
    assert sys.modules.pop("slow_library")


def reduce_late(world):
    time.sleep(world.rank)
    return reduce(world)


@FORKS
def test_a_slow_collective_is_left_alone_and_all_ranks_leave_together(start_ranks, monkeypatch):
    monkeypatch.setattr(TrialProcessGroup, "abandon", lambda world: pytest.fail("the group was aborted"))
    assert start_ranks().call("run", reduce_late) == [2, 2]


def fail_while_rank_0_creates_a_group(world):
    fail_or_call(world, 1, ValueError("no model"), create_group)


@FORKS
def test_an_error_at_the_start_ends_the_wait_for_a_new_group(start_ranks):
    with pytest.raises(ValueError, match="no model"):
        start_ranks(build=fail_while_rank_0_creates_a_group)


def never_reduce():
    dist.all_reduce = lambda tensor: threading.Event().wait()


def use_unknown_interface():
    os.environ["GLOO_SOCKET_IFNAME"] = "unknown0"


@FORKS
@pytest.mark.parametrize(("prepare", "limit"), [(never_reduce, 0.5), (use_unknown_interface, 60)])
def test_ranks_that_cannot_communicate_load_no_model(start_ranks, monkeypatch, prepare, limit):
    monkeypatch.setattr(process_group, "CONNECT_TIMEOUT_S", limit)
    with pytest.raises(MachineError, match=r"GLOO_SOCKET_IFNAME.*NCCL_SOCKET_IFNAME.*NCCL_DEBUG"):
        start_ranks(build=compute_forever, prepare=prepare)


def scatter_in_small_messages(world):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(process_group, "MAX_MESSAGE_VALUES", 3)
        full = torch.arange(12.0).view(3, 4).T if world.rank == 0 else None
        return world.scatter(full, (4, 3), *[(0, 2), (2, 10), (12, 0)][world.rank]).tolist()


@FORKS
def test_each_rank_gets_the_part_that_it_asks_for(start_ranks):
    ranks = start_ranks(3)
    assert ranks.call("run", scatter_in_small_messages) == [[0, 4], [8, 1, 5, 9, 2, 6, 10, 3, 7, 11], []]
    with pytest.raises(ValueError, match="shape"):
        ranks.world.scatter(torch.ones(3, 4), (4, 3), 0, 2)


class TwoArgumentError(LookupError):
    def __init__(self, what, where):
        super().__init__(f"{what} in {where}")


@pytest.mark.parametrize(
    ("error", "kind"),
    [
        (MemoryError(), MemoryError),
        (KeyError("name"), KeyError),
        (OSError(errno.ENOSPC, "No space left on device", "rank_1.pt"), OSError),
        (TwoArgumentError("no key", "two\nlines"), LookupError),
        (SystemExit(3), RuntimeError),
    ],
)
def test_a_report_keeps_what_callers_read_of_an_error(error, kind):
    rebuilt = ErrorReport.from_json(ErrorReport.from_error(error, 1, 2).to_json()).rebuild_error()
    assert type(rebuilt) is kind
    assert str(rebuilt).removeprefix("SystemExit: ") == str(error)
    assert getattr(rebuilt, "errno", None) == getattr(error, "errno", None)


def test_a_world_can_be_left_after_its_collectives_were_aborted(tmp_path):
    """With gloo in NCCL's place."""
    had_group = dist.is_initialized()
    with TrialProcessGroup(RankConfig(TrialConfig(), tmp_path, 0, 1, 8)) as world:
        world.expose_earlier_groups()
        world._on_gpu = True
        world.abort_collectives()
        assert dist.is_initialized()
    assert dist.is_initialized() is had_group
