"""Reads which responses were correct in the last evaluations, to find out how noisy a difference in accuracy is."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

import numpy as np
import pandas as pd

from minrl.analysis.measures.endpoints import ENDPOINTS, choose_runs_measure
from minrl.analysis.runs import Runs
from minrl.analysis.runs.samples import AVERAGED_FOLDER, FINAL_FOLDER, SOLVED_FOLDER
from minrl.analysis.runs.step_tables import read_step_tables_since
from minrl.analysis.statistics.means import Array
from minrl.core import keys

# For each endpoint, the folder in which its evaluations are recorded.
EVALUATION_FOLDERS = {"score": SOLVED_FOLDER, "final_score": FINAL_FOLDER, "averaged_score": AVERAGED_FOLDER}


@dataclass(frozen=True)
class RecordedEvaluations:
    """The recorded evaluations behind one run's accuracy.

    counts: float [evaluations, problems], correct responses out of `k`.
    outcomes: float [evaluations, problems, k], 1 for a correct response; None for runs of earlier versions.
    logged: how many evaluations the accuracy averages.
    """

    problems: tuple[str, ...]
    counts: Array
    outcomes: Array | None
    k: int
    logged: int

    @property
    def repeats(self) -> float:
        """How many evaluations the accuracy averages for each recorded one."""
        return self.logged / len(self.counts)


@dataclass(frozen=True)
class ProblemDifferences:
    """A weighted difference of several runs.

    values: for each problem [problems]. noise: the variance that sampled responses add to their mean.
    """

    values: Array
    noise: float


class EvaluationReader:
    """Reads the evaluations of each run once, when they are first needed."""

    def __init__(self, sources: Sequence[Runs], endpoint: str) -> None:
        """`endpoint` must be a key of `EVALUATION_FOLDERS`."""
        self._endpoint = endpoint
        # They record verdicts, which explain nothing about the noise of a mean score.
        self._sources = [source for source in sources if source.source and choose_runs_measure(source).is_share]
        self._by_run: dict[str, RecordedEvaluations] = {}
        self._requested: set[str] = set()

    def read(self, run_ids: Collection[str]) -> None:
        """Reads the evaluations of those runs that have not been read yet, in one pass over all metrics."""
        unread = set(run_ids) - self._requested
        if not unread:
            return
        self._requested |= unread
        for source in self._sources:
            self._by_run |= _read_evaluations(
                source, unread, EVALUATION_FOLDERS[self._endpoint], ENDPOINTS[self._endpoint].key
            )

    def read_if_comparable(self, run_ids: Collection[str]) -> dict[str, RecordedEvaluations]:
        """The evaluations by run. Empty unless all runs recorded the same problems and equally many evaluations.

        The evaluations must also have the same number of responses.
        """
        self.read(run_ids)
        by_run = {run: self._by_run[run] for run in run_ids if run in self._by_run}
        layouts = {
            (recorded.problems, recorded.k, recorded.logged, len(recorded.counts)) for recorded in by_run.values()
        }
        return by_run if len(by_run) == len(run_ids) and len(layouts) == 1 else {}


def compute_problem_differences(
    recorded: Sequence[RecordedEvaluations], weights: Sequence[float]
) -> ProblemDifferences:
    """The weighted sum of the runs' accuracies. For a difference the weights are 1 and -1.

    Variants with the same seed sample responses with the same random numbers, so part of their noise is equal and
    cancels. With recorded outcomes, this part is measured response by response. Without them, runs are treated as
    independent, which overestimates the noise.
    """
    counts = np.array([run.counts for run in recorded])  # [runs, evaluations, problems]
    k, weight = recorded[0].k, np.asarray(weights)
    evaluations, problems = counts.shape[1:]
    outcomes = [run.outcomes for run in recorded if run.outcomes is not None]
    if len(outcomes) == len(recorded):
        variances = np.tensordot(weight, np.array(outcomes), axes=1).var(axis=-1, ddof=1) / k
    else:
        variances = np.tensordot(weight**2, counts * (k - counts) / (k * (k - 1)), axes=1) / k
    values = np.tensordot(weight, counts, axes=1).mean(axis=0) / k
    return ProblemDifferences(values, float(variances.mean()) / evaluations / problems)


def _read_evaluations(
    source: Runs, run_ids: Collection[str], folder: str, metric: str
) -> dict[str, RecordedEvaluations]:
    logged = _find_late_steps(source, run_ids, metric)
    table = read_step_tables_since(folder, source, {run: min(steps) for run, steps in logged.items()})
    if table.empty:
        return {}
    by_run = {}
    for run, rows in table.groupby("run_id"):
        recorded = _build_evaluations(rows[rows["step"].isin(logged[str(run)])], len(logged[str(run)]))
        if recorded is not None:
            by_run[str(run)] = recorded
    return by_run


def _find_late_steps(source: Runs, run_ids: Collection[str], metric: str) -> Mapping[str, set[int]]:
    """For each run, the late steps at which a metric with this prefix was logged. Leaves out runs that ended early."""
    is_selected = source.metrics["run_id"].isin(run_ids)
    rows = source.metrics.loc[
        is_selected & source.metrics["key"].isin(key for key in source.logged if key.startswith(metric))
    ]
    planned = source.runs.set_index("run_id").get("trainer.steps", pd.Series(dtype=float))
    steps = {str(run): set(map(int, part)) for run, part in rows.groupby("run_id", observed=True)["step"]}
    late_steps = {}
    for run, run_steps in steps.items():
        last_step = int(planned.get(run, max(run_steps)))  # the planned last step, or the last one logged
        if last_step in run_steps:
            late_steps[run] = {step for step in run_steps if step > (1 - keys.LATE_SHARE) * last_step}
    return late_steps


def _build_evaluations(rows: pd.DataFrame, logged: int) -> RecordedEvaluations | None:
    """None if the evaluations differ, or have only one response per problem, which does not show the noise."""
    steps = rows["step"].to_numpy()
    evaluations = [np.flatnonzero(steps == step) for step in np.unique(steps)]
    ids = rows["problem_id"].to_numpy(dtype=object)
    problems = {tuple(ids[part]) for part in evaluations}
    sizes = set(rows["responses"].tolist())
    if len(problems) != 1 or len(sizes) != 1 or (k := int(sizes.pop())) < 2:
        return None
    row_indices = np.array(evaluations)
    counts = rows["correct"].to_numpy(dtype=np.float64)[row_indices]
    outcomes = None
    if "outcomes" in rows and rows["outcomes"].notna().all():
        text = "".join(rows["outcomes"].to_numpy(dtype=object)[row_indices.ravel()])
        outcomes = (np.frombuffer(text.encode(), np.uint8) == ord("1")).astype(np.float64).reshape(*counts.shape, k)
    return RecordedEvaluations(problems.pop(), counts, outcomes, k, logged)
