"""Submits, follows and stops sweeps that other processes run. Ray's client is imported only for a cluster."""

from contextlib import suppress
from pathlib import Path, PurePosixPath

from minrl.core.errors import ConfigError
from minrl.core.terminal import open_console
from minrl.sweeps.planning.ledger import list_sweep_names
from minrl.sweeps.progress.logs import follow_logs
from minrl.sweeps.running.activity import watch_sweep_activity
from minrl.sweeps.running.repair.stopping_trial import stop_sweeps, stop_trials
from minrl.sweeps.storage.choice import choose_storage


def submit_to_ray(
    file: str, arguments: list[str], address: str, runs_dir: str, wait: bool, requirements: Path | None
) -> int:
    """Submits the sweep as a job of the cluster. Returns its exit code, or 0 if it still runs."""
    from minrl.sweeps.file.spec import find_sweep_file, load_spec
    from minrl.sweeps.ray_tune.clusters.jobs import connect_to_job_server, stream_job_logs, submit_job

    if not PurePosixPath(runs_dir).is_absolute():
        raise ConfigError(f"--runs-dir {runs_dir} is a path on the cluster's nodes: write it from /, as /shared/runs")
    path = find_sweep_file(file)
    spec = load_spec(path)
    options = [option for option in arguments if option != "--detach"]  # the cluster would end such a process
    wait = wait and "--detach" not in arguments
    if not spec.is_built_in:  # here, because the cluster has no terminal
        consent = spec.trainer.ask_consent(spec, None, is_given="--allow-command" in options)
        options += [option for option in consent if option not in options]
    console, client = open_console(), connect_to_job_server(address)
    job = submit_job(client, spec, None if spec.is_built_in else path, runs_dir, options, requirements)
    console.print(f"{spec.name} runs at {address} as {job}", soft_wrap=True)
    exit_code = stream_job_logs(client, job, console) if wait else None
    if exit_code is None:
        message = f"it continues there: `minrl logs {spec.name} --address {address}` follows it, `minrl stop` ends it"
        console.print(message, soft_wrap=True)
    return exit_code or 0


def print_logs(sweep: str, follow: bool, runs_dir: Path, address: str | None, storage: str | None) -> int:
    """Prints a sweep's output, with `follow` until its end. Returns the exit code of a cluster's job, or else 0."""
    console = open_console()
    if address is not None and storage is None:
        from minrl.sweeps.ray_tune.clusters.jobs import connect_to_job_server, get_newest_job, stream_job_logs

        client = connect_to_job_server(address)
        job = get_newest_job(client, sweep).submission_id
        if follow:
            return stream_job_logs(client, job, console) or 0
        console.print(client.get_job_logs(job), end="", soft_wrap=True)
        return 0
    shared = choose_storage(storage).open_existing_sweep(sweep, runs_dir)
    with suppress(KeyboardInterrupt):
        for text in follow_logs(shared, watch_sweep_activity(shared) if follow else lambda: False):
            console.print(text, end="", soft_wrap=True)
    return 0


def stop_sweeps_or_trials(
    sweeps: list[str],
    trials: list[str],
    labels: list[str],
    reason: str,
    undo: bool,
    runs_dir: Path,
    address: str | None,
    storage: str | None,
) -> int:
    """Stops these trials and the variants with these labels, or else the whole sweeps. Returns the exit code."""
    names = list(dict.fromkeys(sweeps))
    if undo and not (trials or labels):
        raise ConfigError("--undo needs --trial NAME or --variants NAMES")
    has_folders = bool(trials or labels) and set(names) <= set(list_sweep_names(runs_dir))
    if address is not None and storage is None and not has_folders:
        options = [*(f"--trial={name}" for name in trials), *(f"--variants={label}" for label in labels)]
        if options:
            options += [f"--reason={reason}", *(["--undo"] if undo else [])]
        return _stop_on_cluster(address, names, options)
    folders = [choose_storage(storage).open_existing_sweep(name, runs_dir) for name in names]
    messages = stop_trials(folders, trials, labels, reason, undo) if trials or labels else stop_sweeps(folders)
    for message in messages:
        open_console().print(message, soft_wrap=True)
    return 0


def _stop_on_cluster(address: str, sweeps: list[str], options: list[str]) -> int:
    """Stops the sweeps' jobs, or passes the `options` that name trials to the cluster. Returns the exit code."""
    from minrl.sweeps.ray_tune.clusters.jobs import (
        connect_to_job_server,
        get_newest_job,
        run_command_on_cluster,
        stop_job,
    )

    console, client = open_console(), connect_to_job_server(address)
    jobs = {sweep: get_newest_job(client, sweep) for sweep in sweeps}
    if options:
        return max(run_command_on_cluster(client, "stop", sweep, options, console) for sweep in sweeps)
    for sweep, job in jobs.items():
        stop_job(client, job.submission_id, console)
        console.print(f"{sweep} is stopped: the same `minrl submit` continues it")
    return 0
