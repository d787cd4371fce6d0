"""The command `minrl audit`."""

import shlex
from pathlib import Path
from typing import Annotated

import typer

from minrl.cli.interrupts import exit_on_interrupt


def audit_command(
    command: Annotated[list[str] | None, typer.Argument(help="Your training command, after --.")] = None,
    expect: Annotated[str | None, typer.Option(help="A preset such as grpo, or the JSON of an earlier audit.")] = None,
    sweep: Annotated[
        Path | None,
        typer.Option(metavar="FILE", help="Write a sweep file that tests the differences."),
    ] = None,
    timeout: Annotated[float, typer.Option(help="Seconds after which the command is stopped.")] = 300.0,
    as_json: Annotated[bool, typer.Option("--json", help="Print the result as JSON.")] = False,
) -> None:
    """Find out which algorithm your trainer computes.

    [bold]minrl audit -- python train.py[/]                 name each part of its formula
    [bold]minrl audit --expect grpo -- python train.py[/]   list how it differs from GRPO

    For a script in another environment, give the path of that environment's python.
    Your script trains a tiny model for a few updates, on a CPU.
    After `import minrl_probe as probe`, it takes:

      probe.MODEL                      the model's folder; also {model} in the command
      probe.rows()                     rows with a prompt and an answer
      probe.reward(prompt, response)   the reward; for TRL, reward_funcs=probe.rewards

    Exit codes: 0 it matches, 3 it differs, 4 it is not explained, 2 it did not run.
    """
    from minrl.api.auditing import audit
    from minrl.core.installation import minrl_executable

    with exit_on_interrupt():
        result = audit(command or [], expect, sweep=sweep, timeout=timeout)
    print(result.to_json() if as_json else result)
    if sweep is not None and sweep.is_file() and not as_json:
        print(f"\nTo test whether the differences matter: {minrl_executable()} sweep {shlex.quote(str(sweep))}")
    raise typer.Exit(result.exit_code)
