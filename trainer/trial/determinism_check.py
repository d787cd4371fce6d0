"""Checks what `trainer.deterministic` promises: takes the first step twice and compares the results, bit for bit.

On a CPU they are equal with a fixed number of threads. On a GPU, torch sums in a random order of threads unless it is
asked for deterministic kernels (`config.device.configure_determinism`), and some operations have none.
"""

import copy
import hashlib
import logging
import math
import time
from dataclasses import dataclass, replace
from typing import Any

import torch

from minrl.core import keys
from minrl.core.errors import DivergedError
from minrl.trainer.custom_code.isolation import seed_global_rngs
from minrl.trainer.loop import train_step
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.state import restore_step_state, serialize_step_state
from minrl.trainer.trial.callbacks import TrialCallback
from minrl.trainer.trial.code_checks import CustomCodeChecks
from minrl.trainer.trial.state import RunningTrial

log = logging.getLogger(__name__)

NOT_CHECKED = "not checked"  # recorded for a trial that did not ask for the check


@dataclass(frozen=True, slots=True)
class DeterminismResult:
    """The result of the check.

    `differs` names what was different the second time, metrics first. Empty if nothing was.
    """

    differs: tuple[str, ...]
    seconds: float  # duration of the check

    def __str__(self) -> str:
        if not self.differs:
            return "held"
        return f"did not hold: {', '.join(self.differs[:3])}" + (" and more" if len(self.differs) > 3 else "")


class DeterminismCheck(TrialCallback):
    """Takes a step twice and undoes it: for `trainer.deterministic`, and once to test a step function."""

    def __init__(self, code_checks: CustomCodeChecks) -> None:
        self._code_checks = code_checks

    def on_train_begin(self, trial: RunningTrial) -> None:
        config = trial.config
        environment = trial.record.environment()
        step = trial.progress.step + 1
        is_untested = (
            config.algorithm.step is not None and "rehearsal_s" not in environment and step <= config.trainer.steps
        )
        environment["deterministic"] = NOT_CHECKED
        if not (config.trainer.deterministic or is_untested):
            trial.record.write_environment(environment)
            return
        trial.report_phase(0, "taking a step twice")
        is_exact = config.trainer.deterministic or not config.resources.gpus
        check = check_determinism(trial.components, min(step, config.trainer.steps), times=2 if is_exact else 1)
        if config.trainer.deterministic:
            environment["deterministic"] = str(check)
            if check.differs:
                log.warning("trainer.deterministic: a step taken twice %s", check)
        trial.record.write_environment(environment | {"rehearsal_s": round(check.seconds, 3)})
        self._code_checks.reset_after_test_step(trial, check.differs)


def check_determinism(components: TrialComponents, step: int = 1, times: int = 2) -> DeterminismResult:
    """Takes this step twice from the current state of `components`, and then restores that state.

    times: with 1, nothing is compared, but mistakes of a step function still raise their errors.
    """
    start = time.perf_counter()
    rollout = replace(components.config.rollout, refresh_every=1)  # one step's samples are enough
    components = replace(components, config=replace(components.config, rollout=rollout), ahead={})
    saved_state = components.engine.state() | serialize_step_state(components)
    results = []
    for _ in range(times):
        results.append(_run_step(components, step))
        _restore_state(components, saved_state)
    first, second = results[0], results[-1]
    differs = [name for name in first if not _equal_or_both_nan(first[name], second.get(name))]
    differs += [name for name in second if name not in first]
    return DeterminismResult(tuple(differs), time.perf_counter() - start)


def _run_step(components: TrialComponents, step: int) -> dict[str, float | str]:
    """The step's metrics, without those of time and machine, and a digest of the updated weights."""
    seed_global_rngs(components.config, "step", step)
    try:
        metrics = train_step(step, components, TrialProgress(), lambda phase: None)
    except DivergedError as error:  # the trial will report it
        return {"error": str(error)}
    serialize_step_state(components)  # raises an error now if no checkpoint could hold it
    comparable: dict[str, float | str] = {
        key: value for key, value in metrics.items() if not keys.is_machine_metric(key)
    }
    return {**comparable, "the weights": weights_digest(components)}


def _restore_state(components: TrialComponents, saved_state: dict[str, Any]) -> None:
    components.engine.load_state(copy.deepcopy(saved_state))
    restore_step_state(components, saved_state)


def weights_digest(components: TrialComponents) -> str:
    """A hash of the policy's weights."""
    digest = hashlib.sha256()
    for name, weight in components.engine.weights():
        digest.update(name.encode())
        digest.update(weight.detach().cpu().contiguous().view(-1).view(torch.uint8).numpy().tobytes())
    return digest.hexdigest()


def _equal_or_both_nan(value: float | str, other: float | str | None) -> bool:
    both_nan = isinstance(value, float) and isinstance(other, float) and math.isnan(value) and math.isnan(other)
    return value == other or both_nan
