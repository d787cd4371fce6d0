"""Reserves GPUs of this machine for trials, so that sweeps and workers share one only if their trials fit on it.

A file on this machine lists the reservations. One lasts while the runner has not released it, the trial's process
lives, or a process of its command is left. Under Slurm, a runner sees only the GPUs of its job.
"""

from __future__ import annotations

import os
import tempfile
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from minrl.core.files import read_json, write_json
from minrl.core.locks import hold_file_lock
from minrl.core.machine_check import query_gpus
from minrl.core.values import join_truncated
from minrl.sweeps.other_trainers.process import is_command_running
from minrl.trainer.records.owner import is_process_alive

VISIBLE_DEVICES_VARIABLE = "CUDA_VISIBLE_DEVICES"
GPU_QUERY_TIMEOUT_S = 30.0  # the driver may have to start first
MAX_LISTED_USES = 8
SHARE_TOLERANCE = 1e-6  # three thirds of a GPU are one


def list_visible_gpus() -> dict[str, str]:
    """The GPUs that this process may use, each with an id that is the same for all processes.

    Slurm may count the GPUs of each job from 0.
    """
    visible_devices = os.environ.get(VISIBLE_DEVICES_VARIABLE)
    lines = query_gpus("index,uuid", GPU_QUERY_TIMEOUT_S)  # none for GPUs of AMD
    ids = dict(line.split(", ", 1) for line in lines if ", " in line)
    if visible_devices:
        return {device: ids.get(device, device) for device in visible_devices.split(",")}
    if ids:
        return ids
    import torch  # only here, because it takes seconds, and NVIDIA's driver knows without it

    return {str(index): str(index) for index in range(torch.cuda.device_count())}


def reserve_gpus(trial: Path, visible: Mapping[str, str], gpus: float, ranks: int) -> tuple[str, ...] | None:
    """Reserves `gpus` for each rank, on the least used of the `visible` GPUs. None if too few have room."""
    count, share = max(1, round(gpus)) * ranks, min(gpus, 1.0)
    with _edit_reservations() as reservations:
        used_share: Counter[str] = Counter()
        for reservation in reservations:
            used_share[reservation["gpu"]] += reservation["share"]
            if reservation.get("trial") == str(trial):  # an earlier attempt is still ending
                return None
        free = [name for name, gpu in visible.items() if used_share[gpu] + share <= 1 + SHARE_TOLERANCE]
        chosen = sorted(free, key=lambda name: used_share[visible[name]])[:count]
        if len(chosen) < count:
            return None
        holder = {"pid": os.getpid(), "since": time.time(), "trial": str(trial)}
        reservations += [{"gpu": visible[name], "share": share, **holder} for name in chosen]
        return tuple(chosen)


def use_reserved_gpus(trial: Path, devices: Sequence[str], folder: Path) -> bool:
    """Shows only its GPUs to the trial's process, which writes to `folder`. False if its runner has died before."""
    os.environ[VISIBLE_DEVICES_VARIABLE] = ",".join(devices)
    with _edit_reservations() as reservations:
        own = [reservation for reservation in reservations if reservation.get("trial") == str(trial)]
        for reservation in own:
            reservation |= {"process": [os.getpid(), time.time()], "folder": str(folder)}
    return bool(own)


def release_gpus(trial: Path) -> None:
    """Frees the trial's GPUs as soon as its processes have ended."""
    with _edit_reservations() as reservations:
        for reservation in reservations:
            if reservation.get("trial") == str(trial):
                reservation["is_released"] = True


def describe_gpu_users(visible: Mapping[str, str]) -> str:
    """``GPU 0 runs morning/grpo-seed0, GPU 1 runs noon/raft-seed2``."""
    with _edit_reservations() as reservations:
        names = {gpu: name for name, gpu in visible.items()}
        uses = [
            f"GPU {names[reservation['gpu']]} runs {_describe_holder(reservation)}"
            for reservation in reservations
            if reservation["gpu"] in names
        ]
    return join_truncated(sorted(uses), MAX_LISTED_USES) or f"this machine has {len(visible)}"


def _describe_holder(reservation: Mapping[str, Any]) -> str:
    if "trial" not in reservation:  # of a worker of an earlier release
        return f"process {reservation['pid']}"
    trial = Path(reservation["trial"])
    return f"{trial.parent.name}/{trial.name.rpartition('-')[0]}"


def _is_in_use(reservation: Mapping[str, Any]) -> bool:
    if not reservation.get("is_released") and is_process_alive(reservation["pid"], reservation["since"]):
        return True
    if "process" not in reservation:
        return False
    return is_process_alive(*reservation["process"]) or is_command_running(Path(reservation["folder"]))


@contextmanager
def _edit_reservations() -> Iterator[list[dict[str, Any]]]:
    """Yields the reservations that are in use under a lock, and saves changes after the block."""
    file = Path(tempfile.gettempdir(), f"minrl-gpus-{os.getuid()}.json")
    with hold_file_lock(file.with_suffix(".lock")):
        stored = read_json(file)["uses"] if file.exists() else []
        reservations = [dict(reservation) for reservation in stored if _is_in_use(reservation)]
        yield reservations
        if reservations != stored:
            write_json(file, {"uses": reservations})
