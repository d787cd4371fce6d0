"""`minrl sync`, and `minrl doctor` on the store: what it lacks is told and sent; what it has stays as it is."""

import io
import shutil
import socket
from collections.abc import Callable
from pathlib import Path

import pytest
from mlflow import MlflowClient
from mlflow.exceptions import MlflowException
from rich.console import Console

from minrl.analysis.runs.load import load_sweep_runs
from minrl.core import keys
from minrl.core.addresses import default_tracking_uri
from minrl.core.errors import ConfigError
from minrl.records.directory import LifecycleState, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import write_plan
from minrl.records.result_versions import RESULTS_VERSION
from minrl.sweeps.file.spec import SweepSpec
from minrl.sweeps.planning.trials import build_plan, expand_to_trials
from minrl.sweeps.running.locks import lock_sweep
from minrl.sweeps.running.repair.faults import repair_fault
from minrl.sweeps.running.repair.store_faults import find_mlflow_faults
from minrl.sweeps.running.repair.syncing import sync_to_mlflow

SPEC = SweepSpec(source="small.yaml", name="small", variants={"grpo": ("algorithm=grpo",)}, seeds=(0, 1, 2))
STEPS = 5

Synced = Callable[..., tuple[int, list[str]]]


def _end(record: TrialRecord, state: LifecycleState = LifecycleState.done) -> None:
    for step in range(STEPS):
        record.append_metrics(step, {keys.REWARD_MEAN: step / 3, keys.ROLLOUT_ENTROPY: 1 / (step + 1)})
    record.write_status(TrialStatus(state, STEPS - 1, STEPS - 1, 1000.0, 2000.0, 2**22 + 1, socket.gethostname()))


@pytest.fixture
def trials(tmp_path: Path) -> list[TrialRecord]:
    """Of three planned trials of the sweep `small` two have ended; beside it lies one of `minrl train`."""
    planned = expand_to_trials(SPEC)
    write_plan(tmp_path / "small", build_plan(SPEC, planned, RESULTS_VERSION))
    records = []
    for trial in planned[:2]:
        records.append(TrialRecord(tmp_path / "small" / trial.directory))
        records[-1].create(trial.config, trial.identity, {"code_hash": RESULTS_VERSION})
        _end(records[-1])
    alone = TrialRecord(tmp_path / "single" / "grpo-seed0")
    identity = TrialIdentity("single", "grpo", 0, planned[0].identity.trial_id)
    alone.create(planned[0].config, identity, {"code_hash": RESULTS_VERSION})
    _end(alone, LifecycleState.interrupted)
    return records


@pytest.fixture
def synced(tmp_path: Path, store_uri: str) -> Synced:
    """The exit code and the lines of `minrl sync NAMES`."""

    def call(*names: str) -> tuple[int, list[str]]:
        said = io.StringIO()
        code = sync_to_mlflow(names, tmp_path, store_uri, Console(file=said, width=200))
        return code, said.getvalue().splitlines()

    return call


@pytest.mark.usefixtures("trials")
def test_logging_policies_requires_a_known_variant(tmp_path: Path, store_uri: str) -> None:
    with pytest.raises(ConfigError, match=r"variant 'grp' \(did you mean 'grpo'"):
        sync_to_mlflow((), tmp_path, store_uri, Console(quiet=True), ["grp"])


@pytest.mark.long
@pytest.mark.usefixtures("trials")
def test_what_the_store_lacks_is_sent_and_counted(synced: Synced, store_uri: str, tmp_path: Path) -> None:
    assert synced() == (
        0,
        [
            "small: 20 points and 4 files of 2 trials sent; 0 already complete",
            "single: 10 points and 2 files of 1 trial sent; 0 already complete",
        ],
    )
    assert synced("small") == (0, ["small: 2 trials compared, nothing was missing"])
    client = MlflowClient(store_uri)
    runs = client.search_runs([client.get_experiment_by_name(keys.EXPERIMENT).experiment_id])
    (lost, *_) = [run for run in runs if run.data.tags[keys.TAG_KIND] == "trial" and keys.TAG_PARENT in run.data.tags]
    shutil.rmtree(tmp_path / "mlartifacts" / lost.info.run_id)
    assert synced("small") == (0, ["small: 2 files of 1 trial sent; 1 already complete"])
    client.set_tag(lost.info.run_id, keys.TAG_MODEL, "another")
    assert synced("small") == (0, ["small: settings of 1 trial sent; 1 already complete"])
    (parent,) = [run for run in runs if run.data.tags[keys.TAG_KIND] == "sweep"]
    assert client.get_run(parent.info.run_id).info.status == "KILLED"  # one of its trials has not begun


@pytest.mark.usefixtures("trials")
def test_a_sweep_that_is_being_run_is_left_to_its_process(synced: Synced, tmp_path: Path) -> None:
    with lock_sweep(tmp_path / "small"):
        code, lines = synced()
    assert code == 1
    assert "is being run by another `minrl sweep`" in lines[0]
    assert lines[1].startswith("single: 10 points")


@pytest.mark.usefixtures("trials")
def test_an_unknown_sweep_and_an_unreachable_store_are_rejected(tmp_path: Path) -> None:
    with pytest.raises(ConfigError, match=r"no sweep 'smal' .*did you mean 'small'"):
        sync_to_mlflow(["smal"], tmp_path, default_tracking_uri(tmp_path), Console())
    with pytest.raises(ConfigError, match="does not answer"):
        sync_to_mlflow([], tmp_path, "http://127.0.0.1:9", Console())
    with pytest.raises(ConfigError, match="minrl sweep demo"):
        sync_to_mlflow([], tmp_path / "nothing", default_tracking_uri(tmp_path), Console())
    assert not (tmp_path / "mlflow.db").exists()


