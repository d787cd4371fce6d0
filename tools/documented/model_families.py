"""The manual's table of model families, from what the tests require of each."""

import runpy
from pathlib import Path

FAMILIES_FILE = Path(__file__).parents[2] / "tests" / "model_families.py"


def format_reference() -> str:
    lines = ["| Family | LoRA | Packing | Class in transformers |", "|---|---|---|---|"]
    for family in runpy.run_path(str(FAMILIES_FILE))["FAMILIES"].values():
        lora = "without the experts" if family.has_experts else "yes"
        packing = "yes" if family.packs else "no"
        lines.append(f"| {family.title} | {lora} | {packing} | `{family.auto_class}` |")
    return "\n".join(lines)
