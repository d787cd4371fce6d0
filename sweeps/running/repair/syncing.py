"""Implements `minrl sync`: compares sweeps with MLflow's store, and sends missing points and files."""

from collections.abc import Collection, Sequence
from pathlib import Path

from rich.console import Console

from minrl.core.errors import ConfigError, did_you_mean
from minrl.core.keys import SINGLE
from minrl.core.terminal import with_progress_bar
from minrl.core.values import join_truncated, pluralize
from minrl.records.directory import TrialRecord
from minrl.records.plan import read_plan
from minrl.records.repair import find_record_damage
from minrl.records.search import read_needed_plan
from minrl.records.tracking.earlier_runs import upgrade_earlier_runs
from minrl.records.tracking.mirror import resend_trial_to_mlflow
from minrl.records.tracking.missing import UnsyncedData, find_unsynced_data
from minrl.records.tracking.parent import update_run_pages
from minrl.records.tracking.store import MlflowTarget, explain_store_errors, prepare_mlflow_store
from minrl.sweeps.planning.ledger import list_sweep_names, read_ledger
from minrl.sweeps.running.locks import SweepRunningError, lock_sweep
from minrl.sweeps.running.mlflow_run import PageWriter, finish_mlflow_sweep_run, open_sweep_run
from minrl.trainer.recording.mlflow_models import has_final_policy, log_policies_to_mlflow

BEST_SEED_NOTE = "The best of several seeds overstates its score. Report the mean, or evaluate it on new problems."


def sync_to_mlflow(
    names: Sequence[str],
    runs_dir: Path,
    uri: str,
    console: Console,
    policies: Collection[str] = (),
    write_pages: PageWriter | None = None,
) -> int:
    """Updates the store from the folders of these sweeps, or of all sweeps without names. Prints one line per sweep.

    names: also sweep files and archives.
    policies: variants, or names or folders of runs, whose trained models are logged to MLflow.
    write_pages: for the sweeps' runs.

    Returns the exit code, which is 1 if something is still missing. Raises `ConfigError` for an unknown name, and if
    the store does not answer.
    """
    # Imported here, because `minrl doctor` uses this module, and needs no pandas.
    from minrl.analysis.runs.source import parse_archive_source, resolve_sweep_name
    from minrl.sweeps.running.mlflow_archive import send_archive_to_mlflow

    sources = {name: parse_archive_source(name, runs_dir) for name in names}
    archives = {name: (file, sweep) for name, (file, sweep) in sources.items() if file is not None}
    known = list_syncable_sweeps(runs_dir)
    names = [resolve_sweep_name(name) for name in sources if name not in archives] if names else known
    if not known and (names or not archives):
        raise ConfigError(f"no sweep in {runs_dir}: run `minrl sweep demo`, or give another --runs-dir")
    for name in names:
        if name not in known:
            raise ConfigError(f"no sweep {name!r} in {runs_dir}{did_you_mean(name, known)}; there: {', '.join(known)}")
    sweeps = list(dict.fromkeys(names))
    _check_policy_names(policies, [runs_dir / name for name in sweeps])
    prepare_mlflow_store(uri)
    for name, archive in archives.items():
        with explain_store_errors(uri):
            num_trials = sum(len(page.trials) for page in send_archive_to_mlflow(uri, *archive))
        console.print(f"{name}: {pluralize(num_trials, 'trial')} in the experiment {archive[0].name}", soft_wrap=True)
    is_complete = True
    for name in sweeps:
        try:
            with lock_sweep(runs_dir / name), explain_store_errors(uri):
                line, num_incomplete = _sync_sweep(name, runs_dir / name, uri, write_pages)
                if policies:
                    line += f"; {_send_policies(policies, runs_dir / name, uri)}"
        except SweepRunningError as error:
            line, num_incomplete = f"{name}: {error}", 1
        console.print(line, soft_wrap=True)
        is_complete &= not num_incomplete
    return 0 if is_complete else 1


def list_syncable_sweeps(runs_dir: Path) -> list[str]:
    """The names of all sweeps, and the one that is used for trials of `minrl train`, if there are any."""
    names = list(list_sweep_names(runs_dir))
    if list_trial_records(runs_dir / SINGLE):
        names.append(SINGLE)
    return names


