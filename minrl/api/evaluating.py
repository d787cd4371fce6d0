"""Evaluates a model in this process, for the command and for the process that `minrl.evaluate` starts."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from rich.console import Console

from minrl.api.consent import allow_recorded
from minrl.core.terminal import open_console
from minrl.trainer.evaluation.display import describe, print_measures, shown_standing, warnings
from minrl.trainer.evaluation.evaluated_model import find_owner
from minrl.trainer.evaluation.results import write_results
from minrl.trainer.evaluation.run import EvaluationPlan, EvaluationRequest, EvaluationResult, plan, run_evaluation


def request_of(
    model: str,
    overrides: Sequence[str],
    data: Sequence[str],
    against: str | None,
    k: int | None,
    problems: int | None,
    seed: int,
    max_response_length: int | None,
    runs_dir: Path,
    allow_code: Sequence[str],
    temperature: float | None,
    top_p: float | None,
    single_turn: bool = False,
) -> EvaluationRequest:
    """The options of `minrl evaluate`, with the default of `k`, and with the trials' custom tasks that may run."""
    trials = [find_owner(Path(name).expanduser()) for name in (model, against) if name is not None]
    allowed = allow_recorded(allow_code, filter(None, trials), runs_dir)
    if k is None:
        k = 1 if temperature == 0 else 4
    return EvaluationRequest(
        model,
        overrides,
        data,
        against,
        k,
        problems,
        seed,
        max_response_length,
        runs_dir,
        allowed,
        temperature,
        top_p,
        single_turn,
    )


def evaluated(asked: EvaluationRequest, console: Console) -> tuple[EvaluationPlan, EvaluationResult]:
    """Samples and grades the responses, and shows the settings and the progress."""
    planned = plan(asked)
    for line in describe(planned):
        console.out(line)
    with shown_standing(console, planned) as listen:
        return planned, run_evaluation(planned, listen)


def evaluate_into(out: Path, **options: Any) -> None:
    """Evaluates with the options of `request_of`, prints the measures, and writes the results to a new folder."""
    console = open_console()
    planned, found = evaluated(request_of(**options), console)
    print_measures(console, planned, found)
    for line in warnings(planned, found):
        print(f"warning: {line}", file=sys.stderr)
    write_results(out, planned, found)
