"""Finds runs in which a reward function's scores replaced a method's own rewards, as by default up to minrl 0.7."""

from __future__ import annotations

from collections.abc import Sequence

from minrl.analysis.runs import Runs
from minrl.core.values import join_truncated, pluralize
from minrl.trainer.config.choices import Baseline, Normalize, Objective, Reward, Sign
from minrl.trainer.config.reward_choice import can_train_on_scores
from minrl.trainer.config.schema import AlgorithmConfig


def describe_replaced_rewards(pool: Runs, name: str, run_ids: Sequence[str]) -> str | None:
    """A clause on the affected runs of the variant `name`; None if it has none."""
    if "task.reward" not in pool.runs or "algorithm.reward" not in pool.runs:
        return None
    seeds = pool.cached(_find_affected_seeds, lambda: _find_affected_seeds(pool))
    affected = [str(seeds[run]) for run in run_ids if run in seeds]
    if not affected:
        return None
    return (
        f"{name} trained on the scores of task.reward instead of its own rewards for right and wrong, as minrl 0.7 did "
        f"({pluralize(len(affected), 'run')}, seed {join_truncated(list(dict.fromkeys(affected)), 5)}). "
        "See docs/upgrading.md"
    )


def _find_affected_seeds(pool: Runs) -> dict[str, object]:
    """The seed of each affected run, by its id."""
    columns = [name for name in pool.runs if name in ("run_id", "seed") or name.startswith(("task.", "algorithm."))]
    seeds = {}
    for _, cells in pool.runs[columns].iterrows():
        row = cells.dropna()
        if "task.reward" not in row or row.get("algorithm.reward") != Reward.score or row.get("task.scores_confirmed"):
            continue
        if "algorithm.objective" not in row:  # another trainer has settings with similar names
            continue
        algorithm = AlgorithmConfig(
            objective=Objective(row["algorithm.objective"]),
            baseline=Baseline(row["algorithm.baseline"]),
            normalize=Normalize(row["algorithm.normalize"]),
            sign=Sign(row["algorithm.sign"]),
            advantage=row.get("algorithm.advantage"),
        )
        if not can_train_on_scores(algorithm):
            seeds[row["run_id"]] = row["seed"]
    return seeds
