"""`make gpu-report`: measures each side of each case, one after the other, and writes docs/studies/gpu_benchmarks.md.

It needs the GPU to itself. Results are stored as soon as they are known, so a side that fails loses no other. A side
for which vLLM had to compile runs again, so that the page has the start with and without compilation.
"""

import argparse
import os
import sys
import tempfile
import threading
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from benchmarks.gpu.cases import CASES, write_inputs
from benchmarks.gpu.measurement import read_measurement
from benchmarks.gpu.page import FOLDER, PAGE, SIDES, get_result_file, write_gpu_page
from benchmarks.machine import detect_machine
from benchmarks.parts import PartState, run_benchmark_part
from minrl.core.gpus import read_visible_gpus

SIDE_LIMIT_S = 1800.0
MEMORY_INTERVAL_S = 0.05


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--sides", nargs="+", choices=SIDES, default=list(SIDES))
    parser.add_argument("--inputs", type=Path, help="keeps the models here, so that TRL and vLLM compile only once")
    parser.add_argument("--folder", type=Path, default=FOLDER, help="for the results")
    parser.add_argument("--page", type=Path, default=PAGE)
    args = parser.parse_args()
    gpu = next(iter(read_visible_gpus().values()), None)
    if gpu is None or gpu.total_mib is None:
        parser.error("nvidia-smi lists no GPU here")
    detect_machine(f"{gpu.name}, {gpu.total_mib / 1024:.0f} GiB").write(args.folder / "machine.json")
    failed = []
    with tempfile.TemporaryDirectory() as scratch:
        for case in args.cases:
            inputs = (args.inputs or Path(scratch)).absolute() / case
            if not (inputs / "test.jsonl").is_file():
                with ProcessPoolExecutor(1) as process:  # which then leaves the GPU
                    process.submit(write_inputs, CASES[case], inputs).result()
            for side in args.sides:
                if not measure_side(case, side, inputs, args.folder.absolute(), gpu.uuid):
                    failed.append(f"{side} in {case}")
                write_gpu_page(args.folder, args.page)
    if failed:
        sys.exit(f"error: no result for {', '.join(failed)}: see the output above")


def measure_side(case: str, side: str, inputs: Path, folder: Path, gpu_id: str) -> bool:
    """Whether it has a result."""
    result, first_result = (get_result_file(folder, case, side, is_first) for is_first in (False, True))
    first_result.unlink(missing_ok=True)
    for is_repeat in (False, True):
        result.unlink(missing_ok=True)
        module, *variant = SIDES[side].command
        command = [sys.executable, "-m", f"benchmarks.gpu.{module}", case, str(inputs), str(result), *variant]
        compiled = list_compiled_models()
        with watch_gpu_memory(gpu_id) as readings:
            outcome = run_benchmark_part(f"{case}, {side}", command, SIDE_LIMIT_S)
        if outcome.state is not PartState.ended or (measurement := read_measurement(result)) is None:
            result.unlink(missing_ok=True)
            return False
        measurement.peak_gib, measurement.has_compiled = max(readings) / 2**30, list_compiled_models() != compiled
        measurement.write(result)
        if is_repeat or not measurement.has_compiled:
            break
        result.rename(first_result)
    return True


def list_compiled_models() -> set[Path]:
    default = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "vllm")
    cache = Path(os.environ.get("VLLM_CACHE_ROOT") or default, "torch_compile_cache")
    return {*cache.glob("*"), *cache.glob("torch_aot_compile/*")}


@contextmanager
def watch_gpu_memory(gpu_id: str) -> Iterator[list[int]]:
    """The bytes that all processes use of the GPU, as the driver reports them during the block."""
    import pynvml

    pynvml.nvmlInit()
    handle, has_ended = pynvml.nvmlDeviceGetHandleByUUID(gpu_id), threading.Event()
    before, readings = pynvml.nvmlDeviceGetMemoryInfo(handle).used, [0]

    def read_memory() -> None:
        while not has_ended.wait(MEMORY_INTERVAL_S):
            readings.append(pynvml.nvmlDeviceGetMemoryInfo(handle).used - before)

    thread = threading.Thread(target=read_memory)
    thread.start()
    try:
        yield readings
    finally:
        has_ended.set()
        thread.join()


if __name__ == "__main__":
    main()
