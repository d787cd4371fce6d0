"""Runs of different lengths are compared at their longest common end, unless the sweep file asks for them."""

import random
from pathlib import Path

import pytest

from minrl import open_study
from minrl.analysis.measures.x_axis import XAxis
from minrl.config.compose import compose
from minrl.core import keys
from minrl.records.directory import LifecycleState, MetricLine, TrialIdentity, TrialRecord, TrialStatus
from minrl.records.plan import write_plan
from minrl.records.reevaluation import write_final_metrics
from minrl.records.result_versions import RESULTS_VERSION
from minrl.trainer.recording.resuming import update_record_for_resume

ALGORITHMS = {"grpo": "grpo", "raftpp": "raftpp", "raft": "raft", "long": "grpo"}
TOKENS = {"raftpp": 100}  # in each step
SLOPES = {"grpo": 0.01, "raftpp": 0.02, "raft": 0.03}  # the accuracy that an algorithm gains in each step


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("MINRL_RUNS_DIR", "runs")
    monkeypatch.delenv("MLFLOW_TRACKING_URI", raising=False)


def submit(seeds=3, sweep="s", **lengths):
    trials = [
        {"variant": name, "seed": seed, "trial_id": f"{name}{seed}", "directory": f"{name}{seed}", "steps": steps}
        | {"axes": {}}
        for seed in range(seeds)
        for name, steps in lengths.items()
    ]
    variants = {name: [f"algorithm={ALGORITHMS[name]}", f"trainer.steps={steps}"] for name, steps in lengths.items()}
    write_plan(Path("runs", sweep), {"trials": trials, "variants": variants})


def train(variant, steps, seeds=range(3), sweep="s"):
    for seed in seeds:
        settings = [f"algorithm={ALGORITHMS[variant]}", f"seed={seed}", f"trainer.steps={steps}"]
        config = compose([*settings, "evaluation.every=2", "evaluation.final_k=8"])
        record = TrialRecord(Path("runs", sweep, f"{variant}{seed}"))
        if not record.exists:
            record.create(config, TrialIdentity(sweep, variant, seed, record.path.name), {"code_hash": RESULTS_VERSION})
        update_record_for_resume(record, config)
        slope = SLOPES[ALGORITHMS[variant]] + random.Random(record.path.name).uniform(0, 1e-4)
        for step in range(len(record.metric_lines()), steps + 1):
            accuracy = 0.2 + slope * step
            metrics = {keys.REWARD_ACCURACY: accuracy, "val/all/average_at_4": accuracy}
            record.append_metrics(step, metrics | {XAxis.generated_tokens.key: step * TOKENS.get(variant, 150)})
        final = {keys.average_at(8): accuracy, keys.PROBLEMS: 100}
        metrics = {keys.final_key(keys.VAL_ALL, name): value for name, value in final.items()}
        write_final_metrics(record, MetricLine(steps, 0, metrics), {})
        (record.path / "policy").mkdir(exist_ok=True)
        record.write_status(TrialStatus(LifecycleState.done, steps, steps, 0, 0, 1, "here"))


def measure(study, of="raftpp", against="grpo"):
    """The number of pairs, the difference in points, and the step that the result names."""
    difference = study.compare(of, against)
    return difference.n, round(100 * difference.effect), difference.until


def continue_one_variant():
    train("grpo", 4)
    train("raftpp", 4)
    submit(grpo=4, raftpp=6)
    train("raftpp", 6)


@pytest.mark.parametrize("source", ["s", "s.zip", "again.zip"])
def test_a_continued_variant_is_compared_at_the_common_end(source):
    continue_one_variant()
    open_study("s").export("s.zip")
    open_study("s.zip").export("again.zip")
    study = open_study(source)
    assert measure(study) == (3, 4, 4)
    assert "by 4.0 points (3 seeds up to step 4)" in study.table("grpo").brief.answer
    assert "`--until 6`" in repr(study.table("grpo"))
    assert not study.require("accuracy >= 0.06", of="raftpp", against="grpo")
    assert measure(open_study(source, until=6)) == (3, 8, None)
    assert study.runs["score"].max() == pytest.approx(0.32, abs=0.001)


