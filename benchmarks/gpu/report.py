"""`make gpu-report`: runs all parts within ten minutes, and writes docs/studies/gpu_benchmarks.md.

    python -m benchmarks.gpu.report [--wheels FOLDER] [--minutes 8] [--folder FOLDER] [--docs FOLDER]
                                    [--device cpu --tiny]

Needs no network. Each part stores its results in FOLDER/<part>.json as soon as they are known, and the page is written
after each part. If you stop the script, you keep all results so far. Missing packages can be provided as wheels
(hydra-core, omegaconf, antlr4-python3-runtime, mlflow-skinny, trl, accelerate, datasets, ...). Those in --wheels are
unpacked into a temporary folder for this run.
"""

import argparse
import json
import os
import sys
import tempfile
import time
import zipfile
from dataclasses import asdict, dataclass
from pathlib import Path

from benchmarks.gpu.page import write_gpu_page
from benchmarks.machine import detect_machine
from benchmarks.parts import PartOutcome, PartState, run_benchmark_part
from benchmarks.peer.turns import ROOT

CPU_TIME_FACTOR = 10  # factor for CPUs, where imports and Ray take longer than the measurement
MIN_PART_S = 15.0  # a part is not started with less time


@dataclass(frozen=True)
class GpuBenchmarkPart:
    """A module of this package, and its time limit in seconds."""

    module: str
    seconds: float


PARTS = {
    "tests": GpuBenchmarkPart("marked", 90),
    "smollm2": GpuBenchmarkPart("smollm2", 60),
    "trl": GpuBenchmarkPart("beside_trl", 100),
    "sweep": GpuBenchmarkPart("sharing", 90),
    "long": GpuBenchmarkPart("long", 80),
    "determinism": GpuBenchmarkPart("repeats", 40),
    "engines": GpuBenchmarkPart("engines", 180),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=", ".join(PARTS))
    parser.add_argument("--device", choices=["cuda", "cpu"], default="cuda")
    parser.add_argument("--tiny", action="store_true", help="shapes that show that the parts run, and nothing else")
    parser.add_argument("--minutes", type=float, default=10.0, help="of all parts together")
    parser.add_argument("--wheels", type=Path, help="packages to carry along")
    parser.add_argument("--folder", type=Path, default=ROOT / "benchmarks" / "measured" / "gpu")
    parser.add_argument("--docs", type=Path, default=ROOT / "docs")
    args = parser.parse_args()
    if unknown := set(args.parts) - PARTS.keys():
        parser.error(f"no such part: {', '.join(sorted(unknown))}")
    gpu_name = describe_gpu() if args.device == "cuda" else None
    if args.device == "cuda" and gpu_name is None:
        parser.error("no CUDA device here: --device cpu --tiny shows on a processor that the parts run")
    args.folder.mkdir(parents=True, exist_ok=True)
    args.docs.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as packages_dir:
        unpack_wheels(args.wheels, Path(packages_dir))
        detect_machine(gpu_name).write(args.folder / "machine.json")
        run_parts(args, packages_dir)


def run_parts(args: argparse.Namespace, packages_dir: str) -> None:
    deadline = time.monotonic() + 60 * args.minutes
    outcomes = {}
    path = os.pathsep.join(filter(None, [str(ROOT), packages_dir, os.environ.get("PYTHONPATH", "")]))
    for name in args.parts or PARTS:
        results_file = args.folder / f"{name}.json"
        remaining_s = deadline - time.monotonic()
        results_file.unlink(missing_ok=True)
        limit = min(PARTS[name].seconds * (1 if args.device == "cuda" else CPU_TIME_FACTOR), remaining_s)
        command = [sys.executable, "-m", f"benchmarks.gpu.{PARTS[name].module}", "--device", args.device]
        command += ["--json", str(results_file), "--seconds", f"{limit:.0f}"]
        if args.tiny:
            command.append("--tiny")
        outcome = PartOutcome(name, PartState.left_out, 0.0, "no time was left")
        if limit >= MIN_PART_S:
            outcome = run_benchmark_part(name, command, limit, {"PYTHONPATH": path})
        outcomes[name] = asdict(outcome)
        (args.folder / "outcomes.json").write_text(json.dumps(outcomes, indent=1) + "\n")
        write_gpu_page(args.folder, args.docs / "studies" / "gpu_benchmarks.md", on_card=args.device == "cuda")


def describe_gpu() -> str | None:
    """The name and memory of the first CUDA device; None if there is none."""
    import torch

    if not torch.cuda.is_available():
        return None
    memory = torch.cuda.get_device_properties(0).total_memory / 2**30
    return f"{torch.cuda.get_device_name(0)}, {memory:.0f} GiB"


def unpack_wheels(wheels: Path | None, folder: Path) -> None:
    """Unpacks wheels, which are archives of files for site-packages. This also works without pip."""
    if wheels is None:
        return
    for wheel in sorted(wheels.glob("*.whl")):
        with zipfile.ZipFile(wheel) as zip_file:
            zip_file.extractall(folder)


if __name__ == "__main__":
    main()
