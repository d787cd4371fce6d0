"""Looks up the origin of each run, with what all runs of its sweep show about the project's files."""

from collections import defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

import pandas as pd

from minrl.analysis.runs import Runs
from minrl.analysis.runs.frames import ORIGIN
from minrl.records.origin import Origin
from minrl.records.origin_differences import (
    AcceptedEdit,
    OpenEdit,
    TrialOrigin,
    WrittenVersions,
    collect_written_versions,
    find_variant_outputs,
    read_accepted_edits,
    read_open_edits,
)
from minrl.records.plan import EMPTY_PLAN, StoredStaleCache
from minrl.records.possible_caches import CacheFinder, list_left_versions, read_retired_outputs


@dataclass(frozen=True)
class RunOrigins:
    """by_run: by run id. lost: the runs that have had a record, which cannot be read. outputs: as in `Runs`."""

    by_run: Mapping[str, TrialOrigin]
    lost: frozenset[str]
    edits: Sequence[AcceptedEdit]
    open_edits: Sequence[OpenEdit]
    stale_caches: Sequence[StoredStaleCache]
    caches: CacheFinder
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
    by_run = {run: TrialOrigin(trial_id, origins[digest]) for run, trial_id, digest in rows if digest in origins}
    edits = [edit for source in sources for edit in read_accepted_edits(source.plan)]
    retired = {name: output for source in sources for name, output in read_retired_outputs(source.plan).items()}
    return RunOrigins(
        by_run,
        frozenset(run for run, _, digest in rows if digest is not None and digest not in origins),
        edits,
        [edit for source in sources for edit in read_open_edits(source.plan)],
        [stale for source in sources for stale in (source.plan or EMPTY_PLAN).get("stale_caches", ())],
        CacheFinder(by_run.values(), retired, edits),
        frozenset[str]().union(*(source.outputs for source in sources)),
        collect_written_versions(origins.values(), list_left_versions(retired)),
    )


def find_study_outputs(table: pd.DataFrame, origins: Mapping[str, Origin]) -> frozenset[str]:
    """`find_variant_outputs` for a run table."""
    if ORIGIN not in table:
        return frozenset()
    by_variant = defaultdict(list)
    for variant, digest in zip(table["variant"], table[ORIGIN], strict=True):
        if digest in origins:
            by_variant[variant].append(origins[digest])
    return find_variant_outputs(by_variant.values())
