"""The command `minrl compare`."""

from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Annotated, Any, ClassVar

import typer

from minrl.cli.notes import PrintedNotes
from minrl.cli.option_groups import options_to_kwargs, with_option_groups
from minrl.cli.options import LocationOptions, make_out_option
from minrl.cli.result_options import AsJson, AtOption, Metric, Png, RunSelectionFlags
from minrl.cli.sources import FoldedImportOptions, SourcesArgument, build_runs_request
from minrl.core.files import parse_user_path


def _make_file_option(flag: str, help_text: str, metavar: str = "FILE", panel: str | None = None) -> Any:
    def parser(path: str) -> Path:
        return parse_user_path(path, name=flag)

    return typer.Option(flag, parser=parser, metavar=metavar, help=help_text, rich_help_panel=panel)


OfOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="VARIANT",
        help="Variant to compare with --against; default: all. [bold]a,b[/] is the mean of two (a contrast).",
    ),
]
AgainstOption = Annotated[
    list[str] | None,
    typer.Option(
        metavar="VARIANT",
        help="Baseline variant, several for their mean, a file from --save-baseline, or [bold]base[/] for the model "
        "before training.",
    ),
]
Details = Annotated[bool, typer.Option("--details", help="Print all metrics, the methods and the conditions.")]
ViewOption = Annotated[
    str | None,
    typer.Option(
        "--view",
        metavar="gain|conditions|best|weights",
        help="Print another table: the gain from step 0, variants by conditions, the best checkpoints, or "
        "the folder of the weights behind each score.",
    ),
]
Require = Annotated[
    list[str] | None,
    typer.Option(
        metavar="TEST",
        help="Test a requirement on --of minus --against, e.g. 'accuracy >= -0.02'. Exit code 0: shown; "
        "3: the opposite is shown, the runs are not comparable, or one of --of has failed, collapsed or is missing; "
        "4: undecided. One or two runs can give 3, but never 0.",
    ),
]
ExpectRuns = Annotated[
    int | None,
    typer.Option(
        metavar="N",
        min=1,
        help="How many runs --of must have for --require. A run that crashed without a log leaves no other trace.",
    ),
]
Out = Annotated[Path | None, make_out_option("Folder for the figure; default: in compare/ of the runs folder.")]
Markdown = Annotated[bool, typer.Option("--markdown", help="Print the details, with tables in Markdown.")]
Csv = Annotated[
    Path | None, _make_file_option("--csv", "Also write the table of all variants as CSV; needs --against.")
]
_SAVE_BASELINE_HELP = (
    "Store the runs of --of in a small file, for a later --against. It has the main result and --metric."
)
SaveBaseline = Annotated[Path | None, _make_file_option("--save-baseline", _SAVE_BASELINE_HELP, "FILE.json")]

_make_publication_option = partial(_make_file_option, panel="For a paper or a pull request")
TableOption = Annotated[
    Path | None, _make_publication_option("--table", "Write the table with its caption: .tex (booktabs) or .md.")
]
MethodsOption = Annotated[
    Path | None, _make_publication_option("--methods", "Write a paragraph for the methods section: .tex, .md or .txt.")
]
_SUMMARY_HELP = "Write a short summary in Markdown, also of a gate. It is appended to $GITHUB_STEP_SUMMARY."
SummaryOption = Annotated[Path | None, _make_publication_option("--summary", _SUMMARY_HELP)]


@dataclass(frozen=True)
class CompareFlags:
    """What to compare."""

    of: OfOption = None
    against: AgainstOption = None
    metric: Metric = None
    require: Require = None
    expect_runs: ExpectRuns = None
    at: AtOption = None


@dataclass(frozen=True)
class OutputOptions:
    """What to print and write."""

    heading: ClassVar[str] = "Output"
    details: Details = False
    view: ViewOption = None
    markdown: Markdown = False
    as_json: AsJson = False
    csv: Csv = None
    out: Out = None
    png: Png = False  # off by default, because starting a browser takes longer than everything else
    save_baseline: SaveBaseline = None
    table: TableOption = None
    methods: MethodsOption = None
    summary: SummaryOption = None


@with_option_groups
def compare_command(
    sweeps: SourcesArgument,
    question: CompareFlags,
    selection: RunSelectionFlags,
    output: OutputOptions,
    location: LocationOptions,
    reading: FoldedImportOptions,
) -> None:
    """Compare variants, with the strongest statement that their runs allow.

    [bold]minrl compare my_ablation --against grpo[/]               every variant minus GRPO, and each part's effect
    [bold]minrl compare my_ablation --of no_std --against grpo[/]   two variants, with a figure
    [bold]minrl compare my_ablation --of a,b --against c,d[/]       a contrast: the mean of two minus that of two others
    [bold]minrl compare my_ablation --details[/]                    all metrics, with intervals and the method
    [bold]minrl compare papers.zip:learning_rate --at optim.lr_scale=3[/]
    [bold]minrl compare results/[/]                                 a folder with logs of another trainer
    [bold]minrl compare scores.csv --against grpo[/]                a table of scores: a row for each variant and seed
    [bold]minrl compare my_ablation --table table.tex --methods methods.tex[/]   for a paper
    [bold]minrl compare new/ --against main.json --require "accuracy >= -0.02"[/]   a gate for CI

    Runs are paired by seed and base model if possible. Several sources are pooled.
    """
    from minrl.api.commands import CompareRequest
    from minrl.api.compare_output import print_comparison

    runs = build_runs_request("compare", sweeps, location, reading.to_read_options(question.metric))
    request = CompareRequest(runs=runs, **options_to_kwargs(question, selection, output))
    with PrintedNotes(are_held=request.is_brief, to_stderr=request.markdown or request.as_json) as notes:
        exit_code = print_comparison(request, notes)
    if exit_code:
        raise typer.Exit(exit_code)
