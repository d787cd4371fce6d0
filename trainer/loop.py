"""One training step, on one page.

A method is a function of a `Step`. All presets use `default_step`, and differ only in `config.algorithm`.
"""

import time
from collections.abc import Callable

from minrl.config.choices import Rejected
from minrl.core import keys
from minrl.core.errors import ConfigError, SyncError
from minrl.core.notes import print_note_once
from minrl.records.samples import GroupRow
from minrl.trainer.algorithm.custom_functions import load_step_function
from minrl.trainer.custom_code.loading import add_location_to_errors
from minrl.trainer.custom_code.stop_signals import confirm_custom_results, track_custom_results
from minrl.trainer.custom_code.trial_hashes import list_custom_code_settings
from minrl.trainer.recording.checkpoint import TrialProgress
from minrl.trainer.step.checked_step import CheckedStep
from minrl.trainer.step.collect import RolloutCollector, get_refresh_interval
from minrl.trainer.step.components import TrialComponents
from minrl.trainer.step.interface import Step
from minrl.trainer.step.step_metrics import StepTracker
from minrl.trainer.step.timer import OnPhase, PhaseTimer


def default_step(step: Step) -> None:
    groups = step.sample()  # the same problems in all variants of a seed; graded, and scored before any update
    step.assign(groups)  # rewards, filter, baseline, normalization, sign
    step.update(groups)  # one optimizer step for each mini-batch


def train_step(
    step_number: int,
    components: TrialComponents,
    progress: TrialProgress,
    on_phase: OnPhase,
    after: Callable[[], None] | None = None,
    on_groups: Callable[[list[GroupRow]], None] | None = None,
) -> dict[str, float]:
    """Runs one training step, and returns its metrics.

    Args:
        step_number: 1 for the first step.
        components: The trial's task, sampler and engine.
        progress: The trial's counters, which are updated in place.
        on_phase: Is called at the start of each phase with a text to show: "sampling", "updating 2 of 4".
        after: Is called after the last update. Its time counts as a part of that update.
        on_groups: Is called at the end with the responses to the first ``trainer.record_groups`` problems.
    """
    start = time.perf_counter()
    tracker = begin_step(step_number, components, progress, on_phase)
    if components.config.algorithm.step is None:
        default_step(Step(components, tracker))
    else:
        _run_custom_step(components, tracker)
    confirm_custom_results()
    timer = tracker.collector.timer
    timer.seconds["method"] = max(0.0, time.perf_counter() - start - timer.total)  # all that no other phase has counted
    if after is not None:
        with timer("update"):
            after()
    metrics = end_step(tracker, progress)
    if on_groups is not None:
        on_groups(tracker.build_group_rows())
    return metrics


def begin_step(
    step_number: int, components: TrialComponents, progress: TrialProgress, on_phase: OnPhase
) -> StepTracker:
    """Creates the tracker of a step, and samples ahead if the configuration asks for it.

    With ``rollout.refresh_every=k``, the current policy samples for the next k steps at once. So the samples of the
    last one are k - 1 steps old. Their log-probabilities stay those of the policy that sampled. Entropy and KL
    are measured for the present policy.
    """
    config = components.config
    timer = PhaseTimer(on_phase)
    if get_refresh_interval(config) == 1:
        return StepTracker(components, RolloutCollector(step_number, components, progress, timer))
    is_stale = step_number in components.ahead
    if not is_stale:
        components.ahead.clear()
        last_step = min(step_number + get_refresh_interval(config) - 1, config.trainer.steps)
        for upcoming_step in range(step_number, max(step_number, last_step) + 1):
            upcoming = StepTracker(components, RolloutCollector(upcoming_step, components, progress, timer))
            components.ahead[upcoming_step] = upcoming
            upcoming.ahead = upcoming.collector.sample_batch(config.rollout.n)
    tracker: StepTracker = components.ahead.pop(step_number)
    tracker.collector.timer = timer
    if is_stale:
        tracker.collector.measure_present_policy()
    return tracker


def end_step(tracker: StepTracker, progress: TrialProgress) -> dict[str, float]:
    """Returns the step's metrics, and counts it in `progress`."""
    collector = tracker.collector
    timer = collector.timer
    if tracker.checker:
        tracker.checker.end()
    with timer("update"):
        metrics = tracker.compute_metrics()
    progress.step = collector.number
    progress.generated_tokens += collector.tokens
    progress.trained_tokens += tracker.trained_tokens
    progress.wall_time_s += timer.total
    return {
        **metrics,
        keys.PERF_TOKENS_PER_S: collector.tokens / timer.total,
        keys.PERF_GENERATED_TOKENS: float(progress.generated_tokens),
        keys.PERF_TRAINED_TOKENS: float(progress.trained_tokens),
        keys.PERF_WALL_TIME: progress.wall_time_s,
        **{keys.timing_key(phase): seconds for phase, seconds in timer.seconds.items()},
        keys.timing_key("step"): timer.total,
    }


def _run_custom_step(components: TrialComponents, tracker: StepTracker) -> None:
    function = load_step_function(components.config.algorithm)
    is_custom = "algorithm.step" in dict(list_custom_code_settings(components.config))  # it may calculate rewards
    with track_custom_results(is_custom), add_location_to_errors(function.given, passing=SyncError):
        returned = function(CheckedStep(components, tracker))
    if returned is not None and not tracker.planned_updates:
        raise ConfigError(f"{function.given} returned a {type(returned).__name__}, and must call step.update itself")
    if returned is not None:
        print_note_once(f"the result of {function.given} is not used: record numbers with step.log")
    uses_dynamic_sampling = components.config.algorithm.rejected is Rejected.resample
    if tracker.ahead is not None or (uses_dynamic_sampling and not tracker.collector.has_batch):
        setting = "algorithm.rejected=resample" if tracker.ahead is None else "rollout.refresh_every"
        raise ConfigError(
            f"{setting} has no effect, because {function.given} does not call step.sample() without arguments"
        )
