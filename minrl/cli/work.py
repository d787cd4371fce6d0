"""The command `minrl work`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli import options
from minrl.cli.options import AllowCode, AllowCommand, Notify, Offline, RunsDir, TrackingUri


def work_command(
    file: Annotated[str, typer.Argument(help="Sweep file, or name of a built-in sweep.")],
    storage: options.Storage = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    offline: Offline = False,
    notify: Notify = None,
    allow_code: AllowCode = None,
    allow_command: AllowCommand = False,
) -> None:
    """Train free trials of a sweep, one at a time, next to other workers.

    [bold]minrl work my_ablation.yaml --runs-dir /shared/runs[/]   on each machine, or in each job
    [bold]minrl work my_ablation.yaml --storage s3://bucket/runs[/]

    Start as many workers as you like, at any time, with the same runs folder or storage.
    Each takes the next trial that no other has, and trains it on the CPUs and
    GPUs that it sees. It ends when others train all that is left.

    Ctrl-C or SIGTERM ends a worker after the current step, with a checkpoint.
    Another worker resumes the trial, also if the first one was killed: at once on
    the same machine, after three minutes on another. `minrl stop SWEEP` ends all
    workers.

    Workers that start after a trial has failed train it once more.

    Storage must support conditional writes, as S3 does. Workers copy only records
    to their runs folders: at the end, `minrl sweep` with the same --storage copies the
    models, too. Do not run it next to workers.

    Exit codes: 0 success, 1 a trial failed, 2 invalid input, 130 after Ctrl-C,
    143 after SIGTERM.
    """
    from minrl.api.sweeping import SweepRequest
    from minrl.core.terminal import open_console
    from minrl.sweeps.workers.worker import work

    request = SweepRequest(
        file=file,
        runs_dir=runs_dir,
        tracking_uri=tracking_uri,
        offline=offline,
        storage=storage,
        notify=notify,
        allow_code=allow_code or (),
        allow_command=allow_command,
    )
    submission = request.submission()
    request.check_consent(submission.spec)
    code = work(submission, open_console())
    if code:
        raise typer.Exit(code)
