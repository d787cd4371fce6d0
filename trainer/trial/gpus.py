"""Reserves GPUs of this machine, so that sweeps, workers and other commands share one only if their work fits on it.

A file on this machine lists the reservations. Each has a lock file, which its runner and the processes of its trial
hold together. It lasts while any of them does, or while a process of its command is left. The driver reports what other
programs use. Under Slurm, a runner sees only the GPUs of its job.

A GPU's id is its UUID.
"""

import hashlib
import math
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from dataclasses import asdict, dataclass
from functools import cached_property
from pathlib import Path
from typing import Any, NamedTuple

from minrl.core.files import read_json, write_json
from minrl.core.gpus import (
    DEVICE_ORDER_VARIABLE,
    GPU_QUERY_TIMEOUT_S,
    VISIBLE_DEVICES_VARIABLE,
    read_visible_gpus,
    show_only_gpus,
)
from minrl.core.locks import hold_file_lock
from minrl.core.machine_check import read_gpus
from minrl.core.values import join_truncated
from minrl.records.owner import has_live_subprocess

# Set in a process whose GPUs are reserved, and so in those that it starts: the holder, or 1 if Ray has assigned them.
RESERVED_VARIABLE = "MINRL_GPUS_RESERVED"
SHARE_VARIABLE = "MINRL_SHARE_GPUS"  # 1: the memory of other programs does not count
READING_LIFETIME_S = 3.0  # a call of nvidia-smi can take a second
RELEASE_DELAY_S = 20.0  # the driver may show the memory of a process for a while after its end
WAIT_POLL_S = 1.0
MAX_LISTED_USES = 8
SHARE_TOLERANCE = 1e-6  # three thirds of a GPU are one
IGNORED_SHARE = 0.2  # of a GPU's memory, for a desktop or an idle notebook
EQUAL_SIZE_RATIO = 0.9  # ECC takes 6% of the memory of some GPUs
MIN_TRAINING_GIB = 4.0  # a smaller GPU is taken for a display card, unless a trial is known to fit

# The share that each rank needs of a GPU with so many GiB; None if unknown.
ShareEstimate = Callable[[float], float | None]

_runner_locks: dict[Path, ExitStack] = {}  # by lock file, until `release_gpus`
_trial_locks = ExitStack()  # until this process ends


class VisibleGpu(NamedTuple):
    """name: for messages, its number in nvidia-smi. memory_gib: None if unknown."""

    name: str
    memory_gib: float | None = None


def count_reserved_gpus(gpus: float, ranks: int) -> int:
    """On how many GPUs a trial runs, if each rank reserves `gpus`."""
    return max(1, round(gpus)) * ranks


def list_visible_gpus() -> dict[str, VisibleGpu]:
    """The GPUs that this process may use, by their ids, the largest first."""
    if readings := read_visible_gpus():
        visible = {
            gpu_id: VisibleGpu(gpu.number, gpu.total_mib and gpu.total_mib / 1024) if gpu else VisibleGpu(gpu_id)
            for gpu_id, gpu in readings.items()
        }
        return dict(sorted(visible.items(), key=lambda item: -round(item[1].memory_gib or 0)))
    if VISIBLE_DEVICES_VARIABLE in os.environ:
        return {}
    import torch  # only here, because it takes seconds, and NVIDIA's driver knows without it

    return {str(index): VisibleGpu(str(index)) for index in range(torch.cuda.device_count())}


