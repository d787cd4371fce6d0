"""Finds the column of results on each problem whose mean a summary is."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

import numpy as np

from minrl.analysis.imports import Series
from minrl.analysis.imports.scores import Scores, values_by_step
from minrl.analysis.imports.words import is_result


def with_summaries(
    metrics: Sequence[Mapping[str, Series]], scores: Sequence[Mapping[str, Mapping[int, Scores]]]
) -> list[dict[str, Mapping[int, Scores]]]:
    """Adds the scores of summaries with another name, such as ``accuracy`` next to the column ``correct``.

    Both arguments have an entry for each run. A summary must be the column's mean, or this in percent, wherever a run
    has both. If several columns fit, they must have the same values.
    """
    found = [dict(each) for each in scores]
    columns = [*dict.fromkeys(key for each in scores for key in each)]
    for key in dict.fromkeys(key for each in metrics for key in each if columns and is_result(key)):
        logged = [values_by_step(each[key]) if key in each else {} for each in metrics]
        fitting = [
            (name, unit) for name in columns for unit in (1, 100) if name != key and _fits(logged, scores, name, unit)
        ]
        for own, given, values in zip(found, scores, logged, strict=True) if fitting else ():
            added = {}
            for step in values.keys() - given.get(key, {}).keys():
                having = [(given[name][step], unit) for name, unit in fitting if step in given.get(name, {})]
                same = [it for each, unit in having if (it := each.giving(values[step], unit))]
                if same and all(np.array_equal(it.values, same[0].values) for it in same):
                    added[step] = same[0]
            if added:
                own[key] = {**given.get(key, {}), **added}
    return found


def _fits(
    logged: Sequence[Mapping[int, float]], scores: Sequence[Mapping[str, Mapping[int, Scores]]], name: str, unit: int
) -> bool:
    """Means of 0 or 1 show nothing, because many columns have them. A column that is no result must fit twice."""
    both = [
        (each, values[step])
        for values, own in zip(logged, scores, strict=True)
        for step, each in own.get(name, {}).items()
        if step in values
    ]
    is_shown = sum(each.mean not in (0, 1) for each, _ in both) >= (1 if is_result(name) else 2)
    return is_shown and all(each.giving(value, unit) for each, value in both)
