"""Builds `Runs` from what a reader has found in trial folders, an MLflow store or an archive."""

from collections.abc import Mapping, Sequence

from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.evaluations import follow_plan
from minrl.analysis.runs.frames import build_metric_table
from minrl.analysis.runs.origins import find_study_outputs
from minrl.analysis.runs.upgrade import StoredSweep, upgrade_runs
from minrl.core.masking import mask_secrets
from minrl.records.masked_copies import mask_plan
from minrl.records.origin import Origin


def assemble_runs(
    sweep: str, stored: StoredSweep, metric_keys: Sequence[str] = ALL_KEYS, origins: Mapping[str, Origin] | None = None
) -> Runs:
    """The runs in today's form, with the metrics that match the shell patterns `metric_keys`."""
    table, history, axes, plan, _, imported = upgrade_runs(stored)
    table, history = follow_plan(table, history, plan)
    return Runs(
        sweep,
        table,
        build_metric_table(history.select_metrics(metric_keys), table, axes),
        axes,
        tuple(dict.fromkeys(table["point"])),
        plan and mask_plan(plan),
        unread=history.list_unmatched_keys(metric_keys),
        origins=origins or {},
        outputs=find_study_outputs(table, origins or {}),
        imported=mask_secrets(imported),
    )
