"""The command `minrl evaluate`."""

from __future__ import annotations

import json
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from minrl.cli.options import AllowCode, Overrides, RunsDir
from minrl.core.errors import ConfigError
from minrl.core.files import parse_output_path
from minrl.trainer.evaluation.output_folder import check_output_folder

if TYPE_CHECKING:
    from minrl.trainer.evaluation.run import EvaluationRequest


def evaluate_command(
    model: Annotated[str, typer.Argument(help="Folder of a trial or a model, or a name on the Hugging Face Hub.")],
    overrides: Overrides = None,
    data: Annotated[
        list[str] | None,
        typer.Option(help="A data file, or a set from `minrl data prepare`; repeatable.", show_default=False),
    ] = None,
    k: Annotated[
        int | None,
        typer.Option(help="Responses for each problem; default: 4, or 1 at temperature 0.", show_default=False),
    ] = None,
    temperature: Annotated[
        float | None,
        typer.Option(
            help="Sampling temperature; 0 takes the most likely token. Default: as in the trial, or 1.",
            show_default=False,
        ),
    ] = None,
    top_p: Annotated[
        float | None,
        typer.Option(
            help="Sample from the most likely tokens with this probability; default: as in the trial, or 1.",
            show_default=False,
        ),
    ] = None,
    problems: Annotated[
        int | None,
        typer.Option(help="Size of a fixed random sample of the problems; default: all.", show_default=False),
    ] = None,
    seed: Annotated[int, typer.Option(help="Random seed.")] = 0,
    max_response_length: Annotated[
        int | None,
        typer.Option(
            help="Most tokens of a response; default: as in the trial, or up to 4,096.",
            show_default=False,
        ),
    ] = None,
    against: Annotated[
        str | None, typer.Option(help="Second model, compared on the same problems.", show_default=False)
    ] = None,
    single_turn: Annotated[
        bool, typer.Option("--single-turn", help="Evaluate without the trial's tools, replies and stop strings.")
    ] = False,
    show: Annotated[int, typer.Option(help="Number of responses to show.")] = 0,
    out: Annotated[
        Path | None,
        typer.Option(
            parser=parse_output_path,
            metavar="PATH",
            help="New folder for responses.parquet and summary.json.",
            show_default=False,
        ),
    ] = None,
    as_json: Annotated[
        bool, typer.Option("--json", help="Print the results as JSON; other output goes to stderr.")
    ] = False,
    allow_code: AllowCode = None,
    runs_dir: RunsDir = Path("runs"),
) -> None:
    """Measure the accuracy of a trial or any other model.

    [bold]minrl evaluate runs/single/grpo-seed0-1a2b3c4d[/]      a trial, on its own task
    [bold]minrl evaluate MODEL --data data/math500 --data data/gsm8k_test[/]
    [bold]minrl evaluate TRIAL --against MODEL --out results/new[/]

    average@k is the share of correct responses among k, with a 95% interval over
    problems. pass@j is the chance that one of j responses is correct. majority@k
    is the share of problems whose most frequent answer is correct.

    Settings (key=value) change those of the trial. Ctrl-C stops without writing.
    """
    _check_output_options(show, out, as_json)
    try:
        from minrl.api.evaluating import build_evaluation_request

        request = build_evaluation_request(
            model,
            overrides or [],
            data or [],
            against,
            k,
            problems,
            seed,
            max_response_length,
            runs_dir,
            allow_code or [],
            temperature,
            top_p,
            single_turn,
        )
        _evaluate_and_report(request, show, out, as_json)
    except KeyboardInterrupt:
        print("stopped: nothing was written", file=sys.stderr)
        raise typer.Exit(130) from None


def _check_output_options(show: int, out: Path | None, as_json: bool) -> None:
    """Raises `ConfigError` for mistakes that can be found without PyTorch, which takes seconds to load."""
    if show < 0:
        raise ConfigError(f"--show {show} cannot be shown: give 0 or more")
    if show and as_json:
        raise ConfigError("--json has no responses: leave out --show, and take --out DIR, which writes all of them")
    if out is not None:
        check_output_folder(out)


def _evaluate_and_report(request: EvaluationRequest, show: int, out: Path | None, as_json: bool) -> None:
    from minrl.api.evaluating import evaluate_with_progress
    from minrl.core.terminal import open_console
    from minrl.trainer.evaluation.display import list_evaluation_warnings, print_evaluation_tables
    from minrl.trainer.evaluation.examples import print_example_responses
    from minrl.trainer.evaluation.results import build_evaluation_summary, write_results

    console = open_console(stderr=as_json)
    plan, result = evaluate_with_progress(request, console)
    if as_json:
        print(json.dumps(build_evaluation_summary(plan, result), indent=1))
    else:
        print_evaluation_tables(console, plan, result)
    if show:
        print_example_responses(console, plan, result, show)
    for line in list_evaluation_warnings(plan, result):
        print(f"warning: {line}", file=sys.stderr)
    if out is not None:
        try:
            write_results(out, plan, result)
        except OSError as error:  # the disk may be full by now, or gone
            print(f"error: --out {out} could not be written: {error.strerror or error}", file=sys.stderr)
            raise typer.Exit(1) from error
        console.out(out)
