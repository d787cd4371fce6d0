"""Every metric, by section."""

from __future__ import annotations

from minrl.core import keys
from minrl.trainer.config.metrics import LENGTH_KEYS_BY_VERDICT
from tools.documented.texts import table, texts

HEAD = ("Metric", "Meaning")
PARTS = {"/mean": "Mean", "/p10": "10th percentile", "/p90": "90th percentile"}


def reference() -> str:
    parts = []
    for section, description in keys.SECTIONS.items():
        title = {"val": "Held-out evaluation", "final": "Evaluation after training", keys.TIMING: "timing_s"}.get(
            section, section
        )
        parts.append(f"## {title}\n\n{description}\n\n{table(HEAD, _rows(section))}")
    return "\n\n".join(parts)


def _rows(section: str) -> list[tuple[str, ...]]:
    if section == "val":
        return [(f"`val/<set>/{name}`", text) for name, text in keys.HELDOUT.items()]
    if section in ("final", "base_final"):
        return [(f"`{section}/<set>/{name}`", text) for name, text in keys.FINAL.items()]
    if section == keys.TIMING:
        return [(f"`{keys.timing_key(phase)}`", text) for phase, text in keys.PHASES.items()]
    docstrings = texts("minrl/core/keys.py")
    constants = [(name, value) for name, value in vars(keys).items() if name.isupper() and isinstance(value, str)]
    rows: list[tuple[str, ...]] = []
    for name, key in constants:
        if not key.startswith(f"{section}/"):
            continue
        if key in LENGTH_KEYS_BY_VERDICT:
            rows += [(f"`{key}{suffix}`", docstrings[name].format(statistic)) for suffix, statistic in PARTS.items()]
        else:
            rows.append((f"`{key}`", docstrings[name].format("")))
    return rows
