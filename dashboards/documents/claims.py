"""The current verdicts on claims."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pandas as pd

from minrl.analysis.claims.claims_file import list_sweep_claims_files
from minrl.analysis.claims.verdicts import verdict_heading_for_models
from minrl.analysis.runs.setups import list_table_setups
from minrl.core.commands import expand_cli_commands
from minrl.core.errors import ConfigError, did_you_mean
from minrl.dashboards.documents.session import DashboardSession, RunsSnapshot

COLUMNS = [
    "claim",
    "statement",
    "verdict",
    "label",
    "sentence",
    "next_step",
    "comparison",
    "unit",
    "effect",
    "low",
    "high",
    "p_holm",
    "n",
]


def claims(session: DashboardSession, file: str | None = None) -> dict[str, Any]:
    """The verdict on each claim.

    rows: claim, statement, verdict, shown (the verdict for readers), sentence, next_step (a part of it),
    comparison, unit (text), effect, low, high, p (None if there is none), n. heading: of the verdicts.
    files: the names of other built-in claims.

    `file` must be one of these names and not a path, because a claims file may contain code. By default the claims are
    those of the sweep, or of arXiv 2504.11343.
    """
    if file is not None and file not in list_sweep_claims_files():
        raise ConfigError(f"no claims {file!r} come with minrl{did_you_mean(file, list(list_sweep_claims_files()))}")
    snapshot = session.get_snapshot()
    rows = build_verdict_rows(snapshot, file)
    rows = [
        row | {name: _adapt_command_paths(row[name], session, snapshot) for name in ("sentence", "next_step")}
        for row in rows
    ]
    return {
        "rows": rows,
        "heading": verdict_heading_for_models(list_table_setups(snapshot.runs.runs)),
        "files": list(list_sweep_claims_files()),
    }


def _adapt_command_paths(text: str, session: DashboardSession, snapshot: RunsSnapshot) -> str:
    """Adds the runs folder and store to the commands in `text`. An exported page names archives without folders."""
    if not session.sent:
        return expand_cli_commands(text, session.runs_dir, session.tracking_uri)
    for path in (Path(source.source) for source in snapshot.sources if source.source):
        text = text.replace(f"{path}:", f"{path.name}:")
    return text


def build_verdict_rows(snapshot: RunsSnapshot, file: str | None = None) -> list[dict[str, Any]]:
    """The rows of `claims`."""
    table = snapshot.verdicts(file)
    rows = table[COLUMNS].rename(columns={"p_holm": "p", "label": "shown"}).to_dict("records")
    return [
        {str(key): None if pd.isna(value) else _to_python_scalar(value) for key, value in row.items()} for row in rows
    ]


def _to_python_scalar(value: Any) -> Any:
    return value.item() if hasattr(value, "item") else value
