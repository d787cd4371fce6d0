"""The command `minrl evaluate`."""

from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.interrupts import exit_on_interrupt
from minrl.cli.options import AllowCode, Overrides, RunsDir
from minrl.core.errors import ConfigError
from minrl.core.files import parse_output_path
from minrl.trainer.evaluation.request import EvaluationRequest, check_output_folder, choose_default_k


def evaluate_command(
    model: Annotated[str, typer.Argument(help="Folder of a trial or a model, or a name on the Hugging Face Hub.")],
    overrides: Overrides = None,
    data: Annotated[
        list[str] | None,
        typer.Option(help="A data file, or a set from `minrl data prepare`; repeatable."),
    ] = None,
    k: Annotated[
        int | None,
        typer.Option(help="Responses for each problem; default: 4, or 1 at temperature 0."),
    ] = None,
    temperature: Annotated[
        float | None,
        typer.Option(help="Sampling temperature; 0 takes the most likely token. Default: as in the trial, or 1."),
    ] = None,
    top_p: Annotated[
        float | None,
        typer.Option(help="Sample from the most likely tokens with this probability; default: as in the trial, or 1."),
    ] = None,
    problems: Annotated[
        int | None,
        typer.Option(help="Size of a fixed random sample of the problems; default: all."),
    ] = None,
    seed: Annotated[int, typer.Option(help="Random seed.")] = 0,
    max_response_length: Annotated[
        int | None,
        typer.Option(help="Most tokens of a response; default: as in the trial, or up to 4,096."),
    ] = None,
    against: Annotated[str | None, typer.Option(help="Second model, compared on the same problems.")] = None,
    single_turn: Annotated[
        bool, typer.Option("--single-turn", help="Evaluate without the trial's tools, replies and stop strings.")
    ] = False,
    show: Annotated[int, typer.Option(help="Number of responses to show.")] = 0,
    out: Annotated[
        Path | None,
        typer.Option(
            parser=parse_output_path, metavar="PATH", help="New folder for responses.parquet and summary.json."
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
    request = EvaluationRequest(
        model=model,
        overrides=overrides or (),
        data=data or (),
        against=against,
        k=choose_default_k(temperature) if k is None else k,
        problems=problems,
        seed=seed,
        max_response_length=max_response_length,
        runs_dir=runs_dir,
        allowed_code=allow_code or (),
        temperature=temperature,
        top_p=top_p,
        single_turn=single_turn,
    )
    with exit_on_interrupt():
        from minrl.api.evaluating import evaluate_and_report

        evaluate_and_report(request, out, show, as_json)
    if out is not None:
        typer.echo(out, err=as_json)


def _check_output_options(show: int, out: Path | None, as_json: bool) -> None:
    """Raises `ConfigError` for mistakes that can be found without PyTorch, which takes seconds to load."""
    if show < 0:
        raise ConfigError(f"--show {show} cannot be shown: give 0 or more")
    if show and as_json:
        raise ConfigError("--json has no responses: leave out --show, and take --out DIR, which writes all of them")
    if out is not None:
        check_output_folder(out)
