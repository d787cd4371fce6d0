"""The manual's table of model families, from what the tests require of each."""

import runpy
from pathlib import Path

FAMILIES_FILE = Path(__file__).parents[2] / "tests" / "model_families.py"
SUPPORT = {True: "yes", False: "no", None: "not tested"}


def format_reference() -> str:
    lines = ["| Family | LoRA | vLLM | Packing | Class in transformers |", "|---|---|---|---|---|"]
    for family in runpy.run_path(str(FAMILIES_FILE))["FAMILIES"].values():
        lora = "without the experts" if family.has_experts else "yes"
        vllm, packing = (SUPPORT[is_supported] for is_supported in (family.vllm, family.packs))
        lines.append(f"| {family.title} | {lora} | {vllm} | {packing} | `{family.auto_class}` |")
    return "\n".join(lines)