def _check_policy_names(names: Collection[str], folders: Sequence[Path]) -> None:
    if not names:
        return
    known = {name for folder in folders for record in _list_intact_records(folder) for name in _list_names(record)}
    for name in names:
        if name not in known:
            raise ConfigError(f"--policy: no run or variant {name!r}{did_you_mean(name, sorted(known))}")


def _list_names(record: TrialRecord) -> set[str]:
    return {record.identity().variant, record.identity().run_name, record.path.name}


def _send_policies(names: Collection[str], sweep_dir: Path, uri: str) -> str:
    """Logs the models of the named variants and runs, and returns what to print."""
    records = _list_intact_records(sweep_dir)
    chosen = [record for record in records if _list_names(record).intersection(names)]
    text = pluralize(log_policies_to_mlflow(uri, chosen), "new model")
    if lacking := [record.identity().run_name for record in chosen if not has_final_policy(record)]:
        text += f"; no finished model of {join_truncated(lacking, 3)}"
    if chosen and len(records) > 1:
        text += f"\n{BEST_SEED_NOTE}"
    return text


def _list_intact_records(sweep_dir: Path) -> list[TrialRecord]:
    """The trials that have started and can be read."""
    return [
        record
        for record in list_trial_records(sweep_dir)
        if record.exists and next(find_record_damage(record), None) is None
    ]


def _sync_sweep(sweep: str, sweep_dir: Path, uri: str, write_pages: PageWriter | None) -> tuple[str, int]:
    """The line to print, and the number of trials that are still incomplete."""
    plan, records = read_plan(sweep_dir), list_trial_records(sweep_dir)
    num_corrupted = sum(next(find_record_damage(record), None) is not None for record in records)
    upgrade_earlier_runs(uri, sweep_dir)
    tracking = MlflowTarget(uri) if plan is None else open_sweep_run(uri, sweep_dir, plan, will_train=False)
    compared = find_unsynced_data(tracking, sweep, with_progress_bar(records, f"comparing {sweep} with MLflow"))
    gaps = [gap for gap in compared if gap]
    for gap in with_progress_bar(gaps, f"sending {sweep}"):
        if not resend_trial_to_mlflow(tracking, gap):
            break
    unsent = [gap for gap in find_unsynced_data(tracking, sweep, [gap.record for gap in gaps]) if gap] if gaps else []
    update_run_pages(tracking, compared)
    if plan is not None:
        finish_mlflow_sweep_run(read_ledger(sweep_dir), plan, tracking, write_pages)
    suffix = f"; {pluralize(num_corrupted, 'damaged trial')} left out: see `minrl doctor`" if num_corrupted else ""
    return f"{sweep}: {_describe_sync_result(compared, gaps, unsent)}{suffix}", len(unsent) + num_corrupted


def list_trial_records(sweep_dir: Path) -> list[TrialRecord]:
    """The trials of the newest plan. Without a plan, as for `minrl train`, all trials in the folder."""
    if (plan := read_needed_plan(sweep_dir)) is not None:
        return [TrialRecord(sweep_dir / entry["directory"]) for entry in plan["trials"]]
    return [TrialRecord(path.parent) for path in sorted(sweep_dir.glob("[!.]*/trial.json"))]


def _describe_sync_result(
    compared: Sequence[UnsyncedData], gaps: Sequence[UnsyncedData], unsent: Sequence[UnsyncedData]
) -> str:
    num_complete = len(compared) - len(gaps)
    if not gaps:
        return (
            f"{pluralize(num_complete, 'trial')} compared, nothing was missing"
            if compared
            else "no trial has ended yet"
        )
    points = sum(gap.points for gap in gaps) - sum(gap.points for gap in unsent)
    files = sum(len(gap.files) for gap in gaps) - sum(len(gap.files) for gap in unsent)
    stored = _format_amounts(points, files) or ("settings" if len(unsent) < len(gaps) else "nothing")
    line = f"{stored} of {pluralize(len(gaps), 'trial')} sent; {num_complete} already complete"
    if not unsent:
        return line
    lacking = _format_amounts(sum(gap.points for gap in unsent), sum(len(gap.files) for gap in unsent)) or "settings"
    return f"{line}; MLflow still lacks {lacking} of {pluralize(len(unsent), 'trial')}: see the warnings"


def _format_amounts(points: int, files: int) -> str:
    return " and ".join(pluralize(count, name) for count, name in ((points, "point"), (files, "file")) if count > 0)
