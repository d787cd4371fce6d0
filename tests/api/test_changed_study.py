"""All views compare a sweep on its finished trials, also after a change that lets these trials resume."""

import random
import re
from dataclasses import replace
from pathlib import Path

import pytest

from minrl import open_study
from minrl.analysis.imports.detection.sources import _walk_files
from minrl.analysis.runs.settings import select_studied_settings
from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.dashboards.documents.session import DashboardSession
from minrl.dashboards.documents.summary import summary
from minrl.records.directory import LifecycleState, MetricLine, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import write_plan
from minrl.records.reevaluation import write_final_metrics
from minrl.records.result_versions import RESULTS_VERSION
from minrl.records.stop_request import request_stop
from minrl.trainer.recording.resuming import update_record_for_resume

VARIANTS = ("grpo", "raftpp")
SETTINGS = ("trainer.steps=8", "evaluation.every=2", "evaluation.final_k=8", "evaluation.final_problems=100")
SWEEP = Path("runs/s")


@pytest.fixture(autouse=True)
def project(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MINRL_RUNS_DIR", "runs")
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)
    Path("s.yaml").write_text("name: s")


def submit(seeds: int, steps: int = 8, varied: tuple[str, ...] = (), **entry: str) -> None:
    shared = {"axes": {}, "steps": steps, **entry}
    trials = [
        {"variant": name, "seed": seed, "trial_id": f"{name}{seed}", "directory": f"{name}{seed}", **shared}
        for seed in range(seeds)
        for name in VARIANTS
    ]
    variants = {name: [f"algorithm={name}", *varied] for name in VARIANTS}
    write_plan(SWEEP, {"trials": trials, "variants": variants, "file": "s.yaml"})


def train(
    variant: str, seed: int, *overrides: str, last: int | None = None, state: str = "done", evaluate: str | None = None
) -> None:
    """RAFT++ gains one point over GRPO with each step."""
    config = compose([f"algorithm={variant}", f"seed={seed}", *SETTINGS, *overrides])
    config = replace(config, program=replace(config.program, evaluate=evaluate))
    evaluation, steps = config.evaluation, config.trainer.steps
    record = TrialRecord(SWEEP / f"{variant}{seed}")
    if not record.exists:
        record.create(config, TrialIdentity("s", variant, seed, record.path.name), {"code_hash": RESULTS_VERSION})
    update_record_for_resume(record, config)
    slope = 0.01 * (1 + VARIANTS.index(variant)) + random.Random(record.path.name).uniform(0, 1e-4)
    for step in range(len(record.metric_lines()), (last or steps) + 1):
        accuracy = 0.2 + slope * step
        metrics = {keys.REWARD_ACCURACY: accuracy}
        if step % evaluation.every == 0 or step == steps:
            metrics["val/all/average_at_4"] = accuracy
        record.append_metrics(step, metrics)
    if state == "done":
        final = {keys.average_at(evaluation.final_k): accuracy, keys.PROBLEMS: evaluation.final_problems}
        metrics = {keys.final_key(keys.VAL_ALL, name): value for name, value in final.items()}
        write_final_metrics(record, MetricLine(steps, 0, metrics), {"evaluate": config.program.evaluate})
    record.write_status(TrialStatus(LifecycleState(state), last or steps, steps, 0, 0, 1, "here"))


def train_seeds(seeds: range, *overrides: str, evaluate: str | None = None) -> None:
    for seed in seeds:
        for variant in VARIANTS:
            train(variant, seed, *overrides, evaluate=evaluate)


def open_dashboard() -> DashboardSession:
    return DashboardSession(["s"], SWEEP.parent)


def assert_all_views_show(seeds: int, points: int, metric: str = "final_score") -> None:
    study = open_study("s")
    compared = study.compare("raftpp", "grpo")
    assert (compared.n, round(100 * compared.effect), compared.metric) == (seeds, points, metric)
    assert compared.is_tested
    shown = open_dashboard().get_snapshot().comparisons.difference("raftpp", "grpo", "steady_score")
    assert (shown.effect, shown.low) == (compared.effect, compared.low)
    assert f"+{100 * compared.effect:.1f}" in str(summary(open_dashboard())["columns"][0])
    findings = [finding for verdict in study.test_claims().verdicts for finding in verdict.findings if finding.pairs.n]
    assert pytest.approx(compared.effect) in [abs(finding.pairs.values.mean()) for finding in findings]
    assert f"{100 * compared.effect:.1f}" in study.answer("positive_only").html


