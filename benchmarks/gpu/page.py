"""Writes docs/studies/gpu_benchmarks.md from the results of `make gpu-report`. Needs only Python."""

import json
from pathlib import Path

from benchmarks.machine import read_machine
from minrl.core.text_table import TextTable

TITLES = {
    "tests": "Tests marked `gpu`",
    "smollm2": "SmolLM2-135M's shape, phase by phase (`benchmarks/gpu/smollm2.py`)",
    "trl": "A training step compared with TRL (`benchmarks/gpu/beside_trl.py`)",
    "sweep": "A sweep whose trials share a GPU (`benchmarks/gpu/sharing.py`)",
    "long": "Qwen2.5-1.5B's shape, responses of 2,048 tokens (`benchmarks/gpu/long.py`)",
    "determinism": "The same step twice (`benchmarks/gpu/repeats.py`)",
    "engines": "DeepSpeed and vLLM (`benchmarks/gpu/engines.py`)",
}
INTRODUCTION = (
    "# GPU benchmarks\n\n`make gpu-report` runs the benchmarks in `benchmarks/gpu/` (about ten minutes) and writes "
    "this page. Without a network, pass a folder of wheels: `make gpu-report WHEELS=folder`. The trainer needs "
    "hydra-core, omegaconf and antlr4-python3-runtime; trials and sweeps also need mlflow and ray. Benchmarks with "
    "missing packages are skipped."
)
NO_RESULTS_NOTE = "**Not tested on a GPU yet.** The tests run these benchmarks on a CPU with tiny models."
CPU_ONLY_NOTE = (
    "**Not tested on a GPU.** These numbers are from tiny models on a CPU and only show that the benchmarks run."
)


def write_gpu_page(folder: Path, page: Path, on_card: bool) -> None:
    page.parent.mkdir(parents=True, exist_ok=True)
    page.write_text(format_gpu_page(folder, on_card))


def format_gpu_page(folder: Path, on_card: bool) -> str:
    """The page. Without results in the folder, it lists what will be measured."""
    machine = read_machine(folder / "machine.json")
    outcomes = folder / "outcomes.json"
    if machine is None or not outcomes.is_file():
        planned = "\n".join(f"- {title}" for title in TITLES.values())
        return f"{INTRODUCTION}\n\n{NO_RESULTS_NOTE} Planned measurements:\n\n{planned}\n"
    outcome_by_part = json.loads(outcomes.read_text())
    sections = [
        format_part_section(title, folder / f"{part}.json", outcome_by_part[part])
        for part, title in TITLES.items()
        if part in outcome_by_part
    ]
    paragraphs = [INTRODUCTION]
    if not on_card:
        paragraphs.append(CPU_ONLY_NOTE)
    paragraphs += [machine.told(), *sections]
    return "\n\n".join(paragraphs) + "\n"


def format_part_section(title: str, results_file: Path, outcome: dict[str, str]) -> str:
    rows = json.loads(results_file.read_text()) if results_file.is_file() else []
    table = (
        TextTable(["what", "value", "unit"], [list(map(_format_value, row)) for row in rows]).markdown() if rows else ""
    )
    note = "" if outcome["state"] == "ended" else f"{outcome['state'].capitalize()}: {outcome['said'] or 'no words'}."
    return "\n\n".join(paragraph for paragraph in (f"## {title}", note, table) if paragraph)


def _format_value(value: float | str) -> str:
    if isinstance(value, str):
        return value
    return f"{value:,.0f}" if value >= 1000 or value == int(value) else f"{value:.3g}"
