"""Measures the daily commands and their Python functions on finished sweeps, in processor seconds with their imports.

python -m benchmarks.sweep_overhead
"""

import resource
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import yaml

from benchmarks.copies import write_copied_sweep
from minrl.core.text_table import TextTable

MINRL = ("-m", "minrl")
STUDY = (
    "import sys, minrl; study = minrl.open_study(sys.argv[1]); study.status(); print(study.compare('clip_1', 'grpo'))"
)
# A trainer that only logs. Its accuracy peaks at the rate 1, and its noise depends on all values.
LOGGING_TRAINER = r"""
awk -v lr="$2" -v gain="$3" -v seed="$4" 'BEGIN {
    srand(1000 * seed + 10 * gain + 3 * lr)
    for (step = 0; step <= 100; step++) {
        accuracy = 0.2 + step / 100 * (0.4 + 0.004 * gain - 0.01 * (log(lr) / log(3)) ^ 2) + 0.04 * rand()
        printf "{\"step\": %d, \"eval/accuracy\": %f, \"loss\": %f}\n", step, accuracy, rand()
    }
}' > "$1/log.jsonl"
"""


def run_python(folder: Path, *arguments: str) -> float:
    """Returns its processor seconds."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, *arguments], cwd=folder, check=True, stdout=subprocess.DEVNULL)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def run_search(folder: Path) -> Path:
    """Searches five rates for eight variants of a custom trainer, with ten seeds. Returns the sweep file."""
    (folder / "train.sh").write_text(LOGGING_TRAINER)
    names = ["grpo", *(f"clip_{number}" for number in range(1, 8))]
    content = {
        "name": "search",
        "command": "bash train.sh {dir} {lr} {gain} {seed}",
        "metrics": "jsonl",
        "variants": {name: {"gain": gain} for gain, name in enumerate(names)},
        "search": {"lr": [0.111, 0.333, 1, 3, 9]},
        "seeds": list(range(10)),
    }
    file = folder / "search.yaml"
    file.write_text(yaml.safe_dump(content, sort_keys=False))
    run_python(folder, *MINRL, "work", file.name, "--offline", "--allow-command")
    return file


def list_daily_commands(file: Path) -> Iterator[tuple[str, tuple[str, ...]]]:
    """The name and Python's arguments of each, in the order in which they run."""
    sweep = (*MINRL, "sweep", file.name, "--offline", "--allow-command")
    yield "resubmission", sweep
    yield "dry run", (*sweep, "--dry-run")
    yield "status", (*MINRL, "status", file.stem)
    yield "compare", (*MINRL, "compare", file.stem)
    yield "compare with a table and methods", (*MINRL, "compare", file.stem, "--table", "t.tex", "--methods", "m.tex")
    yield "open_study and a comparison", ("-c", STUDY, file.stem)
    yield "figures --no-png", (*MINRL, "figures", file.stem, "--no-png")
    yield "report", (*MINRL, "report", file.stem)
    yield "export", (*MINRL, "export", file.stem, "archive.zip")
    yield "doctor", (*MINRL, "doctor")


def measure_daily_commands(write_sweep: Callable[[Path], Path], syncs: bool) -> dict[str, float]:
    with tempfile.TemporaryDirectory() as scratch:
        folder = Path(scratch)
        file = write_sweep(folder)
        commands = dict(list_daily_commands(file))
        run_python(folder, *commands["resubmission"])  # caches the metrics, as the end of any sweep does
        if syncs:
            commands["first sync"] = (*MINRL, "sync", file.stem)
        return {name: run_python(folder, *arguments) for name, arguments in commands.items()}


def main() -> None:
    columns = {
        "30 trials of 300 steps": measure_daily_commands(partial(write_copied_sweep, runs=30, steps=300), syncs=True),
        "1,000 trials of 5 steps": measure_daily_commands(partial(write_copied_sweep, runs=1000, steps=5), syncs=False),
        "A search with 8 variants": measure_daily_commands(run_search, syncs=False),
    }
    names = dict.fromkeys(name for seconds in columns.values() for name in seconds)
    rows = [
        [name, *(f"{seconds[name]:.1f}" if name in seconds else "not measured" for seconds in columns.values())]
        for name in names
    ]
    print(TextTable(["Processor seconds", *columns], rows, "lr").markdown())


if __name__ == "__main__":
    main()