@pytest.mark.parametrize(
    ("change", "metric"),
    [
        ("engine.micro_batch_tokens=2048", "final_score"),
        ("evaluation.every=1", "final_score"),
        ("evaluation.final_k=16", "score"),
        ("evaluation.final_problems=50", "score"),
    ],
)
def test_a_harmless_change_blocks_no_view(change: str, metric: str) -> None:
    submit(4)
    train_seeds(range(3))
    train("grpo", 3)
    train("raftpp", 3, change)
    assert_all_views_show(4, 8, metric)


def test_final_scores_on_other_problems_get_no_test() -> None:
    submit(4)
    train_seeds(range(3))
    train("grpo", 3)
    train("raftpp", 3, "evaluation.final_problems=50")
    assert open_study("s").compare("raftpp", "grpo", "final_score").failure is not None


def test_another_learning_rate_blocks_every_view() -> None:
    submit(4)
    train_seeds(range(3))
    train_seeds(range(3, 4), "optim.lr=0.1")
    study = open_study("s")
    for view in (lambda: study.compare("raftpp", "grpo"), study.test_claims):
        with pytest.raises(ConfigError, match=r"(?s)--accept-differences.*optim\.lr"):
            view()
    assert re.search(r"(?s)^No answer: .*accept_differences=True.*optim\.lr", study.answer("positive_only").html)
    assert "also differ in optim.lr" in summary(open_dashboard())["answer"]
    for accept in (False, True):
        snapshot = DashboardSession(["s"], SWEEP.parent, accept_differences=accept).get_snapshot()
        assert snapshot.comparisons.difference("raftpp", "grpo", "steady_score").is_tested is accept


def test_a_harmless_setting_is_shown_only_if_the_sweep_varies_it() -> None:
    train("grpo", 0)
    train("raftpp", 0, "engine.micro_batch_tokens=64")
    for varied in ((), ("engine.micro_batch_tokens=64",)):
        submit(1, varied=varied)
        settings = select_studied_settings(open_dashboard().get_snapshot().runs)
        assert ("engine.micro_batch_tokens" in settings.index) is bool(varied)


def test_longer_training_is_compared_at_one_length_throughout() -> None:
    train_seeds(range(3))
    submit(3, steps=10)
    assert_all_views_show(3, 8)
    train_seeds(range(1), "trainer.steps=10")
    train("raftpp", 1, "trainer.steps=10")
    train("grpo", 1, "trainer.steps=10", last=9, state="interrupted")
    assert_all_views_show(3, 8)
    earlier = open_study("s").compare("raftpp", "grpo")
    assert earlier.until == 8
    assert open_study("s", until=10).compare("raftpp", "grpo").effect == pytest.approx(0.1, abs=0.002)
    train("grpo", 1, "trainer.steps=10")
    submit(4, steps=10)
    train_seeds(range(2, 4), "trainer.steps=10")
    assert_all_views_show(4, 10)
    again = open_study("s", until=8).compare("raftpp", "grpo")
    assert (again.n, again.effect, again.metric) == (3, earlier.effect, "final_score")
    with pytest.raises(ConfigError, match="8 or 10"):
        open_study("s", until=7)


def test_a_trial_that_diverged_before_the_change_still_counts() -> None:
    train("grpo", 3, last=4, state="diverged")
    submit(4, steps=10)
    train_seeds(range(3), "trainer.steps=10")
    train("raftpp", 3, "trainer.steps=10")
    accounts = open_study("s").compare("raftpp", "grpo").accounts
    assert [run.length for run in accounts if run.condition == "diverged"] == [10]


def test_results_of_a_replaced_evaluation_command_are_not_used() -> None:
    submit(4, evaluate="new")
    train_seeds(range(3), evaluate="new")
    train_seeds(range(3, 4), evaluate="old")
    assert_all_views_show(3, 8)


def test_the_brief_does_not_repeat_the_waiting_trials() -> None:
    submit(5)
    train_seeds(range(1))
    text = repr(open_study("s").table("grpo").brief)
    assert "missing" not in text
    assert "1 seeds" not in text


def test_trials_that_were_stopped_before_their_start_are_not_offered() -> None:
    submit(2)
    train_seeds(range(1))
    assert summary(open_dashboard())["next_step"].startswith("finish the planned runs")
    for variant in VARIANTS:
        request_stop(SWEEP / f"{variant}1", "not needed")
    snapshot = open_dashboard().get_snapshot()
    assert "with other seeds" in snapshot.result.next_step
    assert not snapshot.runs.missing
    assert open_study("s").status()["state"].tolist() == ["done", "done", "stopped", "stopped"]


def test_an_import_takes_no_earlier_end_for_a_run() -> None:
    train("grpo", 0)
    train("grpo", 0, "trainer.steps=10")
    assert len(list(SWEEP.rglob("metrics.jsonl"))) == 2
    assert [file.name for file in _walk_files(SWEEP, {})].count("metrics.jsonl") == 1
