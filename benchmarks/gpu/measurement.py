"""What each side of the GPU report measures, and how its process gets its arguments."""

import argparse
import json
import time
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import NamedTuple

import psutil

from benchmarks.gpu.cases import CASES, GpuCase


@dataclass
class Measurement:
    """Times are in seconds.

    start: from the start of the process until its models are ready. first_step: until its first step begins.
    phases: for each step, the time of "step" and of its parts. tokens: the response tokens of each step.
    evaluations: those during training. final_evaluation: of the last and the averaged weights.
    end: all that follows the last step and its evaluation. has_compiled: vLLM's cache lacked the model.
    """

    start: float
    first_step: float
    phases: list[dict[str, float]]
    tokens: list[int]
    evaluations: list[float] = field(default_factory=list)
    final_evaluation: float | None = None
    end: float | None = None
    longest_prompt: int | None = None
    peak_gib: float | None = None
    has_compiled: bool = False

    def write(self, file: Path) -> None:
        file.write_text(json.dumps(asdict(self), indent=1) + "\n")


def read_measurement(file: Path) -> Measurement | None:
    return Measurement(**json.loads(file.read_text())) if file.is_file() else None


class SideArguments(NamedTuple):
    """folder: has the case's inputs. result: the file for the `Measurement`. variant: which settings the side uses."""

    case: GpuCase
    folder: Path
    result: Path
    variant: str | None


def parse_side_arguments(description: str | None) -> SideArguments:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("case", choices=CASES)
    parser.add_argument("folder", type=Path)
    parser.add_argument("result", type=Path)
    parser.add_argument("variant", nargs="?")
    args = parser.parse_args()
    return SideArguments(CASES[args.case], args.folder, args.result, args.variant)


def measure_process_age() -> float:
    """Seconds since this process began, and so with its imports."""
    return time.time() - float(psutil.Process().create_time())
