"""`make bench`: compares minrl's speed on a CPU with TRL's, and writes the table of docs/studies/benchmarks.md.

    python -m benchmarks.bench [PART ...] [--avx2] [--runs-dir runs]

By default all parts run. A part that succeeds replaces its two files in benchmarks/measured: the measurements, and the
machine with its versions and commit. The table has all stored parts. Do not use the machine for anything else.

`--avx2` limits both programs to AVX2, on a processor that has AVX-512. These results get their own rows.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from dataclasses import replace
from pathlib import Path

from benchmarks.machine import detect_machine
from benchmarks.page import AVX2_SUFFIX, write_page
from benchmarks.peer.turns import ROOT

MEASURED_DIR = ROOT / "benchmarks" / "measured"
PAGE = ROOT / "docs" / "studies" / "benchmarks.md"
PARTS = {
    "toy_step": ("benchmarks.against_trl", "toy"),
    "smollm2_step": ("benchmarks.against_trl", "smollm2"),
    "match": ("benchmarks.against_trl", "match"),
    "whole_study": ("benchmarks.study_against_trl", "whole"),
    "fair_study": ("benchmarks.study_against_trl", "fair"),
}
# PyTorch's own kernels, oneDNN and MKL each have a switch.
AVX2_ENV = {"ATEN_CPU_CAPABILITY": "avx2", "ONEDNN_MAX_CPU_ISA": "AVX2", "MKL_ENABLE_INSTRUCTIONS": "AVX2"}
PRINT_INSTRUCTIONS = "import torch; print(torch.backends.cpu.get_cpu_capability())"


def measure_part(part: str, avx2: bool, runs_dir: Path, folder: Path) -> None:
    """Runs a part, and stores its results in `folder`. Exits if it fails, and keeps its earlier results."""
    env = os.environ | (AVX2_ENV if avx2 else {})
    instructions = subprocess.check_output([sys.executable, "-c", PRINT_INSTRUCTIONS], env=env, text=True).strip()
    machine, name = detect_machine(), part + (AVX2_SUFFIX if avx2 else "")
    with tempfile.TemporaryDirectory() as scratch:
        csv = Path(scratch) / "rows.csv"
        command = [sys.executable, "-m", *PARTS[part], "--csv", str(csv), "--runs-dir", str(runs_dir.resolve())]
        if subprocess.call(command, cwd=ROOT, env=env):
            raise SystemExit(f"{part} failed")
        replace(machine, hardware=f"{machine.hardware}, {instructions}").write(folder / f"{name}.json")
        shutil.move(csv, folder / f"{name}.csv")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", choices=list(PARTS), help=", ".join(PARTS))
    parser.add_argument("--avx2", action="store_true")
    parser.add_argument("--runs-dir", type=Path, default=ROOT / "runs", help="for the base models")
    args = parser.parse_args()
    for part in args.parts or PARTS:
        measure_part(part, args.avx2, args.runs_dir, MEASURED_DIR)
        write_page(MEASURED_DIR, PAGE)


if __name__ == "__main__":
    main()
