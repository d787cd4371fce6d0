"""The sweep's run in MLflow shows no result of an earlier submission."""

import math
import os
import shutil
from pathlib import Path

import pytest
from mlflow import MlflowClient

from minrl.analysis.compare.brief import Brief
from minrl.core import keys
from minrl.records.plan import read_plan
from minrl.records.tracking.store import search_runs_by_tags
from minrl.sweeps.running.mlflow_run import finish_mlflow_sweep_run, open_sweep_run
from minrl.sweeps.running.queue import JobQueue
from tests.in_process import run_minrl
from tests.sweeps.changing.cheap_trainer import Study

pytestmark = pytest.mark.long

SHELL_SWEEP = """
name: shell
command: bash train.sh {dir} {seed} {level}
metrics: jsonl
seeds: [0]
"""
SHELL_TRAINER = """
ls runs/shell/*/mlflow.json > "$1/sent.txt"
echo '{"step": 1, "accuracy": 0.25}' >> "$1/log.jsonl"
"""


class TrackedStudy(Study):
    def submit(self, *options, codes=(0,)):
        self.save()
        return self.minrl("sweep", "week.yaml", *options, codes=codes)

    @property
    def uri(self):
        return f"sqlite:///{self.folder}/runs/mlflow.db"

    def read_page(self):
        """The sweep's description, verdict, numbers and report."""
        (run,) = search_runs_by_tags(MlflowClient(self.uri), None, {keys.TAG_KIND: "sweep"})
        metrics = {key: value for key, value in run.data.metrics.items() if not math.isnan(value)}
        report = Path(run.info.artifact_uri.removeprefix("file://"), "report.html").read_text()
        return run.data.tags[keys.TAG_NOTE], run.data.tags[keys.TAG_VERDICT], metrics, report


@pytest.fixture
def finished(tmp_path, monkeypatch, initialised_database):
    def write_pages(sweep_dir, folder):
        for name in ("result.html", "report.html"):
            (folder / name).write_text("the report")

    def finish_with_cheap_pages(rows, plan, tracking, _, *options):
        finish_mlflow_sweep_run(rows, plan, tracking, write_pages, *options)

    monkeypatch.setattr("minrl.sweeps.running.ending.finish_mlflow_sweep_run", finish_with_cheap_pages)
    monkeypatch.setattr("minrl.sweeps.running.mlflow_run.describe_sweep", lambda *_: Brief("b is better"))
    study = TrackedStudy(tmp_path, monkeypatch)
    study.seeds = [0]
    (tmp_path / "runs").mkdir()
    shutil.copy(initialised_database, tmp_path / "runs" / "mlflow.db")
    study.submit()
    return study


def assert_has_no_result(page):
    description, verdict, metrics, report = page
    assert not [text for text in ("better", "done", "report.html") if text in description]
    assert (verdict, metrics) == ("", {})
    assert report != "the report"


def test_only_a_submission_with_trials_to_train_clears_the_result(finished):
    finished.minrl("note", "week", "keep this")
    before, pages = finished.read_page(), []
    assert all(text in before[0] for text in ("b is better", "2 done", "report.html"))
    assert before[2]
    open_sweep_run(finished.uri, finished.sweep_dir, read_plan(finished.sweep_dir))
    assert finished.read_page() == before
    finished.ideas["second"] = 3
    finished.once(lambda: pages.append(finished.read_page()))
    finished.submit()
    assert_has_no_result(pages[0])
    assert "keep this" in pages[0][0]
    _, verdict, metrics, report = finished.read_page()
    assert (verdict, metrics.keys(), report) == ("b is better", before[2].keys(), "the report")


def test_a_submission_to_a_running_sweep_clears_the_result(finished, monkeypatch):
    """The driver has nothing to train, and gets the submission just before it ends."""
    close, pages = JobQueue.close_unless_resubmitted, []

    def submit_and_close(queue):
        monkeypatch.setattr(JobQueue, "close_unless_resubmitted", close)
        finished.seeds = [0, 1]
        assert "is running" in finished.submit()
        return close(queue)

    monkeypatch.setattr(JobQueue, "close_unless_resubmitted", submit_and_close)
    rows, plan = finished.rows(), read_plan(finished.sweep_dir)
    tracking = open_sweep_run(finished.uri, finished.sweep_dir, plan)

    def look_and_finish_former_plan():
        pages.append(finished.read_page())
        finish_mlflow_sweep_run(rows, plan, tracking)  # as a slow worker of the first submission does
        pages.append(finished.read_page())

    finished.once(look_and_finish_former_plan)
    finished.submit()
    assert_has_no_result(pages[0])
    assert pages[1] == pages[0]
    assert "4 done" in finished.read_page()[0]


def test_a_worker_sends_a_renamed_trial_before_it_trains_the_next(tmp_path, initialised_database):
    (tmp_path / "runs").mkdir()
    shutil.copy(initialised_database, tmp_path / "runs" / "mlflow.db")
    (tmp_path / "train.sh").write_text(SHELL_TRAINER)
    environment = {**os.environ, "XDG_CACHE_HOME": str(tmp_path / "cache")}
    for variants in ("{old: {level: 1}}", "{new: {level: 1}, other: {level: 2}}"):
        (tmp_path / "shell.yaml").write_text(f"{SHELL_SWEEP}variants: {variants}\n")
        done = run_minrl(["work", "shell.yaml", "--allow-command"], tmp_path, environment)
        assert done.returncode == 0, done.stdout + done.stderr
    (sent,) = tmp_path.glob("runs/shell/other-*/output/sent.txt")
    assert "new-seed0" in sent.read_text()
    runs = search_runs_by_tags(MlflowClient(f"sqlite:///{tmp_path}/runs/mlflow.db"), None, {keys.TAG_KIND: "trial"})
    assert sorted(run.info.run_name for run in runs) == ["[replaced] old-seed0", "new-seed0", "other-seed0"]