class MachineGpus:
    """The GPUs that this process may reserve. A holder is the folder of a trial, or a name for another process.

    Attributes:
        filled: The GPUs that `reserve` has skipped last, by name, with the share that other programs use.
        is_blocked: Whether the last `reserve` has failed because of these, while minrl used none of the GPUs.
    """

    def __init__(self) -> None:
        self.filled: dict[str, float] = {}
        self.is_blocked = False
        self._used_shares: dict[str, float] = {}
        self._read_at = -math.inf

    @cached_property
    def visible(self) -> dict[str, VisibleGpu]:
        """`list_visible_gpus`."""
        return list_visible_gpus()

    @property
    def are_unequal(self) -> bool:
        return len({gpu.memory_gib for gpu in self.visible.values()}) > 1

    def reserve(
        self,
        holder: Path,
        gpus: float,
        ranks: int = 1,
        among: Sequence[str] | None = None,
        estimate_share: ShareEstimate | None = None,
    ) -> tuple[str, ...] | None:
        """Reserves `gpus` for each rank, on the least used GPUs that fit. Returns their ids; None if too few have room.

        among: the GPUs to choose from, the best first; default: all.
        estimate_share: a fraction of a GPU grows to it. It is asked only if its answer can change the choice.
        """
        count = count_reserved_gpus(gpus, ranks)
        sizes = {gpu: visible.memory_gib or math.inf for gpu, visible in self.visible.items()}
        needs: dict[str, float | None] = {}
        if estimate_share is not None and (gpus < 1 or self.are_unequal):
            needs = {gpu: estimate_share(size) for gpu, size in sizes.items() if size < math.inf}
        shares = {gpu: min(1.0, max(gpus, needs.get(gpu) or 0.0)) for gpu in sizes}
        fitting = _list_fitting_gpus(sizes if among is None else {gpu: sizes[gpu] for gpu in among}, needs, count)
        with _edit_reservations() as reservations:
            has_room = any(reservations.sum_shares(gpu) + shares[gpu] <= 1 + SHARE_TOLERANCE for gpu in shares)
        used = self._read_used_shares() if has_room else {}  # without the lock, because the driver may hang
        with _edit_reservations() as reservations:
            self.is_blocked = False
            if reservations.list_of(holder):  # an earlier attempt is still ending
                return None
            own = {gpu: reservations.sum_shares(gpu) for gpu in shares}
            others = {gpu: reservations.find_other_share(gpu, used.get(gpu, 0.0)) for gpu in shares}
            free = [gpu for gpu in fitting if own[gpu] + others[gpu] + shares[gpu] <= 1 + SHARE_TOLERANCE]
            skipped = [gpu for gpu in fitting if gpu not in free and not own[gpu] and gpu not in reservations.freed_at]
            self.filled = {self.visible[gpu].name: others[gpu] for gpu in skipped}
            # The memory of a trial that has just ended must not be recorded as that of other programs.
            free = [gpu for gpu in free if own[gpu] or not others[gpu] or gpu not in reservations.freed_at]
            chosen = sorted(free, key=lambda gpu: own[gpu] + others[gpu])[:count]
            if len(chosen) < count:
                self.is_blocked = bool(skipped) and not any(own.values())
                return None
            lock = _runner_locks[_get_lock_file(holder)] = ExitStack()
            lock.enter_context(hold_file_lock(_get_lock_file(holder), shared=True))
            reservations.uses += [_GpuUse(gpu, str(holder), shares[gpu], others[gpu]) for gpu in chosen]
            return tuple(chosen)

    def describe_filled(self) -> dict[str, str]:
        """A line for each GPU in `filled`."""
        return {
            name: f"GPU {name} is skipped until it is free: other programs use {share:.0%} of its memory"
            for name, share in self.filled.items()
        }

    def describe_waiting(self) -> str:
        """``waiting for a free GPU: GPU 0 runs morning/grpo-seed0, GPU 1 is filled by other programs``."""
        with _edit_reservations() as reservations:
            uses = [
                f"GPU {self.visible[use.gpu].name} runs {_describe_holder(Path(use.holder))}"
                for use in reservations.uses
                if use.gpu in self.visible
            ]
        uses += [f"GPU {name} is filled by other programs" for name in self.filled]
        text = join_truncated(sorted(uses), MAX_LISTED_USES) or "the last trial's memory is not released yet"
        advice = f". To share a filled GPU, start again with {SHARE_VARIABLE}=1" if self.filled else ""
        return f"waiting for a free GPU: {text}{advice}"

    def _read_used_shares(self) -> dict[str, float]:
        if os.environ.get(SHARE_VARIABLE) != "1" and time.monotonic() - self._read_at >= READING_LIFETIME_S:
            self._used_shares = {gpu.uuid: gpu.used_share for gpu in read_gpus(GPU_QUERY_TIMEOUT_S)}
            self._read_at = time.monotonic()
        return self._used_shares


def use_reserved_gpus(holder: Path, devices: Sequence[str], folder: Path) -> bool:
    """Shows only its GPUs to the trial's process, which writes to `folder`. False if its runner has died before."""
    show_only_gpus(devices)
    os.environ[RESERVED_VARIABLE] = str(holder)
    with _edit_reservations() as reservations:
        for use in reservations.list_of(holder):
            use.folder = str(folder)
    return keep_gpus_reserved()


def keep_gpus_reserved() -> bool:
    """Makes the reservation that this process has inherited last until it ends. False if there is none."""
    if not os.environ.get(RESERVED_VARIABLE):
        return False
    holder = Path(os.environ[RESERVED_VARIABLE])
    with _edit_reservations() as reservations:
        if not reservations.list_of(holder):
            return False
        _trial_locks.enter_context(hold_file_lock(_get_lock_file(holder), shared=True))
    return True


def release_gpus(holder: Path) -> None:
    """Frees the holder's GPUs as soon as its processes have ended."""
    if (lock := _runner_locks.pop(_get_lock_file(holder), None)) is not None:
        lock.close()
        with _edit_reservations():  # records the time
            pass


