"""Evaluates a model in this process, for the command and for the process that `minrl.evaluate` starts."""

import json
import sys
from dataclasses import replace
from pathlib import Path

from minrl.api.consent import collect_allowed_trial_modules
from minrl.config import TrialConfig
from minrl.core.errors import MachineError
from minrl.core.terminal import open_console
from minrl.trainer.custom_code.frozen_code import freeze_custom_code
from minrl.trainer.evaluation.display import (
    describe_evaluation_plan,
    list_evaluation_warnings,
    print_evaluation_tables,
    show_sampling_progress,
)
from minrl.trainer.evaluation.evaluated_model import find_owning_trial
from minrl.trainer.evaluation.examples import print_example_responses
from minrl.trainer.evaluation.request import EvaluationRequest
from minrl.trainer.evaluation.results import build_evaluation_summary, write_results
from minrl.trainer.evaluation.run import (
    plan_evaluation,
    run_evaluation,
)
from minrl.trainer.trial.gpus import hold_gpus


def evaluate_and_report(
    request: EvaluationRequest, out: Path | None = None, show: int = 0, as_json: bool = False
) -> None:
    """Prints the settings, the progress, the measures and `show` responses, and writes the results to `out`.

    Asks for consent to the trials' custom code. Raises `MachineError` if the results cannot be written.
    """
    console = open_console(stderr=as_json)
    plan = plan_evaluation(_with_allowed_trial_code(request))
    gpus = min(plan.config.resources.gpus, 1.0)
    with freeze_custom_code(TrialConfig(task=plan.config.task)), hold_gpus("evaluate", gpus):  # describing starts CUDA
        for line in describe_evaluation_plan(plan):
            console.out(line)
        with show_sampling_progress(console, plan) as on_progress:
            result = run_evaluation(plan, on_progress)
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
            raise MachineError(f"--out {out} could not be written: {error.strerror or error}") from error


def _with_allowed_trial_code(request: EvaluationRequest) -> EvaluationRequest:
    names = [name for name in (request.model, request.against) if name is not None]
    trials = filter(None, (find_owning_trial(Path(name).expanduser()) for name in names))
    return replace(request, allowed_code=collect_allowed_trial_modules(request.allowed_code, trials, request.runs_dir))
