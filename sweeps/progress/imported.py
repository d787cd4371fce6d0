"""Shows archives, and studies from `minrl import`, in `minrl status`."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from minrl.analysis.measures.run_scores import measure_late_results
from minrl.analysis.runs import Runs
from minrl.analysis.runs.completeness import get_trial_states
from minrl.core.addresses import redact_credentials
from minrl.core.run_score import MEASURES, Measure
from minrl.sweeps.planning.ledger import TrialRow, TrialState
from minrl.sweeps.progress.logged_warnings import find_run_warnings


@dataclass(frozen=True)
class _LoggedTrialRow(TrialRow):
    """A trial without a folder, from which its curve could be read."""

    logged_late_results: Mapping[str, float | None] = field(default_factory=dict)  # by the measure's word

    def read_late_result(self, measure: Measure) -> float | None:
        return self.logged_late_results.get(measure.word)

    def to_dict(self) -> dict[str, Any]:
        return {name: value for name, value in super().to_dict().items() if name != "logged_late_results"}


def build_archive_trial_rows(runs: Runs) -> list[TrialRow]:
    """One row for each trial of a sweep from an archive, also for planned trials that have no run."""
    table = runs.runs.assign(trial_id=runs.runs["trial_id"].fillna(runs.runs["run_id"]))  # imported runs have none
    trial_ids = dict(zip(table["run_id"], table["trial_id"], strict=True))
    last_values = runs.metrics.sort_values("step").groupby(["run_id", "key"], observed=True)["value"].last()
    metrics: dict[str, dict[str, float]] = {}
    for run_id, key, value in last_values.reset_index().itertuples(index=False):
        metrics.setdefault(trial_ids[run_id], {})[str(key)] = float(value)
    trials = get_trial_states(replace(runs, runs=table)).fillna({"steps": 0, "reason": ""})
    max_step = int(trials["step"].max())  # stands in for the planned steps of other trainers
    warnings = {trial_ids[run_id]: tuple(lines) for run_id, lines in find_run_warnings(runs).items()}
    late = {
        measure.word: {trial_ids[run_id]: value for run_id, value in measure_late_results(runs, measure).items()}
        for measure in MEASURES
    }
    return [
        _LoggedTrialRow(
            variant=str(trial["variant"]),
            seed=int(trial["seed"]),
            axes={axis: trial[axis] for axis in runs.axes},
            trial_id=str(trial["trial_id"]),
            path=Path(redact_credentials(runs.source)),
            state=TrialState.planned if trial["standing"] == "missing" else TrialState(str(trial["standing"])),
            step=int(trial["step"]),
            steps=int(trial["steps"]) or max_step,
            metrics=metrics.get(trial["trial_id"], {}),
            reason=None if trial["reason"] in ("", trial["standing"]) else trial["reason"],
            warnings=warnings.get(trial["trial_id"], ()),
            logged_late_results={word: by_trial.get(trial["trial_id"]) for word, by_trial in late.items()},
        )
        for trial in trials.to_dict("records")
    ]
