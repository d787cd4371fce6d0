"""A verdict rests on the same evidence with logs and with a baseline file, and is withheld with all its reasons."""

import json

import numpy as np
import pandas as pd
import pytest

from minrl import ConfigError, open_study
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.provenance import Provenance, read_provenance
from minrl.extras.gate.summary import render_gate_summary
from tests.analysis.compare.test_conditions import FAILING, GATE, NEW, OLD, curves, table


def per_problem(old_ids, new_ids, tasks=("sums", "sums")):
    """The first run of each side lacks one problem."""
    rows = [
        (name, seed, task, f"p{problem}", int(problem < solved + seed**2))
        for name, ids, solved, task in zip(("old", "new"), (old_ids, new_ids), (40, 70), tasks, strict=True)
        for seed in range(4)
        for problem in ids[seed == 0 :]
    ]
    return pd.DataFrame(rows, columns=["variant", "seed", "task", "problem", "correct"])


def named_metrics(form, old, new):
    sides = (("old", old), ("new", new))
    return pd.concat(table(metric=form.format(benchmark)).query(f"variant == '{name}'") for name, benchmark in sides)


def trained_until(new_end):
    """All are evaluated up to step 200, and old trains up to step 240."""
    evaluations = pd.concat([curves("old", [0.5] * 4), curves("new", [0.6] * 4)])
    ends = evaluations.query("step == 200").assign(accuracy=np.nan, entropy=1.0)
    return pd.concat([evaluations, ends.assign(step=np.where(ends["variant"] == "old", 240, new_end))])


VERL, TRL = "val-core/{}/acc/mean@1", "eval_{}_rewards/accuracy_reward/mean"
REJECTED = {name: rows for name, (_, rows) in FAILING.items()} | {
    "verl's benchmark": named_metrics(VERL, "proofs", "sums"),
    "TRL's benchmark": named_metrics(TRL, "proofs", "sums"),
    "benchmark in a column": table({"dataset": "proofs"}, {"dataset": "sums"}),
    "task with the same ids": per_problem(range(100), range(100), ("proofs", "sums")),
    "many other problems": per_problem(range(100), range(80)),
    "judge of one run": table({"judge": ["strict", "lenient", "lenient", "lenient"]}, {"judge": "lenient"}),
    "top-k": table({"top_k": 50}, {"top_k": 1}),
    "length limit": table({"generate_max_len": 50}, {"generate_max_len": 500}),
    "one model twice": table({"model_path": list("aabb")}, {"model_path": list("cdef")}),
    "averaged baseline": pd.concat([table(), table({"accuracy": np.add(OLD, 0.01)})])
    .assign(step=100)
    .sort_values(["variant", "seed"]),
    "lacking benchmark": table({"aime/accuracy": OLD}),
    "shorter training": trained_until(210),
}
PASSING = {
    "plain": table(),
    "same benchmark": named_metrics(VERL, "sums", "sums"),
    "few other problems": per_problem(range(100), range(99)),
    "temperature of training": table({"temperature": 1.0, "train_loss": 1}, {"temperature": 0.6}),
    "equal training": trained_until(240),
}


def passes(sources):
    try:
        exit_code = open_study(sources).require(GATE, "new", "old").exit_code
    except ConfigError:
        return False
    assert exit_code in (0, 3)
    return exit_code == 0


@pytest.mark.parametrize("name", [*REJECTED, *PASSING])
def test_a_baseline_file_gives_the_verdict_of_its_logs(tmp_path, name):
    rows = (REJECTED | PASSING)[name]
    for variant, of_variant in rows.groupby("variant"):
        of_variant.dropna(axis=1, how="all").to_csv(tmp_path / f"{variant}.csv", index=False)
    logs = open_study(tmp_path / "old.csv")
    logs.save_baseline(file := tmp_path / "old.json")
    assert [passes(rows), passes([tmp_path / "new.csv", file])] == [name in PASSING] * 2
    before, after = (read_provenance(study._named.runs()[0]) for study in (logs, open_study(file)))
    for field in set(Provenance._fields) - {"logged_as", "had_training_logs"}:
        assert [getattr(run, field) for run in before.values()] == [getattr(run, field) for run in after.values()]


