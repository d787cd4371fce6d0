"""A moved or copied project continues in its own folder, and leaves the original alone."""

import json
import os
import shutil
import sqlite3
import subprocess
import sys
import time
from contextlib import closing
from pathlib import Path

import pytest

from minrl.core.files import read_checksummed_json, write_checksummed_json
from minrl.core.processes import child_process
from minrl.records.plan import list_submission_files
from minrl.records.submissions import relate_folders_to_runs
from minrl.sweeps.planning.ledger import read_ledger
from minrl.trainer.recording.project_files import find_project_root
from tests.sweeps.changing.cheap_trainer import Killed
from tests.sweeps.changing.shell_study import TRAIN, ShellStudy

# The command does not name place.txt, so a submission has no copy of it.
READS_ITS_FOLDER = TRAIN + 'cat place.txt > "$2/used"\n'
WAITS = """echo '{"step": 1, "accuracy": 0.25}' >> "$1/log.jsonl"
while [ -e "$HOLD" ] && [ $SECONDS -lt 300 ]; do touch "$HOLD.seen"; sleep 0.1; done
pwd -P > "$1/place"
echo '{"step": 2, "accuracy": 0.5}' >> "$1/log.jsonl"
"""


def list_files(folder):
    return {file: (file.stat().st_mtime_ns, file.stat().st_size) for file in folder.rglob("*") if file.is_file()}


@pytest.mark.parametrize(
    ("folder", "cwd", "runs", "expected"),
    [
        ("p", "p", "p/runs", {"folder": "..", "cwd": ".."}),
        ("p/exp", "p", "p/runs", {"folder": "../exp", "cwd": ".."}),
        ("p", "elsewhere", "p/runs", {"folder": ".."}),
        ("built-in", "p", "p/runs", {"cwd": ".."}),
        ("p", "p", "scratch/runs", {}),
    ],
)
def test_only_folders_of_one_project_with_the_runs_are_relative(folder, cwd, runs, expected, tmp_path):
    project = find_project_root(tmp_path / folder)
    assert relate_folders_to_runs(tmp_path / folder, project, tmp_path / cwd, tmp_path / runs) == expected


@pytest.fixture
def killed(tmp_path, monkeypatch):
    def kill():
        raise Killed

    study = ShellStudy(tmp_path / "original", monkeypatch)
    study.environment["XDG_CACHE_HOME"] = str(tmp_path / "cache")
    study.write({"train.sh": READS_ITS_FOLDER, "place.txt": "original"})
    study.once(kill)
    with pytest.raises(Killed):
        study.submit()
    return study


@pytest.mark.long
@pytest.mark.parametrize("is_of_release_8", [False, True])
def test_a_copy_resumes_with_its_own_files(killed, is_of_release_8, tmp_path):
    original, copy = killed.folder, tmp_path / "copy"
    for file in list_submission_files(killed.sweep_dir) if is_of_release_8 else ():
        content = read_checksummed_json(file)
        del content["from_runs"]
        write_checksummed_json(file, content)
    shutil.copytree(original, copy)
    (original / "place.txt").write_text("edited in the original")
    before = list_files(original)
    killed.folder, killed.sweep_dir = copy, copy / "runs" / "week"
    killed.minrl("sweep", "week", "--offline", "--allow-command")
    assert killed.read_used() == ["original"] * 2
    assert list_files(original) == before


@pytest.mark.long
def test_a_runs_folder_that_moves_alone_keeps_its_project(killed, tmp_path):
    (tmp_path / "scratch").mkdir()
    runs = Path(shutil.move(killed.folder / "runs", tmp_path / "scratch"))
    killed.folder, killed.sweep_dir = runs.parent, runs / "week"
    killed.minrl("sweep", "week", "--offline")
    assert killed.read_used() == ["original"] * 2


@pytest.mark.long
def test_finished_stopped_and_running_sweeps_continue_in_a_copy_and_after_a_move(tmp_path):
    original, hold = tmp_path / "original", tmp_path / "hold"
    environment = {**os.environ, "HOLD": str(hold), "XDG_CACHE_HOME": str(tmp_path / "cache")}

    def start(folder, *arguments):
        return child_process([sys.executable, "-m", "minrl", *arguments], cwd=folder, env=environment)

    def run(folder, *arguments):
        command = [sys.executable, "-m", "minrl", *arguments]
        subprocess.run(command, cwd=folder, env=environment | {"HOLD": ""}, check=True)

    def wait_for_trial():
        while not hold.with_suffix(".seen").exists():
            time.sleep(0.1)
        hold.with_suffix(".seen").unlink()

    (original / "exp").mkdir(parents=True)
    (original / "exp" / "train.sh").write_text(WAITS)
    for level, name in enumerate(("finished", "stopped", "running")):
        sweep = {"name": name, "command": "bash train.sh {dir} {seed} {level}", "metrics": "jsonl", "seeds": [0]}
        (original / "exp" / f"{name}.yaml").write_text(json.dumps(sweep | {"variants": {"a": {"level": level}}}))
    run(original, "work", "exp/finished.yaml", "--allow-command")
    hold.touch()
    with start(original, "work", "exp/stopped.yaml", "--allow-command") as worker:
        wait_for_trial()
        run(original, "stop", "stopped")
        worker.wait()
    hold.with_suffix(".seen").unlink(missing_ok=True)
    with start(original, "work", "exp/running.yaml", "--allow-command") as worker:
        wait_for_trial()
        copy = shutil.copytree(original, tmp_path / "copy")
        run(copy, "work", "running")
        assert [row.state for row in read_ledger(original / "runs" / "running")] == ["running"]
        run(original, "stop", "running")
        worker.wait()

    def finish(project, names):
        for name in names:
            run(project, "work", name)
        for command in (["sync", "finished"], ["doctor"]):
            run(project, *command)
        places = [next(project.glob(f"runs/{name}/*/output/place")).read_text().strip() for name in names]
        assert places == [str(folder / "exp") for folder in (original, project, project)]
        with closing(sqlite3.connect(project / "runs" / "mlflow.db")) as store:
            states = store.execute("SELECT status FROM runs WHERE name = 'a-seed0' AND lifecycle_stage = 'active'")
            assert states.fetchall() == [("FINISHED",)] * 3

    before = list_files(original)
    finish(copy, ["finished", "stopped", "running"])
    assert list_files(original) == before
    finish(original.rename(tmp_path / "moved"), ["finished", "stopped", "running"])
    assert not original.exists()
