"""The result on each problem behind a logged metric, from files, stored studies and minrl's own runs."""

from dataclasses import replace
from pathlib import Path

import pandas as pd
import pytest

from minrl.analysis.imports.writing import write_imported_study
from minrl.analysis.measures.benchmarks import BENCHMARK_MEAN, with_benchmark_mean
from minrl.analysis.measures.endpoints import FINAL_PREFIX, HELD_OUT_PREFIX, PASS_PREFIX
from minrl.analysis.measures.problems import ProblemResults
from minrl.analysis.runs import Runs
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.load import load_sweep_runs
from minrl.analysis.runs.pool import pool_sweeps
from minrl.analysis.runs.untrained import add_untrained_variant
from tests.analysis.conftest import Store
from tests.analysis.imports.reading import read
from tests.analysis.imports.test_layouts import csv, lines, write

SOLVED = {"grpo": [n % 2 for n in range(24)], "dapo": [int(n % 3 > 0) for n in range(24)]}
GRPO, DAPO = "grpo, seed 0", "dapo, seed 0"


def rows(variant: str, name: str | None = "problem_id", form: str = "p{}", **more) -> list[dict]:
    named = [{name: form.format(n)} if name else {} for n in range(24)]
    return [problem | {"correct": bool(right), **more} for problem, right in zip(named, SOLVED[variant], strict=True)]


def runs_of(folder: Path, files, **options) -> Runs:
    return read(write(folder, files), **options)[0].runs()


def last(runs: Runs, run_id: str, key: str = HELD_OUT_PREFIX) -> pd.Series:
    by_step = ProblemResults([runs]).read_by_step(run_id, key)
    return by_step[max(by_step)]


def assert_means(runs: Runs, key: str, sources: list[Runs] | None = None) -> None:
    """Every logged value of the metric is the mean of its problems."""
    results, logged = ProblemResults(sources or [runs]), runs.metrics[runs.metrics["key"] == key]
    assert len(logged)
    for run_id, points in logged.groupby("run_id", observed=True):
        means = {step: each.mean() for step, each in results.read_by_step(run_id, key).items()}
        assert means == pytest.approx(dict(zip(points["step"], points["value"], strict=True)), abs=1e-9)


@pytest.mark.parametrize(
    ("name", "form", "matched_by"),
    [
        ("problem_id", "p{}", "id"),
        ("challenge_id", "{}", "id"),
        ("question", "{} + 1?", "text"),
        ("query", "{} + 1?", "text"),
    ],
)
def test_problems_match_in_any_order(tmp_path: Path, name: str, form: str, matched_by: str):
    files = {"grpo.jsonl": lines(rows("grpo", name, form)), "dapo.jsonl": lines(rows("dapo", name, form)[::-1])}
    runs = runs_of(tmp_path, files)
    grpo, dapo = last(runs, GRPO), last(runs, DAPO)
    assert (grpo.tolist(), dapo[grpo.index].tolist()) == (SOLVED["grpo"], SOLVED["dapo"])
    assert ProblemResults([runs]).matched_by(GRPO, HELD_OUT_PREFIX) == matched_by


def test_positions_match_only_between_files_of_one_length(tmp_path: Path):
    files = {f"{v}.csv": csv(rows(v, None)) for v in SOLVED} | {"ppo.csv": csv(rows("grpo", None)[:-1])}
    runs = runs_of(tmp_path, files)
    assert last(runs, DAPO)[last(runs, GRPO).index].tolist() == SOLVED["dapo"]
    assert last(runs, GRPO).index.intersection(last(runs, "ppo, seed 0").index).empty
    assert ProblemResults([runs]).matched_by(GRPO, HELD_OUT_PREFIX) == "position"


def test_different_prompts_do_not_match_by_their_row_numbers(tmp_path: Path):
    files = {
        f"{v}.jsonl": lines(it | {"question": f"{v}: {it['index']} + 1?"} for it in rows(v, "index", "{}"))
        for v in SOLVED
    }
    runs = runs_of(tmp_path, files)
    assert last(runs, DAPO).index.intersection(last(runs, GRPO).index).empty


