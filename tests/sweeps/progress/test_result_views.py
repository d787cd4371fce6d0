"""All views show a run's result with the same number, name and unit, and the summaries add its side columns."""

import json
import re
from io import StringIO
from pathlib import Path

import pytest
from rich.console import Console

from minrl import open_study
from minrl.analysis.compare.choosing import choose_deciding_endpoint
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.rivals import measure_scores
from minrl.analysis.runs.source import open_sources
from minrl.api.status import print_archive_status, print_sweep_status
from minrl.config.compose import compose
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.core.files import write_checksummed_json
from minrl.core.run_score import ACCURACY, MEAN_SCORE, choose_measure
from minrl.dashboards.documents import build_document
from minrl.dashboards.documents.session import DashboardSession
from minrl.extras.gate.baselines import save_baseline
from minrl.records.directory import LifecycleState, MetricLine, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import PLAN_FILE
from minrl.records.reevaluation import read_all_metric_lines, write_final_metrics
from minrl.records.tracking.contents import read_trial_score
from minrl.sweeps.planning.ledger import read_ledger
from minrl.sweeps.progress.mlflow_summary import build_mlflow_summary
from minrl.sweeps.progress.sweep_result import build_sweep_summary_table, describe_sweep
from minrl.trainer.trial.display.no_signal import find_no_signal_warnings
from minrl.trainer.trial.display.progress import format_step_line, format_trial_summary

STEPS = 4
LEADS = {"grpo": 0.0, "raft": 0.1}
SETTINGS = {"grpo": ["algorithm=grpo", "algorithm.reward=score"], "raft": ["algorithm=raft"]}


def make_final_metrics(lead: float, cut_off: float) -> dict[str, float]:
    """Each evaluation has other values, so that a view cannot read the wrong one unnoticed."""
    names = ("average_at_4", "pass_at_2", "pass_at_4", keys.GREEDY_ACCURACY, keys.SCORE, keys.GREEDY_SCORE)
    averaged = [value + lead for value in (0.3, 0.4, 0.5, 0.6, -7.0, -6.0)]
    metrics = {f"averaged/all/{name}": value for name, value in zip(names, averaged, strict=True)}
    base = (0.11, 0.12, 0.13, 0.14, -9.0, -8.5)
    metrics |= {f"base_final/all/{name}": value for name, value in zip(names, base, strict=True)}
    metrics |= {"final/all/average_at_1": 0.21, "final/all/pass_at_1": 0.21, "final/all/score": -7.7}
    metrics |= {f"{section}/all/{keys.CUT_OFF}": cut_off for section in ("averaged", "final", "base_final")}
    return metrics | {"final/all/problems": 64.0, keys.AVERAGE_POWER: 4.0}


def write_sweep(runs_dir: Path, has_rule: bool, cut_off: float = 0.0, diverged: str = "") -> Path:
    """Three seeds of two variants. The first seed of the variant `diverged` ends after one step."""
    entries = []
    for variant, seed in ((variant, seed) for variant in LEADS for seed in range(3)):
        name, lead = f"{variant}{seed}", LEADS[variant] * (1 + (seed - 1) / 10)
        state, last = (LifecycleState.diverged, 1) if name == f"{diverged}0" else (LifecycleState.done, STEPS)
        record = TrialRecord(runs_dir / "mine" / name)
        config = compose([*SETTINGS[variant], f"trainer.steps={STEPS}", f"seed={seed}", "model.base_seed=0"])
        record.create(config, TrialIdentity("mine", variant, seed, name), {})
        for step in range(last + 1):
            metrics = {"val/all/average_at_2": 0.1, "val/all/pass_at_2": 0.15 + lead, "val/all/score": step - 12.0}
            if step:
                metrics |= {keys.REWARD_ACCURACY: 0.05, keys.REWARD_SCORE: lead - 8, keys.ROLLOUT_ENTROPY: 1 + lead}
            if not has_rule:
                metrics["val/all/guessed_verdicts"] = 1.0
            record.append_metrics(step, metrics)
        record.write_status(TrialStatus(state, last, STEPS, 0.0, 1.0, 1, "elsewhere", metrics=metrics))
        if last == STEPS:
            write_final_metrics(record, MetricLine(last, 0, make_final_metrics(lead, cut_off)), {})
        entry = {"variant": variant, "trial_id": name, "directory": name, "seed": seed, "axes": {}, "steps": STEPS}
        entries.append(entry)
    plan = {"name": "mine", "submitted_at": 0, "variants": SETTINGS, "axes": {}, "seeds": [0, 1, 2], "trials": entries}
    write_checksummed_json(runs_dir / "mine" / PLAN_FILE, plan)
    return runs_dir / "mine"


