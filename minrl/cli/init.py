"""The command `minrl init`."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from minrl.api.starter_folders import write_starter_folder
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import SweepOverrideOptions, SweepSettings, make_out_option
from minrl.cli.sweep import print_built_in_sweeps
from minrl.core.installation import require_full_install
from minrl.core.starter_files import FOLDERS
from minrl.core.terminal import open_console

TemplateName = Annotated[
    str | None,
    typer.Argument(help="A built-in sweep, `notebooks`, `examples` or `docs`; without it, lists sweeps and scales."),
]
Out = Annotated[
    Path | None, make_out_option("The file or folder to write. A sweep gets the name of its file; default: SWEEP.yaml.")
]
GpuHours = Annotated[float | None, typer.Option(metavar="N", help="Choose the number of seeds for this budget.")]


@with_option_groups
def init_command(
    sweep: TemplateName = None,
    settings: SweepSettings = None,
    *,
    changing: SweepOverrideOptions,
    gpu_hours: GpuHours = None,
    out: Out = None,
) -> None:
    """Write a sweep file from a built-in sweep, and estimate its cost.

    [bold]minrl init paper_small[/]    the paper's four statements on one GPU of 24 GB
    [bold]minrl init paper[/]          all of the paper's variants, on toy models
    [bold]minrl init notebooks[/]      a folder with the notebooks
    [bold]minrl init examples[/]       a folder with the files of the guides
    [bold]minrl init docs[/]           a folder with the manual
    [bold]minrl init paper --scale paper_qwen_1_5b[/]    or paper_qwen_7b, paper_llama_3b
    [bold]minrl init clipping --scale one_gpu --seeds 0-4 task.params.train=mine.json[/]

    With --scale, a sweep on GPUs gets three seeds by default. No file is overwritten.
    """
    if sweep is not None and sweep in FOLDERS:
        write_starter_folder(
            sweep, out, [*(settings or ()), changing.scale, changing.seeds, changing.variants, gpu_hours]
        )
        return
    require_full_install("minrl init")
    from minrl.sweeps.file.changes import SweepChanges
    from minrl.sweeps.planning.init_sweep import init_sweep_file

    if sweep is None:
        _print_sweeps_and_scales()
        return
    changes = SweepChanges.from_options(settings, changing.scale, changing.seeds, changing.variants)
    init_sweep_file(sweep, changes, out, open_console(), gpu_hours=gpu_hours)


def _print_sweeps_and_scales() -> None:
    from rich.text import Text

    from minrl.sweeps.planning.init_sweep import read_scale_descriptions

    console = open_console()
    console.print("Sweeps:")
    print_built_in_sweeps()
    console.print("\nScales:")
    for name, description in read_scale_descriptions().items():
        console.print(Text.assemble((f"{name:18}", "bold"), " ", description), soft_wrap=True)
    console.print(f"\nFolders: {', '.join(FOLDERS)}")
    console.print("\nFor example: minrl init paper_small")
