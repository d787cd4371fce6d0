"""All views show the same held-out accuracy, although a run logs three."""

import shutil
from dataclasses import replace
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from minrl import open_study
from minrl.analysis.compare.brief import describe_means
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.runs.source import open_sources
from minrl.api.status import print_archive_status, print_sweep_status
from minrl.config.compose import compose
from minrl.core.files import write_checksummed_json
from minrl.core.run_score import ACCURACY
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.directory import (
    AVERAGED_POLICY_DIR,
    LifecycleState,
    MetricLine,
    TrialIdentity,
    TrialRecord,
    TrialStatus,
)
from minrl.records.plan import PLAN_FILE
from minrl.records.reevaluation import read_all_metric_lines, write_final_metrics
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from minrl.sweeps.progress.imported import build_archive_trial_rows
from minrl.sweeps.progress.sweep_result import build_sweep_summary_table, describe_sweep
from minrl.sweeps.progress.variant_scores import LATE_NOTE, measure_variant_scores
from minrl.sweeps.progress.views import SweepProgress, make_progress_view
from minrl.trainer.trial.display.progress import format_trial_summary

STEPS = 12  # the curve ends at 32%, and its last quarter has the mean 31%
LAST = {"final/all/average_at_16": 0.478, "final/all/problems": 64.0}
AVERAGED = {**LAST, "averaged/all/average_at_16": 0.562, "averaged/all/power": 4.0}


def write_sweep(runs_dir: Path, **ends: dict[str, float] | int) -> Path:
    """One trial for each variant, with its final evaluation or the step at which it diverges."""
    entries = []
    for variant, end in ends.items():
        state, last = (LifecycleState.diverged, end) if isinstance(end, int) else (LifecycleState.done, STEPS)
        record = TrialRecord(runs_dir / "mine" / variant)
        record.create(compose([f"trainer.steps={STEPS}"]), TrialIdentity("mine", variant, 0, variant), {})
        for step in range(last + 1):
            metrics = {"val/all/average_at_4": 0.2 + step / 100}
            record.append_metrics(step, metrics)
        record.write_status(TrialStatus(state, last, STEPS, 0.0, 1.0, 1, "elsewhere", metrics=metrics))
        if end and isinstance(end, dict):
            write_final_metrics(record, MetricLine(last, 0, end), {})
        for folder in ("policy", AVERAGED_POLICY_DIR):
            (record.path / folder).mkdir(parents=True)
        entries.append(
            dict.fromkeys(("variant", "trial_id", "directory"), variant) | {"seed": 0, "axes": {}, "steps": STEPS}
        )
    plan = {"name": "mine", "submitted_at": 0, "variants": dict.fromkeys(ends, ()), "axes": {}, "seeds": [0]}
    write_checksummed_json(runs_dir / "mine" / PLAN_FILE, {**plan, "trials": entries})
    return runs_dir / "mine"


@pytest.mark.parametrize(
    ("end", "score", "name"),
    [(AVERAGED, 0.562, "held-out accuracy"), (LAST, 0.478, "held-out accuracy"), ({}, 0.31, "late held-out accuracy")],
)
def test_all_views_show_the_same_accuracy(end: dict[str, float], score: float, name: str, tmp_path: Path) -> None:
    sweep, percent = write_sweep(tmp_path, grpo=end, raft=end), f"{score:.1%}"
    rows, study = read_ledger(sweep), open_study("mine", tmp_path)
    archive = str(tmp_path / "mine.zip")
    study.export(archive)
    assert study.runs["score"].tolist() == pytest.approx([score, score])
    assert f"{name.capitalize()}, points above grpo ({percent})" in repr(study.table("grpo"))
    summary = format_trial_summary(read_all_metric_lines(TrialRecord(rows[0].path)), STEPS)
    assert any(line.startswith(f"{name} {percent}") for line in summary)

    console = Console(file=(output := StringIO()), width=120)
    answers = iter([[replace(row, state=TrialState.running) for row in rows], rows])
    with make_progress_view(console, SweepProgress(lambda: next(answers), "mine", "")):
        pass
    assert f"12/12, {name} {percent}" in output.getvalue()
    for outcome in (describe_sweep("mine", tmp_path, None), None):
        console.print(build_sweep_summary_table(rows, outcome))
    for lists_trials in (False, True):
        print_sweep_status(sweep, lists_trials, console)
        print_archive_status(archive, tmp_path, lists_trials, False, console)
    assert [percent in line.split() for line in output.getvalue().splitlines() if line.startswith("grpo")] == [True] * 7

    for source in ("mine", archive):
        session = DashboardSession([source], tmp_path)
        page = build_document(session, "summary", {})
        assert (page["columns"][0]["heading"], page["pictures"][0]["rows"][0]["cell"]["mean"]) == (name, percent)
        [cell] = build_document(session, "board", {})["sweeps"][0]["rows"][0]["cells"]
        assert (cell["accuracy"], cell["is_score"]) == (pytest.approx(score), True)


@pytest.mark.parametrize("others", [[LAST], [{}], [3], [11], [AVERAGED, 3], [AVERAGED, LAST], [LAST, {}]])
def test_status_follows_compare_if_evaluations_differ(others: list[dict[str, float] | int], tmp_path: Path) -> None:
    sweep = write_sweep(tmp_path, grpo=AVERAGED, **{f"other{index}": end for index, end in enumerate(others)})
    cells = describe_means(Comparisons(open_sources(["mine"], tmp_path))).main.cells
    for rows in (read_ledger(sweep), build_archive_trial_rows(*open_sources(["mine"], tmp_path))):
        scores = measure_variant_scores(rows)
        for variant, accuracy in ((variant, cell.value) for variant, cell in cells.items()):
            assert scores[variant].mean == pytest.approx(accuracy)
            assert (scores[variant].note == LATE_NOTE.format(measure=ACCURACY)) == (accuracy < 0.4)


def test_labels_name_the_last_weights_and_data_keep_their_descriptions(tmp_path: Path) -> None:
    write_sweep(tmp_path, grpo=AVERAGED, raft=AVERAGED)
    difference = open_study("mine", tmp_path).compare("raft", "grpo", "end_score")
    assert (difference.label, difference.endpoint) == ("held-out accuracy of last weights", "final held-out accuracy")


def test_a_run_names_only_the_weights_that_earned_its_score(tmp_path: Path) -> None:
    sweep = write_sweep(tmp_path, averaged=AVERAGED, last=LAST, curve={}, removed=AVERAGED)
    shutil.rmtree(sweep / "removed" / AVERAGED_POLICY_DIR)
    runs = open_study("mine", tmp_path).runs.set_index("variant")
    assert runs["weights"].dropna().to_dict() == {
        "averaged": str(sweep / "averaged" / AVERAGED_POLICY_DIR),
        "last": str(sweep / "last" / "policy"),
    }
    assert runs.loc["removed", ["score", "score_key"]].tolist() == [0.562, "averaged/all/average_at_16"]
