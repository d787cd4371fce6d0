"""The command `minrl init`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.api.starter_folders import is_archive_name, write_project_folder, write_starter_folder
from minrl.cli.option_groups import with_option_groups
from minrl.cli.options import AllowCode, SweepOverrideOptions, SweepSettings, make_out_option
from minrl.cli.sweep import print_built_in_sweeps
from minrl.core.errors import ConfigError
from minrl.core.installation import require_full_install
from minrl.core.starter_files import FOLDERS
from minrl.core.terminal import open_console

TemplateName = Annotated[
    str | None,
    typer.Argument(help="A built-in sweep, an archive, `notebooks`, `examples` or `docs`; without it, lists them."),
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
    allow_code: AllowCode = None,
) -> None:
    """Write a sweep file from a built-in sweep, and estimate its cost.

    [bold]minrl init my_method[/]      a template to test your own method
    [bold]minrl init paper_small[/]    the paper's four statements on one GPU of 24 GB
    [bold]minrl init paper[/]          all of the paper's variants, on toy models
    [bold]minrl init notebooks[/]      a folder with the notebooks
    [bold]minrl init examples[/]       a folder with the files of the guides
    [bold]minrl init docs[/]           a folder with the manual
    [bold]minrl init paper --scale paper_qwen_1_5b[/]    or paper_qwen_7b, paper_llama_3b
    [bold]minrl init clipping --scale one_gpu --seeds 0-4 task.params.train=mine.json[/]

    An archive of `minrl export --code` becomes a folder that continues its study.
    With --scale, a sweep on GPUs gets three seeds by default. No file is overwritten.
    """
    sweep_options = [*(settings or ()), changing.scale, changing.seeds, changing.variants, gpu_hours]
    if sweep is not None and is_archive_name(sweep):
        write_project_folder(sweep, out, allow_code or (), sweep_options)
        return
    if allow_code:
        raise ConfigError("--allow-code applies only to an archive: leave it out")
    if sweep is not None and sweep in FOLDERS:
        write_starter_folder(sweep, out, sweep_options)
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
