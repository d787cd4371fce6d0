"""Prints the result of `minrl compare`. The details and the figure are imported only if they are asked for."""

from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

import typer

from minrl.analysis.compare.brief import Brief
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.scored_models import describe_best_model
from minrl.api.commands import CompareRequest, TableResult, run_compare
from minrl.api.json_files import format_result_json
from minrl.api.notes import NoteLogger
from minrl.core.terminal import escape_unprintable, open_console
from minrl.extras.gate.result import Gate


def print_comparison(request: CompareRequest, notes: NoteLogger) -> int:
    """Compares, and prints the result and the paths of the files. Returns the exit code, which only a gate sets."""
    result = run_compare(request, notes)
    if isinstance(result, Gate):
        _print_gate(result, request)
        return result.exit_code
    if isinstance(result, TableResult):
        _print_table(result, request, notes)
    else:
        typer.echo(result)
    return 0


def _print_gate(gate: Gate, request: CompareRequest) -> None:
    if request.as_json:
        typer.echo(format_result_json(gate), nl=False)
    else:
        typer.echo(gate.text(request.details or request.markdown))
    for path in request.files.values():
        typer.echo(path, err=request.as_json)


def _print_table(result: TableResult, request: CompareRequest, notes: NoteLogger) -> None:
    table = result.table
    if request.as_json:
        typer.echo(format_result_json(table), nl=False)
    elif request.is_brief:
        _print_brief(table.brief, describe_best_model(table.comparisons, table.columns[0].endpoint), notes.flush)
    else:
        from minrl.analysis.publication.details import print_all_differences, print_pair_details

        if result.figure_folder is None:
            print_all_differences(table.comparisons, table.columns, request.markdown, bool(request.metric))
        else:
            print_pair_details(table.comparisons, table.columns, request.markdown)
    if result.figure_folder is not None and not request.as_json:
        write_difference_figure(table.comparisons, str(table.against), result.figure_folder, request.png)
    if request.csv is not None:
        typer.echo(request.csv)
    for path in request.files.values():
        typer.echo(path, err=request.markdown or request.as_json)


def _print_brief(brief: Brief, best_model: str | None, print_notes: Callable[[], None]) -> None:
    """Prints the answer and its table, the notes on how the runs were read, and the next step."""

    console = open_console()
    print_text = partial(console.print, soft_wrap=not console.is_terminal)
    print_text(brief.answer, style="bold")
    print_text("\n".join(["", *brief.body]))
    if best_model:
        console.print(escape_unprintable(best_model), soft_wrap=True, markup=False)
    print_notes()
    next_step = f"Next: {brief.next_step} " if brief.next_step else ""
    print_text(f"{next_step}More: --details")


def write_difference_figure(comparisons: Comparisons, against: str, folder: Path, png: bool) -> None:
    """Writes the figure of two variants, if they have curves to subtract, and prints the path of each file."""
    from minrl.analysis.figures.differences import difference_skip_reason, draw_difference_curves
    from minrl.analysis.figures.files import NO_BROWSER_MESSAGE, find_browser, write_drawings

    all_variants = comparisons.with_all_variants().at_all_values().runs
    runs = replace(comparisons.runs, all_variants=all_variants)
    if comparisons.best is not None:  # the figure's heading needs the luck in the choice
        runs = replace(runs, at_all_values=replace(comparisons.at_all_values().runs, all_variants=all_variants))
    if difference_skip_reason(runs, against) is not None:
        return
    drawing = draw_difference_curves(runs, comparisons.budget, against, comparisons.unpaired)
    with_png = png and find_browser() is not None
    for path in write_drawings([drawing], folder, "", ["png"] if with_png else []):
        typer.echo(path)
    if png and not with_png:
        typer.echo(NO_BROWSER_MESSAGE)
