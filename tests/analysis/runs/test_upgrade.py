"""Runs have today's form, whichever release has stored them."""

import pandas as pd

from minrl.analysis.runs.assembly import assemble_runs
from minrl.analysis.runs.stores.history import build_history_from_rows
from minrl.analysis.runs.upgrade import StoredSweep, list_stored_metric_patterns
from minrl.core.files import write_checksummed_json
from minrl.core.keys import TRAINED_ENTROPY

STARTED = pd.Timestamp(1500, unit="s", tz="UTC")
TABLE = pd.DataFrame({"run_id": ["r"], "trial_id": "t0", "variant": "a", "point": "old", "seed": 0, "started": STARTED})
ROWS = [("actor/entropy", 1, 0.1, 0), (TRAINED_ENTROPY, 3, 0.3, 2), ("actor/entropy", 2, 0.2, 1)]
HISTORY = build_history_from_rows("r", [*ROWS, ("actor/lr", 1, 9.0, 0)])


def test_run_resumed_with_renamed_metrics_has_one_curve() -> None:
    runs = assemble_runs("week", StoredSweep(TABLE, HISTORY, ()), [TRAINED_ENTROPY])
    assert (runs.logged, runs.unread, runs.points) == ((TRAINED_ENTROPY,), ("actor/lr",), ("a",))
    assert runs.metrics[["step", "value"]].to_numpy().tolist() == [[1, 0.1], [2, 0.2], [3, 0.3]]


def test_metric_patterns_include_former_names() -> None:
    assert list_stored_metric_patterns(["trained/*"]) == ["trained/*", "actor/entropy"]
    assert list_stored_metric_patterns(["reward/*"]) == ["reward/*"]


def test_submissions_without_recorded_looks_count_if_trials_had_begun(tmp_path) -> None:
    def read_looks(name, added_at):
        plans = [{"trials": [{"trial_id": f"t{seed}"} for seed in range(count)]} for count in (1, 2)]
        for number, (plan, at) in enumerate(zip(plans, (1000, added_at), strict=True), start=1):
            file = tmp_path / name / "submissions" / f"000{number}-abcdef12.json"
            write_checksummed_json(file, {"plan": plan | {"submitted_at": at}})
        stored = StoredSweep(TABLE, HISTORY, (), plans[-1], tmp_path / name)
        return assemble_runs(name, stored).plan.get("earlier_looks")

    assert read_looks("after", added_at=2000) == [["t0"]]
    assert read_looks("before", added_at=1200) is None


def test_stored_settings_get_todays_names_and_the_values_of_their_time() -> None:
    settings = {"task.name": "arithmetic", "model.path": None, "model.fetched": "smollm2_135m", "optim.lr": 0.5}
    table = assemble_runs("week", StoredSweep(TABLE.assign(**settings), HISTORY, ())).runs
    assert "model.fetched" not in table
    assert table.loc[0, "model"] == "SmolLM2-135M-Instruct"
    expected = {"model.path": "HuggingFaceTB/SmolLM2-135M-Instruct", "optim.lr": 0.5, "rollout.temperature": 1.0}
    assert table.loc[0, list(expected)].to_dict() == expected
