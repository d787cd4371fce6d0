"""Measures the scores that a plan keeps of trials which leave it (`records.tried`)."""

from math import isfinite

from minrl.analysis.compare.choosing import choose_deciding_endpoint
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.rivals import measure_scores
from minrl.analysis.compare.value_faults import list_unmeasured_runs
from minrl.analysis.measures.endpoints import ENDPOINTS
from minrl.analysis.measures.headlines import choose_table_endpoints, infer_better_direction
from minrl.analysis.runs import Runs
from minrl.analysis.runs.earlier_ends import keep_last_ends


def measure_recorded_scores(runs: Runs) -> tuple[str, dict[str, dict[str, float]]]:
    """The name of the main result, and each trial's scores: the columns of a table, and all that can choose a value."""
    return runs.cached(measure_recorded_scores, lambda: _measure_trials(runs))


def _measure_trials(runs: Runs) -> tuple[str, dict[str, dict[str, float]]]:
    comparisons = Comparisons([keep_last_ends(runs)], checks=False).at_all_values()
    runs = comparisons.runs
    shown = [comparisons.endpoints.resolve(name) for name in choose_table_endpoints(runs)]
    unmeasured = list_unmeasured_runs(runs)
    by_trial: dict[str, dict[str, float]] = {}
    for name in dict.fromkeys([*shown, *ENDPOINTS, *runs.logged]):
        endpoint = comparisons.endpoints.define(name)
        if name in shown or infer_better_direction(endpoint):
            by_run = measure_scores(runs, name, endpoint).by_run
            for run_id, trial_id in zip(runs.read_column("run_id"), runs.read_column("trial_id"), strict=True):
                if isfinite(by_run[run_id]) and run_id not in unmeasured:
                    by_trial.setdefault(trial_id, {}).setdefault(name, by_run[run_id])
    return choose_deciding_endpoint(comparisons.endpoints) or "", by_trial
