"""One training step, on one page.

A method is a function of a `Step`. All presets use `default_step`, and differ only in `config.algorithm`.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from minrl.core import keys
from minrl.core.errors import ConfigError, SyncError
from minrl.trainer.algorithm.custom_functions import step_function
from minrl.trainer.config.choices import Rejected
from minrl.trainer.custom_code.loading import reported_at_line
from minrl.trainer.records.checkpoint import TrialProgress
from minrl.trainer.step.collect import Collector, refresh_interval
from minrl.trainer.step.components import Parts
from minrl.trainer.step.interface import Step
from minrl.trainer.step.step_metrics import Tally
from minrl.trainer.step.timer import Clock, OnPhase


def default_step(step: Step) -> None:
    groups = step.sample()  # the same problems in all variants of a seed; checked, and scored before any update
    step.assign(groups)  # rewards, filter, baseline, normalization, sign
    step.update(groups)  # one optimizer step for each mini-batch


def train_step(
    number: int, parts: Parts, progress: TrialProgress, on_phase: OnPhase, after: Callable[[], None] | None = None
) -> dict[str, float]:
    """Takes step 1, 2, ... and returns its metrics. Updates `progress`.

    `on_phase` is called at the start of each phase with a text to show: "sampling", "updating 2 of 4". `after` is
    called after the last update, and counts as a part of it.
    """
    start = time.perf_counter()
    tally = begin_step(number, parts, progress, on_phase)
    if parts.config.algorithm.step is None:
        default_step(Step(parts, tally))
    else:
        _custom_step(parts, tally)
    clock = tally.collector.clock
    clock.seconds["method"] = max(0.0, time.perf_counter() - start - clock.total)  # all that no other phase has counted
    if after is not None:
        with clock("update"):
            after()
    return end_step(tally, progress)


def begin_step(number: int, parts: Parts, progress: TrialProgress, on_phase: OnPhase) -> Tally:
    """With ``rollout.refresh_every=k``, the current policy samples for the next k steps at once.

    So the samples of the last one are k - 1 steps old. Their log-probabilities stay those of the policy that sampled.
    """
    config, clock = parts.config, Clock(on_phase)
    if refresh_interval(config) == 1:
        return Tally(parts, Collector(number, parts, progress, clock))
    if number not in parts.ahead:
        parts.ahead.clear()
        for each in range(number, max(number + 1, min(number + refresh_interval(config), config.trainer.steps + 1))):
            drawn = parts.ahead[each] = Tally(parts, Collector(each, parts, progress, clock))
            drawn.ahead = drawn.collector.batch(config.rollout.n)
    tally: Tally = parts.ahead.pop(number)
    tally.collector.clock = clock
    return tally


def end_step(tally: Tally, progress: TrialProgress) -> dict[str, float]:
    """Gives the sampler the new weights, and returns the step's metrics."""
    collector, clock = tally.collector, tally.collector.clock
    if tally.audit:
        tally.audit.end()
    collector.refresh()
    with clock("update"):
        metrics = tally.metrics()
    progress.step = collector.number
    progress.generated_tokens += collector.tokens
    progress.trained_tokens += tally.trained_tokens
    progress.wall_time_s += clock.total
    return {
        **metrics,
        keys.PERF_TOKENS_PER_S: collector.tokens / clock.total,
        keys.PERF_GENERATED_TOKENS: float(progress.generated_tokens),
        keys.PERF_TRAINED_TOKENS: float(progress.trained_tokens),
        keys.PERF_WALL_TIME: progress.wall_time_s,
        **{keys.timing(phase): seconds for phase, seconds in clock.seconds.items()},
        keys.timing("step"): clock.total,
    }


def _custom_step(parts: Parts, tally: Tally) -> None:
    function = step_function(parts.config.algorithm)
    with reported_at_line(function.given, passing=SyncError):
        returned = function(Step(parts, tally))
    if returned is not None and not tally.planned_updates:
        raise ConfigError(f"{function.given} returned a {type(returned).__name__}, and must call step.update itself")
    if tally.ahead is not None or (
        parts.config.algorithm.rejected is Rejected.resample and not tally.collector.has_batch
    ):
        setting = "algorithm.rejected=resample" if tally.ahead is None else "rollout.refresh_every"
        raise ConfigError(
            f"{setting} has no effect, because {function.given} does not call step.sample() without arguments"
        )
