"""Reads the runs of sweeps from trial folders and from MLflow's stores."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Protocol

from minrl.analysis.runs.stores.history import MetricHistory
from minrl.core.keys import TAG_GIT_COMMIT, TAG_MINRL_COMMIT, TAG_PLANNED, TAG_SUPERSEDED


class RunStore(Protocol):
    """The interface of a reader: `FolderStore`, `ClientStore` for MLflow, or a combination."""

    identity: str

    def list_sweeps(self) -> list[str]:
        """The names of all sweeps, sorted."""

    def runs(self, sweep: str, kind: str) -> list[StoredRun]:
        """The sweep's runs of this kind ("trial" or "sweep"), newest first."""

    def read_histories(self, runs: Sequence[StoredRun], patterns: Sequence[str]) -> Iterator[MetricHistory]:
        """The logged values of each run, in the given order."""

    def list_artifacts(self, run: StoredRun, folder: str) -> list[str]:
        """The sorted paths of a run's artifacts in `folder`; empty if there are none or they cannot be reached."""

    def read_artifact(self, run: StoredRun, path: str) -> bytes | None:
        """An artifact of a run; None if it cannot be read."""


@dataclass(frozen=True)
class StoredRun:
    """A run as a store describes it, without its metrics' histories.

    keys: the metrics that it has logged, for stores that are read metric by metric.
    stamp: changes whenever a point is added to the run. If the store has no such marker, it is None, and the
    points must be read again.
    """

    run_id: str
    tags: Mapping[str, str]
    params: Mapping[str, str]
    started_ms: int | None
    artifact_uri: str = ""
    keys: Sequence[str] = ()
    stamp: str | None = None

    @property
    def minrl_commit(self) -> str | None:
        return self.tags.get(TAG_MINRL_COMMIT, self.tags.get(TAG_GIT_COMMIT)) or None

    @property
    def is_current(self) -> bool:
        """Whether no other run has replaced it, and the sweep file still includes it."""
        # Not part of a query: MLflow's != also drops runs without the tag.
        return self.tags.get(TAG_SUPERSEDED) != "true" and self.tags.get(TAG_PLANNED) != "false"
