"""Gives a sweep's id to its runs from earlier releases, which have only the sweep's name."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core import keys
from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import DamagedError
from minrl.trainer.records.directory import SUPERSEDED_DIR, TrialRecord
from minrl.trainer.records.tracking.contents import read_mirror_file

if TYPE_CHECKING:
    from mlflow.entities import Run


def find_own_runs_without_id(runs: Sequence[Run], sweep_dir: Path, uri: str) -> list[Run]:
    """Those of `runs`, which have the sweep's name, that lack an id and come from this folder.

    In a team's store, several sweeps may share one parent run. It belongs to the last of them that gets its id.
    """
    without_id = [run for run in runs if keys.TAG_SWEEP_ID not in run.data.tags]
    file = parse_sqlite_path(uri)
    if not without_id or (file is not None and file.parent.resolve() == sweep_dir.parent.resolve()):
        return without_id  # in the store of a runs folder, names are unique
    record_ids, start_times = set(), set()
    for folder in (*sweep_dir.glob("*/"), *sweep_dir.glob(f"{SUPERSEDED_DIR}/*/")):
        record_ids.add(read_mirror_file(folder).get("record", ""))
        with suppress(DamagedError):  # then only the record's id is evidence
            if (status := TrialRecord(folder).status()) is not None:
                start_times.add(int(status.started_at * 1000))
    trials = [run for run in without_id if run.data.tags.get(keys.TAG_KIND) == "trial"]
    own, others = [], []
    for run in trials:
        if run.data.tags.get(keys.TAG_RECORD) in record_ids or run.info.start_time in start_times:
            own.append(run)
        elif keys.TAG_SUPERSEDED not in run.data.tags:
            others.append(run)
    if not own or others:
        return own
    return own + [run for run in without_id if run.data.tags.get(keys.TAG_KIND) == "sweep"]


def find_runs_replaced_by_others(own: Sequence[Run], sweep_dir: Path) -> list[Run]:
    """The runs of present trials that only an equal trial of another sweep has replaced."""
    live = {run.data.tags.get(keys.TAG_TRIAL_ID) for run in own if keys.TAG_SUPERSEDED not in run.data.tags}
    present = {read_mirror_file(folder).get("run_id") for folder in sweep_dir.glob("*/")}
    return [run for run in own if run.info.run_id in present and run.data.tags.get(keys.TAG_TRIAL_ID) not in live]
