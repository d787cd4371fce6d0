"""Reads the sweeps that a page shows, and reads them again while they run."""

import threading
import time
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from uuid import uuid4

import pandas as pd

from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.evaluate import evaluate_claims_with_advice
from minrl.analysis.claims.verdicts import ClaimVerdict
from minrl.analysis.compare.brief import Brief, describe_result
from minrl.analysis.compare.comparisons import Comparisons, select_best_runs
from minrl.analysis.compare.user_names import apply_user_choices
from minrl.analysis.figures.differences import choose_baseline
from minrl.analysis.measures.endpoints import choose_runs_measure
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX, read_archive
from minrl.analysis.runs.axis_labels import label_by_axes, varies_only_axes
from minrl.analysis.runs.earlier_ends import select_end_at_step
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.resolved_sources import ResolvedSources
from minrl.analysis.runs.samples import SAMPLES_FOLDER, SOLVED_FOLDER
from minrl.analysis.runs.settings import select_studied_settings
from minrl.analysis.runs.source import parse_archive_source, resolve_sweep_name
from minrl.analysis.runs.step_tables import list_recorded_steps
from minrl.analysis.runs.stores.cache import MemoryHistoryCache
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.sweeps.planning.ledger import list_sweep_names, require_sweep
from minrl.sweeps.running.locks import is_sweep_running
from minrl.sweeps.storage.shared_folder import SharedFolder

MIN_REFRESH_S = 1.0  # seconds between two readings, which is the maximum delay of a new step
MAX_STALE_S = 5.0  # seconds after that time; older data are not shown, because nobody has requested them for a while
IDLE_FACTOR = 10  # waits at least this many times longer than reading takes, to leave the machine to the trials


@dataclass(frozen=True, eq=False)
class RunsSnapshot:
    """The sweeps at one reading. `version` differs from that of any other reading, also of another server."""

    sources: tuple[Runs, ...]
    accept_differences: bool = False  # without it, runs with other settings are shown, but get no test or verdict
    has_runner: bool = False  # whether a process works on one of the sweeps, perhaps before its first trial
    version: str = field(default_factory=lambda: uuid4().hex, init=False)
    _verdicts: dict[str | None, list[ClaimVerdict]] = field(default_factory=dict, init=False)

    @cached_property
    def runs(self) -> Runs:
        """All sweeps pooled. Raises `ConfigError` if this is impossible."""
        return pool_sweeps(self.sources, accept=True)

    @cached_property
    def comparisons(self) -> Comparisons:
        """Comparisons of any two variants. Raises `ConfigError` like `runs`."""
        return Comparisons(self.sources, warns=True)

    @property
    def displayed_runs(self) -> Runs:
        """The runs of the page. Imported ones have the mean of their benchmarks, and their base model."""
        return self.runs if self.runs.are_trials else self.comparisons.at_all_values().runs

    @cached_property
    def best_runs(self) -> Runs:
        """Those of `displayed_runs` that are compared: along a learning rate, only each variant's best value."""
        return select_best_runs(self.displayed_runs)

    @cached_property
    def baseline(self) -> str:
        """The default baseline."""
        return choose_baseline(self.displayed_runs)

    @cached_property
    def result_comparisons(self) -> Comparisons:
        """`comparisons`. If only the axes vary, each of their values is a variant, as in `minrl compare`."""
        if varies_only_axes(self.sources):
            return Comparisons(list(map(label_by_axes, self.sources)), warns=True)
        return self.comparisons

    @cached_property
    def result_baseline(self) -> str:
        """The default baseline of `result_comparisons`."""
        return choose_baseline(self.result_comparisons.runs) if varies_only_axes(self.sources) else self.baseline

    @cached_property
    def result(self) -> Brief:
        """All variants compared with `result_baseline`."""
        return describe_result(self.result_comparisons, self.result_baseline)

    @property
    def is_running(self) -> bool:
        """Whether trials are running, or about to start."""
        states = self.runs.runs["state"]
        has_work = bool(self.runs.missing) or not states.isin(keys.ENDED).all()
        return bool((states == "running").any()) or (self.has_runner and has_work)

    @cached_property
    def settings(self) -> pd.DataFrame:
        """`select_studied_settings` of `runs`."""
        return select_studied_settings(self.runs)

    @cached_property
    def empty_views(self) -> tuple[str, ...]:
        """Views without data. Archives may lack responses, and with a mean score no problem counts as solved."""
        meaningless = () if choose_runs_measure(self.runs).is_share else ("solved",)
        if not all(runs.source.endswith(ARCHIVE_SUFFIX) or not runs.are_trials for runs in self.sources):
            return meaningless
        views = {"samples": SAMPLES_FOLDER, "solved": SOLVED_FOLDER}
        return tuple(
            view
            for view, folder in views.items()
            if view in meaningless or not any(list_recorded_steps(folder, runs) for runs in self.sources)
        )

    def verdicts(self, file: str | None) -> list[ClaimVerdict]:
        """The verdicts on the built-in claims of this name, by default on those of the sweep."""
        if file not in self._verdicts:
            catalogue = load_claims(find_claims_file(file, [source.sweep for source in self.sources]))
            self._verdicts[file] = evaluate_claims_with_advice(self.sources, catalogue, self.accept_differences)
        return self._verdicts[file]


