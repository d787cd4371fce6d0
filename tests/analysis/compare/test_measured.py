"""Scores are compared by what they have measured. A verdict is withheld only if a mismatch could change it."""

import json
from dataclasses import replace

import numpy as np
import pandas as pd
import pytest

from minrl import open_study
from minrl.analysis.compare.comparisons import compare_variants
from minrl.analysis.compare.estimator import Doubt
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR, read_archive
from minrl.analysis.statistics.sampling_noise import infer_num_responses
from minrl.config import default_settings
from minrl.config.measurement import SettingRole, classify_setting
from tests.analysis.compare.test_conditions import table


@pytest.fixture(scope="module")
def recorded():
    """raftpp is 3.5 points above grpo, and they are equal at step 0."""
    return read_archive(BUILT_IN_ARCHIVES_DIR / "word_problems.zip")[0].select(["grpo", "raftpp"])


def changed(runs, settings, lead_at_0=0.0, where="variant == 'raftpp'"):
    """raftpp minus grpo. settings: by name, the usual value and that of the runs `where`."""
    rows, metrics = runs.runs.copy(), runs.metrics.copy()
    for name, (usual, other) in settings.items():
        rows[name] = pd.Series([other if is_new else usual for is_new in rows.eval(where)], dtype=object)
    metrics.loc[(metrics["variant"] == "raftpp") & (metrics["step"] == 0), "value"] += lead_at_0
    plan = {**runs.plan, "variants": {"raftpp": ["algorithm=raftpp", *(f"{name}=" for name in settings)]}}
    return compare_variants([replace(runs, runs=rows, metrics=metrics, plan=plan)], "raftpp", "grpo")


def kinds(difference):
    return {note.kind for note in difference.notes}


@pytest.mark.parametrize(
    ("settings", "is_tested"),
    [
        ({"rollout.temperature": (1, 0.6)}, False),
        ({"rollout.temperature": (1, 0.6), "evaluation.temperature": (None, 1)}, True),
        ({"evaluation.temperature": (0, 0), "evaluation.top_p": (1, 0.9)}, True),
        ({"rollout.max_response_length": (64, 128)}, False),
        ({"rollout.max_response_length": (64, 128), "evaluation.max_response_length": (64, 64)}, True),
        ({"task.max_turns": (2, 6)}, False),
        ({"task.max_turns": (2, 6), "evaluation.max_turns": (6, 6)}, True),
        ({"task.max_turns": (2, 6), "evaluation.max_turns": (6, None)}, True),
        ({"evaluation.max_turns": (2, 6)}, False),
        ({"task.tools": (None, "tools.py:search")}, False),
        ({"task.tool_params.top_k": (None, 5)}, False),
        ({"task.tool_params.top_k": (5, 5)}, True),
        ({"task.stops": (None, "['</search>']")}, False),
        ({"task.params.take": ("last_box", "last_number")}, False),
        ({"model.chat_template_kwargs.enable_thinking": (None, False)}, False),
    ],
)
def test_effective_settings_decide_whether_scores_are_comparable(recorded, settings, is_tested):
    assert changed(recorded, settings).is_tested is is_tested


@pytest.mark.long
def test_no_setting_hides_a_lead_at_step_0(recorded):
    # These name a run or its steps. Runs for tuning are never compared.
    left_out = {"seed", "model.base_seed", "trainer.steps", "trainer.start_from", "evaluation.tuning"}
    for name in default_settings().keys() - left_out:
        difference = changed(recorded, {name: (1, 2)}, lead_at_0=0.25)
        if classify_setting(name) is SettingRole.model:
            assert any(it.kind is NoteKind.before_training and "+25.0" in it for it in difference.notes), name
        else:
            assert not difference.is_tested, name


def test_an_unknown_setting_must_not_explain_the_difference(recorded):
    custom = {"task.params.hints": (0, 1)}
    assert changed(recorded, custom).p < 0.05
    assert changed(recorded, {}, lead_at_0=0.018).p < 0.05
    difference = changed(recorded, custom, lead_at_0=0.018)
    assert (difference.is_in_doubt, difference.doubt) == (True, Doubt.before_training)


@pytest.mark.parametrize(
    ("where", "notes"), [("seed == 9", set()), ("variant == 'raftpp'", {NoteKind.before_training})]
)
def test_the_machine_does_not_change_the_weight_of_a_seed(recorded, where, notes):
    usual, moved = changed(recorded, {}), changed(recorded, {"model.base_weights": ("aa", "bb")}, where=where)
    assert (moved.effect, moved.low, kinds(moved)) == (usual.effect, usual.low, notes)


@pytest.mark.parametrize(
    ("old", "new", "is_tested"),
    [
        ({"temperature": 1.0}, {"temperature": 0.6}, False),
        ({"temperature": 1.0, "train_loss": 1}, {"temperature": 0.6, "train_loss": 2}, True),
        ({"max_new_tokens": 512}, {"max_new_tokens": 4096}, False),
        ({"model_path": "out/a/final"}, {"model_path": "out/b/final"}, False),
        ({"model_path": [f"out/a/{n}" for n in range(4)]}, {"model_path": [f"out/b/{n}" for n in range(4)]}, True),
        ({"model_path": "org/base"}, {"model_path": "org/base"}, True),
        ({"n": 4}, {"n": 8}, True),
        ({"k": 4}, {"k": 8}, True),
        ({"n": 100}, {"n": 500}, False),
        ({"n": 500}, {"n": [500, 499, 500, 500]}, True),
    ],
)
def test_imported_settings_decide_whether_scores_are_comparable(old, new, is_tested):
    assert open_study(table(old, new)).compare("new", "old").is_tested is is_tested


