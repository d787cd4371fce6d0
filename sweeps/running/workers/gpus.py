"""Reserves GPUs of this machine for a trial, so that two workers share one only if both trials fit on it.

A file on this machine lists what each worker uses. Under Slurm, a worker sees only the GPUs of its job.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from minrl.core.files import read_json, write_json
from minrl.core.locks import hold_file_lock
from minrl.core.machine_check import query_gpus
from minrl.trainer.records.owner import is_process_alive

VISIBLE_DEVICES_VARIABLE = "CUDA_VISIBLE_DEVICES"
GPU_QUERY_TIMEOUT_S = 30.0  # the driver may have to start first
SHARE_TOLERANCE = 1e-6  # three thirds of a GPU are one


@contextmanager
def reserve_gpus(gpus: float, ranks: int) -> Iterator[bool]:
    """Reserves `gpus` for each rank, and shows only these to the processes that the block starts.

    Yields False if other workers on this machine use them.
    """
    if not gpus:
        yield True
        return
    previous_devices = os.environ.get(VISIBLE_DEVICES_VARIABLE)
    chosen = _reserve_least_used(_list_visible_gpus(previous_devices), max(1, round(gpus)) * ranks, min(gpus, 1.0))
    if chosen is None:
        yield False
        return
    os.environ[VISIBLE_DEVICES_VARIABLE] = ",".join(chosen)
    try:
        yield True
    finally:
        _release_gpus()
        if previous_devices is None:
            del os.environ[VISIBLE_DEVICES_VARIABLE]
        else:
            os.environ[VISIBLE_DEVICES_VARIABLE] = previous_devices


def _list_visible_gpus(visible_devices: str | None) -> dict[str, str]:
    """The GPUs that this process may use, as in `VISIBLE_DEVICES_VARIABLE`, each with an id that is the same for all
    processes.

    Slurm may count the GPUs of each job from 0.
    """
    lines = query_gpus("index,uuid", GPU_QUERY_TIMEOUT_S)  # none for GPUs of AMD
    ids = dict(line.split(", ", 1) for line in lines if ", " in line)
    if visible_devices:
        return {device: ids.get(device, device) for device in visible_devices.split(",")}
    if ids:
        return ids
    import torch  # only here, because it takes seconds, and NVIDIA's driver knows without it

    return {str(index): str(index) for index in range(torch.cuda.device_count())}


def _reserve_least_used(visible: dict[str, str], count: int, share: float) -> Sequence[str] | None:
    """The least used of the visible GPUs that have room; None if there are fewer than `count`."""
    with _edit_reservations() as reservations:
        used_share: Counter[str] = Counter()
        for reservation in reservations:
            used_share[reservation["gpu"]] += reservation["share"]
        free = [name for name, gpu in visible.items() if used_share[gpu] + share <= 1 + SHARE_TOLERANCE]
        chosen = sorted(free, key=lambda name: used_share[visible[name]])[:count]
        if len(chosen) < count:
            return None
        reservations += [
            {"gpu": visible[name], "share": share, "pid": os.getpid(), "since": time.time()} for name in chosen
        ]
        return chosen


def _release_gpus() -> None:
    with _edit_reservations() as reservations:
        reservations[:] = [reservation for reservation in reservations if reservation["pid"] != os.getpid()]


@contextmanager
def _edit_reservations() -> Iterator[list[dict[str, Any]]]:
    """Yields the GPU reservations of running workers under a lock, and saves changes after the block."""
    file = Path(tempfile.gettempdir(), f"minrl-gpus-{os.getuid()}.json")
    with hold_file_lock(file.with_suffix(".lock")):
        stored = read_json(file)["uses"] if file.exists() else []
        reservations = [
            reservation for reservation in stored if is_process_alive(reservation["pid"], reservation["since"])
        ]
        yield reservations
        write_json(file, {"uses": reservations})