def test_equal_tokens_use_the_further_steps():
    continue_one_variant()
    study, longest = open_study("s"), open_study("s", until=6)
    effect = longest.compare("raftpp", "grpo", budget="generated_tokens").effect
    assert effect == pytest.approx(0.02 * 5.25 - 0.01 * 3.5, abs=0.001)  # their mean steps from 450 to 600 tokens
    assert study.compare("raftpp", "grpo", budget="generated_tokens").effect == effect
    at_tokens = study.table("grpo").comparisons.at_budget(XAxis.generated_tokens)
    assert at_tokens.try_compare("raftpp", "grpo", "score").effect == effect


def test_claims_use_the_common_end():
    continue_one_variant()
    findings = [finding for verdict in open_study("s").test_claims().verdicts for finding in verdict.findings]
    sizes = {round(100 * abs(finding.pairs.values.mean())) for finding in findings if finding.pairs.n}
    assert 4 in sizes
    assert 8 not in sizes


def test_the_end_stays_while_a_variant_continues():
    train("grpo", 4)
    train("raftpp", 4)
    submit(grpo=4, raftpp=6)
    assert measure(open_study("s")) == (3, 4, 4)
    train("raftpp", 6, seeds=[0])
    assert measure(open_study("s")) == (3, 4, 4)


def test_many_seeds_of_one_variant_do_not_end_the_comparison():
    train("grpo", 4)
    train("raftpp", 4)
    submit(6, grpo=6, raftpp=6)
    train("raftpp", 6, seeds=range(6))
    assert measure(open_study("s")) == (3, 4, 4)


def test_two_continued_variants_are_compared_at_their_own_common_end():
    train("raft", 4)
    continue_one_variant()
    submit(grpo=4, raftpp=6, raft=6)
    train("raft", 6)
    assert measure(open_study("s"), "raft", "raftpp") == (3, 6, None)
    ranked = open_study("s").table("raftpp").columns[0].ranked
    assert [round(100 * result.difference.effect) for result in ranked] == [4, -4]


@pytest.mark.parametrize(("variant", "points"), [("long", 4), ("raft", 20)])
def test_a_length_that_the_file_asks_for_stays(variant, points):
    if variant == "long":  # it begins as a copy of grpo's trial, so it has that end
        train("long", 4)
    continue_one_variant()
    submit(grpo=4, raftpp=6, **{variant: 8})
    train(variant, 8)
    table = open_study("s").table("grpo")
    effects = {result.difference.of: round(100 * result.difference.effect) for result in table.columns[0].ranked}
    assert effects == {"raftpp": 4, variant: points}
    assert "different numbers of steps" in repr(table)


def test_new_seeds_without_the_common_end_count_by_their_curve():
    continue_one_variant()
    submit(5, grpo=4, raftpp=6)
    train("grpo", 4, seeds=[3, 4])
    train("raftpp", 6, seeds=[3, 4])
    study = open_study("s")
    assert measure(study) == (5, 4, 4)
    assert study.compare("raftpp", "grpo").metric == "score"
    assert "reevaluate" not in repr(study.table("grpo"))


def test_pooled_sweeps_are_compared_at_their_common_end():
    submit(grpo=4)
    train("grpo", 4)
    submit(sweep="t", raftpp=6)
    train("raftpp", 4, sweep="t")
    train("raftpp", 6, sweep="t")
    assert measure(open_study(["s", "t"])) == (3, 4, 4)


def test_a_paper_names_the_common_end_without_advice():
    continue_one_variant()
    publication = open_study("s").publication("grpo")
    for text in (publication.table("md"), publication.methods("txt")):
        assert "Compared up to step 4: the longest common end." in text
        assert "--until" not in text
