"""Finds the weights behind a run's score. The score's metric decides which they are (`minrl.core.run_score`)."""

from collections.abc import Mapping
from pathlib import Path
from typing import NamedTuple

from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX, name_end_table
from minrl.analysis.runs.archive_weights import read_packed_models
from minrl.config.machine import ADAPTER_DIR
from minrl.core.run_score import FINAL, find_scored_weights, list_weights_folders


class WeightsLocation(NamedTuple):
    """Where a model is.

    folder: on this machine; None if it is not here. note: why it is not, or what else a user needs to load it.
    is_packed: an archive has it, and `note` says where.
    """

    folder: Path | None
    note: str = ""
    is_packed: bool = False

    def __str__(self) -> str:
        if self.folder is None:
            return self.note
        return f"{self.folder} ({self.note})" if self.note else str(self.folder)


def locate_weights(runs: Runs, key_by_run: Mapping[str, str]) -> dict[str, WeightsLocation]:
    """For each of these run ids, the weights that its metric has evaluated, at the end at which `runs` are read."""
    locations = dict.fromkeys(key_by_run, WeightsLocation(None, "not on this machine"))
    for part in runs.pooled_from or (runs,):
        for run_id in key_by_run.keys() & set(part.read_column("run_id")):
            if run_id in part.folders:
                locations[run_id] = _locate_in_trial(part.folders[run_id], key_by_run[run_id])
            elif part.source.endswith(ARCHIVE_SUFFIX):
                locations[run_id] = _locate_in_archive(part, run_id, key_by_run[run_id])
    return locations


def _locate_in_trial(trial: Path, key: str) -> WeightsLocation:
    if (folder := find_scored_weights(trial, key)) is not None:
        is_adapter = (folder / ADAPTER_DIR).is_dir() and not (folder / "config.json").is_file()
        return WeightsLocation(folder, "only a LoRA adapter: `minrl model merge` completes it" if is_adapter else "")
    if list_weights_folders(key):
        return WeightsLocation(None, "not in the runs folder: removed, never saved, or only in object storage")
    last = find_scored_weights(trial, FINAL)
    hint = "" if last is None else f"; the last weights are in {last}"
    return WeightsLocation(None, f"no single model has this score{hint}")


def _locate_in_archive(runs: Runs, run_id: str, key: str) -> WeightsLocation:
    if not (names := list_weights_folders(key)):
        return WeightsLocation(None, "no single model has this score")
    packed = read_packed_models(runs)
    if runs.until is not None and run_id in runs.earlier_ends:
        names = [name_end_table(runs.until, name) for name in names]
    if run_id in packed.by_run:
        for folder in (f"{packed.by_run[run_id]['folder']}/{name}" for name in names):
            if packed.has_file_below(folder):
                return WeightsLocation(None, f"{folder} in {packed.path.name}", is_packed=True)
    return WeightsLocation(None, "not in the archive")
