"""Running the same command again keeps all work, and finishes what a kill or a lost file has left."""

import socket
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from minrl.records.backup import BACKUP_FILE, update_backup
from minrl.sweeps.running.workers.leases import LeaseManager
from minrl.sweeps.storage.shared_folder import SharedFolder
from tests.sweeps.changing.shell_study import TRAIN, ShellStudy


@pytest.fixture
def study(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> ShellStudy:
    study = ShellStudy(tmp_path, monkeypatch)
    study.variants = {"low": {"level": 30}}
    study.seeds = [0, 1]
    return study


def test_each_attempt_without_resume_is_kept(study: ShellStudy, tmp_path_factory: pytest.TempPathFactory) -> None:
    ready = tmp_path_factory.mktemp("outside") / "ready"
    study.seeds = [0]
    study.write({"train.sh": f"{TRAIN}test -e {ready}\n"})
    for _ in range(2):
        study.submit(codes=(1,))
    ready.touch()
    printed = " ".join(study.submit().split())
    [row] = study.rows()
    kept = sorted(row.path.glob("abandoned/*/output/used"))
    assert (row.state, len(kept)) == ("done", 2)
    assert "train again: 1 trial" in printed
    assert "from step" not in printed
    assert f"kept in {kept[-1].parents[1].relative_to(study.folder)}" in printed.replace(f"{study.folder}/", "")


@pytest.mark.parametrize(
    ("name", "is_restored"),
    [
        ("status.json", True),
        ("trial.json", True),
        ("config.yaml", True),
        ("origin.json", True),
        ("environment.json", False),
        ("metrics.jsonl", False),
    ],
)
def test_a_finished_trial_without_copies_stays_finished(study: ShellStudy, name: str, is_restored: bool) -> None:
    study.submit()
    before = study.rows()
    trial = before[0].path
    (trial / BACKUP_FILE).unlink()
    (trial / name).unlink()
    (trial / "output" / "used").write_text("first attempt")
    assert name in study.minrl("doctor", codes=(1,))
    study.minrl("doctor", "--fix", codes=(0, 1))
    study.submit()
    assert study.read_used()[0] == "first attempt"
    assert [(row.path, row.state, row.metrics) for row in study.rows()] == [
        (row.path, row.state, row.metrics) for row in before
    ]
    study.minrl("doctor", codes=(0,) if is_restored else (1,))


def test_one_lost_record_is_one_problem(study: ShellStudy) -> None:
    study.submit()
    (study.rows()[0].path / "environment.json").write_text("")
    assert "1 problem repaired" in study.minrl("doctor", "--fix")
    assert study.minrl("doctor") == "nothing is wrong\n"


@pytest.mark.parametrize("lost", ["plan.json", "submissions/0003-*.json"])
def test_a_retraining_and_an_accepted_edit_survive_one_file(study: ShellStudy, lost: str) -> None:
    study.submit()
    study.submit("--retrain")
    study.write({"train.sh": f"{TRAIN}true\n"})
    study.submit("--accept-edit", "train.sh")
    ids = study.list_ids()
    [file] = study.sweep_dir.glob(lost)
    file.unlink()
    assert file.name in study.minrl("doctor", codes=(1,))
    assert "2 done before, 0 to run" in study.submit()
    assert study.list_ids() == ids
    assert study.minrl("doctor").endswith("nothing is wrong\n")


def test_a_copy_cannot_name_another_file(study: ShellStudy) -> None:
    study.submit()
    update_backup(study.rows()[0].path, {"../../../planted.py": b"pass"})
    study.minrl("doctor", "--fix")
    assert not list(study.folder.rglob("planted.py"))


def test_the_same_command_removes_only_the_temporary_files_of_dead_processes(study: ShellStudy) -> None:
    study.submit()
    trial, host = study.rows()[0].path, socket.gethostname()
    dead = [folder / f".plan.json.{host}.{2**22 + 1}.tmp" for folder in (study.sweep_dir, trial)]
    others = [trial / f".a.{host}.1.tmp", trial / f".a.elsewhere.{2**22 + 1}.tmp", trial / "output" / dead[0].name]
    for file in (*dead, *others):
        file.touch()
    study.submit()
    assert [file for file in (*dead, *others) if file.exists()] == others
    assert study.minrl("doctor") == "nothing is wrong\n"


@pytest.mark.long
def test_a_worker_sends_what_a_kill_after_the_last_trial_has_left(
    recorded_here: Path, store_of_runs: None, write_spec, minrl
) -> None:
    spec = str(write_spec())
    assert minrl("sweep", spec, "--offline")[0] == 0
    assert "MLflow lacks" in minrl("doctor")[1]
    code, printed = minrl("work", spec)
    assert code == 0
    assert printed.endswith("small: all 2 trials have ended, so nothing is left to train\n")
    assert minrl("doctor") == (0, "nothing is wrong\n")
    with closing(sqlite3.connect(recorded_here / "mlflow.db")) as database:
        assert database.execute("SELECT status FROM runs").fetchall() == [("FINISHED",)] * 3


def test_a_corrupted_lease_does_not_stop_a_worker(tmp_path: Path) -> None:
    (tmp_path / ".leases" / "grpo.3").mkdir(parents=True)
    (tmp_path / ".leases" / "grpo.3" / "lease.json").touch()
    [lease] = LeaseManager(SharedFolder(tmp_path), "worker", []).read_newest().values()
    assert (lease.number, lease.worker) == (3, None)