def test_checkpoints_and_the_untrained_model_keep_their_problems_wherever_they_are_stored(tmp_path: Path):
    other = {10: "dapo", 20: "grpo"}
    files = {f"ppo_seed{s}/step_{at}.jsonl": lines(rows(v)) for s in (0, 1) for at, v in other.items()}
    files |= {
        "ppo_seed0/final.jsonl": lines(rows("dapo")),
        "base/eval.jsonl": lines(rows("grpo")[:10] + rows("dapo")[10:]),
    }
    study = read(write(tmp_path / "a", files))[0]
    more = runs_of(tmp_path / "b", {f"{v}.jsonl": lines(rows(v)) for v in SOLVED})
    write_imported_study(study, tmp_path / "stored.zip")
    (stored,) = read_archive(tmp_path / "stored.zip")
    write_archive(tmp_path / "exported.zip", [stored])
    write_archive(tmp_path / "direct.zip", [study.runs()])
    archived = [read_archive(tmp_path / name)[0] for name in ("exported.zip", "direct.zip")]
    for runs in (study.runs(), stored, *archived, pool_sweeps([stored, more])):
        assert_means(runs, f"{HELD_OUT_PREFIX}1")
        results = ProblemResults([runs])
        by_step = {step: each.tolist() for step, each in results.read_by_step("ppo, seed 0", HELD_OUT_PREFIX).items()}
        assert by_step == {10: SOLVED["dapo"], 20: SOLVED["grpo"], 30: SOLVED["dapo"]}
        assert (
            results.read_by_step("base, seed 1@0", HELD_OUT_PREFIX)[20].tolist()
            == SOLVED["grpo"][:10] + SOLVED["dapo"][10:]
        )
        assert results.read_by_step("ppo, seed 0", "loss") == results.read_by_step("unknown", HELD_OUT_PREFIX) == {}
    assert [
        *ProblemResults([read(tmp_path / "a", until=10)[0].runs()]).read_by_step("ppo, seed 0", HELD_OUT_PREFIX)
    ] == [10]


@pytest.mark.parametrize(("summary", "unit"), [((0.5, 0.667), 1), ((50.0, 66.67), 100), ((0.5, 0.7), None)])
def test_a_summary_has_the_problems_of_the_column_whose_mean_it_is(tmp_path: Path, summary, unit):
    files = {f"{v}.json": {"accuracy": x, "results": rows(v)} for v, x in zip(SOLVED, summary, strict=True)}
    study = read(write(tmp_path, files))[0]
    by_step = ProblemResults([study.runs()]).read_by_step(DAPO, study.names.get("accuracy", "accuracy"))
    assert [each.tolist() for each in by_step.values()] == ([[unit * it for it in SOLVED["dapo"]]] if unit else [])


def test_problems_count_as_in_their_metric_if_they_have_different_numbers_of_responses(tmp_path: Path):
    responses = {v: rows(v) + [{"problem_id": "p0", "correct": True}] * 6 for v in SOLVED}
    files = {f"{v}.json": {"pass_rate": (sum(SOLVED[v]) + 6) / 30, "results": responses[v]} for v in SOLVED}
    runs = runs_of(tmp_path, files)
    assert last(runs, GRPO)["p0"] == pytest.approx(6 / 7)
    assert last(runs, GRPO, "pass_rate")[["p0", "p1"]].tolist() == pytest.approx([6 * 24 / 30, 24 / 30])
    for key in runs.logged:
        assert_means(runs, key)


def test_the_mean_over_benchmarks_gives_each_the_same_weight(tmp_path: Path):
    files = {f"{v}.csv": csv(rows(v, benchmark="gsm8k") + rows(v, benchmark="aime24")[1:9]) for v in SOLVED}
    runs = runs_of(tmp_path, files)
    assert last(runs, GRPO, BENCHMARK_MEAN)[["gsm8k/p1", "aime24/p1"]].tolist() == pytest.approx([16 / 24, 16 / 8])
    assert_means(with_benchmark_mean(runs), BENCHMARK_MEAN, [runs])


