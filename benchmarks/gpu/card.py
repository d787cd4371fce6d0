"""Shared by all parts: arguments, the results file, and measuring time, operations and memory on a device."""

import argparse
import json
import time
from collections.abc import Callable
from pathlib import Path
from statistics import median

import torch

from minrl.config.accelerators import ACCELERATORS


class JsonResultWriter:
    """A part's results as (quantity, value, unit), where the value is a number or text.

    The file is complete after each call.
    """

    def __init__(self, file: Path) -> None:
        self._file = file
        self._rows: list[tuple[str, float | str, str]] = []

    def add(self, quantity: str, value: float | str, unit: str = "") -> None:
        self._rows.append((quantity, value, unit))
        self._file.write_text(json.dumps(self._rows, indent=1) + "\n")
        print(f"{quantity}: {value if isinstance(value, str) else f'{value:.4g}'} {unit}".rstrip(), flush=True)


def parse_part_arguments(description: str | None) -> argparse.Namespace:
    """The arguments of every part: device, json, seconds and tiny."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("--device", choices=["cuda", "cpu"], default="cuda")
    parser.add_argument("--json", type=Path, required=True)
    parser.add_argument("--seconds", type=float, default=60, help="what the part may take, of its runner")
    parser.add_argument("--tiny", action="store_true")
    return parser.parse_args()


def synchronize(device: str) -> None:
    if device == "cuda":
        torch.cuda.synchronize()


def time_call[T](work: Callable[[], T], device: str) -> tuple[float, T]:
    """The wall time until the device has finished, and the result of `work`."""
    synchronize(device)
    start = time.perf_counter()
    result = work()
    synchronize(device)
    return time.perf_counter() - start, result


def measure_matmul_flops(device: str, side: int = 8192) -> float:
    """The operations per second of a large matrix product: bfloat16 on a GPU, float32 on a CPU. Median of five."""
    dtype, side = (torch.bfloat16, side) if device == "cuda" else (torch.float32, 512)
    a, b = (torch.randn(side, side, device=device, dtype=dtype) for _ in range(2))
    seconds = [time_call(lambda: a @ b, device)[0] for _ in range(7)]
    return 2 * side**3 / median(seconds[2:])


def find_published_flops(device: str) -> float | None:
    """The manufacturer's dense bfloat16 performance of this GPU. None for a CPU, and for GPUs not in `ACCELERATORS`."""
    if device != "cuda":
        return None
    name = torch.cuda.get_device_name().lower().replace(" ", "")
    matches = [key for key in ACCELERATORS if key.partition("-")[0] in name]
    # The longest name, because an L40S is not an L4.
    return ACCELERATORS[max(matches, key=len)].tflops * 1e12 if matches else None


def reset_peak_memory(device: str) -> None:
    if device == "cuda":
        torch.cuda.reset_peak_memory_stats()


def peak_memory_gib(device: str) -> float | None:
    """The peak memory of tensors on the GPU since `reset_peak_memory`; None on a CPU, where it cannot be separated."""
    return torch.cuda.max_memory_allocated() / 2**30 if device == "cuda" else None
