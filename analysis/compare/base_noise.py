"""The noise of an evaluation of the base model that all seeds share. Their spread does not show it."""

from collections.abc import Mapping

import numpy as np

from minrl.analysis.compare.compared_runs import ComparedRuns
from minrl.analysis.measures.shared_steps import RunMeasurement
from minrl.analysis.runs import UNTRAINED_SUFFIX
from minrl.core import keys


def estimate_shared_base_variance(runs: ComparedRuns, measured: Mapping[str, RunMeasurement]) -> float:
    """The variance that shared evaluations add to the base model's mean score; 0 if each seed has its own.

    An evaluation counts with the binomial variance of its responses, which is an upper bound. If that is
    not known, it counts with the variance of the trained runs.
    """
    pool = runs.histories.runs
    bases = dict(zip(pool.read_column("run_id"), pool.read_column("model.base_seed"), strict=True))
    scores_by_base: dict[object, list[float]] = {}
    for run in runs.sides[1]:
        if run.endswith(UNTRAINED_SUFFIX):
            scores_by_base.setdefault(bases[run], []).append(measured[run].value)
    is_final = runs.metrics[0].startswith(keys.AFTER_TRAINING)
    shared = [scores[0] for scores in scores_by_base.values() if len(scores) > 1 and (is_final or not np.ptp(scores))]
    if not shared or len(runs.sides[0]) < 2:
        return 0.0
    if (
        is_final
        and not runs.endpoint.is_mean_score
        and runs.max_score == 1
        and (responses := _count_final_responses(runs))
    ):
        variances = [score * (1 - score) / responses for score in shared]
    else:
        variances = [float(np.var([measured[run].value for run in runs.sides[0]], ddof=1))] * len(shared)
    return sum(variances) / len(scores_by_base) ** 2


def _count_final_responses(runs: ComparedRuns) -> float:
    """The responses behind the base model's accuracy; 0 if unknown, or if they may have unequal weights."""
    if any(runs.histories.runs.read_column("evaluation.mean_of_sets")):
        return 0.0
    key = keys.evaluation_key(runs.evaluation, keys.base_final_key(keys.VAL_ALL, keys.PROBLEMS))
    problems = min(runs.read_counts(key).values(), default=0.0)
    k = runs.metrics[0].partition(keys.AVERAGE_AT)[2]
    return problems * (int(k) if k.isdecimal() else 1)