def test_the_samples_of_lm_eval_are_the_problems_of_its_results(tmp_path: Path):
    files = {}
    for variant, solved in SOLVED.items():
        files[f"{variant}/results_2026-01-01T10-00-00.json"] = {"results": {"gsm8k": {"acc,none": sum(solved) / 24}}}
        files[f"{variant}/samples_gsm8k_2026-01-01T10-00-00.jsonl"] = lines(
            {"doc_id": n, "doc": {}, "acc": right} for n, right in enumerate(solved)
        )
    assert last(runs_of(tmp_path, files), DAPO).to_dict() == {str(n): it for n, it in enumerate(SOLVED["dapo"])}


def test_the_dumps_of_verl_give_held_out_problems_by_their_prompts(tmp_path: Path):
    files = {
        f"{variant}/{split}/{step}.jsonl": lines(
            {"input": f"{n} + 1?", "output": "It is 2", "score": right * (response or split != "val"), "step": step}
            for n, right in enumerate(solved)
            for response in (0, 1)
        )
        for variant, solved in SOLVED.items()
        for split in ("val", "rollouts")
        for step in (5, 10)
    }
    study = read(write(tmp_path, files))[0]
    assert last(study.runs(), DAPO).tolist() == [it / 2 for it in SOLVED["dapo"]]
    assert ProblemResults([study.runs()]).matched_by(DAPO, HELD_OUT_PREFIX) == "text"
    assert len(study.problems()) == 2 * 2 * 2 * 24  # runs, steps, accuracy and score; none of training


def test_the_records_of_minrl_runs_reproduce_every_logged_accuracy():
    (whole,) = read_archive(BUILT_IN_ARCHIVES_DIR / "word_problems.zip")[:1]
    first = whole.runs["run_id"][:1]
    runs = replace(whole, runs=whole.runs[:1], metrics=whole.metrics[whole.metrics["run_id"].isin(first)])
    keys = [key for key in runs.logged if key.startswith(("val/", "final/")) and "_at_" in key]
    assert all(any(key.startswith(prefix) for key in keys) for prefix in (HELD_OUT_PREFIX, PASS_PREFIX, FINAL_PREFIX))
    for key in keys:
        assert_means(add_untrained_variant(runs, ["base"]), key, [runs])


def test_problem_results_are_read_from_a_store_also_after_pooling(empty_store: Store, tmp_path: Path):
    rows = {"problem_id": [*"abc"], "split_set": ["x", "x", "y"], "difficulty": [*"121"], "responses": 4}
    history = {f"{HELD_OUT_PREFIX}4": {0: 3 / 12, 4: 7 / 12}, f"{PASS_PREFIX}2": {4: (1 / 2 + 5 / 6 + 1) / 3}}
    history |= {"val/x/average_at_4": {4: 3 / 8}, "val/level_1/average_at_4": {4: 5 / 8}, "val/y/average_at_4": {4: 0}}
    for sweep, variant in (("one", "grpo"), ("two", "raftpp")):
        run_id = empty_store.trial(sweep, variant, 0, history)
        for step, correct in ((0, [0, 0, 3]), (4, [1, 2, 4])):
            pd.DataFrame(rows | {"correct": correct}).to_parquet(file := tmp_path / f"step_{step}.parquet")
            empty_store.client.log_artifact(run_id, str(file), "eval")
    sources = [load_sweep_runs(empty_store.uri, sweep) for sweep in ("one", "two")]
    for results in (ProblemResults(sources), ProblemResults([pool_sweeps(sources)])):
        assert results.read_by_step(run_id, HELD_OUT_PREFIX)[4].to_dict() == {"a": 0.25, "b": 0.5, "c": 1}
        assert results.read_by_step(run_id, PASS_PREFIX)[4].tolist() == pytest.approx([1 / 2, 5 / 6, 1])
        assert results.read_by_step(run_id, "val/x/average_at_4")[4].to_dict() == {"a": 0.25, "b": 0.5}
        assert results.read_by_step(run_id, "val/level_1/average_at_4")[4].to_dict() == {"a": 0.25, "c": 1}
        assert results.read_by_step(run_id, "val/y/average_at_4") == {}  # its record gives another value
        assert results.read_by_step(f"{run_id}@0", HELD_OUT_PREFIX)[4].tolist() == [0, 0, 0.75]