@pytest.mark.parametrize(("old", "new", "is_tested"), [(None, 1, False), (1, 2, False), (1, 1, True), (None, 0, True)])
def test_a_total_reward_needs_the_same_parts_and_weights(tmp_path, old, new, is_tested):
    rng = np.random.default_rng(0)
    for name, weight in (("old", old), ("new", new)):
        for seed in range(3):
            rows = []
            for step, (exact, form) in enumerate(rng.uniform(0.4, 0.5, (12, 2)), 1):
                rows.append({"step": step, "reward": exact + (weight or 0) * form, "rewards/answer/mean": exact})
                rows[-1] |= {} if weight is None else {"rewards/form/mean": form}
            (folder := tmp_path / "logs" / f"{name}-seed{seed}").mkdir(parents=True)
            (folder / "trainer_state.json").write_text(json.dumps({"log_history": rows}))
    study = open_study(tmp_path / "logs")
    assert study.compare("new", "old", "reward").is_tested is is_tested
    assert study.compare("new", "old", "rewards/answer/mean").is_tested
    study.save_baseline(tmp_path / "main.json", "old", "reward")
    assert (
        open_study([tmp_path / "logs", tmp_path / "main.json"]).compare("new", "main", "reward").is_tested is is_tested
    )


@pytest.mark.parametrize(("gain", "lacking", "result"), [(20, 1, "clear"), (0, 8, "in doubt"), (20, 40, "no test")])
def test_missing_problems_count_by_what_they_could_change(gain, lacking, result):
    rows = [
        (name, seed, f"p{problem}", int(problem < 100 + 3 * seed + more))
        for name, more, size in (("old", 0, 200), ("new", gain, 200 - lacking))
        for seed in range(4)
        for problem in range(size)
    ]
    difference = open_study(pd.DataFrame(rows, columns=["variant", "seed", "problem", "correct"])).compare("new", "old")
    outcomes = {"clear": difference.p < 0.05, "in doubt": difference.is_in_doubt, "no test": not difference.is_tested}
    assert [name for name, holds in outcomes.items() if holds] == [result]
    assert (NoteKind.problems in kinds(difference)) is difference.is_tested


def curves(ends, seeds=8):
    """new is 9 points above old. ends: the last step of some runs, by variant and seed; otherwise 100."""
    rng = np.random.default_rng(0)
    rows = [
        (name, seed, step, rng.normal(level, 0.005))
        for name, level in (("old", 0.5), ("new", 0.59))
        for seed in range(seeds)
        for step in range(5, ends.get((name, seed), 100) + 1, 5)
    ]
    return pd.DataFrame(rows, columns=["variant", "seed", "step", "val_accuracy"])


@pytest.mark.parametrize("longer", [[("new", 0)], [("old", 0)], [("new", seed) for seed in range(6)]])
def test_runs_that_were_continued_make_no_others_fail(longer):
    gate = open_study(curves(dict.fromkeys(longer, 200))).require("accuracy >= 0.05", "new", "old")
    assert (gate.exit_code, gate.differences[0].n, gate.differences[0].until) == (0, 8, 100)


@pytest.mark.parametrize("unpaired", [False, True])
@pytest.mark.parametrize(("end", "is_in_doubt"), [(85, False), (40, True)])
def test_a_log_that_ends_late_does_not_count_as_0(end, is_in_doubt, unpaired):
    difference = open_study(curves({("new", 3): end})).compare("new", "old", unpaired=unpaired)
    assert (difference.is_in_doubt, kinds(difference)) == (is_in_doubt, {NoteKind.left_out})


@pytest.mark.parametrize(("fallen", "verdict"), [(["new"], "collapsed"), (["new", "old"], "shown")])
def test_the_gate_fails_for_more_collapses_than_the_baseline_has(fallen, verdict):
    rows = curves({})
    rows.loc[rows["variant"].isin(fallen) & (rows["seed"] == 0) & (rows["step"] > 60), "val_accuracy"] = 0.0
    assert open_study(rows).require("accuracy >= 0", "new", "old").verdict == verdict


@pytest.mark.parametrize(("responses", "decimals"), [(30, 2), (30, 4), (40, 3), (480, 16), (1319, 6)])
def test_scores_show_their_number_of_responses(responses, decimals):
    rng = np.random.default_rng(0)
    assert infer_num_responses((rng.binomial(responses, 0.4, 60) / responses).round(decimals)) == responses
    assert infer_num_responses(rng.uniform(0.2, 0.6, 60).round(decimals)) is None


@pytest.mark.parametrize("metric", ["reward_hacking_rate", "cheating_score", "jailbreak_success", "zero_reward_frac"])
def test_more_harm_is_not_better(metric):
    assert open_study(table(metric=metric)).compare("new", "old", metric).direction <= 0


def test_the_figure_result_has_the_named_metric_and_the_main_result(tmp_path):
    rows = curves({}, seeds=3)
    open_study(rows.assign(wobble=7 + rows["val_accuracy"] ** 2)).save_figures(tmp_path, metrics="wobble")
    text = (tmp_path / "result.csv").read_text()
    assert 0 < text.index("wobble") < text.index("accuracy")
