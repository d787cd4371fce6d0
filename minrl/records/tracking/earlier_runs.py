"""Gives the runs of minrl 0.6 and earlier today's tags. `minrl sync` does this, and no other code knows old tags."""

from __future__ import annotations

import json
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from minrl.core import keys
from minrl.core.addresses import parse_sqlite_path
from minrl.core.errors import DamagedError
from minrl.core.values import format_axis_values
from minrl.records.directory import SUPERSEDED_DIR, TrialRecord
from minrl.records.plan import read_sweep_id
from minrl.records.tracking.annotations import compute_checksum
from minrl.records.tracking.contents import read_mirror_file
from minrl.records.tracking.run_state import update_run_state
from minrl.records.tracking.sending import set_changed_tags
from minrl.records.tracking.store import connect_to_mlflow, search_runs_by_tags

if TYPE_CHECKING:
    from mlflow import MlflowClient
    from mlflow.entities import Run


def upgrade_earlier_runs(uri: str, sweep_dir: Path) -> None:
    """Upgrades the runs of the sweep in this folder. Raises one of `store_error_types`."""
    client, sweep_id = connect_to_mlflow(uri), read_sweep_id(sweep_dir)
    named = search_runs_by_tags(client, None, {keys.TAG_SWEEP: sweep_dir.name})
    earlier = _find_own_runs_without_id(named, sweep_dir, uri)
    if not earlier:
        return
    with_id = [run for run in named if sweep_id is not None and run.data.tags.get(keys.TAG_SWEEP_ID) == sweep_id]
    if sweep_id is not None:  # trials of `minrl train` have none
        for run in _find_runs_replaced_by_others([*with_id, *earlier], sweep_dir):
            client.delete_tag(run.info.run_id, keys.TAG_SUPERSEDED)
    folders = {read_mirror_file(folder).get("record"): folder for folder in sweep_dir.glob("*/")}
    for run in earlier:
        if run.data.tags.get(keys.TAG_KIND) == "trial":
            _upgrade_trial_tags(client, run, folders.get(run.data.tags.get(keys.TAG_RECORD, "")))
        if sweep_id is not None:  # last, because a run with an id is not upgraded again
            client.set_tag(run.info.run_id, keys.TAG_SWEEP_ID, sweep_id)


def _upgrade_trial_tags(client: MlflowClient, run: Run, folder: Path | None) -> None:
    """Old runs lack the grid cell, the checksum of minrl's description, and the marks of a replaced run."""
    tags, added = run.data.tags, {}
    if tags.get(keys.TAG_PLANNED) == "true":  # today's views expect no tag
        client.delete_tag(run.info.run_id, keys.TAG_PLANNED)
    if keys.TAG_POINT not in tags:
        axes = format_axis_values(json.loads(tags.get(keys.TAG_AXES, "{}")))
        added[keys.TAG_POINT] = ", ".join([tags[keys.TAG_VARIANT], *axes])
    if folder is not None:
        with suppress(DamagedError, FileNotFoundError):  # then the description counts as the user's
            names = TrialRecord(folder).names()
            if tags.get(keys.TAG_NOTE) in (str(names), str(replace(names, heldout=None))):
                added[keys.TAG_NOTED] = compute_checksum(tags[keys.TAG_NOTE])
    set_changed_tags(client, run, added)
    update_run_state(client, client.get_run(run.info.run_id), {})


def _find_own_runs_without_id(runs: Sequence[Run], sweep_dir: Path, uri: str) -> list[Run]:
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


def _find_runs_replaced_by_others(own: Sequence[Run], sweep_dir: Path) -> list[Run]:
    """The runs of present trials that only an equal trial of another sweep has replaced."""
    live = {run.data.tags.get(keys.TAG_TRIAL_ID) for run in own if keys.TAG_SUPERSEDED not in run.data.tags}
    present = {read_mirror_file(folder).get("run_id") for folder in sweep_dir.glob("*/")}
    return [run for run in own if run.info.run_id in present and run.data.tags.get(keys.TAG_TRIAL_ID) not in live]
