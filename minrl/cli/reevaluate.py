"""The command `minrl reevaluate`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.api.mlflow_pages import write_mlflow_pages
from minrl.cli.options import AllowCode, Offline, Overrides, RunsDir, TrackingUri

DEFAULT_K = 64


def reevaluate_command(
    sweep: Annotated[str, typer.Argument(help="Name of a sweep.")],
    overrides: Overrides = None,
    k: Annotated[int | None, typer.Option(min=2, help=f"Responses for each problem; default: {DEFAULT_K}.")] = None,
    problems: Annotated[
        int | None,
        typer.Option(min=1, help="Size of a fixed random sample of the held-out problems; default: all."),
    ] = None,
    greedy: Annotated[
        bool, typer.Option("--greedy", help="Only add the greedy result to trials that lack it. Other results stay.")
    ] = False,
    concurrency: Annotated[
        int | None, typer.Option(min=1, help="Most trials at a time; default: as many as fit.")
    ] = None,
    address: Annotated[str | None, typer.Option(help="Address of a Ray cluster that includes this machine.")] = None,
    storage: Annotated[
        str | None, typer.Option(help="Where the policies are, for a sweep that ran with --storage.")
    ] = None,
    allow_code: AllowCode = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    offline: Offline = False,
) -> None:
    """Evaluate all finished trials of a sweep with more responses.

    [bold]minrl reevaluate demo[/]                               64 responses to every held-out problem
    [bold]minrl reevaluate my_ablation --k 16 --problems 500[/]
    [bold]minrl reevaluate demo --greedy[/]                      only add the greedy result

    Uses the saved policies: nothing is trained again. Differences between
    variants become clearer, so fewer seeds decide a claim. Results are in the
    metrics `final/...`, and in `averaged/...` for trials with averaged weights.

    Each trial is evaluated with the code that it was submitted with. Settings
    (key=value) change those of the trials. Run the same command again to resume.

    Exit codes: 0 success, 1 a trial could not be evaluated, 2 invalid input,
    130 after Ctrl-C, 143 after SIGTERM.
    """
    from minrl.api.consent import collect_allowed_trial_modules
    from minrl.core.addresses import default_tracking_uri
    from minrl.core.errors import ConfigError
    from minrl.core.terminal import open_console
    from minrl.sweeps.planning.ledger import read_ledger, require_sweep
    from minrl.sweeps.planning.trial_code import TrialCodeFinder
    from minrl.sweeps.reevaluation import reevaluate_sweep
    from minrl.sweeps.running.repair.syncing import sync_to_mlflow
    from minrl.sweeps.storage.objects import ObjectStorage
    from minrl.trainer.evaluation.settings import list_modules_in_overrides
    from minrl.trainer.evaluation.size import EvaluationSize
    from minrl.trainer.records.directory import TrialRecord

    if greedy and (k is not None or problems is not None or overrides):
        given = overrides[0] if overrides else "--k and --problems"
        raise ConfigError(
            f"--greedy uses the problems and settings of each trial's final evaluation: leave out {given}, or --greedy"
        )
    console = open_console()
    records = [TrialRecord(row.path) for row in read_ledger(runs_dir / require_sweep(sweep, runs_dir))]
    named_code = allow_code or []
    if not list_modules_in_overrides(overrides or ()):  # a submitted copy needs no further consent
        finder = TrialCodeFinder(runs_dir / sweep, named_code)
        records = [record for record in records if not finder.find_code(record).modules]
    allowed_code = collect_allowed_trial_modules(named_code, records, runs_dir)
    size = None if greedy else EvaluationSize(k or DEFAULT_K, problems, tuple(overrides or ()))
    if storage and address:
        raise ConfigError("--storage evaluates on this machine: leave out --address")
    object_storage = ObjectStorage(storage) if storage else None
    exit_code = reevaluate_sweep(
        sweep, size, runs_dir, console, concurrency, address, allowed_code, object_storage, named_code
    )
    if exit_code < 2 and not offline:
        exit_code = max(
            exit_code,
            sync_to_mlflow(
                [sweep],
                runs_dir,
                tracking_uri or default_tracking_uri(runs_dir),
                console,
                write_pages=write_mlflow_pages,
            ),
        )
    if exit_code:
        raise typer.Exit(exit_code)
