"""What a submission runs, keeps, sets aside and takes over, by the trial folders that are there. Nothing is trained."""

import json
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from pathlib import Path

import pytest
from mlflow import MlflowClient

from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.records.directory import LifecycleState, TrialRecord
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.running.job import TrialJob
from minrl.sweeps.storage.stopping import STOP_FILE, is_sweep_stop_requested
from tests.sweeps.without_ray import recorded, run_jobs

GRPO = {"grpo": ["algorithm=grpo"]}
MINE = {"mine": ["algorithm=grpo"], "raft": ["algorithm=raft"]}

Minrl = Callable[..., tuple[int, str]]
WriteSpec = Callable[..., Path]


@pytest.fixture
def sweep(minrl: Minrl, write_spec: WriteSpec, recorded_here: Path) -> Callable[..., str]:
    """Gives `minrl sweep` on a file with these keys, and options; returns what it printed."""

    def call(*options: str, **changed: object) -> str:
        code, printed = minrl("sweep", str(write_spec(**{"variants": GRPO, **changed})), *options)
        assert code == 0, printed
        return printed

    return call


def standings(runs: Path) -> dict[str, TrialState]:
    return {row.name: row.state for row in read_ledger(runs / "small")}


def with_other_code(trial: Path) -> None:
    record = TrialRecord(trial)
    record.write_environment({**record.environment(), "code_hash": "0123456789abcdef"})


def interrupt_with_other_code(trial: Path) -> None:
    with_other_code(trial)
    record = TrialRecord(trial)
    record.write_status(replace(record.status(), state=LifecycleState.interrupted))


def tags(runs: Path) -> list[dict[str, str]]:
    """Of all trial runs in the store."""
    client = MlflowClient(tracking_uri=default_tracking_uri(runs))
    experiment = client.get_experiment_by_name(keys.EXPERIMENT)
    assert experiment is not None
    found = client.search_runs([experiment.experiment_id], f"tags.`{keys.TAG_KIND}` = 'trial'")
    return [dict(run.data.tags) for run in found]


def test_done_trials_are_not_run_again_and_added_seeds_stay(
    sweep: Callable[..., str], minrl: Minrl, recorded_here: Path
) -> None:
    sweep("--offline")
    (done,) = read_ledger(recorded_here / "small")
    before = {path: path.stat().st_mtime_ns for path in done.path.rglob("*")}
    assert "2 trials, 1 done before, 1 to run" in sweep("--offline", "--add-seeds", "5")
    assert {path: path.stat().st_mtime_ns for path in done.path.rglob("*")} == before
    assert "2 trials, 2 done before, 0 to run" in sweep("--offline")
    assert standings(recorded_here) == {"grpo, seed 0": TrialState.done, "grpo, seed 5": TrialState.done}
    code, printed = minrl("status", "small")
    assert code == 0
    assert "small: 2 done" in printed


def test_a_sweep_whose_budget_is_used_up_ends_and_runs_by_the_same_command(
    sweep: Callable[..., str], recorded_here: Path
) -> None:
    printed = sweep("--offline", budget={"seconds": 0.001}, variants=MINE)
    assert "the budget is used up with 2 of 2 trials left: run the same command again to resume" in printed
    assert not (recorded_here / "mlflow.db").exists()
    assert not is_sweep_stop_requested(recorded_here / "small" / STOP_FILE)
    assert "2 to run" in sweep("--offline", variants=MINE)
    assert set(standings(recorded_here).values()) == {TrialState.done}


def test_outdated_trials_are_kept_until_they_are_trained_again(sweep: Callable[..., str], recorded_here: Path) -> None:
    sweep("--offline")
    (row,) = read_ledger(recorded_here / "small")
    with_other_code(row.path)
    assert "1 done before, 0 to run" in sweep("--offline")
    assert "0 done before, 1 to run" in sweep("--offline", "--retrain")
    assert standings(recorded_here) == {"grpo, seed 0": TrialState.done}
    assert read_ledger(recorded_here / "small")[0].path != row.path
    assert (row.path / "metrics.jsonl").is_file()
    assert "1 done before, 0 to run" in sweep("--offline")