@contextmanager
def hold_gpus(command: str, gpus: float, ranks: int = 1, estimate_share: ShareEstimate | None = None) -> Iterator[None]:
    """Waits for free GPUs, and shows only these to this process and its children. Call it before CUDA starts.

    It reserves nothing within a trial, which has its GPUs, or if the machine has too few, which other checks report.
    """
    machine = MachineGpus()
    if not gpus or os.environ.get(RESERVED_VARIABLE) or len(machine.visible) < count_reserved_gpus(gpus, ranks):
        yield
        return
    holder, printed = Path(f"minrl {command} (process {os.getpid()})"), ""
    while (devices := machine.reserve(holder, gpus, ranks, estimate_share=estimate_share)) is None:
        if (text := machine.describe_waiting()) != printed:
            print(printed := text, file=sys.stderr, flush=True)
        time.sleep(WAIT_POLL_S)
    for line in machine.describe_filled().values():
        print(line, file=sys.stderr, flush=True)
    names = (VISIBLE_DEVICES_VARIABLE, DEVICE_ORDER_VARIABLE, RESERVED_VARIABLE)
    previous = {name: os.environ[name] for name in names if name in os.environ}
    try:
        show_only_gpus(devices)
        os.environ[RESERVED_VARIABLE] = str(holder)
        yield
    finally:
        for name in names:
            os.environ.pop(name, None)
        os.environ.update(previous)
        release_gpus(holder)


def _list_fitting_gpus(sizes: Mapping[str, float], needs: Mapping[str, float | None], count: int) -> list[str]:
    """Those that are large enough. If these are too few, also the largest ones, because a need is an estimate."""
    largest = sorted(sizes.values(), reverse=True)[:count]
    fitting = []
    for gpu, size in sizes.items():
        need = needs.get(gpu)
        is_large_enough = size >= MIN_TRAINING_GIB if need is None else need <= 1
        if is_large_enough or size >= EQUAL_SIZE_RATIO * largest[-1]:
            fitting.append(gpu)
    return fitting


def _describe_holder(holder: Path) -> str:
    return f"{holder.parent.name}/{holder.name.rpartition('-')[0]}" if holder.parent.name else holder.name


def _get_reservations_folder() -> Path:
    return Path(tempfile.gettempdir(), f"minrl-gpus-{os.getuid()}")


def _get_lock_file(holder: Path) -> Path:
    return _get_reservations_folder() / f"{hashlib.sha256(bytes(holder)).hexdigest()[:32]}.lock"


@dataclass
class _GpuUse:
    """others: the share that other programs used before it. folder: where the trial's process writes."""

    gpu: str
    holder: str
    share: float
    others: float
    folder: str | None = None

    def is_alive(self) -> bool:
        try:
            with hold_file_lock(_get_lock_file(Path(self.holder)), wait=False):
                return self.folder is not None and has_live_subprocess(Path(self.folder))
        except BlockingIOError:
            return True


class _Reservations:
    """The reservations that are in use. freed_at: when one has ended, for GPUs whose memory may still be minrl's."""

    def __init__(self, stored: Mapping[str, Any]) -> None:
        now = time.time()
        self.uses: list[_GpuUse] = []
        self.freed_at = {gpu: at for gpu, at in stored["freed_at"].items() if 0 <= now - at < RELEASE_DELAY_S}
        for use in (_GpuUse(**values) for values in stored["uses"]):
            if use.is_alive():
                self.uses.append(use)
            else:
                self.freed_at[use.gpu] = now
                _get_lock_file(Path(use.holder)).unlink(missing_ok=True)

    def list_of(self, holder: Path) -> list[_GpuUse]:
        return [use for use in self.uses if use.holder == str(holder)]

    def sum_shares(self, gpu: str) -> float:
        return sum(use.share for use in self.uses if use.gpu == gpu)

    def find_other_share(self, gpu: str, used_share: float) -> float:
        """What other programs use of a GPU. While trials run on it, that is what they used before the first one."""
        earlier = (use.others for use in self.uses if use.gpu == gpu)
        return max(earlier, default=used_share if used_share > IGNORED_SHARE else 0.0)


@contextmanager
def _edit_reservations() -> Iterator[_Reservations]:
    """Yields the reservations under a lock, and saves changes after the block.

    If the file is lost or corrupted, running trials count as other programs, by the memory that they use.
    """
    file = _get_reservations_folder() / "reservations.json"
    file.parent.mkdir(mode=0o700, exist_ok=True)
    with hold_file_lock(file.with_suffix(".lock")):
        try:
            reservations = _Reservations(stored := read_json(file))
        except FileNotFoundError, ValueError, KeyError, TypeError, AttributeError:
            reservations = _Reservations(stored := {"uses": [], "freed_at": {}})
        yield reservations
        if (edited := {"uses": list(map(asdict, reservations.uses)), "freed_at": reservations.freed_at}) != stored:
            write_json(file, edited)
