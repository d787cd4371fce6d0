"""Benchmarks that a sweep adds: their names, their check before training, their time, and their saved responses."""

import json
import re
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

import minrl as api
from minrl.core import keys
from minrl.core.errors import ConfigError
from minrl.dashboards.documents.samples import samples
from minrl.dashboards.documents.session import DashboardSession
from minrl.records.directory import TrialRecord
from minrl.records.reevaluation import select_results
from minrl.records.tracking.store import connect_to_mlflow, search_runs_by_tags
from minrl.sweeps.file.spec import load_spec
from minrl.sweeps.planning.estimate.duration import MeasuredSpeed, estimate_seconds_left
from minrl.sweeps.planning.ledger import TrialState, read_ledger
from tests.small_model import write_model, write_rows

CHOICES = ["ten", "twenty", "thirty", "forty"]


def make_sums(numbers):
    return [{"question": f"What is {n}+1?", "answer": str(n + 1)} for n in numbers]


@pytest.fixture
def sweep(minrl, write_spec, second_long, tmp_path, monkeypatch):
    """Runs a sweep on data files with these evaluations, by default as a dry run. Returns what it prints."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("minrl.core.notes._printed", set())
    write_rows(tmp_path / "train.jsonl", make_sums(range(20)))
    write_rows(tmp_path / "first.jsonl", make_sums(range(100, 104)))
    common = [
        f"model.path={write_model(tmp_path / 'model')}",
        *("task=math", "task.clean=false", "task.params.chat=false", "task.params.instruction=''"),
        *("trainer.steps=1", "rollout.prompts_per_step=4", "rollout.max_response_length=4", "evaluation.final_k=2"),
        *("task.params.train=train.jsonl", "task.params.eval.first=first.jsonl", "task.params.processes=1"),
    ]

    def run(evaluations, *overrides, options=("--dry-run",), code=0):
        spec = write_spec(overrides=[*common, *overrides], evaluations=evaluations)
        exit_code, printed = minrl("sweep", str(spec), "--offline", *options)
        assert exit_code == code, printed
        return printed

    return run


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        (["svamp"], {"svamp": ("task.params.eval.svamp=data/svamp",)}),
        (["files/gpqa.v2.csv"], {"gpqa_v2": ("task.params.eval.gpqa_v2=files/gpqa.v2.csv",)}),
        (["aime/test.jsonl.gz"], {"aime": ("task.params.eval.aime=aime/test.jsonl.gz",)}),
        ({"mine": "my file.csv"}, {"mine": ("task.params.eval.my_file='my file.csv'",)}),
        (
            {"long": ["aime24", "evaluation.final_k=32"]},
            {"long": ("task.params.eval.aime24=data/aime24", "evaluation.final_k=32")},
        ),
    ],
)
def test_a_name_or_a_path_stands_for_settings(write_spec, written, expected):
    assert load_spec(write_spec(evaluations=written)).evaluations == expected


@pytest.mark.parametrize(
    ("written", "message"),
    [
        (["swamp"], "did you mean 'svamp'"),
        (["a/mine.csv", "b/mine.csv"], "two benchmarks are called mine"),
        (["evaluation.temperature=0.6"], "needs a name"),
        ({"warm": ["evaluation.temperature"]}, "has no value"),
    ],
)
def test_an_unclear_benchmark_is_rejected(write_spec, written, message):
    with pytest.raises(ConfigError, match=message):
        load_spec(write_spec(evaluations=written))


def test_a_published_benchmark_is_prepared_by_its_name(sweep, minrl):
    rows = [{"question": f"How many are {n} and 2?", "answer": f"So. #### {n + 2}"} for n in range(5)]
    write_rows(Path("copies/gsm8k_test.jsonl"), rows)
    assert "minrl data prepare" in sweep(["gsm8k"], options=(), code=2)
    assert minrl("data", "prepare", "small.yaml", "--source", "copies")[0] == 0
    assert "5 problems" in sweep(["gsm8k"])


@pytest.mark.parametrize("options", [("--dry-run",), ()])
@pytest.mark.parametrize(
    ("rows", "settings", "message"),
    [
        ([{"question": f"Q{n}?", "choices": CHOICES, "answer": n % 4} for n in range(6)], [], "task.params.choices"),
        ([{"question": "Why? " * 99, "answer": "1"}], [], "too long a prompt"),
        (make_sums([200]), ["task.reward=grader.py:grade"], "rubric"),
    ],
)
def test_a_benchmark_is_checked_before_anything_trains(sweep, runs_dir, options, rows, settings, message):
    write_rows(Path("second.jsonl").resolve(), rows)
    Path("grader.py").write_text("def grade(completions, rubric):\n    return [1.0] * len(completions)\n")
    assert message in sweep({"second": ["second.jsonl", *settings]}, options=options, code=2)
    assert not list(runs_dir.glob("small/*/metrics.jsonl"))


def test_the_dry_run_shows_a_prompt_the_grader_and_warnings(sweep):
    rows = [{"problem": f"Q{n}? A. yes B. no", "question": f"Q{n}? A. yes B. no", "answer": "A"} for n in range(10)]
    write_rows(Path("second.jsonl").resolve(), rows)
    Path("grader.py").write_text("def grade(completions, **columns):\n    return [1.0] * len(completions)\n")
    own = ["second.jsonl", "task.reward=grader.py:grade", "task.params.instruction=' Say it.'"]
    printed = sweep({"plain": "second.jsonl", "own": [*own, "evaluation.max_response_length=9"]})
    assert "10 problems, 2 responses each (at temperature 1, up to 9 tokens), graded by grader.py:grade" in printed
    assert "up to 4 tokens), graded by the task's answer checker" in printed
    assert re.search(r"a prompt of own, as the model sees it:\n.*B. no Say it.\nits reference answer: A", printed)
    assert "the reference is always A" in printed


@pytest.mark.parametrize(
    ("training", "benchmark"),
    [
        ([], ["task.params.question='Question: {{question}}'"]),
        ([], ["task.params.question='Since 1+1=2 we ask {{question}} in 3 words'"]),
        (["task.params.question='Given 5 and 6 say {{question}} as {{question}}'"], ["task.params.question=question"]),
        ([], ["task.params.choices=alternatives", "task.params.answer_format=text"]),
    ],
)
def test_training_questions_are_found_whatever_the_template(sweep, training, benchmark):
    rows = [row | {"alternatives": ["99", row["answer"]]} for row in make_sums([3, 4, 200])]
    write_rows(Path("second.jsonl").resolve(), rows)
    assert "second leaves out 2 questions" in sweep({"second": ["second.jsonl", *benchmark]}, *training)


def test_a_file_needs_only_its_path_although_training_names_columns(sweep):
    for name, numbers in {"train": range(20), "first": [100]}.items():
        rows = [{"task": row["question"], "gt": row["answer"]} for row in make_sums(numbers)]
        write_rows(Path(f"{name}.jsonl").resolve(), rows)
    write_rows(Path("second.jsonl").resolve(), make_sums([3, 200]))
    printed = sweep(["second.jsonl"], "task.params.question='Solve {{task}}'", "task.params.answer=gt")
    assert "second leaves out 1 question" in printed
    assert "Solve What is 200+1?\nits reference answer: 201" in printed


def test_choices_need_a_grader_that_reads_letters(sweep):
    write_rows(Path("mc.jsonl").resolve(), [{"question": "Which?", "choices": CHOICES, "answer": "B"}])
    Path("grader.py").write_text("def grade(completions, **columns):\n    return [1.0] * len(completions)\n")
    assert "cannot read the letter" in sweep(["mc.jsonl"], "task.params.take=last_number", code=2)
    assert "B. twenty" in sweep({"mc": ["mc.jsonl", "task.reward=grader.py:grade"]}, "task.params.take=last_number")


def test_the_time_counts_each_response_of_a_benchmark(sweep, monkeypatch):
    seconds = []
    speed = MeasuredSpeed(training=0.0, evaluating=1.0, rest=0.0, sweep="earlier")
    monkeypatch.setattr("minrl.sweeps.planning.estimate.needs.find_measured_speed", lambda *_: speed)
    monkeypatch.setattr("minrl.sweeps.running.local_limits.format_duration", seconds.append)
    write_rows(Path("second.jsonl").resolve(), make_sums(range(200, 210)))
    for k in (None, 2, 4):
        settings = ["second.jsonl", f"evaluation.final_k={k}", "evaluation.greedy=false"]
        sweep(k and {"second": settings})
    without, few, many = seconds
    assert few > without
    assert many - without == pytest.approx(2 * (few - without))


@pytest.mark.release
def test_the_forecast_for_gpus_counts_a_benchmark(minrl, write_spec, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_rows(tmp_path / "train.jsonl", make_sums(range(3000)))
    write_rows(tmp_path / "second.jsonl", make_sums(range(5000, 6000)))
    overrides = ["task=math", "task.clean=false", "task.params.train=train.jsonl", "trainer.steps=2"]
    hours = []
    for evaluations in (None, {"second": ["second.jsonl", "evaluation.final_k=256"]}):
        spec = write_spec(scale="one_gpu", overrides=overrides, evaluations=evaluations)
        exit_code, printed = minrl("sweep", str(spec), "--dry-run", "--machine", "1xH100")
        assert exit_code == 0, printed
        hours.append(float(re.search(r"\(([\d.]+) expected\)", printed)[1]))
    assert hours[1] > 1.5 * hours[0]


@pytest.mark.long
@pytest.mark.usefixtures("store_of_runs")
def test_responses_are_saved_for_the_same_problems_and_reach_every_view(sweep, minrl, write_spec, trained_here):
    write_rows(Path("second.jsonl").resolve(), make_sums(range(200, 210)))
    sweep(["second.jsonl"], "evaluation.record_problems=3")
    exit_code, printed = minrl("sweep", "small.yaml")
    assert exit_code == 0, printed
    assert re.search(r"had no readable answer \(.*100%.*\) may explain the results on second", printed), printed

    done, other = read_ledger(trained_here / "small")
    took = select_results(TrialRecord(done.path))["second"].line.metrics["timing_s/final"]
    waiting = replace(other, state=TrialState.interrupted, pending_evaluations=("second",))
    assert estimate_seconds_left([done, replace(waiting, path=done.path)], 1) == pytest.approx(took)

    study = api.open_study("small", runs_dir=trained_here)
    table = study.samples(benchmark="second")
    problems = table.groupby(["variant", "weights"])["problem_id"].agg(frozenset)
    assert (len(problems), problems.nunique(), len(problems.iloc[0])) == (4, 1, 3)
    assert (
        table.groupby(["variant", "weights", "problem_id"])["greedy"].agg(list).tolist() == [[False, False, True]] * 12
    )
    assert set(table["prompt"].str[:10]) == {"What is 20"}
    assert set(study.samples(benchmark="final")["benchmark"]) == {"first"}
    with pytest.raises(ConfigError, match="did you mean 'second'"):
        study.samples(benchmark="secnd")

    document = samples(DashboardSession(["small"], runs_dir=trained_here), source="benchmark:second")
    assert {problem["id"] for problem in document["problems"]} == problems.iloc[0]
    assert [len(group["base"]) for group in document["problems"][0]["groups"]] == [3, 3]

    client = connect_to_mlflow(f"sqlite:///{trained_here / 'mlflow.db'}")
    logged = search_runs_by_tags(client, None, {keys.TAG_KIND: "trial"})[0]
    sent = json.loads(Path(client.download_artifacts(logged.info.run_id, "benchmark_responses.json")).read_text())
    assert [row[0] for row in sent["data"]] == ["final"] * 18 + ["second"] * 18

    for name, options in {"with.zip": ["--samples"], "without.zip": []}.items():
        assert minrl("export", "small", name, *options)[0] == 0
    assert len(api.open_study("with.zip").samples(benchmark="second")) == len(table)
    with pytest.raises(ConfigError, match="--samples"):
        api.open_study("without.zip").samples(benchmark="second")

    shutil.rmtree(trained_here / "small")
    assert len(api.open_study("small", runs_dir=trained_here).samples(benchmark="second")) == len(table)