def test_a_trial_finished_by_another_sweep_is_reused(sweep: Callable[..., str], recorded_here: Path) -> None:
    sweep("--offline", name="first")
    (first,) = read_ledger(recorded_here / "first")
    assert "1 to run, 0 done, 1 done in other sweeps" in sweep("--dry-run", variants=MINE)
    assert "1 of them are done in first, and are taken over from there" in sweep("--offline", variants=MINE)
    assert standings(recorded_here) == {"mine, seed 0": TrialState.done, "raft, seed 0": TrialState.done}
    taken = next(row for row in read_ledger(recorded_here / "small") if row.variant == "mine")
    assert (taken.path / "metrics.jsonl").read_bytes() == (first.path / "metrics.jsonl").read_bytes()
    assert json.loads((taken.path / "environment.json").read_text())["taken_from"] == "first"
    assert "taken_from" not in json.loads((first.path / "environment.json").read_text())


def test_a_trial_of_another_version_is_not_reused(sweep: Callable[..., str], recorded_here: Path) -> None:
    sweep("--offline", name="first")
    with_other_code(read_ledger(recorded_here / "first")[0].path)
    assert "1 to run, 0 done; nothing was written" in sweep("--dry-run")


def test_a_dry_run_shows_a_prompt_and_escapes_it(minrl: Minrl, write_spec: WriteSpec, recorded_here: Path) -> None:
    data = recorded_here.parent / "rows.jsonl"
    rows = [{"system": "[red]\x1b[2J", "question": f"What is {n}+0?", "answer": n} for n in range(60)]
    data.write_text("".join(json.dumps(row) + "\n" for row in rows))
    pytest.importorskip("math_verify", reason="needs Math-Verify")
    overrides = ["task=math", f"task.params.train={data}", "task.params.chat=false"]
    code, printed = minrl("sweep", str(write_spec(overrides=overrides)), "--dry-run", "--details")
    assert code == 0
    assert "[red]\\x1b[2J" in printed
    reference = printed.partition("reference answer:")[2].split()[0]
    assert f"What is {reference}+0?" in printed


def test_more_ranks_than_cores_are_rejected_before_anything_is_written(
    minrl: Minrl, write_spec: WriteSpec, recorded_here: Path
) -> None:
    code, printed = minrl("sweep", str(write_spec(overrides=["engine=deepspeed", "engine.ranks=4096"])), "--offline")
    assert code == 2
    assert "resources.cpus=1 for each of 4096 ranks" in printed
    assert printed.startswith("error: ")
    assert not recorded_here.exists()


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_mlflow_has_reused_trials_and_marks_retrained_ones(sweep: Callable[..., str], recorded_here: Path) -> None:
    sweep(name="first")
    sweep(variants=MINE)
    sent = sorted((run[keys.TAG_SWEEP], run[keys.TAG_VARIANT], run[keys.TAG_STATE]) for run in tags(recorded_here))
    assert sent == [("first", "grpo", "done"), ("small", "mine", "done"), ("small", "raft", "done")]
    interrupt_with_other_code(next(row.path for row in read_ledger(recorded_here / "small") if row.variant == "raft"))
    sweep("--retrain", "--variants", "raft", variants=MINE)
    of_raft = [run for run in tags(recorded_here) if run[keys.TAG_VARIANT] == "raft"]
    assert sorted(run.get(keys.TAG_PLANNED, "true") for run in of_raft) == ["false", "true"]


@pytest.mark.parametrize(("options", "written_by_trials"), [((), True), (("--address", "auto"), False)])
@pytest.mark.long
def test_only_one_machine_writes_to_a_sqlite_store(
    sweep: Callable[..., str], monkeypatch: pytest.MonkeyPatch, options: Sequence[str], written_by_trials: bool
) -> None:
    """On a cluster, the store may be on a network file system, where SQLite's locks fail."""
    stores = []

    def run(job: TrialJob) -> None:
        stores.append(job.tracking)
        recorded(job)

    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", partial(run_jobs, run))
    monkeypatch.setattr("minrl.sweeps.ray_tune.starting.check_cluster", lambda *_: None)
    sweep(*options)
    assert [store is not None for store in stores] == [written_by_trials]


def test_a_trial_whose_process_died_without_a_record_fails_the_sweep(
    minrl: Minrl, write_spec: WriteSpec, recorded_here: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def work(job: TrialJob) -> str | None:
        return "planted death" if job.identity.variant == "raft" else recorded(job)

    monkeypatch.setattr("minrl.sweeps.ray_tune.tuner.run_jobs", partial(run_jobs, work))
    code, printed = minrl("sweep", str(write_spec()), "--offline")
    assert code == 1, printed
    assert "raft, seed 0: planted death" in printed
