"""Writes the folders of a sweep's trials without training, for tests of what views make of them."""

import time
from collections.abc import Mapping, Sequence
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np

from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.files import write_checksummed_json
from minrl.records.directory import LifecycleState, MetricLine, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import PLAN_FILE
from minrl.records.reevaluation import write_final_metrics
from minrl.trainer.step.settings import scheduled_learning_rate

STEPS, PROBLEMS, RESPONSES = 4, 64, 4


def make_final_metrics(level: float) -> dict[str, float]:
    """Each evaluation has other values, so that a view cannot read the wrong one unnoticed."""
    metrics = {keys.AVERAGE_POWER: 4.0}
    for section, start in {"averaged": level, "final": level - 0.05, "base_final": 0.1}.items():
        values = {keys.average_at(RESPONSES): start, "pass_at_2": 1.2 * start, keys.pass_at(RESPONSES): 1.4 * start}
        values |= {keys.GREEDY_ACCURACY: 0.2 + start / 2, keys.SCORE: start - 7, keys.GREEDY_SCORE: start / 2 - 6}
        metrics |= {f"{section}/all/{name}": value for name, value in {**values, keys.PROBLEMS: PROBLEMS}.items()}
    return metrics


def write_sweep(
    runs_dir: Path,
    variants: Mapping[str, Sequence[str]],
    seeds: int = 4,
    axes: Mapping[str, Sequence[Any]] | None = None,
    states: Mapping[tuple[str, int], str] | None = None,
    has_rule: bool = True,
    evaluations: Mapping[str, Sequence[str]] | None = None,
) -> Path:
    """The sweep "mine". Each variant is better than the one before it, and has twice its KL.

    The second value of an axis is the best.
    states: those of trials that are not done, by variant and seed. A "planned" one has no folder.
    evaluations: the settings of named evaluations.
    """
    rng, entries, axes = np.random.default_rng(0), [], axes or {}
    for (rank, variant), values, seed in product(enumerate(variants), product(*axes.values()), range(seeds)):
        point, state = dict(zip(axes, values, strict=True)), (states or {}).get((variant, seed), "done")
        name = "-".join(map(str, (variant, *values, seed)))
        entries.append(dict(variant=variant, trial_id=name, directory=name, seed=seed, axes=point, steps=STEPS))
        if state == "planned":
            continue
        settings = [*variants[variant], *(f"{key}={value}" for key, value in point.items())]
        config = compose([*settings, f"trainer.steps={STEPS}", f"seed={seed}", "model.base_seed=0"])
        record = TrialRecord(runs_dir / "mine" / name)
        record.create(config, TrialIdentity("mine", variant, seed, name, point), {})
        level, last = 0.3 + 0.1 * rank + rng.normal(0, 0.01), STEPS if state == "done" else 1
        level -= 0.05 * sum(abs(axes[axis].index(value) - 1) for axis, value in point.items())
        for step in range(last + 1):
            metrics = {"val/all/average_at_2": 0.1 + (level - 0.12) * step / STEPS, "val/all/score": level * step - 9}
            if step:
                metrics |= {keys.REWARD_ACCURACY: level / 2, keys.REWARD_SCORE: level - 8}
                metrics |= {keys.ROLLOUT_ENTROPY: 1 - level, keys.ROLLOUT_KL_K1: 2**rank * rng.uniform(0.1, 0.12)}
                metrics |= {keys.ACTOR_LR: scheduled_learning_rate(config, step * config.trainer.updates_per_step - 1)}
                metrics |= {keys.PERF_GENERATED_TOKENS: (1000.0 + seed) * step}
            record.append_metrics(step, metrics | ({} if has_rule else {"val/all/guessed_verdicts": 1.0}))
        updated_at = time.time() if state == "running" else 1.0
        record.write_status(
            TrialStatus(LifecycleState(state), last, STEPS, 0.0, updated_at, 1, "elsewhere", metrics=metrics)
        )
        if state == "done":
            write_final_metrics(record, MetricLine(last, 0, make_final_metrics(level)), {})
            for index, (evaluation, overrides) in enumerate((evaluations or {}).items()):
                size = {"k": RESPONSES, "problems": PROBLEMS, "overrides": overrides, "fingerprint": evaluation}
                line = MetricLine(last, 0, make_final_metrics(level / (3 + index)))
                write_final_metrics(record.evaluation_record(evaluation), line, size)
    plan = {"name": "mine", "submitted_at": 0, "variants": variants, "axes": axes, "seeds": list(range(seeds))}
    write_checksummed_json(runs_dir / "mine" / PLAN_FILE, {**plan, "trials": entries})
    return runs_dir / "mine"
