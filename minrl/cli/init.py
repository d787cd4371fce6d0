"""The command `minrl init`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import Changing, SweepSettings, out_option
from minrl.cli.sweep import print_built_in_sweeps
from minrl.core.terminal import open_console

Sweep = Annotated[str | None, typer.Argument(help="A built-in sweep; without it, lists the sweeps and the scales.")]
Out = Annotated[Path | None, out_option("The file to write, whose name becomes the sweep's; default: SWEEP.yaml.")]


@with_option_groups
def init_command(sweep: Sweep = None, settings: SweepSettings = None, *, changing: Changing, out: Out = None) -> None:
    """Write a sweep file from a built-in sweep, and estimate its cost.

    [bold]minrl init paper[/]                            the paper's study on toy models
    [bold]minrl init paper --scale paper_24gb[/]         one GPU of 24 GB, about three days
    [bold]minrl init paper --scale paper_qwen_1_5b[/]    or paper_qwen_7b, paper_llama_3b
    [bold]minrl init clipping --scale one_gpu --seeds 0-4 task.params.train=mine.json[/]

    Scales with GPUs get three seeds by default. No file is overwritten.
    """
    from minrl.sweeps.file.changes import Changes
    from minrl.sweeps.planning.starting import start_sweep

    if sweep is None:
        _print_choices()
        return
    start_sweep(sweep, Changes.of(settings, changing.scale, changing.seeds, changing.variants), out, open_console())


def _print_choices() -> None:
    from rich.text import Text

    from minrl.sweeps.planning.starting import scales

    console = open_console()
    console.print("Sweeps:")
    print_built_in_sweeps()
    console.print("\nScales:")
    for name, description in scales().items():
        console.print(Text.assemble((f"{name:18}", "bold"), " ", description), soft_wrap=True)
    console.print("\nFor example: minrl init paper --scale paper_24gb")
