"""The command `minrl explain`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.interrupts import exit_on_interrupt
from minrl.cli.options import AllowCode, RunsDir
from minrl.core.files import parse_output_path


def explain_command(
    sweep: Annotated[str, typer.Argument(help="Sweep file, or the name of a sweep.")],
    against: Annotated[str | None, typer.Option(help="The baseline; default: grpo, or the first variant.")] = None,
    model: Annotated[
        str | None,
        typer.Option(help="Folder of any trial or model, or a name on the Hugging Face Hub."),
    ] = None,
    seed: Annotated[int | None, typer.Option(help="Use the baseline's trial of this seed.")] = None,
    responses: Annotated[int | None, typer.Option(help="Responses to sample; default: those of 8 to 16 steps.")] = None,
    out: Annotated[
        Path | None,
        typer.Option(parser=parse_output_path, metavar="PATH", help="Folder for the files; default: in the sweep's."),
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print all results as JSON.")] = False,
    allow_code: AllowCode = None,
    runs_dir: RunsDir = Path("runs"),
) -> None:
    """Compare the updates that the variants would make on the same responses.

    [bold]minrl explain demo[/]                                 at the baseline's newest checkpoint
    [bold]minrl explain my.yaml --model out/checkpoint-200[/]   at a checkpoint of TRL or verl

    It needs one trial or model, and trains nothing. It shows how alike the updates
    are, and which responses push length and entropy up or down.
    """
    from minrl.api.explaining import explain_with_progress

    with exit_on_interrupt():
        explanation = explain_with_progress(sweep, runs_dir, against, model, seed, responses, out, allow_code or [])
    figure = max((file for file in explanation.files if file.suffix in (".html", ".png")), key=lambda file: file.suffix)
    print(explanation.to_json() if as_json else f"{explanation}\nFigure: {figure}")
