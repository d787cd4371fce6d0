"""Cuts a small sample out of a folder with `runs/`, as an archive for the tests beside this file.

    python tools/cut_runs.py FOLDER SAMPLE.tar.xz SWEEP/TRIAL...

The sample has the named trials with their newest checkpoints, their runs and artifacts in MLflow, the plans of all
sweeps, and the base models. FOLDER stays as it is.
"""

import shutil
import sqlite3
import sys
import tarfile
import tempfile
from contextlib import closing
from pathlib import Path

RUN_TABLES = ("metrics", "latest_metrics", "params", "tags")  # tables by run_uuid


def write_sample_archive(folder: Path, archive: Path, kept_trials: set[str]) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        sample = Path(temporary) / "sample"
        shutil.copytree(folder, sample)
        runs = sample / "runs"
        for status in runs.glob("*/*/status.json"):
            trial = status.parent
            if str(trial.relative_to(runs)) not in kept_trials:
                shutil.rmtree(trial)
            else:
                checkpoints = sorted(trial.glob("checkpoints/step_*"), key=lambda path: int(path.name.split("_")[1]))
                for older in checkpoints[:-1]:
                    shutil.rmtree(older)
        run_ids = _prune_mlflow_store(
            runs / "mlflow.db", {(trial.split("/")[0], trial.rpartition("-")[2]) for trial in kept_trials}
        )
        for artifacts in (runs / "mlartifacts").iterdir():
            if artifacts.name not in run_ids:
                shutil.rmtree(artifacts)
        with tarfile.open(archive, "w:xz", preset=9) as tar:
            tar.add(sample, ".", filter=_strip_owner)


def _prune_mlflow_store(file: Path, trials: set[tuple[str, str]]) -> set[str]:
    """Keeps only the runs of sweeps and of these trials (sweep, first 8 digits of the id). Returns their ids."""
    with closing(sqlite3.connect(file)) as store, store:
        tags = store.execute("SELECT run_uuid, key, value FROM tags WHERE key LIKE 'minrl.%'").fetchall()
        tags_by_run: dict[str, dict[str, str]] = {}
        for run, key, value in tags:
            tags_by_run.setdefault(run, {})[key] = value
        run_ids = {
            run
            for run, run_tags in tags_by_run.items()
            if run_tags["minrl.kind"] == "sweep" or (run_tags["minrl.sweep"], run_tags["minrl.trial_id"][:8]) in trials
        }
        placeholders = ", ".join("?" * len(run_ids))
        for table in (*RUN_TABLES, "runs"):
            store.execute(f"DELETE FROM {table} WHERE run_uuid NOT IN ({placeholders})", sorted(run_ids))
    with closing(sqlite3.connect(file)) as store:
        store.execute("VACUUM")
    return run_ids


def _strip_owner(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.uid = member.gid = 0
    member.uname = member.gname = ""
    return member


if __name__ == "__main__":
    write_sample_archive(Path(sys.argv[1]), Path(sys.argv[2]), set(sys.argv[3:]))
