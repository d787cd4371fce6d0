"""Reads runs as they had ended before they took more steps, from their folders or from an archive."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

from minrl.analysis.runs import ALL_KEYS, Runs
from minrl.analysis.runs.archive import ARCHIVE_SUFFIX, METRICS_TABLE, name_end_table, read_extra_table
from minrl.analysis.runs.assembly import assemble_runs
from minrl.analysis.runs.common_end import STEPS, CommonEnd, choose_common_end
from minrl.analysis.runs.in_progress import WAITS_AT_STEP
from minrl.analysis.runs.pool import gather_metrics
from minrl.analysis.runs.stores import StoredRun
from minrl.analysis.runs.stores.folders import FolderStore, warn_once
from minrl.analysis.runs.stores.history import MetricHistory, concat_histories
from minrl.analysis.runs.upgrade import StoredSweep
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.values import pluralize
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.records.earlier_ends import find_earlier_end
from minrl.records.repair import find_record_damage


def select_compared_ends(
    sources: Sequence[Runs], variants: Collection[str] | None = None, by_step: bool = True
) -> list[Runs]:
    """The runs as comparisons of these variants use them: at `choose_common_end`, and otherwise unchanged.

    by_step: they are compared at equal steps. At another budget, a cheap variant needs its further steps.
    """
    end = choose_common_end(sources, variants)
    if end is None or (end.is_lasting and not by_step):
        return list(sources)
    return [runs.cached(end, partial(_rewind_runs, runs, end)) for runs in sources]


def keep_last_ends(runs: Runs) -> Runs:
    """The runs, such that comparisons use the last end of each."""
    return replace(runs, earlier_ends={}) if runs.earlier_ends and runs.until is None else runs


def select_end_at_step(runs: Runs, step: int | None) -> Runs:
    """For ``--until``: the trials as they had ended at `step`. Raises `ConfigError` if none had finished there."""
    if step is None:
        return runs
    lengths = set(filter(None, runs.read_column(STEPS)))
    if lengths and step >= max(lengths):
        return keep_last_ends(runs)
    ends = sorted(lengths.union(*runs.earlier_ends.values()))
    if step not in ends:
        advice = f"use {' or '.join(map(str, ends))}" if ends else "leave it out"
        raise ConfigError(f"--until {step}: no trial of {runs.sweep} has finished at this step: {advice}")
    rewound = _rewind_runs(runs, CommonEnd(step))
    table = rewound.runs[rewound.runs["state"].isin(keys.ENDED)].reset_index(drop=True)
    if table.empty:
        raise ConfigError(f"--until {step}: no trial of {runs.sweep} has a result at this step yet: leave it out")
    if num_others := len(runs.runs) + len(runs.missing) - len(table):
        warn_once(f"--until {step} leaves out {pluralize(num_others, 'trial')} of {runs.sweep} without an end there")
    plan = runs.plan
    if plan is not None:
        kept = set(table["trial_id"])
        trials = [trial for trial in plan["trials"] if trial["trial_id"] in kept]
        plan = {**plan, "trials": [{**trial, "steps": min(trial["steps"], step)} for trial in trials]}
    return replace(rewound, runs=table, metrics=gather_metrics([rewound], [table], table, runs.axes), plan=plan)


def read_earlier_ends(runs: Runs) -> dict[int, Runs]:
    """By step, only the runs that have stored an earlier end there, as they were then."""
    if runs.until is not None:
        return {}
    by_step = {}
    for step in sorted(set[int]().union(*runs.earlier_ends.values())):
        rewound = _rewind_runs(runs, CommonEnd(step))
        table = rewound.runs[rewound.runs["run_id"].isin(rewound.earlier_ends)].reset_index(drop=True)
        if not table.empty:
            by_step[step] = replace(rewound, runs=table, metrics=gather_metrics([rewound], [table], table, runs.axes))
    return by_step


def _rewind_runs(runs: Runs, end: CommonEnd) -> Runs:
    """The runs as they were at this end.

    A run that has passed it without an end counts as not finished. If the end lasts, such a run would never count, so
    it then has only its curves.
    """
    step, table = end.step, runs.runs.copy()
    if STEPS not in table:
        return runs
    is_rewound = ~table["run_id"].isin(end.excepted)
    history, folders = _read_ends(runs, step, set(table["run_id"][is_rewound]))
    has_end = table["run_id"].isin(history.run_ids)
    has_passed = is_rewound & (runs.step_ranges[1] > step)
    is_done = has_end | (is_rewound & table["finish_reason"].isin([f"{WAITS_AT_STEP}{step}"]))
    if end.is_lasting:
        is_done |= has_passed & table["state"].isin(keys.ENDED)
    table.loc[has_passed, "state"] = str(LifecycleState.interrupted)
    table.loc[is_done, ["state", "finish_reason"]] = str(LifecycleState.done)
    table.loc[is_rewound, STEPS] = table.loc[is_rewound, STEPS].clip(upper=step)
    from_ends = assemble_runs(runs.sweep, StoredSweep(table, history, runs.axes))
    is_kept = (runs.metrics["step"] <= step) | runs.metrics["run_id"].isin(end.excepted)
    others = replace(runs, metrics=runs.metrics[is_kept])

    def point_to_ends(part: Runs) -> Runs:
        earlier_ends = dict.fromkeys(history.run_ids, (step,))
        return replace(part, folders={**part.folders, **folders}, earlier_ends=earlier_ends, until=step)

    return replace(
        point_to_ends(runs),
        runs=table,
        metrics=gather_metrics([from_ends, others], [table[has_end], table[~has_end]], table, runs.axes),
        pooled_from=tuple(map(point_to_ends, runs.pooled_from)),
    )


def _read_ends(runs: Runs, step: int, run_ids: Collection[str]) -> tuple[MetricHistory, dict[str, Path]]:
    """The metrics of those of these runs that have stored an end at `step`, and the folders of such ends by run_id."""
    histories: list[MetricHistory] = []
    folders: dict[str, Path] = {}
    for part in runs.pooled_from or (runs,):
        wanted = [
            run for run in part.read_column("run_id") if run in run_ids and step in runs.earlier_ends.get(run, ())
        ]
        if not part.source.endswith(ARCHIVE_SUFFIX):
            folders |= _find_intact_ends({run: part.folders[run] for run in wanted if run in part.folders}, step)
        elif table := read_extra_table(part.source, part.sweep, name_end_table(step, METRICS_TABLE)):
            archived = MetricHistory.from_arrow(table)
            histories.append(archived.select_runs(run for run in wanted if run in archived.run_ids))
    stored = [StoredRun(run_id, {}, {}, None, str(folder)) for run_id, folder in folders.items()]
    return concat_histories([*histories, *FolderStore(Path()).read_histories(stored, ALL_KEYS)]), folders


def _find_intact_ends(trials: Mapping[str, Path], step: int) -> dict[str, Path]:
    """The folders of these trials' earlier ends at `step`, by run_id. Warns about corrupted ones."""
    ends = {}
    for run_id, trial in trials.items():
        if (end := find_earlier_end(trial, step)) is None:
            continue
        if fault := next(find_record_damage(TrialRecord(end)), None):
            warn_once(f"an earlier end of {trial.name} is not read, because {fault}")
        else:
            ends[run_id] = end
    return ends
