"""The commands `minrl sweep`, `status`, `doctor` and `sync`. Heavy packages are imported only when a command runs."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli import options
from minrl.cli.options import AllowCode, AllowCommand, Notify, Offline, RunsDir, StoredSweep, TrackingUri
from minrl.core.files import runs_directory
from minrl.core.installation import require_full

if TYPE_CHECKING:
    from minrl.sweeps.spec import SweepSpec


def sweep_command(
    file: Annotated[
        str | None,
        typer.Argument(help="Sweep file, or name of a built-in sweep; without it, lists the built-in sweeps."),
    ] = None,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="List the trials, their memory and time, and what this machine lacks.")
    ] = False,
    machine: Annotated[
        str | None,
        typer.Option(
            metavar="8xH100",
            help="With --dry-run: plan for these GPUs instead of this machine. Two computers: 2x8xH100.",
            show_default=False,
        ),
    ] = None,
    add_seeds: Annotated[str | None, typer.Option(help="Add seeds to those of the file, e.g. 5-9 or 5,7.")] = None,
    confirm: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Train the added seeds as a separate sweep that tests only these claims, e.g. 3,6. "
            "FILE may then be an archive.",
        ),
    ] = None,
    until_decided: Annotated[
        str | None,
        typer.Option(
            metavar="CLAIMS",
            help="Add two seeds at a time until these claims are decided, e.g. 4 or 2,4. Needs --max-seeds.",
        ),
    ] = None,
    max_seeds: Annotated[int | None, typer.Option(min=2, help="Most seeds for --until-decided.")] = None,
    claims: Annotated[
        str | None,
        typer.Option(help="Claims file for --confirm and --until-decided, as in `minrl claims`.", show_default=False),
    ] = None,
    concurrency: Annotated[
        int | None, typer.Option(min=1, help="Most trials at a time; default: as many as fit.")
    ] = None,
    address: Annotated[
        str | None,
        typer.Option(
            help="Address of a Ray cluster that includes this machine. From other machines, use `minrl submit`."
        ),
    ] = None,
    storage: options.Storage = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    offline: Offline = False,
    reuse_stale: Annotated[
        bool, typer.Option("--reuse-stale", hidden=True, help="No effect: finished trials are always kept.")
    ] = False,
    rerun_changed: Annotated[
        bool,
        typer.Option(
            "--rerun-changed",
            help="Train trials again if an earlier version of minrl computed other results; keeps their records.",
        ),
    ] = False,
    notify: Notify = None,
    allow_code: AllowCode = None,
    allow_command: AllowCommand = False,
    reuse: options.Reuse = None,
) -> None:
    """Train every variant of a sweep file with every seed.

    [bold]minrl sweep quickstart[/]                               run a built-in sweep
    [bold]minrl sweep my_ablation.yaml --dry-run[/]               list the trials and what they need
    [bold]minrl sweep my_ablation.yaml --dry-run --machine 8xH100[/]
    [bold]minrl sweep paper_ablation --add-seeds 10-14[/]         train five more seeds
    [bold]minrl sweep clipping --add-seeds 10-19 --confirm 4[/]   test claim 4 on new seeds
    [bold]minrl sweep clipping --until-decided 4 --max-seeds 15[/]

    Run the same command again to resume after Ctrl-C, a crash or a used-up
    budget. Finished trials are skipped. A failed trial does not stop the others.

    Exit codes: 0 success, 1 a trial failed, 2 invalid input, 130 after Ctrl-C,
    143 after SIGTERM.
    """
    from rich.text import Text

    from minrl.core.addresses import default_uri
    from minrl.core.errors import ConfigError
    from minrl.core.seeds import parse_seeds
    from minrl.core.terminal import open_console
    from minrl.sweeps.external.consent import check_consent
    from minrl.sweeps.preparation import Submission
    from minrl.sweeps.spec import find_spec, shipped_specs, what_for
    from minrl.sweeps.storage.objects import Storage
    from minrl.sweeps.submission import submit

    console = open_console()
    if file is None:
        for name in shipped_specs():
            line = Text.assemble((f"{name:18}", "bold"), " ", what_for(find_spec(name)))
            console.print(line, highlight=False, soft_wrap=True)
        return
    runs_dir = runs_dir.resolve()
    spec = read_spec(file, runs_dir, allow_code, archives=confirm is not None)
    submission = Submission(
        spec=spec,
        runs_dir=runs_dir,
        uri=None if offline else tracking_uri or default_uri(runs_dir),
        added_seeds=parse_seeds(add_seeds) if add_seeds else (),
        address=address,
        concurrency=concurrency,
        rerun_changed=rerun_changed,
        notify=notify or spec.notify,
        storage=Storage(storage) if storage else None,
        reuse=tuple(reuse or ()),
    )
    if confirm is not None:
        from minrl.sweeps.claims.confirming import confirmation  # only here, because it needs pandas

        if until_decided is not None:
            raise ConfigError("--confirm tests new seeds once: leave out --until-decided")
        submission, claims = confirmation(submission, confirm, claims), None
    if dry_run:
        from minrl.cli.dry_run import print_plan

        print_plan(submission, console, machine)
        return
    if machine is not None:
        raise ConfigError("--machine needs --dry-run: it plans a sweep for another machine")
    if spec.program is not None:
        check_consent(spec, runs_dir, allow_command)
    if until_decided is None:
        refuse_alone({"--max-seeds": max_seeds, "--claims": claims})
        code = submit(submission, console)
    else:
        from minrl.sweeps.claims.deciding import submit_until_decided  # only here, because it needs pandas

        code = submit_until_decided(submission, parse_seeds(until_decided), max_seeds, claims, console)
    if code:
        raise typer.Exit(code)


def read_spec(file: str, runs_dir: Path, allow_code: list[str] | None, archives: bool = False) -> SweepSpec:
    """The sweep that `file` names, if the user allows its Python code. archives: whether it may be an archive."""
    from minrl.cli.consent import with_consent
    from minrl.sweeps.spec import find_spec, load_spec

    if archives and (file.endswith(".zip") or ".zip:" in file):
        from minrl.sweeps.claims.confirming import spec_in_archive  # only here, because it needs pandas

        spec = spec_in_archive(file, runs_dir)
    else:
        spec = load_spec(find_spec(file))
    allowed = with_consent(allow_code or [], spec.code_names, runs_dir, spec.folder)
    return replace(spec, allowed_code=tuple(allowed))


def status_command(
    sweep: Annotated[str | None, typer.Argument(help="Name of a sweep, or an archive; default: all.")] = None,
    trials: Annotated[bool, typer.Option("--trials", help="Show each trial, with entropy, KL and time left.")] = False,
    watch: Annotated[
        bool, typer.Option("--watch", help="Update until the sweep ends. Ctrl-C does not stop the sweep.")
    ] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print trials as JSON.")] = False,
    runs_dir: RunsDir = Path("runs"),
    address: Annotated[
        str | None, typer.Option(help="Ray cluster of a submitted sweep, e.g. http://HEAD:8265.")
    ] = None,
    storage: StoredSweep = None,
) -> None:
    """Show which trials are planned, running, done or failed.

    [bold]minrl status[/]                       all sweeps with their notes, newest first
    [bold]minrl status quickstart[/]            variants x seeds
    [bold]minrl status quickstart --trials[/]   one line for each trial
    [bold]minrl status quickstart --watch[/]    updates while the sweep runs

    With --storage, the records of the trials are first copied to the runs folder.
    """
    import json

    from minrl.analysis.runs import IMPORTED
    from minrl.analysis.runs.source import split_archive
    from minrl.cli.status import print_archive, print_sweep, print_sweeps, watch_sweep
    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console
    from minrl.sweeps.ledger import no_sweep, read_ledger, sweep_names
    from minrl.sweeps.storage.shared_folder import find_shared

    console = open_console()
    if address is not None:
        require_full("minrl status --address")
        from minrl.sweeps.clusters.jobs import connect, status_there

        if sweep is None or watch:
            raise ConfigError("--address needs a sweep's name" if sweep is None else "--watch: `minrl logs` follows it")
        flags = [name for name, given in {"--trials": trials, "--json": as_json}.items() if given]
        raise typer.Exit(status_there(connect(address), sweep, flags, console))
    if sweep is not None and split_archive(sweep, runs_dir)[0] is not None:
        print_archive(sweep, runs_dir, trials, as_json, console)
        return
    if sweep is None and storage is not None:
        raise ConfigError("--storage needs a sweep's name")
    shared = None if sweep is None else find_shared(sweep, runs_dir, storage)
    names = sweep_names(runs_dir) if shared is None else [shared.path.name]
    imported = sorted(file.stem for file in (runs_dir / IMPORTED).glob("*.zip")) if sweep is None else []
    if imported and not as_json:
        console.print(f"imported: {', '.join(imported)}", highlight=False, markup=False)
    if not names and not imported:
        raise no_sweep(runs_dir)
    if sweep is None and (trials or watch):
        raise ConfigError(f"{'--watch' if watch else '--trials'} needs a sweep's name: {', '.join(names)}")
    if as_json:
        found = [{"sweep": name, **row.plain()} for name in names for row in read_ledger(runs_dir / name)]
        print(json.dumps(found, indent=1))
    elif shared is None and names:
        print_sweeps(runs_dir, console)
    elif shared is not None and (not watch or watch_sweep(shared, console)):
        print_sweep(shared.path, trials, console)


def note_command(
    sweep: Annotated[str, typer.Argument(help="Name of a sweep.")],
    text: Annotated[str | None, typer.Argument(help="Text of the note; without it, shows the notes.")] = None,
    runs_dir: RunsDir = Path("runs"),
) -> None:
    """Add a note to a sweep, or show its notes.

    [bold]minrl note quickstart "GRPO's lead is gone without its KL term"[/]
    [bold]minrl note quickstart[/]

    `minrl status` and the dashboard show notes. They are in notes.md in the
    sweep's folder, which you can edit.
    """
    from minrl.sweeps.ledger import named_sweep
    from minrl.sweeps.progress.history import add_note, read_notes

    folder = runs_dir / named_sweep(sweep, runs_dir)
    if text is not None:
        add_note(folder, text)
    for note in read_notes(folder):
        print(note)


def doctor_command(
    runs: Annotated[
        Path | None,
        typer.Argument(parser=runs_directory, metavar="[RUNS]", help="Runs folder."),
    ] = None,
    fix: Annotated[bool, typer.Option("--fix", help="Apply the suggested repairs.")] = False,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
) -> None:
    """Find corrupted, missing and unfinished files in a runs folder.

    [bold]minrl doctor[/]         list problems and suggested repairs
    [bold]minrl doctor --fix[/]   apply the repairs

    Reads every file, and compares MLflow's store with the trial folders.
    Corrupted files are moved aside. If something must be computed again, run
    the sweep or trial again: the results are the same.

    Exit codes: 0 no problems left, 1 problems found.
    """
    from itertools import chain

    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console
    from minrl.sweeps.repair.doctor import examine, repair
    from minrl.sweeps.repair.store_faults import examine_store

    folder = runs or runs_dir
    if not folder.is_dir():
        raise ConfigError(f"there is no folder {folder}: name the runs folder, as in `minrl doctor runs`")
    console = open_console()
    left = found = 0
    for fault in chain(examine(folder), examine_store(folder, tracking_uri)):
        found += 1
        failure = repair(fault) if fix else None
        left += failure is not None or not fix
        console.print(f"{fault.path} {fault.what}: {failure or fault.remedy}", soft_wrap=True, highlight=False)
    if left:
        console.print(f"{left} problems: `minrl doctor --fix` repairs them" if not fix else f"{left} problems are left")
        raise typer.Exit(1)
    console.print(f"{found} problems repaired: run their sweeps again" if found else "nothing is wrong")


def sync_command(
    sweeps: Annotated[
        list[str] | None, typer.Argument(metavar="[SWEEP]...", help="Names of sweeps; default: all.")
    ] = None,
    policy: Annotated[
        list[str] | None,
        typer.Option(metavar="VARIANT", help="Also store the trained models of this variant in MLflow; repeatable."),
    ] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
) -> None:
    """Send missing metrics and files of finished trials to MLflow.

    [bold]minrl sync[/]                              all sweeps and trials of `minrl train`
    [bold]minrl sync quickstart[/]                   one sweep
    [bold]minrl sync quickstart --policy raftpp[/]   also store trained models

    Use it after MLflow's store was unreachable, lost or restored from a backup.
    Nothing is stored twice.

    Exit codes: 0 complete, 1 something is still missing, 2 invalid input.
    """
    from minrl.core.addresses import default_uri
    from minrl.core.terminal import open_console
    from minrl.sweeps.repair.syncing import sync

    code = sync(sweeps or (), runs_dir, tracking_uri or default_uri(runs_dir), open_console(), policy or ())
    if code:
        raise typer.Exit(code)


def refuse_alone(given: Mapping[str, object]) -> None:
    """Raises `ConfigError` for options that only work with --until-decided."""
    from minrl.core.errors import ConfigError

    for name, value in given.items():
        if value is not None:
            raise ConfigError(f"{name} needs --until-decided: name the claims that are to be decided")
