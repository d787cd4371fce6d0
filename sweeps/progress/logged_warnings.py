"""Applies `trainer.display.no_signal` to runs that were read as data frames, from archives for example."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.core import keys
from minrl.trainer.display.no_signal import is_read, is_suspect, no_signal


def logged_warnings(runs: Runs) -> dict[str, list[str]]:
    """The warnings of each run that has any, by run_id."""
    read = runs.metrics[runs.metrics["key"].isin([key for key in runs.logged if is_read(key)])]
    newest = read.groupby(["run_id", "key"], observed=True)["value"].last().unstack().to_dict("index")
    suspects = [run_id for run_id, values in newest.items() if is_suspect(_known(values))]
    table, found = runs.runs.set_index("run_id"), {}
    for run_id, rows in read[read["run_id"].isin(suspects)].groupby("run_id", observed=True):
        steps = rows.pivot_table("value", "step", "key", observed=True).to_dict("records")
        settings = _known(table.loc[[run_id]].to_dict("records")[0])
        if warnings := no_signal([_known(step) for step in steps], settings, settings.get("state") in keys.ENDED):
            found[str(run_id)] = warnings
    return found


def _known(values: Mapping[Any, Any]) -> dict[str, Any]:
    return {str(name): value for name, value in values.items() if pd.notna(value)}
