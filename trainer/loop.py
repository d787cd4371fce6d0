"""One training step, in order, on one page.

Between `collect`, which samples, and the engine, which updates, there are only pure functions (assign, cut). The
algorithms differ only in `config.algorithm`, and there are no other branches.
"""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from statistics import fmean

from minrl.core import keys
from minrl.core.seeds import derive
from minrl.trainer.algorithm.advantage import assign
from minrl.trainer.algorithm.batch import cut, with_gradient
from minrl.trainer.algorithm.critic import critique
from minrl.trainer.algorithm.kl_reward import kl_penalties
from minrl.trainer.algorithm.zero_variance import weigh_zero_variance
from minrl.trainer.config import TrialConfig
from minrl.trainer.config.choices import Schedule
from minrl.trainer.parts import Parts
from minrl.trainer.record.checkpoint import TrialProgress
from minrl.trainer.step.collect import collect
from minrl.trainer.step.measure import measure

OnPhase = Callable[[str], None]
DOING = {
    "sample": "sampling",
    "verify": "checking answers",
    "score": "scoring",
    "update": "updating",
    "evaluate": "evaluating",
}


def train_step(step: int, parts: Parts, progress: TrialProgress, on_phase: OnPhase) -> dict[str, float]:
    """Takes step 1, 2, ... and returns its metrics. Updates `progress`.

    `on_phase` is called at the start of each phase with a text to show: "sampling", "updating 2 of 4".
    """
    config, generator, engine = parts.config, parts.generator, parts.engine
    clock = Clock(on_phase)

    collected = collect(step, parts, progress, clock)
    groups, resampled, scores = collected.groups, collected.resampled, collected.scores
    with clock("score"):
        batch = [*groups, *resampled.groups]
        penalties = kl_penalties(scores, config.algorithm)
        lost = [each.sum().item() for each in penalties]
        credits = assign(batch, config.algorithm, derive(config.seed, "assign", step), lost)
        credits = critique(
            credits, scores.values, config.algorithm, penalties
        )  # with a critic, one advantage per token
        credits = weigh_zero_variance(credits, scores.entropies, config.algorithm)
        measured = measure(groups, credits[: len(groups)], collected.own, config.rollout.max_response_length)
        metrics = {**measured, **resampled.metrics, **collected.synced}
    with clock("update"):
        updates: list[Mapping[str, float]] = []
        count = config.trainer.updates_per_step
        shuffle_seed = derive(config.seed, "shuffle", step) if config.trainer.shuffle_responses else None
        for number, mini in enumerate(cut(batch, credits, count, resampled.places, shuffle_seed)):
            on_phase(f"{DOING['update']} {number + 1} of {count}")
            if mini.samples:  # without kept samples there is no optimizer step
                lr = learning_rate(config, (step - 1) * config.trainer.updates_per_step + number)
                updates.append(engine.update(mini, scores, config.algorithm, lr))
                progress.trained_tokens += sum(
                    mini.kept_lengths[i] for i in with_gradient(mini.samples, config.algorithm)
                )
        generator.load_weights(engine.weights())

    progress.step = step
    progress.generated_tokens += collected.tokens
    progress.wall_time_s += clock.total
    return {
        **metrics,
        **_over_updates(updates),
        keys.BATCH_EMPTY_UPDATES: float(config.trainer.updates_per_step - len(updates)),
        keys.PERF_TOKENS_PER_S: collected.tokens / clock.total,
        keys.PERF_GENERATED_TOKENS: float(progress.generated_tokens),
        keys.PERF_TRAINED_TOKENS: float(progress.trained_tokens),
        keys.PERF_WALL_TIME: progress.wall_time_s,
        **{keys.timing(phase): seconds for phase, seconds in clock.seconds.items()},
        keys.timing("step"): clock.total,
    }


def learning_rate(config: TrialConfig, update: int) -> float:
    """The learning rate of update 0, 1, ...: linear warm-up, then `optim.schedule`.

    It depends only on the update's number. The decays are those of transformers.
    """
    optim = config.optim
    if update < optim.warmup_updates:
        return optim.lr * optim.lr_scale * min(1.0, (update + 1) / optim.warmup_updates)
    if optim.schedule is Schedule.constant:
        return optim.lr * optim.lr_scale
    updates = config.trainer.steps * config.trainer.updates_per_step
    done = min(1.0, (update - optim.warmup_updates) / max(1, updates - optim.warmup_updates))
    left = 1 - done if optim.schedule is Schedule.linear else (1 + math.cos(math.pi * done)) / 2
    return optim.lr * optim.lr_scale * (optim.min_lr_ratio + (1 - optim.min_lr_ratio) * left)


class Clock:
    """Measures seconds per phase; a phase may occur several times. Calls `on_phase` when one begins."""

    def __init__(self, on_phase: OnPhase) -> None:
        self.seconds: dict[str, float] = {}
        self._on_phase = on_phase
        self._doing = ""

    @contextmanager
    def __call__(self, phase: str) -> Iterator[None]:
        if phase != self._doing:
            self._on_phase(DOING[phase])
        self._doing = phase
        start = time.perf_counter()
        yield
        self.seconds[phase] = self.seconds.get(phase, 0.0) + time.perf_counter() - start

    @property
    def total(self) -> float:
        return sum(self.seconds.values())


_EXTREMES: Mapping[str, Callable[[Sequence[float]], float]] = {keys.ACTOR_RATIO_MAX: max, keys.ACTOR_RATIO_MIN: min}


def _over_updates(updates: Sequence[Mapping[str, float]]) -> dict[str, float]:
    """The step's extremes, and the means of all other metrics over its updates. Empty without an update."""
    known = dict.fromkeys(key for update in updates for key in update)  # a custom metric may be missing in some updates
    return {key: _EXTREMES.get(key, fmean)([update[key] for update in updates if key in update]) for key in known}
