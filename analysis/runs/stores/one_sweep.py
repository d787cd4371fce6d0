"""Reads one sweep of an MLflow store, which may have others of the same name."""

from collections.abc import Iterator, Sequence
from dataclasses import replace

from minrl.analysis.runs.stores import RunStore, StoredRun
from minrl.analysis.runs.stores.history import MetricHistory
from minrl.core import keys
from minrl.records.tracking.sweep_choice import choose_sweep_id, get_tagged_sweep_id, strip_sweep_id


def select_sweep(store: RunStore, reference: str, own_id: str | None = None) -> OneSweepStore:
    """The sweep that `choose_sweep_id` chooses."""
    name = strip_sweep_id(reference)
    runs = [*store.runs(name, "trial"), *store.runs(name, "sweep")]
    sweep_id = choose_sweep_id(reference, ((run.tags, run.started_ms) for run in runs if run.is_current), own_id)
    return OneSweepStore(store, [run for run in runs if get_tagged_sweep_id(run.tags) == sweep_id])


class OneSweepStore:
    """These runs of a store, without the metrics that exist only for MLflow's pages."""

    def __init__(self, store: RunStore, runs: Sequence[StoredRun]) -> None:
        self.identity = store.identity
        self._store = store
        self._runs = [replace(run, keys=[key for key in run.keys if not keys.is_page_metric(key)]) for run in runs]

    def list_sweeps(self) -> list[str]:
        return self._store.list_sweeps()

    def runs(self, sweep: str, kind: str) -> list[StoredRun]:
        return [run for run in self._runs if run.tags[keys.TAG_KIND] == kind]

    def read_histories(self, runs: Sequence[StoredRun], patterns: Sequence[str]) -> Iterator[MetricHistory]:
        return self._store.read_histories(runs, patterns)

    def list_artifacts(self, run: StoredRun, folder: str) -> list[str]:
        return self._store.list_artifacts(run, folder)

    def read_artifact(self, run: StoredRun, path: str) -> bytes | None:
        return self._store.read_artifact(run, path)
