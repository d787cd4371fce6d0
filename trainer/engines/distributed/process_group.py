"""The process group of a trial's ranks, separate from any other group of the process."""

import logging
import os
import pickle
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from datetime import timedelta
from types import TracebackType
from typing import Any, Self, cast

import torch
import torch.distributed as dist
from torch import Tensor
from torch.distributed import distributed_c10d

from minrl.config.device import pick_device, runs_on_gpu
from minrl.core.errors import MachineError
from minrl.trainer.engines.distributed.error_reports import ErrorReport
from minrl.trainer.engines.distributed.launch import RankConfig
from minrl.trainer.engines.distributed.messages import serialize_message

log = logging.getLogger(__name__)

CONNECT_TIMEOUT_S = 60.0  # from when all processes have started to the end of their first collective
COLLECTIVE_TIMEOUT = timedelta(minutes=10)
COMMAND_TIMEOUT = timedelta(days=30)  # other ranks wait while rank 0 samples, evaluates, or waits for a base model
JOIN_TIMEOUT = timedelta(minutes=10)
MAX_MESSAGE_VALUES = 2**24  # a larger tensor travels in several messages

c10d: Any = distributed_c10d  # its tables are not declared
_JOINED_KEY, _LEAVING_KEY = "seated", "leaving"
_ERRORS_KEY, _RECOVERABLE_KEY = "errors", "recoverable"  # each has a first line, and then a line for each report
_ANSWER_TAG, _PART_TAG = 1, 2
_PER_GROUP_TABLES = ("pg_map", "pg_names", "pg_group_ranks", "pg_backend_config", "pg_to_tag")
_TABLES = (*_PER_GROUP_TABLES, "tags_to_pg")


