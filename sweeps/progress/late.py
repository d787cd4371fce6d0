"""Calculates the results of finished trials from their folders, with the endpoints of `minrl compare`."""

from __future__ import annotations

from collections.abc import Sequence

from minrl.core import keys
from minrl.sweeps.ledger import FINISHED, TrialRow
from minrl.trainer.record.directory import TrialRecord

HELD_OUT = keys.val(keys.VAL_ALL, keys.AVERAGE_AT)
SHOWN = (keys.REWARD_ACCURACY, keys.ROLLOUT_ENTROPY, keys.ROLLOUT_KL_K1)

Late = dict[str, dict[str, list[float]]]  # point -> metric -> one mean per trial


def late_means(rows: Sequence[TrialRow]) -> Late:
    """The mean of each finished trial over the last quarter of its steps (`late_by_run`), if it has one."""
    ended = [row for row in rows if row.standing in FINISHED]
    found: Late = {row.label: {} for row in ended}
    points = [
        (str(number), key, line.step, value)
        for number, row in enumerate(ended)
        for line in TrialRecord(row.path).metric_lines()
        for key, value in line.metrics.items()
        if key in SHOWN or key.startswith(HELD_OUT)
    ]
    if not points:
        return found
    import pandas as pd  # only here, because it takes a second, and `minrl status` needs none

    # These import pandas, too.
    from minrl.analysis.measures.outcomes import late_by_run
    from minrl.analysis.runs import Runs

    table = pd.DataFrame(
        {"run_id": str(number), "state": str(row.standing), "finish_reason": row.reason, "trainer.steps": row.steps}
        for number, row in enumerate(ended)
    )
    runs = Runs("", table, pd.DataFrame(points, columns=["run_id", "key", "step", "value"]), (), ())
    for key in (*(key for key in runs.logged if key not in SHOWN), *SHOWN):
        for row, value in zip(ended, late_by_run(runs, key), strict=True):
            if pd.notna(value):
                found[row.label].setdefault(key, []).append(float(value))
    return found
