"""Evaluates the last and the averaged policy that a finished trial has saved, and stores the result with the trial."""

from __future__ import annotations

import time
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.trainer.evaluation.final import Averaged, final_seed, keep_final
from minrl.trainer.evaluation.run import EvaluationRequest, plan, run_evaluation
from minrl.trainer.evaluation.size import Size
from minrl.trainer.evaluation.subject import saved_policy
from minrl.trainer.record.directory import AVERAGED_POLICY, TrialRecord
from minrl.trainer.record.reevaluation import final_metrics


def evaluate_policy(path: Path, size: Size, runs_dir: Path, allowed_code: Sequence[str] = ()) -> list[str]:
    """Evaluates the trial in `path`; returns warnings. Raises `ConfigError` for a trial without a policy."""
    record = TrialRecord(path)
    status = record.status()
    seed = final_seed(record.identity().seed)
    if status is None:
        raise ConfigError(f"{path} has not begun")
    given = EvaluationRequest(
        model=str(path),
        overrides=size.overrides,
        data=(),
        against=None,
        k=size.k,
        problems=size.problems,
        seed=seed,
        runs_dir=runs_dir,
        allowed_code=allowed_code,
    )
    planned = plan(given)
    power = final_metrics(record).get(keys.AVERAGE_POWER)
    if power is not None:
        both = [*planned.subjects, saved_policy(str(path), record, AVERAGED_POLICY)]
        planned = replace(planned, subjects=both, prompts=[*planned.prompts, *planned.prompts])
    begun = time.perf_counter()
    result = run_evaluation(planned, lambda subject: lambda standing: None)
    averaged = None if power is None else Averaged(result.groups[1], power)
    keep_final(record, status.step, result.groups[0], size, time.perf_counter() - begun, averaged)
    return list(planned.trained_on)