class TrialProcessGroup:
    """A process group with gloo for CPU tensors, and NCCL for those on CUDA devices (not run on one yet).

    Within the `with` block it is the default group, whatever other groups the process has.
    """

    def __init__(self, rank_config: RankConfig) -> None:
        """On rank 0, listens on a free port and sets `port` to it. Entering the `with` block waits for the others."""
        self.rank, self.ranks = rank_config.rank, rank_config.ranks
        self._on_gpu = runs_on_gpu(rank_config.config)
        self._config = rank_config.config
        # Rank 0's groups use a client, too. So closing the server ends their waits, and they never block the watcher.
        self._server = _open_store(rank_config.host, rank_config.port, is_server=True) if self.rank == 0 else None
        self.port: int = rank_config.port if self._server is None else self._server.port
        self._store = _open_store(rank_config.host, self.port, is_server=False)
        self.has_joined = False
        self._connect_deadline: float | None = None
        self._others: _SavedProcessGroups | None = None
        self._local_rank: str | None
        self._command_group: dist.ProcessGroup
        self._background_group: dist.ProcessGroup
        self._groups: list[Any] = []
        self._is_aborted = False
        if self.rank == 0:
            self._store.set(_ERRORS_KEY, "\n")
            self.clear_recoverable_errors()

    # --- joining and leaving ------------------------------------------------------------------------------------------

    def count_joined_ranks(self) -> int:
        """The number of other ranks that have joined."""
        return int(self._store.add(_JOINED_KEY, 0))

    def count_leaving_ranks(self) -> int:
        """The number of other ranks that have reached the normal end of their `with` block."""
        return int(self._store.add(_LEAVING_KEY, 0))

    def start_device(self) -> Tensor:
        """Returns a 1 on this rank's device. The first use of a GPU takes seconds, which must not count as waiting."""
        return torch.ones(1, device=pick_device(self._config))

    def __enter__(self) -> Self:
        one = self.start_device()
        if self.rank > 0:
            self._store.add(_JOINED_KEY, 1)
        self.has_joined = True
        # DeepSpeed needs this variable. This process has been given one device, so it is number 0.
        self._local_rank = os.environ.get("LOCAL_RANK")
        os.environ["LOCAL_RANK"] = "0"
        self._others = _SavedProcessGroups.detach_from_torch()
        self._connect_deadline = time.monotonic() + CONNECT_TIMEOUT_S
        try:
            self._connect(one)
        except RuntimeError as error:
            raise self._make_connect_error(str(error).partition("\n")[0]) from error
        finally:
            self._connect_deadline = None
        return self

    def _connect(self, one: Tensor) -> None:
        """Creates the groups, and tries one collective: NCCL connects only then."""
        backend = "cpu:gloo,cuda:nccl" if self._on_gpu else "gloo"
        dist.init_process_group(
            backend, store=self._store, rank=self.rank, world_size=self.ranks, timeout=COLLECTIVE_TIMEOUT
        )
        # Commands have their own group, so that other ranks can wait for a long time, and results never mix with
        # tensors.
        self._command_group = cast(dist.ProcessGroup, dist.new_group(backend="gloo", timeout=COMMAND_TIMEOUT))
        self._background_group = cast(dist.ProcessGroup, dist.new_group(backend="gloo", timeout=COMMAND_TIMEOUT))
        if self.ranks > 1:
            dist.all_reduce(one)
            if one.item() != self.ranks:
                raise RuntimeError(f"a sum over {self.ranks} ones gave {one.item():g}")

    def check_connect_deadline(self) -> MachineError | None:
        """An error if another thread has been connecting for too long."""
        deadline = self._connect_deadline
        if deadline is None or time.monotonic() < deadline:
            return None
        return self._make_connect_error(f"no answer within {CONNECT_TIMEOUT_S:g} s")

    def _make_connect_error(self, reason: str) -> MachineError:
        return MachineError(
            f"the {self.ranks} ranks cannot communicate ({reason}). On several nodes, set GLOO_SOCKET_IFNAME and "
            "NCCL_SOCKET_IFNAME to the interface that connects them; on GPUs, set NCCL_DEBUG=INFO to see the cause"
        )

    def expose_earlier_groups(self) -> None:
        """Makes the earlier groups usable again, next to this one. Call it when all groups of this world exist."""
        assert self._others is not None
        self._groups = list(c10d._world.pg_names)
        self._others.expose()

    def abort_collectives(self) -> None:
        """Ends what another thread waits for: NCCL's collectives, or new groups (not run on a GPU yet).

        Unlike `abandon`, it leaves torch's tables alone, because that thread still uses them.
        """
        if self._is_aborted or self._others is None:
            return
        self._is_aborted = True
        if not self._groups:  # a new group waits in the store for all ranks
            self._server = None
        try:
            _abort_groups(self._groups or list(c10d._world.pg_names), self._on_gpu)
        except RuntimeError as error:  # it must not hide the error that has caused the abort
            log.warning("the collectives could not be aborted: %s", error)

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, tb: TracebackType | None) -> None:
        """Leaves the group, together with all other ranks. After an error it does nothing, because they do not come."""
        if error is not None:
            return
        if self.rank > 0:
            self._store.add(_LEAVING_KEY, 1)
        self._leave(abort=False)

    def abandon(self) -> None:
        """Leaves a group whose other ranks are gone. NCCL's normal end would wait for them (not run on a GPU yet)."""
        self._leave(abort=True)

    def _leave(self, abort: bool) -> None:
        others, self._others = self._others, None
        if others is None:
            return
        others.hide()
        if abort and dist.is_initialized():
            c10d._abort_process_group()
        _destroy_groups()
        others.restore()
        if self._local_rank is None:
            del os.environ["LOCAL_RANK"]
        else:
            os.environ["LOCAL_RANK"] = self._local_rank

    # --- errors, which travel through the store, because the groups may be blocked ------------------------------------

    def report_error(self, error: BaseException, is_recoverable: bool = False) -> None:
        report = ErrorReport.from_error(error, self.rank, self.ranks)
        self._store.append(_RECOVERABLE_KEY if is_recoverable else _ERRORS_KEY, report.to_json() + "\n")

    def read_errors(self) -> list[ErrorReport]:
        """On rank 0, the errors that have ended other ranks, oldest first."""
        return self._read_reports(_ERRORS_KEY)[1]

    def read_recoverable_errors(self) -> tuple[str, list[ErrorReport]]:
        """On rank 0, a mark that changes with each `clear_recoverable_errors`, and the errors since then."""
        return self._read_reports(_RECOVERABLE_KEY)

    def clear_recoverable_errors(self) -> None:
        self._store.set(_RECOVERABLE_KEY, f"{time.monotonic_ns()}\n")

    def _read_reports(self, key: str) -> tuple[str, list[ErrorReport]]:
        server = self._server
        mark, *lines = [""] if server is None else server.get(key).decode().splitlines()
        return mark, list(map(ErrorReport.from_json, lines))

    # --- messages -----------------------------------------------------------------------------------------------------

    def broadcast(self, message: Any = None) -> Any:
        """Returns rank 0's message on every rank."""
        box = [serialize_message(message) if self.rank == 0 and self.ranks > 1 else None]
        dist.broadcast_object_list(box, src=0, group=self._command_group, device=torch.device("cpu"))
        return message if self.rank == 0 else pickle.loads(box[0] or b"")

    def collect(self, answer: Any) -> list[Any]:
        """Every rank's answer in rank order on rank 0; an empty list on the others."""
        if self.rank > 0:  # `gather_object` would pad each answer to the size of the largest
            data = torch.frombuffer(bytearray(serialize_message(answer)), dtype=torch.uint8)
            self._send(torch.tensor([len(data)]), 0, _ANSWER_TAG)
            self._send(data, 0, _ANSWER_TAG)
            return []
        answers = [answer]
        for rank in range(1, self.ranks):
            size = int(self._receive(1, torch.int64, rank, _ANSWER_TAG))
            answers.append(pickle.loads(self._receive(size, torch.uint8, rank, _ANSWER_TAG).numpy().data))
        return answers

    def scatter(self, full: Tensor | None, shape: Sequence[int], start: int, count: int) -> Tensor:
        """Sends each rank the part of rank 0's tensor that it asks for: `count` values from `start`, flattened.

        The result is float32 and on the CPU. On rank 0 it may be a view of `full`.
        """
        if self.rank > 0:
            self._send(torch.tensor([start, count]), 0, _PART_TAG)
            return self._receive(count, torch.float32, 0, _PART_TAG)
        assert full is not None
        if tuple(full.shape) != tuple(shape):
            raise ValueError(f"a saved tensor has the shape {tuple(full.shape)}, and the model needs {tuple(shape)}")
        flat = full.detach().to("cpu", torch.float32).contiguous().view(-1)
        for rank in range(1, self.ranks):
            first, length = self._receive(2, torch.int64, rank, _PART_TAG).tolist()
            self._send(flat[first : first + length], rank, _PART_TAG)
        return flat[start : start + count]

    def _send(self, flat: Tensor, rank: int, tag: int) -> None:
        for start in range(0, len(flat), MAX_MESSAGE_VALUES):
            self._command_group.send([flat[start : start + MAX_MESSAGE_VALUES]], rank, tag).wait()

    def _receive(self, count: int, dtype: torch.dtype, rank: int, tag: int) -> Tensor:
        flat = torch.empty(count, dtype=dtype)
        for start in range(0, count, MAX_MESSAGE_VALUES):
            self._command_group.recv([flat[start : start + MAX_MESSAGE_VALUES]], rank, tag).wait()
        return flat

    def gather(self, answer: Any) -> list[Any]:
        """Every rank's answer in rank order, on every rank."""
        answers: list[Any] = [None] * self.ranks
        dist.all_gather_object(answers, serialize_message(answer), group=self._command_group)
        return list(map(pickle.loads, answers))

    def broadcast_in_background(self, message: Any, source: int) -> Any:
        """Returns the message of rank `source` on every rank, for a thread that runs while the trial continues.

        It calls the group's own methods. The functions of torch.distributed look groups up in global tables, which are
        replaced while vLLM runs in the main thread (`trainer.sampling.vllm_isolation`).
        """
        data = torch.frombuffer(bytearray(pickle.dumps(message)), dtype=torch.uint8)
        size = torch.tensor([len(data)])
        self._background_group.broadcast(size, source).wait()
        if self.rank != source:
            data = torch.empty(int(size), dtype=torch.uint8)
        self._background_group.broadcast(data, source).wait()
        return pickle.loads(data.numpy().tobytes())


