"""Every metric, by section."""

from minrl.config.metrics import LENGTH_KEYS_BY_VERDICT
from minrl.core import keys
from tools.documented.texts import format_table, read_attribute_docstrings

HEAD = ("Metric", "Meaning")
STATISTIC_LABELS = {"/mean": "Mean", "/p10": "10th percentile", "/p90": "90th percentile"}


def format_reference() -> str:
    parts = []
    for section, description in keys.SECTIONS.items():
        title = {"val": "Held-out evaluation", "final": "Evaluation after training", keys.TIMING: "timing_s"}.get(
            section, section
        )
        parts.append(f"## {title}\n\n{description}")
        if rows := _list_metric_rows(section):
            parts.append(format_table(HEAD, rows))
    return "\n\n".join(parts)


def _list_metric_rows(section: str) -> list[tuple[str, ...]]:
    if section == "val":
        return [(f"`val/<set>/{name}`", text) for name, text in keys.HELDOUT.items()]
    if section == "final":
        return [(f"`final/<set>/{name}`", text) for name, text in keys.FINAL.items()]
    if section == keys.TIMING:
        return [(f"`{keys.timing_key(phase)}`", text) for phase, text in keys.PHASES.items()]
    docstrings = read_attribute_docstrings("minrl/core/keys.py")
    constants = [(name, value) for name, value in vars(keys).items() if name.isupper() and isinstance(value, str)]
    rows: list[tuple[str, ...]] = []
    for name, key in constants:
        if not key.startswith(f"{section}/"):
            continue
        if key in LENGTH_KEYS_BY_VERDICT:
            rows += [
                (f"`{key}{suffix}`", docstrings[name].format(statistic))
                for suffix, statistic in STATISTIC_LABELS.items()
            ]
        else:
            rows.append((f"`{key}`", docstrings[name].format("")))
    return rows
