"""The command `minrl compare`. Heavy packages are imported only when it runs."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from analysis.cli.options import (
    At,
    Budget,
    OnlySeeds,
    Png,
    Sweeps,
    warn_if_incomplete,
    warn_of_import,
    warn_of_system_texts,
    with_seeds,
    write_figures,
)
from analysis.cli.requirements import check, only_other
from analysis.cli.tables import SeedName, VariantName, open_with_tables
from analysis.measures.x_axis import XAxis
from trainer.cli.options import RunsDir, TrackingUri
from trainer.errors import ConfigError
from trainer.escapes import for_file_name
from trainer.files import local_path, output_path, write_atomically
from trainer.terminal import progress_bar

if TYPE_CHECKING:
    from rich.table import Table

    from analysis.compare.beside import Column
    from analysis.compare.comparisons import Comparisons

WIDEST = 250  # characters; in files and pipes, each row is one line


def compare_command(
    sweeps: Sweeps,
    of: Annotated[
        str | None,
        typer.Option(metavar="VARIANT", help="Variant to compare with --against; default: all.", show_default=False),
    ] = None,
    against: Annotated[
        str | None,
        typer.Option(
            metavar="VARIANT",
            help="Baseline variant, or [bold]base[/] for the model before training.",
            show_default=False,
        ),
    ] = None,
    metric: Annotated[
        list[str] | None,
        typer.Option(help="Compare this metric, by any name that it was logged under; repeatable.", show_default=False),
    ] = None,
    require: Annotated[
        list[str] | None,
        typer.Option(
            metavar="'METRIC >= NUMBER'",
            help="Test a requirement on --of minus --against. Exit code 0: shown; 3: the opposite is shown, or a "
            "run of --of has failed or is missing; 4: undecided.",
            show_default=False,
        ),
    ] = None,
    expect_runs: Annotated[
        int | None,
        typer.Option(
            metavar="N",
            min=1,
            help="How many runs --of must have for --require. A run that crashed without a log leaves no other trace.",
            show_default=False,
        ),
    ] = None,
    variant: VariantName = None,
    seed: SeedName = None,
    at: At = None,
    budget: Budget = XAxis.step,
    only_seeds: OnlySeeds = None,
    out: Annotated[
        Path | None,
        typer.Option(
            parser=output_path,
            metavar="PATH",
            help="Folder for the figure; default: in compare/ of the runs folder.",
            show_default=False,
        ),
    ] = None,
    png: Png = False,  # off by default, because starting a browser takes longer than everything else
    markdown: Annotated[bool, typer.Option("--markdown", help="Print tables in Markdown.")] = False,
    csv: Annotated[
        Path | None,
        typer.Option(
            "--csv",
            parser=partial(local_path, name="--csv"),
            metavar="FILE",
            help="Also write the table of all variants as CSV; needs --against.",
            show_default=False,
        ),
    ] = None,
    accept_differences: Annotated[
        bool,
        typer.Option("--accept-differences", help="Allow runs that differ in more than their variants."),
    ] = False,
    runs_dir: RunsDir = Path("runs"),
    tracking_uri: TrackingUri = None,
) -> None:
    """Compare variants, with confidence intervals over pairs of runs.

    [bold]minrl compare my_ablation --against grpo[/]               every variant minus GRPO
    [bold]minrl compare my_ablation --of no_std --against grpo[/]   two variants in detail, with a figure
    [bold]minrl compare my_ablation[/]                              pairs of variants that differ in one setting
    [bold]minrl compare toy.zip --at rollout.n=4[/]
    [bold]minrl compare scores.csv --against grpo[/]                a table of scores: a row for each variant and seed

    Runs are paired by seed and base model. Several sweeps are pooled.
    """
    from analysis.compare.beside import everyone
    from analysis.compare.comparisons import Comparisons
    from analysis.compare.contrast import is_described
    from analysis.compare.require import parse
    from analysis.figures import METRIC_KEYS
    from analysis.imports.cells import variant_named
    from analysis.runs import ALL_KEYS, is_imported
    from analysis.runs.slices import averaged, read_values
    from analysis.runs.source import label
    from analysis.runs.tuning import tuned
    from trainer.terminal import open_console

    if of is not None and against is None:
        raise ConfigError(f"{of} is compared with which variant? name it by --against")
    if of is None and (png or out is not None):
        raise ConfigError("--png and --out are for the figure of two variants: name them by --of and --against")
    if csv is not None and (against is None or of is not None or require):
        raise ConfigError(
            "--csv writes the table of all variants: add --against VARIANT, and leave out --of and --require"
        )
    if require and against is None:
        raise ConfigError("--require needs a baseline: name it with --against")
    if expect_runs is not None and not require:
        raise ConfigError("--expect-runs is for a requirement: add --require, or leave it out")
    required = [parse(each) for each in require or ()]
    values = read_values(at or [])
    with progress_bar("reading runs") as progress:
        keys = ALL_KEYS if metric or require else METRIC_KEYS
        found = open_with_tables(sweeps, runs_dir, tracking_uri, keys, progress, variant, seed, metric or ())
    found = with_seeds(found, only_seeds)
    if any(map(is_imported, found)):
        known = {str(name) for runs in found for name in runs.runs["variant"]}
        of, against = (name if name in (None, "base") else variant_named(str(name), known) for name in (of, against))
    for runs in found:
        warn_if_incomplete(runs)
        warn_of_import(runs)
        warn_of_system_texts(runs)

    def compared(variants: Sequence[str] | None) -> Comparisons:
        comparisons = Comparisons(found, variants, values, accept_differences, budget)
        for line in filter(None, (averaged(comparisons.runs), tuned(comparisons.runs))):
            open_console(highlight=False).print(line)
        return comparisons

    if required and against is not None:
        new = of or only_other(found, against)
        comparisons = compared([new, against])
        raise typer.Exit(check(comparisons, new, against, required, expect_runs))
    if against is None:
        _all(compared(None), markdown, metric)
        return
    variants = [of, against] if of else everyone(found, against)
    comparisons = compared(variants)
    if of is None or metric or not is_described(comparisons):
        _beside(comparisons, against, markdown, metric, csv)
        return
    folder = out or runs_dir / "compare" / label(sweeps) / for_file_name(f"{of}-{against}")
    _two(comparisons, of, against, folder, png, markdown)


def _all(comparisons: Comparisons, markdown: bool, metrics: Sequence[str] | None) -> None:
    from analysis.compare.contrast import narrow_switches_table, note, switched, switches_table
    from analysis.figures.differences import reference
    from analysis.measures.headlines import headlines
    from analysis.runs import is_imported
    from analysis.runs.settings import no_switch
    from trainer.terminal import open_console

    console = open_console()
    why = no_switch(comparisons.runs)
    if (why is not None or metrics or len(headlines(comparisons.runs)) != 1) and len(comparisons.variants) > 1:
        if why is not None and not is_imported(comparisons.runs):
            console.print(f"{why}; so here is every variant minus one:\n", highlight=False)
        _beside(comparisons, reference(comparisons.runs), markdown, metrics)
        return
    found, left_out = switched(comparisons)
    console.print(f"Variants that differ in one setting, by {found[0][1].endpoint}:")
    table = switches_table(found)
    if console.is_terminal and not markdown and open_console(width=WIDEST).measure(table).maximum > console.width:
        table = narrow_switches_table(found)
    _print(table, markdown)
    console.print(note(comparisons.budget), style="dim", highlight=False)
    for line in left_out:
        console.print(line, highlight=False)
    _print_not_shown(comparisons, headlines(comparisons.runs)[:1])


def _beside(
    comparisons: Comparisons, against: str, markdown: bool, metrics: Sequence[str] | None, csv: Path | None = None
) -> None:
    from analysis.compare.beside import beside, beside_frame, beside_tables, findings, note, run_notes
    from analysis.compare.dependence import changes
    from trainer.escapes import to_csv
    from trainer.terminal import open_console

    found = beside(comparisons, against, metrics)
    names = {variant: variant for variant in comparisons.variants}
    console = open_console(highlight=False)
    width = WIDEST if markdown or not console.is_terminal else console.width
    for table in beside_tables(found, names, len(found)) if markdown else _fitting(found, names, width):
        _print(table, markdown)
        console.print()
    console.print("\n".join(findings(found, names)), style="bold")
    if (changed := changes(comparisons, against)) is not None:
        console.print(changed)
    for line in run_notes(found):
        console.print(line)
    console.print(f"\n{note(comparisons.budget)}", style="dim")
    _print_not_shown(comparisons, [column.endpoint for column in found])
    console.print()
    _by_value(comparisons, against, found[0].endpoint)
    _print_noise(comparisons, [each.difference.of for each in found[0].ranked if each.difference.is_tested], against)
    if csv is not None:
        write_atomically(csv, to_csv(beside_frame(found)))
        console.print(str(csv), soft_wrap=True)


def _fitting(columns: Sequence[Column], names: Mapping[str, str], width: int) -> list[Table]:
    """As few tables as possible that fit `width`."""
    from analysis.compare.beside import beside_tables
    from trainer.terminal import open_console

    wide = open_console(width=100 * WIDEST)
    for most in range(len(columns), 1, -1):
        tables = beside_tables(columns, names, most)
        if all(wide.measure(table).maximum <= width for table in tables):
            return tables
    return beside_tables(columns, names, 1)


def _two(comparisons: Comparisons, of: str, against: str, folder: Path, png: bool, markdown: bool) -> None:
    from analysis.compare.contrast import contrast, endpoints_table, note, run_notes, sentence, settings_table
    from analysis.compare.dependence import changes
    from analysis.figures.differences import differences
    from analysis.runs.settings import differing, studied_settings
    from analysis.runs.untrained import has_untrained
    from trainer.terminal import open_console

    found = contrast(comparisons, of, against)
    drawing = differences(comparisons.runs, comparisons.budget, against)
    keys = differing(studied_settings(comparisons.runs), of, against)
    console = open_console()
    equal = (
        "base is what a run starts from"
        if has_untrained(comparisons.runs)
        else f"{of} and {against} have equal settings"
    )
    if keys:
        _print(settings_table(keys, of, against), markdown)
    else:
        console.print(f"{equal}.")
    console.print()
    _print(endpoints_table(found), markdown)
    console.print(f"\n{sentence(found)}", style="bold", highlight=False)
    if (changed := changes(comparisons, against)) is not None:
        console.print(changed, highlight=False)
    for line in run_notes(found):
        console.print(line, highlight=False)
    console.print(f"\n{note(comparisons.budget)}", style="dim", highlight=False)
    _print_not_shown(comparisons, [*found])
    console.print()
    _by_value(comparisons, against, next(iter(found)))
    _print_noise(comparisons, [of] if found[next(iter(found))].is_tested else [], against)
    write_figures([drawing], folder, png=png)


def _by_value(comparisons: Comparisons, against: str, endpoint: str) -> None:
    from analysis.compare.dependence import by_value
    from trainer.terminal import open_console

    for table in by_value(comparisons, against, endpoint):
        open_console(highlight=False).print(table, "", sep="\n")


def _print_not_shown(comparisons: Comparisons, endpoints: Sequence[str]) -> None:
    from analysis.compare.beside import not_shown
    from trainer.terminal import open_console

    if (line := not_shown(comparisons, [*map(comparisons.endpoint, endpoints)])) is not None:
        open_console(highlight=False).print(line, style="dim")


def _print_noise(comparisons: Comparisons, of: Sequence[str], against: str) -> None:
    from trainer.terminal import open_console

    if (line := comparisons.noise(of, against)) is not None:
        open_console(highlight=False).print(line)


def _print(table: Table, markdown: bool) -> None:
    from rich import box

    from trainer.terminal import open_console

    if markdown:
        table.box, table.pad_edge = box.MARKDOWN, True
    console = open_console()
    (console if console.is_terminal and not markdown else open_console(width=WIDEST)).print(table)