def _open_store(host: str, port: int, is_server: bool) -> Any:
    return dist.TCPStore(host, port, is_master=is_server, timeout=JOIN_TIMEOUT, wait_for_workers=False)  # type: ignore[attr-defined]


def _abort_groups(groups: Sequence[Any], on_gpu: bool) -> None:
    backend = groups[0]._get_backend(torch.device("cuda")) if groups and on_gpu else None
    with ExitStack() as stack:
        if backend is not None and hasattr(backend, "_group_start"):  # NCCL's aborts can wait for each other otherwise
            backend._group_start()
            stack.callback(backend._group_end)
        for group in reversed(groups):
            group.abort()


def _destroy_groups() -> None:
    """Destroys the groups that are left, and clears DeepSpeed's cache of them, which the next trial must not use."""
    if dist.is_initialized():
        dist.destroy_process_group()
    deepspeed_comm: Any = sys.modules.get("deepspeed.comm.comm")
    if deepspeed_comm is not None:
        deepspeed_comm.cdb = None
    if (deepspeed_groups := sys.modules.get("deepspeed.utils.groups")) is not None:
        deepspeed_groups._release_process_group_references()  # its public function fails after an abort


@dataclass
class _SavedProcessGroups:
    """torch's tables of process groups, removed from torch for some time.

    An inference engine in rank 0's process creates a default group of one rank. torch allows one default group per
    process, and names groups by counting them. With another world's groups in its tables, rank 0 would wait for the
    other ranks under a name that they do not know, and ending one world would end both. No public function separates
    two worlds.
    """

    default: dist.ProcessGroup | None
    tables: dict[str, dict[Any, Any]]
    count: int

    @classmethod
    def detach_from_torch(cls) -> Self:
        """Removes the tables, so that torch seems to have no group."""
        world = c10d._world
        saved = cls(world.default_pg, {name: dict(getattr(world, name)) for name in _TABLES}, world.group_count)
        c10d._update_default_pg(None)
        for name in saved.tables["pg_names"].values():
            c10d._unregister_process_group(name)
        for name in _TABLES:
            getattr(world, name).clear()
        world.group_count = 0
        return saved

    def expose(self) -> None:
        """Lets torch find these groups too. No new groups may be created until `hide`."""
        for name in _PER_GROUP_TABLES:
            getattr(c10d._world, name).update(self.tables[name])

    def hide(self) -> None:
        for name in _PER_GROUP_TABLES:
            for group in self.tables[name]:
                getattr(c10d._world, name).pop(group, None)

    def restore(self) -> None:
        """Restores the tables. Call it when all other groups are gone."""
        world = c10d._world
        for name, content in self.tables.items():
            getattr(world, name).update(content)
        for group, name in self.tables["pg_names"].items():
            c10d._register_process_group(name, group)
        world.group_count = self.count
        c10d._update_default_pg(self.default)