@pytest.fixture(scope="module")
def marks(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return write_sweep(tmp_path_factory.mktemp("marks"), has_rule=False)


@pytest.fixture(scope="module")
def answers(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return write_sweep(tmp_path_factory.mktemp("answers"), has_rule=True, cut_off=0.25)


def render_summary_table(sweep: Path) -> list[list[str]]:
    console = Console(file=(output := StringIO()), width=80)
    console.print(build_sweep_summary_table(read_ledger(sweep), describe_sweep("mine", sweep.parent, None)))
    return [line.split() for line in output.getvalue().splitlines()]


def summarize_trial(path: Path) -> str:
    return "\n".join(format_trial_summary(read_all_metric_lines(TrialRecord(path)), STEPS))


def compare(sweep: Path) -> Comparisons:
    return Comparisons(open_sources(["mine"], sweep.parent), checks=False)


def test_the_result_is_a_score_only_if_all_runs_have_one() -> None:
    graded = {"val/all/average_at_2", "val/all/score"}
    guessed = {*graded, keys.REWARD_GUESSED_VERDICTS}
    assert [choose_measure(graded), choose_measure(guessed, graded, ())] == [ACCURACY, MEAN_SCORE]
    assert choose_measure(guessed, {"val/all/average_at_2"}) is ACCURACY


def test_a_trial_without_a_rule_shows_its_mean_score(marks: Path) -> None:
    record = TrialRecord(marks / "grpo1")
    summary = summarize_trial(record.path)
    assert "held-out score -7.000, greedy -6.000 (averaged weights, 64 problems, 4 responses each)" in summary
    assert "base model in the same evaluation: -9.000, greedy -8.500" in summary
    step_line = format_step_line(record.status(), None)
    assert "score -8.000  held-out curve -8.000" in step_line
    assert "%" not in summary + step_line
    assert read_trial_score(record).page_metrics == {"held-out score": -7.0}
    assert keys.is_page_metric("held-out score")


def test_a_sweep_without_a_rule_shows_its_mean_score(marks: Path, tmp_path: Path) -> None:
    assert ["raft", "3", "-9.000", "-6.900", "-5.900", "1.100"] in render_summary_table(marks)
    study = open_study("mine", marks.parent)
    assert study.runs["score"].mean() == pytest.approx(-6.95)
    table = repr(study.table("grpo"))
    assert "raft is better than grpo by 0.100 (3 seeds)" in table
    assert "Held-out score, minus grpo (-7.000)" in table
    assert not re.search("accuracy|points", table)
    study.export(archive := str(tmp_path / "mine.zip"))
    console = Console(file=(output := StringIO()), width=120)
    for lists_trials in (False, True):
        print_sweep_status(marks, lists_trials, console)
        print_archive_status(archive, tmp_path, lists_trials, False, console)
    assert output.getvalue().count("-6.900") == 4
    mlflow = build_mlflow_summary(read_ledger(marks), {}, None)
    assert mlflow.metrics["held-out score/raft"] == pytest.approx(-6.9)
    assert "%" not in mlflow.description


def test_the_dashboard_shows_a_score_without_percent(marks: Path) -> None:
    session = DashboardSession(["mine"], marks.parent)
    page = build_document(session, "summary", {})
    assert page["pictures"][0]["title"].startswith("Held-out score")
    assert not re.search(r'(?<![\w/])[Aa]ccuracy(?!\w)|\d points|\.\d+%|"%"', json.dumps(page))
    [board] = build_document(session, "board", {})["sweeps"]
    assert (board["measure"], board["rows"][0]["cells"][0]["accuracy"]) == ("score", -7.0)


def test_a_diverged_run_keeps_its_last_score_and_has_the_worst_in_tuning(tmp_path: Path) -> None:
    sweep = write_sweep(tmp_path, has_rule=False, diverged="raft")
    assert compare(sweep).values("raft", "steady_score").tolist() == [-11, -8, -8]
    comparisons = compare(sweep)
    name = choose_deciding_endpoint(comparisons.endpoints)
    scores = measure_scores(comparisons.runs, name, comparisons.endpoints.define(name))
    assert list(scores.by_run.values()) == [-8, -8, -8, -12, -8, -8]


def test_a_baseline_file_keeps_the_scores_and_an_earlier_one_compares_accuracies(marks: Path, tmp_path: Path) -> None:
    def compare_with_file() -> tuple[str, float]:
        study = open_study(["mine", file], marks.parent)
        [difference] = study.require("steady_score >= -0.01", of="raft", against="main").differences
        return difference.label, difference.effect

    save_baseline(compare(marks), "grpo", file := tmp_path / "main.json")
    assert compare_with_file() == ("held-out score", pytest.approx(0.1))
    content = json.loads(file.read_text())
    for run in content["runs"]:
        run["metrics"] = {key: curve for key, curve in run["metrics"].items() if not re.search("score|guessed", key)}
    file.write_text(json.dumps(content))
    assert compare_with_file() == ("held-out accuracy", pytest.approx(0.1))


def test_summaries_show_greedy_pass_at_k_and_cut_off_responses(answers: Path) -> None:
    summary = summarize_trial(answers / "grpo1")
    assert "held-out accuracy 30.0%, greedy 60.0%, pass@4 50.0%, cut off 25.0% (averaged weights" in summary
    assert "base model in the same evaluation: 11.0%, greedy 14.0%, pass@4 13.0%, cut off 25.0%" in summary
    table = render_summary_table(answers)
    assert table[1] == ["variant", "seeds", "training", "accuracy", "greedy", "pass@4", "off", "entropy"]
    assert ["raft", "3", "11.0%", "40.0%", "70.0%", "60.0%", "25.0%", "1.100"] in table
    assert ["base", "model", "11.0%", "14.0%", "13.0%", "25.0%"] in table
    description = build_mlflow_summary(read_ledger(answers), {}, None).description
    assert re.search(r"raft\W+3\W+11.0%\W+40.0%\W+70.0%\W+60.0%\W+25.0%", description)
    assert re.search(r"base model\W+11.0%\W+14.0%\W+13.0%", description)


@pytest.mark.parametrize(
    ("name", "label", "level"),
    [
        ("greedy", "greedy accuracy of averaged weights", 0.6),
        ("pass@2", "held-out pass@2 of averaged weights", 0.4),
        ("pass@k", "held-out pass@4 of averaged weights", 0.5),
        ("final_pass_at_k", "held-out pass@4 of averaged weights", 0.5),
        ("pass_at_k", "late pass@2 of the held-out curve", 0.15),
    ],
)
def test_a_metric_names_its_k_and_its_weights(answers: Path, name: str, label: str, level: float) -> None:
    comparisons = compare(answers)
    difference = comparisons.difference("raft", "grpo", name)
    assert (difference.label, difference.unit) == (label, "share correct")
    assert comparisons.variant_mean("grpo", name) == pytest.approx(level)


def test_names_without_a_rule(marks: Path) -> None:
    means = [compare(marks).variant_mean("grpo", name) for name in ("greedy", "score", "accuracy")]
    assert means == pytest.approx([-6, -8, 0.3])


def test_a_k_that_was_not_measured_is_rejected(answers: Path) -> None:
    with pytest.raises(ConfigError, match=r"pass@8.*pass@2, pass@4"):
        compare(answers).endpoints.resolve("pass@8")


@pytest.mark.parametrize(("share", "is_reported"), [(0.75, True), (0.5, False)])
def test_most_responses_are_cut_off(share: float, is_reported: bool) -> None:
    settings = {"task.name": "math", "rollout.n": 8, "rollout.prompts_per_step": 8}
    steps = [{keys.RESPONSE_LENGTH_CLIP_RATIO: share, keys.GROUP_MIXED: 0.5}]
    warnings = find_no_signal_warnings(steps, settings)
    assert ["rollout.max_response_length" in line for line in warnings] == [True] * is_reported