# --- minrl doctor -----------------------------------------------------------------------------------------------------


def _faults(runs_dir: Path) -> dict[str, str]:
    return {fault.path.name: fault.what for fault in find_mlflow_faults(runs_dir, None)}


def _mend(runs_dir: Path) -> None:
    assert [repair_fault(fault) for fault in find_mlflow_faults(runs_dir, None)].count(None) > 0


def test_no_store_is_no_fault(tmp_path: Path, trials: list[TrialRecord]) -> None:
    assert _faults(tmp_path) == {}


@pytest.mark.long
@pytest.mark.usefixtures("trials")
def test_a_deleted_store_is_reported_and_rebuilt(tmp_path: Path, synced: Synced) -> None:
    assert synced()[0] == 0
    (tmp_path / "mlflow.db").unlink()
    assert _faults(tmp_path) == {"mlflow.db": "is gone, though trials were sent to it"}
    _mend(tmp_path)
    assert _faults(tmp_path) == {}
    assert synced()[1][0].endswith("nothing was missing")


@pytest.mark.long
def test_missing_data_is_reported_per_trial_and_sent(tmp_path: Path, trials: list[TrialRecord], synced: Synced) -> None:
    assert synced("single")[0] == 0
    first, second = (record.path.name for record in trials)
    assert set(_faults(tmp_path)) == {first, second}
    assert _faults(tmp_path)[first].startswith("MLflow lacks 10 points and ")
    _mend(tmp_path)
    assert _faults(tmp_path) == {}
    shutil.rmtree(tmp_path / "mlartifacts")
    assert all("files" in what for what in _faults(tmp_path).values())
    assert len(_faults(tmp_path)) == 3
    _mend(tmp_path)
    assert _faults(tmp_path) == {}


@pytest.mark.usefixtures("trials")
def test_a_deleted_external_store_is_not_mistaken_for_the_default_one(
    tmp_path: Path, initialised_database: Path
) -> None:
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    shutil.copy(initialised_database, elsewhere / "mlflow.db")
    assert sync_to_mlflow((), tmp_path, default_tracking_uri(elsewhere), Console(quiet=True)) == 0
    (elsewhere / "mlflow.db").unlink()
    assert _faults(tmp_path) == {}


@pytest.mark.long
def test_a_broken_store_is_found_where_no_trial_was_recorded_yet(tmp_path: Path) -> None:
    (tmp_path / "mlflow.db").write_bytes(b"no database")
    assert _faults(tmp_path) == {"mlflow.db": "is damaged, incomplete, or from an earlier MLflow"}
    _mend(tmp_path)
    assert _faults(tmp_path) == {}


@pytest.mark.long
@pytest.mark.usefixtures("trials")
def test_a_broken_store_is_filled_anew(tmp_path: Path, synced: Synced) -> None:
    assert synced()[0] == 0
    file = tmp_path / "mlflow.db"
    assert str(file) in default_tracking_uri(tmp_path)
    intact = file.read_bytes()
    for damaged in (b"", b"no database", intact[: len(intact) // 2]):
        file.write_bytes(damaged)
        assert _faults(tmp_path) == {"mlflow.db": "is damaged, incomplete, or from an earlier MLflow"}
    _mend(tmp_path)
    assert _faults(tmp_path) == {}
    assert synced()[1][0].endswith("nothing was missing")


@pytest.mark.long
@pytest.mark.usefixtures("trials")
def test_repairing_one_run_keeps_a_sweep_without_an_id_together(tmp_path: Path, store_uri: str, synced: Synced) -> None:
    synced()
    client = MlflowClient(store_uri)
    runs = client.search_runs(["1"], f"tags.`{keys.TAG_SWEEP}` = 'small'")
    for run in runs:
        client.delete_tag(run.info.run_id, keys.TAG_SWEEP_ID)
    trial = next(run for run in runs if run.data.tags[keys.TAG_KIND] == "trial")
    shutil.rmtree(tmp_path / "mlartifacts" / trial.info.run_id)
    _mend(tmp_path)
    assert len(load_sweep_runs(store_uri, "small").runs) == 2


def test_keys_that_mlflow_does_not_allow_are_stored_once(trials: list[TrialRecord], synced: Synced) -> None:
    trials[0].append_metrics(STEPS, {"val-aux/gsm8k/reward/mean@1": 0.3, "val-aux/gsm8k/reward/mean_at_1": 0.4})
    code, (line,) = synced("small")
    assert (code, line.startswith("small: 22 points")) == (0, True)
    assert synced("small") == (0, ["small: 2 trials compared, nothing was missing"])


@pytest.mark.usefixtures("trials")
def test_a_rejected_metric_costs_only_itself_and_is_not_reported_as_sent(
    synced: Synced, store_uri: str, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    log_batch = MlflowClient.log_batch

    def reject_entropy(client, run_id, metrics=(), **other):
        if any(metric.key == keys.ROLLOUT_ENTROPY for metric in metrics):
            raise MlflowException.invalid_parameter_value("not here")
        log_batch(client, run_id, metrics, **other)

    monkeypatch.setattr(MlflowClient, "log_batch", reject_entropy)
    monkeypatch.setattr("minrl.records.tracking.sending.parse_sqlite_path", lambda _: None)  # as for a server
    code, (line,) = synced("small")
    assert (code, line.startswith("small: 10 points"), "still lacks 10 points of 2 trials" in line) == (1, True, True)
    assert "MLflow rejects 'rollout/entropy' (not here)" in caplog.text
    runs = MlflowClient(store_uri).search_runs(["1"], f"tags.`{keys.TAG_KIND}` = 'trial'")
    assert [(run.info.status, list(run.data.metrics)) for run in runs] == [("FINISHED", [keys.REWARD_MEAN])] * 2