class DashboardSession:
    """The sources that a user has named. Sweeps come from `runs_dir` and `tracking_uri`, as in `open_sources`.

    given: the result of `resolve_sources`, or names of sweeps and archives.
    against, metrics: the baseline, and the metrics to compare with the main one first; by default minrl chooses them.
    """

    def __init__(
        self,
        given: ResolvedSources | Sequence[str],
        runs_dir: Path,
        tracking_uri: str | None = None,
        accept_differences: bool = False,
        against: str | None = None,
        metrics: Sequence[str] = (),
    ) -> None:
        sources = (
            given if isinstance(given, ResolvedSources) else ResolvedSources(tuple(given), runs_dir, names=tuple(given))
        )
        self.runs_dir, self.title = runs_dir, sources.label
        self._minrl_sources, self._imported_runs = sources.own, sources.others
        self._until = sources.until
        self.names, self.read_options = sources.names, sources.options
        self.sent = False  # whether the page is a file for other users, which must not name folders of this machine
        self._accept_differences = accept_differences
        self._against = against
        self._metrics = metrics
        self.tracking_uri = tracking_uri or default_tracking_uri(runs_dir)
        self._archives: dict[str, list[Runs]] = {}
        self._caches: defaultdict[str, MemoryHistoryCache] = defaultdict(MemoryHistoryCache)
        self._snapshot: RunsSnapshot | None = None
        self._fingerprint: object = None
        self._next_refresh_time = 0.0
        self._lock = threading.Lock()  # requests come from several threads

    def get_snapshot(self) -> RunsSnapshot:
        """The newest data.

        If it is time to read again, this happens in the background, and the current data are returned. Only if they are
        too old does this function wait, so that a view is not blocked by a store without news. Raises `ConfigError` if
        a sweep does not exist, or has logged nothing yet.
        """
        snapshot, now = self._snapshot, time.monotonic()
        if self.sent and snapshot is not None:
            return snapshot  # all parts of a file show the same runs
        if snapshot is None or now >= self._next_refresh_time + MAX_STALE_S:
            with self._lock:
                if self._snapshot is None or time.monotonic() >= self._next_refresh_time:
                    self._refresh_snapshot()
                assert self._snapshot is not None
                return self._snapshot
        if now >= self._next_refresh_time and self._lock.acquire(blocking=False):
            threading.Thread(target=self._refresh_in_background, daemon=True).start()
        return snapshot

    def _refresh_in_background(self) -> None:
        """Reads the runs in a background thread, and releases the lock that the caller acquired."""
        try:
            self._refresh_snapshot()
        except Exception:  # the next request reads again, and reports the error
            self._snapshot = None
        finally:
            self._lock.release()

    def require_sweeps(self) -> None:
        """Raises `ConfigError` if a sweep does not exist. One that has logged nothing yet is shown anyway."""
        try:
            self.get_snapshot()
        except ConfigError:
            if not set(self.live_sweep_names) or not set(self.live_sweep_names) <= set(list_sweep_names(self.runs_dir)):
                raise

    def open_other_sweep(self, name: str) -> DashboardSession:
        """Another sweep of the same runs folder. Raises `ConfigError` if there is none with this name."""
        return DashboardSession([require_sweep(name, self.runs_dir)], self.runs_dir, self.tracking_uri)

    @property
    def live_sweep_names(self) -> list[str]:
        """The names of those sweeps that are not from archives, and may therefore be running."""
        return [
            resolve_sweep_name(source)
            for source in self._minrl_sources
            if parse_archive_source(source, self.runs_dir)[0] is None
        ]

    @property
    def static_runs(self) -> list[Runs]:
        """The runs that are read only once: those of archives and of other tools."""
        archives = [
            source for source in self._minrl_sources if parse_archive_source(source, self.runs_dir)[0] is not None
        ]
        return [*(runs for source in archives for runs in self._load_source(source)), *self._imported_runs]

    def _refresh_snapshot(self) -> None:
        start_time = time.monotonic()
        sources = (
            *(
                select_end_at_step(runs, self._until)
                for source in self._minrl_sources
                for runs in self._load_source(source)
            ),
            *self._imported_runs,
        )
        fingerprint = [
            (len(runs.metrics), tuple(runs.runs["run_id"]), tuple(runs.runs["state"]), runs.plan, runs.imported)
            for runs in sources
        ]
        has_runner = not self.sent and any(
            is_sweep_running(SharedFolder(self.runs_dir / name)) for name in self.live_sweep_names
        )
        if self._snapshot is None or (fingerprint, has_runner) != self._fingerprint:
            selected = apply_user_choices(sources, self._against, self._metrics, self._accept_differences)
            self._snapshot = RunsSnapshot(tuple(selected), self._accept_differences, has_runner)
            self._fingerprint = fingerprint, has_runner
        elapsed = time.monotonic() - start_time
        self._next_refresh_time = time.monotonic() + max(MIN_REFRESH_S, IDLE_FACTOR * elapsed)

    def _load_source(self, source: str) -> list[Runs]:
        archive, sweep = parse_archive_source(source, self.runs_dir)
        if archive is None:
            # A file is written from one reading, so it shares the cache of `minrl compare`.
            cache = self.runs_dir if self.sent else self._caches[source]
            return [
                load_sweep_runs(
                    self.tracking_uri,
                    resolve_sweep_name(source),
                    cache=cache,
                    environments=True,
                    runs_dir=self.runs_dir,
                )
            ]
        if source not in self._archives:
            self._archives[source] = read_archive(archive, sweep)
        return self._archives[source]
