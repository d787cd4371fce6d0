"""Ends a sweep, whether Ray Tune or workers have run it: stores the results, and prints them."""

import logging
from collections.abc import Sequence

from rich.console import Console

from minrl.core.nonfatal import warn_on_error
from minrl.records.search import read_search_record
from minrl.sweeps.planning.ledger import FINISHED_STATES, TrialRow, TrialState
from minrl.sweeps.planning.trials import get_sweep_cli_argument
from minrl.sweeps.progress.conclusion import print_sweep_summary
from minrl.sweeps.progress.notifications import format_notification, send_notification
from minrl.sweeps.progress.sweep_result import describe_sweep
from minrl.sweeps.running.mlflow_run import finish_mlflow_sweep_run, send_ended_trials
from minrl.sweeps.running.queue import JobQueue
from minrl.sweeps.running.repair.leftovers import clean_up_after_trials

log = logging.getLogger(__name__)


def finish_sweep(queue: JobQueue, rows: Sequence[TrialRow], console: Console) -> int:
    """Stores and prints the results. `rows` are the final states of the trials. Returns the exit code."""
    sweep, options, stop = queue.sweep, queue.options, queue.stop
    description = queue.record.plan["of"]
    with warn_on_error("the search for leftover files"):
        clean_up_after_trials(sweep.sweep_dir, rows, queue.record.plan["submitted_at"], console)
    send_ended_trials(rows, queue.tracking)
    is_finished = all(row.state in FINISHED_STATES for row in rows)
    comparison = None
    with warn_on_error("the comparison of the variants"):
        comparison = describe_sweep(sweep.spec.name, sweep.runs_dir, options.uri) if is_finished else None
    is_interrupted = stop.exit_code is not None
    finish_mlflow_sweep_run(rows, queue.record.plan, queue.tracking, options.write_pages, is_interrupted, comparison)
    selected = [row for row in rows if row.path.name in queue.jobs]
    with warn_on_error("--notify"):
        send_notification(options.notify, sweep.spec.name, format_notification(sweep.spec.name, rows))
    with warn_on_error("the summary"):
        sweep_argument = get_sweep_cli_argument(sweep.spec)
        test = None if sweep.choices.confirms is None else sweep.choices.confirms.test
        print_sweep_summary(
            rows,
            description,
            stop,
            sweep.runs_dir,
            options.uri,
            console,
            sweep_argument,
            comparison,
            test,
            is_selection_done=all(row.state in FINISHED_STATES for row in selected),
            is_job=options.is_job,
        )
    if is_finished and not stop.exit_code and (metric := _find_unusable_search_metric(queue)) is not None:
        log.error(
            "no trial could be ranked by search_by: %r. Correct it and run again: finished trials are kept", metric
        )
        return 2
    return stop.exit_code or int(any(row.state is TrialState.failed for row in selected))


def _find_unusable_search_metric(queue: JobQueue) -> str | None:
    """Only the logs of a custom trainer show which metrics it has."""
    if "search" not in queue.record.plan or (record := read_search_record(queue.sweep.sweep_dir)) is None:
        return None
    gains = {result["gain"] for result in record["results"].values()}
    return queue.record.plan["search"]["by"] if gains == {None} else None
