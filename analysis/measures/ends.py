"""Chooses the evaluation that measures the accuracy at the end: of the averaged weights, or of the last policy."""

from __future__ import annotations

from collections.abc import Collection
from functools import cached_property

import pandas as pd

from minrl.analysis.measures.endpoints import AVERAGED, FINAL
from minrl.analysis.measures.histories import Histories
from minrl.core import keys

END = "end_score"  # of the last policy
STEADY = "steady_score"  # of the averaged weights if possible, otherwise as `END`
ENDS = (END, STEADY)
EVALUATED_AFTER = ("final_score", "averaged_score")  # what they stand for if there is a final evaluation


def main_end(logged: Collection[str]) -> str:
    """The main endpoint of runs with these metrics: `STEADY` if any has averaged weights, otherwise `END`."""
    return STEADY if any(key.startswith(AVERAGED) for key in logged) else END


class Ends:
    """Replaces the endpoints of `ENDS` by the evaluation that the compared runs have."""

    def __init__(self, histories: Histories) -> None:
        self._histories = histories

    def endpoint(self, name: str, run_ids: Collection[str]) -> str:
        """`name`, or for one of `ENDS` the endpoint that it stands for.

        `END` is final_score if all of these runs were evaluated after training on equally many problems, and otherwise
        score. `STEADY` is averaged_score if they also averaged their weights in the same way, and otherwise as `END`.
        The choice depends only on what was measured, never on the values.
        """
        if name not in ENDS:
            return name
        if not _is_common(self._problems, run_ids):
            return "score"
        return "averaged_score" if name == STEADY and _is_common(self._powers, run_ids) else "final_score"

    @cached_property
    def _problems(self) -> pd.Series[float]:
        return self._of(FINAL, keys.final(keys.VAL_ALL, keys.PROBLEMS))

    @cached_property
    def _powers(self) -> pd.Series[float]:
        return self._of(AVERAGED, keys.AVERAGE_POWER)

    def _of(self, accuracy: str, setting: str) -> pd.Series[float]:
        """The metric `setting` of an evaluation, by run_id; 0 if not recorded, NaN without the metric `accuracy`."""
        measured, value = (self._histories.curve(key).max(axis=1).astype(float) for key in (accuracy, setting))
        return value.fillna(0.0).where(measured.notna())


def _is_common(values: pd.Series[float], run_ids: Collection[str]) -> bool:
    """Whether all of these runs have the same value."""
    chosen = values.reindex(list(run_ids))
    return bool(chosen.notna().all() and chosen.nunique() == 1)
