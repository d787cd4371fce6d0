"""Chooses the evaluation that measures the accuracy at the end: of the averaged weights, or of the last policy."""

from collections.abc import Collection, Mapping
from dataclasses import replace
from typing import Any

import numpy as np

from minrl.analysis.measures.endpoints import AVERAGED_PREFIX, FINAL_PREFIX, HELD_OUT_PREFIX, Endpoint
from minrl.analysis.measures.histories import RunHistories
from minrl.core import keys
from minrl.core.run_score import Measure

END_SCORE = "end_score"  # of the last policy
STEADY_SCORE = "steady_score"  # of the averaged weights if possible, otherwise as `END_SCORE`
END_SCORE_ALIASES = (END_SCORE, STEADY_SCORE)
FINAL_EVAL_ENDPOINTS = ("final_score", "averaged_score")  # what they stand for if there is a final evaluation


def choose_main_endpoint(logged: Collection[str]) -> str:
    """The main endpoint of runs with these metrics: `STEADY_SCORE` if any has averaged weights, otherwise
    `END_SCORE`.
    """
    return STEADY_SCORE if any(key.startswith(AVERAGED_PREFIX) for key in logged) else END_SCORE


def label_end_score(name: str, endpoint: Endpoint, logged: Collection[str], measure: Measure) -> Endpoint:
    """Labels the endpoint `name` as the result of runs with these metrics, or as that of last weights.

    Other endpoints stay as they are.
    """
    if name not in (*END_SCORE_ALIASES, *FINAL_EVAL_ENDPOINTS):
        return endpoint
    is_secondary = name in (END_SCORE, "final_score") and choose_main_endpoint(logged) == STEADY_SCORE
    return replace(endpoint, shown_as=measure.last_weights_name if is_secondary else measure.name)


class EndScoreResolver:
    """Replaces the endpoints of `END_SCORE_ALIASES` by the evaluation that the compared runs have."""

    def __init__(self, histories: RunHistories) -> None:
        self._histories = histories

    def resolve(self, name: str, run_ids: Collection[str]) -> str:
        """`name`, or for one of `END_SCORE_ALIASES` the endpoint that it stands for.

        `END_SCORE` is final_score if all of these runs were evaluated after training on equally many problems, and
        otherwise score. `STEADY_SCORE` is averaged_score if they also averaged their weights in the same way, and
        otherwise as `END_SCORE`. The choice depends only on what was measured, never on the values.

        Without any held-out curve, there is nothing to fall back on. Runs without a final evaluation, such as diverged
        ones, then have no value, and do not take it from the others.
        """
        if name not in END_SCORE_ALIASES:
            return name
        problems = keys.final_key(keys.VAL_ALL, keys.PROBLEMS)
        evaluated = self._setting_by_run(FINAL_PREFIX, problems)
        if evaluated and not self._setting_by_run(HELD_OUT_PREFIX, HELD_OUT_PREFIX):
            run_ids = [run for run in run_ids if run in evaluated] or list(evaluated)
        if name == STEADY_SCORE and all(
            _all_have_same_value(self._setting_by_run(AVERAGED_PREFIX, setting), run_ids)
            for setting in (keys.AVERAGE_POWER, problems)
        ):
            return "averaged_score"
        return "final_score" if _all_have_same_value(evaluated, run_ids) else "score"

    def explain_fallback(self, endpoint: str, run_ids: Collection[str]) -> tuple[str, str] | None:
        """Why these runs cannot be compared in a better evaluation than `endpoint` that some have, and any advice."""
        prefix = {"score": FINAL_PREFIX, "final_score": AVERAGED_PREFIX}.get(endpoint)
        if prefix is None or self.resolve(STEADY_SCORE, run_ids) != endpoint:
            return None
        responses = {
            run: key.removeprefix(prefix)
            for key in self._histories.runs.logged
            if key.startswith(prefix)
            for run in self._setting_by_run(key, key)
            if run in run_ids
        }
        if not responses:
            return None
        at, advice = "", "`minrl reevaluate` adds one that all share"
        if (step := self._histories.runs.until) is not None:  # that command evaluates the last weights
            at, advice = f" at step {step}", ""
        if num_without := len(set(run_ids)) - len(responses):
            only = f"only {len(responses)} of {len(responses) + num_without} runs have"
            if endpoint == "score":
                return f"{only} a final evaluation{at}", advice
            return f"{only} averaged weights", ""
        if len(counts := sorted(set(responses.values()), key=int)) > 1:
            return f"the final evaluations have {' or '.join(counts)} responses to each problem{at}", advice
        if endpoint == "score":
            return f"the final evaluations have different numbers of problems{at}", advice
        return "the runs differ in evaluation.average_power", ""

    def _setting_by_run(self, accuracy: str, setting: str) -> dict[Any, float]:
        """The metric `setting` of an evaluation, by run_id; 0 if not recorded. Only runs with `accuracy`."""

        def read() -> dict[Any, float]:
            measured, value = (self._histories.logged(key) for key in (accuracy, setting))
            values = np.fmax.reduce(value.values, axis=1, initial=0.0).tolist()
            rows = zip(self._histories.run_ids, values, measured.ends, strict=True)
            return {run: value for run, value, end in rows if end >= 0}

        return self._histories.cached((EndScoreResolver, accuracy, setting), read)


def _all_have_same_value(values: Mapping[Any, float], run_ids: Collection[str]) -> bool:
    """Whether all of these runs have the same value."""
    distinct = {values.get(run) for run in run_ids}
    return len(distinct) == 1 and None not in distinct
