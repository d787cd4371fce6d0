"""Finds out from a table of runs which rewards their methods use by default with a reward function."""

import pandas as pd

from minrl.config.choices import Baseline, Normalize, Objective, Reward, Sign
from minrl.config.reward_choice import can_train_on_scores
from minrl.config.schema import AlgorithmConfig

REWARD_COLUMN = "algorithm.reward"
DEFAULT_LABEL = "default"
_NEEDED_COLUMNS = ["task.reward", REWARD_COLUMN, "algorithm.baseline", "algorithm.normalize", "algorithm.sign"]
_OPTIONAL_COLUMNS = ["algorithm.objective", "algorithm.zero_variance_weight", "algorithm.advantage"]


def list_default_rewards(table: pd.DataFrame) -> list[Reward | None]:
    """For each run, `score` or `pm1`; None if it has no reward function, or another trainer."""
    if not set(_NEEDED_COLUMNS) <= set(table.columns) or table["task.reward"].isna().all():
        return [None] * len(table)
    defaults: list[Reward | None] = []
    settings = table.reindex(columns=[*_NEEDED_COLUMNS, *_OPTIONAL_COLUMNS])
    for cells in settings.to_dict("records"):
        row = {name: value for name, value in cells.items() if pd.notna(value)}
        if not row.keys() >= set(_NEEDED_COLUMNS):
            defaults.append(None)
            continue
        algorithm = AlgorithmConfig(
            objective=Objective(row.get("algorithm.objective", Objective.surrogate)),
            baseline=Baseline(row["algorithm.baseline"]),
            normalize=Normalize(row["algorithm.normalize"]),
            sign=Sign(row["algorithm.sign"]),
            zero_variance_weight=row.get("algorithm.zero_variance_weight"),
            advantage=row.get("algorithm.advantage"),
        )
        defaults.append(Reward.score if can_train_on_scores(algorithm) else Reward.pm1)
    return defaults


def label_default_rewards(table: pd.DataFrame) -> pd.DataFrame:
    """The table with one value for rewards that differ only because each method has its default.

    A variant that adds a baseline then differs in one part, as it does with the answer checker.
    """
    defaults = list_default_rewards(table)
    if not any(defaults):
        return table
    is_default = [
        default is not None and reward == default
        for reward, default in zip(table[REWARD_COLUMN], defaults, strict=True)
    ]
    if table.loc[is_default, REWARD_COLUMN].nunique() < 2:
        return table
    rewards = table[REWARD_COLUMN].astype(object).mask(pd.Series(is_default, index=table.index), DEFAULT_LABEL)
    return table.assign(**{REWARD_COLUMN: rewards})