@pytest.mark.parametrize(("benchmark", "is_passing"), [("sums", True), ("proofs", False)])
def test_a_baseline_file_of_an_earlier_release_knows_its_benchmark(tmp_path, benchmark, is_passing):
    open_study(table(metric=VERL.format(benchmark))).save_baseline(file := tmp_path / "old.json", "old")
    content = json.loads(file.read_text())
    file.write_text(json.dumps({key: content[key] for key in ("format", "version", "names", "benchmarks", "runs")}))
    table(metric=VERL.format("sums")).query("variant == 'new'").to_csv(tmp_path / "new.csv", index=False)
    assert passes([tmp_path / "new.csv", file]) is is_passing


def test_a_withheld_verdict_lists_all_its_reasons():
    old = {"judge": "a", "decoding": "a", "num_fewshot": 0, "num_problems": 500, "dataset": "a", "epoch": 1}
    new = {"judge": "b", "decoding": "b", "num_fewshot": 5, "num_problems": 100, "dataset": "b", "epoch": 3}
    broken = {"status": ["ok", "ok", "ok", "OOM"], "accuracy": [0.01, *NEW[1:]]}
    study = open_study(table(old | {"status": "ok"}, new | broken))
    gate = study.require(GATE, "new", "old")
    for text in (
        repr(gate),
        render_gate_summary(gate),
        repr(study.table("old").brief),
        repr(study.compare("new", "old")),
    ):
        assert [reason for reason in (*old, "collapsed", "seed 3") if reason not in text] == []
    assert study.compare("new", "old", accept_differences=True).is_tested


def test_an_undecided_verdict_lists_all_its_doubts():
    rows = pd.concat([curves("old", [0.6] * 20), curves("new", [0.66] * 19 + [0.52])])
    study = open_study(rows.query("variant == 'old' or seed > 0 or step < 400"))
    for result in (study.compare("new", "old"), study.table("old").brief):
        assert Doubt.failed_runs in repr(result)
        assert Doubt.last_step in repr(result)


def scores(old, new):
    sides = (("old", old), ("new", new))
    rows = [(name, seed, score) for name, values in sides for seed, score in enumerate(values)]
    return open_study(pd.DataFrame(rows, columns=["variant", "seed", "accuracy"]))


@pytest.mark.parametrize("decimals", [4, 16])
@pytest.mark.parametrize(("gain", "exit_code", "has_star"), [(8, 0, True), (-8, 3, True), (-1, 4, False)])
def test_equal_gains_count_as_if_one_differed_by_a_problem(gain, exit_code, has_star, decimals):
    solved = np.array([13, 14, 13])
    study = scores((solved / 30).round(decimals), ((solved + gain) / 30).round(decimals))
    difference = study.compare("new", "old")
    assert difference.half_width == pytest.approx(4.303 / 30 / 3, rel=0.01)
    assert (study.require(GATE, "new", "old").exit_code, difference.p < 0.05) == (exit_code, has_star)


def test_five_identical_runs_pass_any_margin():
    assert scores([*OLD, 0.4], [*OLD, 0.4]).require("accuracy >= -0.0001", "new", "old").passed


@pytest.mark.parametrize(("low", "is_tested"), [(0.6, True), (0.15, True), (0.613, False)])
def test_a_collapse_in_percent_is_no_other_unit(low, is_tested):
    assert scores([50.1, 52.3, 47.2, 51.0], [61.2, 62.5, 59.1, low]).compare("new", "old").is_tested is is_tested


@pytest.mark.parametrize(
    ("models", "is_tested"),
    [
        (("Qwen/Qwen3-4B-Base", "/models/Llama-3.2-3B"), True),
        (("outputs/a", "outputs/b"), False),
        (("me/qwen-grpo", "me/qwen-dapo"), False),
        (("models/old", "models/new"), False),
    ],
)
def test_seeds_may_start_from_one_model(models, is_tested):
    difference = open_study(table(*({"model_name_or_path": model} for model in models))).compare("new", "old")
    assert difference.is_tested is is_tested
    assert models[1] in repr(difference)


@pytest.mark.parametrize(("lowest", "verdict"), [(0.3, "shown"), (0.11, "collapsed")])
def test_a_collapse_that_stays_above_the_baseline_does_not_fail_the_gate(lowest, verdict):
    final = scores([0.1, 0.12, 0.11, 0.09, 0.1], [0.6, 0.62, 0.61, 0.59, lowest])
    rows = pd.concat([curves("old", [0.12] * 20), curves("new", [0.6] * 20)])
    rows.loc[(rows["variant"] == "new") & (rows["seed"] == 0) & (rows["step"] > 900), "accuracy"] = lowest
    for study in (final, open_study(rows)):
        gate = study.require(GATE, "new", "old")
        assert (gate.verdict, "collapsed" in repr(gate)) == (verdict, True)
