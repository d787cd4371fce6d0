"""Studies in which the name of a metric, or the form of a file, could mislead."""

import json
import sqlite3
from contextlib import closing

import pytest

from minrl.analysis.compare import ranking
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.imports.detection.detect import detect_study
from minrl.analysis.measures.headlines import choose_headline_endpoints, choose_table_endpoints
from minrl.analysis.runs.read_options import ReadOptions
from minrl.core.errors import ConfigError

HELD_OUT = "val/all/average_at_1"


def read(folder, files):
    for name, content in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(content if isinstance(content, str) else json.dumps(content))
    return detect_study([str(folder)], ReadOptions(), "study")


def table(folder, **values):
    rows = [",".join([variant, *map(str, values.values())]) for variant in ("grpo", "dapo")]
    return read(folder, {"scores.csv": "\n".join([",".join(["variant", *values]), *rows])}).study.runs()


def lines(rows):
    return "".join(json.dumps(row) + "\n" for row in rows)


@pytest.mark.parametrize("name", ["eval/sentiment_accuracy", "secondary_accuracy", "all/recall@10"])
def test_a_result_comes_before_the_training_reward(tmp_path, name) -> None:
    runs = table(tmp_path, **{name: 0.5, "reward_mean": 0.7, "train_runtime": 9.5})
    assert (choose_headline_endpoints(runs), choose_table_endpoints(runs)) == ([name], [name, "reward_mean"])


def test_counts_are_metrics_but_no_columns(tmp_path) -> None:
    runs = table(tmp_path, acc=48.0, correct=240, n=500, num_truncated=7, loss=0.2)
    assert choose_table_endpoints(runs) == ["acc", "loss"]
    assert {"correct", "n", "num_truncated"} <= {*runs.logged}


def test_a_number_of_correct_answers_may_be_the_only_result(tmp_path) -> None:
    assert choose_headline_endpoints(table(tmp_path, num_correct=240, n=500)) == ["num_correct"]


@pytest.mark.parametrize(("strict", "warnings"), [(0.02, 1), (0.4, 0)])
@pytest.mark.parametrize("tasks", [["gsm8k"], ["gsm8k", "svamp"]])
def test_the_accuracy_accepts_any_form_of_answer(tmp_path, strict, warnings, tasks) -> None:
    names = ("exact_match,strict-match", "exact_match,flexible-extract")
    files = {
        f"{variant}/results.json": {"results": {task: dict(zip(names, values, strict=True)) for task in tasks}}
        for variant, values in {"grpo": (0.3, 0.34), "dapo": (strict, 0.52)}.items()
    }
    reading = read(tmp_path, files)
    metrics = reading.study.runs().metrics
    assert {*metrics["value"][metrics["key"].str.startswith("val/")]} == {0.34, 0.52}
    assert any("accuracy is exact_match.flexible-extract in gsm8k" in line for line in reading.lines)
    assert sum("ranks the variants" in it for it in reading.study.metadata["warnings"]) == warnings * len(tasks)


def test_results_after_a_filter_are_no_headline(tmp_path) -> None:
    log = lines({"step": step, "env/all/correct": 0.5, "optim/entropy": 0.3} for step in (1, 2))
    files = {"plain/metrics.jsonl": log, "filtered/metrics.jsonl": log}
    runs = read(tmp_path, files | {"filtered/config.json": {"remove_constant_reward_groups": True}}).study.runs()
    assert (choose_headline_endpoints(runs), choose_table_endpoints(runs)) == ([], ["trained/entropy"])


@pytest.mark.parametrize("form", ["Eval at step 2:", "global_step 2, eval_metrics:"])
def test_evaluations_in_the_console_of_openrlhf(tmp_path, form) -> None:
    log = "".join(f"Global step {step}: {{'rollout/reward_mean': 0.5}}\n" for step in (1, 2))
    log += f"{form} {{'eval_math_pass1': 0.25}}\n"
    assert read(tmp_path, {"grpo.log": log, "dapo.log": log}).study.names["eval_math_pass1"] == HELD_OUT


@pytest.mark.parametrize("low", [0, 0.1])
def test_an_acc_in_dumps_must_be_0_or_1(tmp_path, low) -> None:
    dump = lines({"input": f"q{value}", "output": "a", "score": value, "acc": value} for value in (low, 1))
    runs = read(tmp_path, {f"{variant}/val/1.jsonl": dump for variant in ("grpo", "dapo")}).study.runs()
    assert (HELD_OUT in runs.logged) == (low == 0)


def test_a_chart_over_time_uses_the_steps_of_each_run(tmp_path) -> None:
    head = ",".join(f"{run} - {key}" for run in ("grpo", "dapo") for key in ("acc", "acc__MIN", "acc__MAX", "_step"))
    rows = "1.5,.1,.1,.1,0,,,,\n1.7,,,,,.2,.2,.2,0\n2.5,.3,.3,.3,5,,,,\n2.7,,,,,.4,.4,.4,5\n"
    chart = f"Relative Time (Process),{head}\n{rows}"
    cells = read(tmp_path, {"chart.csv": chart}).study.cells
    series = {cell.variant: [each.tolist() for each in cell.run.metrics["acc"]] for cell in cells}
    assert series == {"grpo": [[0, 5], [0.1, 0.3]], "dapo": [[0, 5], [0.2, 0.4]]}
    with pytest.raises(ConfigError, match="x axis"):
        read(tmp_path, {"chart.csv": chart.replace("_step", "kl")})


def test_mlflow_keeps_nan_and_leaves_out_parent_runs(tmp_path) -> None:
    with closing(sqlite3.connect(tmp_path / "mlflow.db")) as database, database:
        database.executescript("""
            CREATE TABLE experiments AS SELECT 'e' name, 1 experiment_id, 'active' lifecycle_stage;
            CREATE TABLE runs (run_uuid, name, start_time, experiment_id, lifecycle_stage);
            CREATE TABLE params (run_uuid, key, value);
            CREATE TABLE tags AS SELECT 'grpo' run_uuid, 'mlflow.parentRunId' key, 'sweep' value;
            CREATE TABLE metrics (run_uuid, key, step, value, is_nan);
        """)
        database.executemany(
            "INSERT INTO runs VALUES (?, ?, 0, 1, 'active')", [(it, it) for it in ("sweep", "grpo", "dapo")]
        )
        points = [(run, step, run == "dapo" and step > 4) for run in ("grpo", "dapo") for step in range(1, 9)]
        database.executemany("INSERT INTO metrics VALUES (?, 'loss', ?, 0, ?)", points)
    reading = read(tmp_path, {})
    assert {cell.variant: cell.state for cell in reading.study.cells} == {"grpo": "done", "dapo": "diverged"}
    assert any("only group other runs (sweep)" in line for line in reading.lines)


def test_too_many_variants_can_be_compared_in_pairs(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(ranking, "MAX_VARIANTS", 1)
    runs = read(tmp_path, {"scores.csv": "variant,acc\ngrpo,10\ndapo,20\nraft,30\n"}).study.runs()
    comparisons = Comparisons([runs])
    with pytest.raises(ConfigError, match="--of"):
        ranking.rank_variants(comparisons, "grpo", "acc")
    assert len(ranking.rank_variants(comparisons, "grpo", "acc", of="dapo")) == 1
