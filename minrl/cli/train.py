"""The command `minrl train`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.options import Offline, Overrides, RunsDir, TrackingUri


def train_command(
    overrides: Overrides = None,
    name: Annotated[str | None, typer.Option(help="Name of the trial; default: the algorithm.")] = None,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
    offline: Offline = False,
) -> None:
    """Train one model in this process, without Ray.

    [bold]minrl train algorithm=grpo seed=1[/]
    [bold]minrl train algorithm=raftpp algorithm.clip_ratio_high=0.28[/]
    [bold]minrl train algorithm=released/raft --name raft_as_released[/]

    Settings are presets (algorithm, task, model, rollout, engine, scale) and
    single values such as trainer.steps=20, as in a sweep file.

    Ctrl-C stops after the current step with a checkpoint. Run the same command
    again to resume. The trained model is in <runs>/single/<trial>/policy, in
    Hugging Face format.
    """
    from minrl.api.single_trial import train_single_trial

    _, exit_code = train_single_trial(overrides or [], name, runs_dir, tracking_uri, offline)
    if exit_code:
        raise typer.Exit(exit_code)
