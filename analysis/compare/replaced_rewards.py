"""Finds runs in which a reward function's scores replaced a method's own rewards, as by default up to minrl 0.7."""

from __future__ import annotations

from collections.abc import Sequence

from minrl.analysis.runs import Runs
from minrl.analysis.runs.default_rewards import REWARD_COLUMN, list_default_rewards
from minrl.core.values import join_truncated, pluralize
from minrl.trainer.config.choices import Reward


def describe_replaced_rewards(pool: Runs, name: str, run_ids: Sequence[str]) -> str | None:
    """A clause on the affected runs of the variant `name`; None if it has none."""
    if REWARD_COLUMN not in pool.runs:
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
    table = pool.runs
    confirmed = table.reindex(columns=["task.scores_confirmed"])["task.scores_confirmed"].eq(True).fillna(False)
    rows = zip(
        table["run_id"], table["seed"], table[REWARD_COLUMN], list_default_rewards(table), confirmed, strict=True
    )
    return {
        run: seed
        for run, seed, reward, default, is_confirmed in rows
        if default is Reward.pm1 and reward == Reward.score and not is_confirmed
    }
