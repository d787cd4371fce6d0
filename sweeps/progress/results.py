"""Writes the description of a finished sweep's run in MLflow: results of its variants, and how they differ.

Text from models and sweep files is escaped, so that it contains no markup.
"""

from __future__ import annotations

import html
import re
import statistics
from collections.abc import Mapping, Sequence

from sweeps.progress.late import HELD_OUT, Late, late_means
from sweeps.progress.ledger import FINISHED, Row
from sweeps.progress.table import common_and_own, count_states, not_done
from trainer import keys
from trainer.tracking.parent import Results

HEADINGS = {
    keys.REWARD_ACCURACY: "training accuracy",
    keys.ROLLOUT_ENTROPY: "entropy (nats)",
    keys.ROLLOUT_KL_K1: "KL to the base model (nats)",
}
_ROOM = 3000  # characters for each of two lists, because MLflow cuts descriptions at 8000
_MARKUP = re.compile(r"([\\`*_{}\[\]()#+.!~=|:-])")


def results(rows: Sequence[Row], sweep: str, of: str, differing: Mapping[str, Mapping[str, str]]) -> Results:
    """The results of trials that have ended.

    differing: from `sweeps.plan.differences`. of: a description of their models and tasks.
    """
    late = late_means(rows)
    means = {
        keys.late(key, point): statistics.fmean(values)
        for point, metrics in late.items()
        for key, values in metrics.items()
    }
    ended = sum(row.standing in FINISHED for row in rows)
    go_on = "" if ended == len(rows) else " Run the same `minrl sweep` again to continue the others."
    parts = [
        plain(of),
        f"{ended} of {len(rows)} trials have ended ({count_states(rows)}).{go_on}",
        *(["Means over the last quarter of the steps:", "\n".join(_table(late, not_done(rows)))] if means else []),
        "What differs:",
        "\n".join(_fitting([f"- {line}" for line in _differences(differing)])),
        f"Next: `minrl figures {sweep}` draws the curves with their differences, `minrl dashboard {sweep}` "
        "shows what the models wrote.",
    ]
    return Results("\n\n".join(parts), means)


def plain(text: str) -> str:
    """Escapes text for Markdown and HTML."""
    return _MARKUP.sub(r"\\\1", html.escape(text, quote=False)).replace("@", "&#64;")


def _table(late: Late, marks: Mapping[str, str]) -> list[str]:
    logged = {key: None for metrics in late.values() for key in metrics}
    headings = [HEADINGS.get(key, f"held-out accuracy, average@{key.removeprefix(HELD_OUT)}") for key in logged]
    rows = [_row(point, metrics, list(logged), marks.get(point)) for point, metrics in late.items()]
    head = ["variant", "seeds", *map(plain, headings)]
    return [f"| {' | '.join(head)} |", "|---" + "|---:" * (len(head) - 1) + "|", *_fitting(rows)]


def _row(point: str, metrics: Mapping[str, Sequence[float]], logged: Sequence[str], mark: str | None) -> str:
    seeds = str(max(map(len, metrics.values()), default=0)) + (f" ({mark})" if mark else "")
    cells = [f"{statistics.fmean(metrics[key]):.3f}" if key in metrics else "-" for key in logged]
    return f"| {' | '.join([plain(point), seeds, *cells])} |"


def _differences(differing: Mapping[str, Mapping[str, str]]) -> list[str]:
    return [f"**{plain(label)}**: {plain(own) or '-'}" for label, own in common_and_own(differing).items()]


def _fitting(lines: Sequence[str]) -> list[str]:
    """As many complete lines as fit."""
    kept: list[str] = []
    room = _ROOM
    for line in lines:
        room -= len(line) + 1
        if room < 0:
            return [*kept, f"\nand {len(lines) - len(kept)} more"]
        kept.append(line)
    return kept
