"""Finds out how long a trial takes to answer held-out problems, and how many of them its task has."""

from __future__ import annotations

import math

import pandas as pd

from minrl.analysis.measures.endpoints import AVERAGED_PREFIX, FINAL_PREFIX, HELD_OUT_PREFIX
from minrl.analysis.runs import Runs
from minrl.core import keys

# The time per response in the final evaluation, as a share of that during training. The final one samples larger
# batches and computes no log-probabilities. Measured at scale `tiny`: 0.85 instead of 1.81 ms.
FINAL_EVAL_TIME_RATIO = 0.5
_NUM_PROBLEMS_KEY = keys.final_key(keys.VAL_ALL, keys.PROBLEMS)


def infer_num_heldout_problems(runs: Runs) -> float:
    """The largest known number of held-out problems of the task; NaN if none is known.

    Evaluations during training may use only some of them.
    """
    counts = [runs.runs[name] for name in ("heldout", "task.params.heldout_problems") if name in runs.runs]
    return float(pd.concat([*counts, _read_last_values(runs, _NUM_PROBLEMS_KEY)["value"]]).astype(float).max())


def choose_problems_option(runs: Runs) -> int | None:
    """The `--problems` with which `minrl reevaluate` uses as many as `infer_num_heldout_problems`; None if these are
    all.

    A dataset may have more problems than any evaluation has used. How long they would take is not known.
    """
    heldout, first_run = infer_num_heldout_problems(runs), runs.runs.iloc[0]
    if pd.notna(first_run.get("task.params.heldout_problems")):
        return None
    final_problems = _read_last_values(runs, _NUM_PROBLEMS_KEY)["value"].max()
    setting = "evaluation.final_problems" if final_problems >= heldout else "evaluation.problems"
    max_problems = first_run.get(setting, math.nan)
    return int(heldout) if pd.notna(max_problems) and heldout >= max_problems else None


def estimate_response_seconds(runs: Runs) -> float:
    """Seconds in which a trial draws one response in its final evaluation; NaN if unknown.

    With averaged weights, this is the time of two responses, one from each policy, as in `minrl reevaluate`.
    Archives have no logged times by default. The times at which metrics were logged then show how long it took.
    """
    responses = _count_final_responses(runs)
    logged = _read_last_values(runs, keys.timing_key("final"))["value"] / responses
    if logged.notna().any():
        return float(logged.median())
    training_end = _read_last_values(runs, keys.PERF_WALL_TIME)["timestamp"]
    final_time = (
        (_read_last_values(runs, _NUM_PROBLEMS_KEY)["timestamp"] - training_end).dt.total_seconds() / responses
    ).median()
    policies = 2 if keys.AVERAGE_POWER in runs.logged else 1
    periodic_time = policies * estimate_evaluation_seconds(runs) / _count_periodic_responses(runs)
    # `minrl reevaluate` may follow days after training: then `final_time` includes the pause.
    return float(final_time if final_time <= periodic_time else FINAL_EVAL_TIME_RATIO * periodic_time)


def estimate_evaluation_seconds(runs: Runs) -> float:
    """Seconds of one evaluation during training; NaN if unknown."""
    logged = runs.metrics.loc[runs.metrics["key"] == keys.timing_key("evaluate"), "value"]
    if len(logged):
        return float(logged.median())
    steps = runs.metrics.loc[runs.metrics["key"] == keys.PERF_WALL_TIME, ["run_id", "step", "value", "timestamp"]]
    previous = steps.groupby("run_id", observed=True)[["value", "timestamp"]].shift()
    untimed = (steps["timestamp"] - previous["timestamp"]).dt.total_seconds() - (steps["value"] - previous["value"])
    evaluated = pd.MultiIndex.from_frame(_select_evaluation_rows(runs)[["run_id", "step"]])
    return float(untimed[pd.MultiIndex.from_frame(steps[["run_id", "step"]]).isin(evaluated)].median())


def _select_evaluation_rows(runs: Runs) -> pd.DataFrame:
    return runs.metrics[runs.metrics["key"].isin([name for name in runs.logged if name.startswith(HELD_OUT_PREFIX)])]


def _count_periodic_responses(runs: Runs) -> float:
    """Responses in one evaluation during training."""
    if not {"evaluation.k", "heldout"} <= set(runs.runs):
        return float("nan")
    return float((runs.runs["evaluation.k"] * runs.runs["heldout"]).median())


def read_final_response_counts(runs: Runs) -> dict[str, int]:
    """The responses to each problem, for each logged accuracy of last or averaged weights."""
    names = [name for name in runs.logged if name.startswith((FINAL_PREFIX, AVERAGED_PREFIX))]
    return {name: int(name.rpartition("_")[2]) for name in names}


def _count_final_responses(runs: Runs) -> pd.Series[float]:
    """Responses in the final evaluation, by run_id. With averaged weights, the mean of the two policies."""
    k_by_metric = read_final_response_counts(runs)
    rows = runs.metrics[runs.metrics["key"].isin(k_by_metric)]
    k = rows["key"].astype(object).map(k_by_metric).groupby(rows["run_id"].astype(str)).mean()
    return k * _read_last_values(runs, _NUM_PROBLEMS_KEY)["value"]


def _read_last_values(runs: Runs, key: str) -> pd.DataFrame:
    """The last value of a metric and its timestamp, by run_id."""
    rows = runs.metrics[runs.metrics["key"] == key].astype({"run_id": str})
    return rows.drop_duplicates("run_id", keep="last").set_index("run_id")[["value", "timestamp"]]
