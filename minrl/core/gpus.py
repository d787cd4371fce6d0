"""Finds the GPUs that a process may use, without PyTorch. This is the one reader of CUDA_VISIBLE_DEVICES.

A GPU's id is its UUID, because numbers depend on who counts: nvidia-smi goes by the PCI bus, CUDA starts with the
fastest GPU, and Slurm may count the GPUs of each job from 0.
"""

import os
import subprocess
import sys
from collections.abc import Mapping, MutableMapping, Sequence
from functools import cache

from minrl.core.machine_check import GpuReading, read_gpus

VISIBLE_DEVICES_VARIABLE = "CUDA_VISIBLE_DEVICES"
DEVICE_ORDER_VARIABLE = "CUDA_DEVICE_ORDER"
BUS_ORDER = "PCI_BUS_ID"
AMD_DEVICES_VARIABLE = "ROCR_VISIBLE_DEVICES"
GPU_QUERY_TIMEOUT_S = 30.0  # the driver may have to start first
# It has its own process, because a process that has started CUDA can no longer choose its GPUs.
_PRINT_CUDA_ORDER = """
import ctypes, uuid
cuda, device, data = ctypes.CDLL("libcuda.so.1"), ctypes.c_int(), ctypes.create_string_buffer(16)
cuda.cuInit(0)  # if it fails, so do the next calls
number = 0
while not cuda.cuDeviceGet(ctypes.byref(device), number) and not cuda.cuDeviceGetUuid(data, device):
    print(f"GPU-{uuid.UUID(bytes=data.raw)}")
    number += 1
"""


def read_visible_gpus(variables: Mapping[str, str] = os.environ) -> dict[str, GpuReading | None]:
    """The GPUs that a process with these variables may use, by their ids, in the order of CUDA_VISIBLE_DEVICES.

    None stands for one that nvidia-smi does not list: a MIG instance, a lost GPU, or one of AMD. Its id is its entry.
    """
    readings = read_gpus(GPU_QUERY_TIMEOUT_S)
    if VISIBLE_DEVICES_VARIABLE not in variables:
        return {gpu.uuid: gpu for gpu in readings}
    visible: dict[str, GpuReading | None] = {}
    for entry in map(str.strip, variables[VISIBLE_DEVICES_VARIABLE].split(",")):
        matches = _find_named_gpus(entry, readings, variables)
        if len(matches) != 1:  # CUDA ignores all entries from the first invalid one on
            break
        [gpu] = matches
        visible[gpu.uuid if gpu else entry] = gpu
    return visible


def read_gpu_memory_gib() -> float | None:
    """The memory of the largest visible GPU; None if unknown. PyTorch would use GPU memory to find it out."""
    return max((gpu.total_mib / 1024 for gpu in read_visible_gpus().values() if gpu and gpu.total_mib), default=None)


def show_only_gpus(ids: Sequence[str]) -> None:
    """Hides the other GPUs from this process. It has an effect only before the process starts CUDA."""
    if VISIBLE_DEVICES_VARIABLE not in os.environ:  # a GPU without a UUID has the number of nvidia-smi
        os.environ[DEVICE_ORDER_VARIABLE] = BUS_ORDER
    os.environ[VISIBLE_DEVICES_VARIABLE] = ",".join(ids)


def name_gpus_by_number(variables: MutableMapping[str, str]) -> None:
    """Names the same GPUs by numbers on which CUDA and nvidia-smi agree.

    DeepSpeed and older versions of vLLM fail on a UUID in CUDA_VISIBLE_DEVICES.
    """
    if "GPU-" not in variables.get(VISIBLE_DEVICES_VARIABLE, ""):
        return
    visible = list(read_visible_gpus(variables).values())
    if visible and all(visible):
        variables[VISIBLE_DEVICES_VARIABLE] = ",".join(gpu.number for gpu in visible if gpu)
        variables[DEVICE_ORDER_VARIABLE] = BUS_ORDER


def remove_amd_device_list(variables: dict[str, str]) -> None:
    """Removes ROCR_VISIBLE_DEVICES on a machine with NVIDIA GPUs. Slurm sets it there too, and verl rejects that."""
    if AMD_DEVICES_VARIABLE in variables and read_gpus(GPU_QUERY_TIMEOUT_S):
        del variables[AMD_DEVICES_VARIABLE]


def _find_named_gpus(
    entry: str, readings: Sequence[GpuReading], variables: Mapping[str, str]
) -> Sequence[GpuReading | None]:
    """The GPUs that an entry can mean: a number, a UUID, the start of one, or a MIG instance."""
    if not entry.isdecimal() and not entry.startswith(("GPU-", "MIG-")):
        return []
    if not readings or entry.startswith("MIG-"):
        return [None]
    if entry.startswith("GPU-"):
        return [gpu for gpu in readings if gpu.uuid.startswith(entry)]
    return _list_in_cuda_order(readings, variables)[int(entry) : int(entry) + 1]


def _list_in_cuda_order(readings: Sequence[GpuReading], variables: Mapping[str, str]) -> Sequence[GpuReading | None]:
    """Equal GPUs have the order of the bus, in which a lost one keeps its place."""
    if variables.get(DEVICE_ORDER_VARIABLE) == BUS_ORDER or len({gpu.name for gpu in readings}) == 1:
        by_number = {int(gpu.number): gpu for gpu in readings}
        return [by_number.get(number) for number in range(max(by_number) + 1)]
    by_uuid = {gpu.uuid: gpu for gpu in readings}
    if order := _ask_cuda_order():
        return [by_uuid.get(uuid) for uuid in order]
    return sorted(readings, key=lambda gpu: -(gpu.total_mib or 0))  # the larger GPU is mostly the faster one


@cache
def _ask_cuda_order() -> list[str]:
    """The UUIDs of all GPUs, as CUDA counts them by default; empty if its library does not answer."""
    hidden = (VISIBLE_DEVICES_VARIABLE, DEVICE_ORDER_VARIABLE)
    variables = {name: value for name, value in os.environ.items() if name not in hidden}
    command = [sys.executable, "-I", "-S", "-c", _PRINT_CUDA_ORDER]
    try:
        result = subprocess.run(command, env=variables, capture_output=True, text=True, timeout=GPU_QUERY_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        return []
    return result.stdout.split()
