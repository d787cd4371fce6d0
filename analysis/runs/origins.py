"""Looks up the origin of each run, with what all runs of its sweep show about the project's files."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import ORIGIN
from minrl.records.file_changes import MIN_RUNS
from minrl.records.origin import Origin
from minrl.records.origin_differences import (
    AcceptedEdit,
    OpenEdit,
    StaleCache,
    TrialOrigin,
    WrittenVersions,
    collect_written_versions,
    read_accepted_edits,
    read_open_edits,
    read_stale_caches,
)


@dataclass(frozen=True)
class RunOrigins:
    """by_run: by run id. lost: the runs that have had a record, which cannot be read. outputs: as in `Runs`."""

    by_run: Mapping[str, TrialOrigin]
    lost: frozenset[str]
    edits: Sequence[AcceptedEdit]
    open_edits: Sequence[OpenEdit]
    stale_caches: Sequence[StaleCache]
    outputs: frozenset[str]
    written: WrittenVersions


def read_run_origins(pool: Runs) -> RunOrigins:
    return pool.cached(RunOrigins, lambda: _collect_origins(pool))


def _collect_origins(pool: Runs) -> RunOrigins:
    sources = pool.pooled_from or (pool,)
    origins = {digest: origin for source in sources for digest, origin in source.origins.items()}
    # A new file that a variant names is no edit for the other variants, either.
    named = frozenset[str]().union(*(origin.named for origin in origins.values()))
    origins = {digest: replace(origin, named=named) for digest, origin in origins.items()}
    rows = list(zip(*map(pool.read_column, ("run_id", "trial_id", ORIGIN)), strict=True))
    return RunOrigins(
        {run: TrialOrigin(trial_id, origins[digest]) for run, trial_id, digest in rows if digest in origins},
        frozenset(run for run, _, digest in rows if digest is not None and digest not in origins),
        [edit for source in sources for edit in read_accepted_edits(source.plan)],
        [edit for source in sources for edit in read_open_edits(source.plan)],
        [cache for source in sources for cache in read_stale_caches(source.plan)],
        frozenset[str]().union(*(source.outputs for source in sources)),
        collect_written_versions(origins.values()),
    )


def find_variant_outputs(table: pd.DataFrame, origins: Mapping[str, Origin]) -> frozenset[str]:
    """The untracked files that a variant writes: they changed during each of its runs, from several versions."""
    if ORIGIN not in table:
        return frozenset()
    by_variant = defaultdict(list)
    for variant, digest in zip(table["variant"], table[ORIGIN], strict=True):
        if digest in origins:
            by_variant[variant].append(origins[digest])
    outputs = set()
    for records in by_variant.values():
        for name in {name for origin in records for name in origin.possible_outputs.intersection(origin.changed)}:
            holders = [origin for origin in records if name in origin.files]
            starts = {origin.files[name] for origin in holders}
            if len(starts) >= MIN_RUNS and all(name in origin.changed for origin in holders):
                outputs.add(name)
    return frozenset(outputs)
