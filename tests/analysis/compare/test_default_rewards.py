"""With a reward function, methods have different default rewards. Runs of minrl 0.7 all trained on the score."""

from dataclasses import replace
from pathlib import Path

import pytest

import minrl
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.compare.baseline_table import compare_with_baseline
from minrl.analysis.compare.brief import build_brief
from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.compare.notes import NoteKind
from minrl.analysis.runs.archive import read_archive
from minrl.analysis.runs.archive_writer import write_archive
from minrl.analysis.runs.settings import list_ablation_pairs
from minrl.records.result_versions import RESULTS_VERSION


@pytest.fixture(scope="module")
def runs():
    return read_archive(Path(minrl.__file__).parent / "analysis" / "shipped" / "tiny.zip")[0]


def with_function(runs, trains_on_score, **settings):
    """The runs as if a reward function had graded them. `trains_on_score` selects those with that reward."""
    rewards = runs.runs["algorithm.reward"].astype(object).mask(trains_on_score, "score")
    return replace(runs, runs=runs.runs.assign(**{"task.reward": "mine.py:f", "algorithm.reward": rewards}, **settings))


def read_from_old_release(runs, tmp_path, trains_on_score, **settings):
    """Like `with_function`, from an archive of minrl 0.7 or 0.8, and then from one that today's release makes of it."""
    runs = with_function(runs, trains_on_score, **{"code_hash": "e8933508c950ba8b", **settings})
    for name in ("old.zip", "new.zip"):
        write_archive(tmp_path / name, [runs], ["val/*", "reward/*"])
        [runs] = read_archive(tmp_path / name)
    assert "task.scores_confirmed" not in runs.runs
    return runs


def have_baseline(runs):
    return runs.runs["algorithm.baseline"] != "none"


def test_default_rewards_are_no_further_difference(runs):
    rewarded = with_function(runs, have_baseline(runs))
    assert list_ablation_pairs(rewarded) == list_ablation_pairs(runs)
    expected = [verdict.status for verdict in evaluate_claims([runs])]
    assert [verdict.status for verdict in evaluate_claims([rewarded])] == expected


def test_a_chosen_reward_is_a_difference(runs):
    rewarded = with_function(runs, have_baseline(runs) & (runs.runs["variant"] != "grpo"))
    assert list_ablation_pairs(rewarded) != list_ablation_pairs(runs)
    pairs = [
        finding.pairs for verdict in evaluate_claims([rewarded]) for finding in (*verdict.findings, *verdict.beside)
    ]
    assert any("also differ in algorithm.reward" in str(each.conditions) for each in pairs)


def find_named_variants(runs):
    notes = Comparisons([runs]).difference("reinforce", "grpo", "accuracy_late").notes
    return [note.variants for note in notes if note.kind is NoteKind.replaced_rewards]


def test_a_comparison_names_runs_whose_rewards_were_replaced(runs, tmp_path):
    every_run = runs.runs["variant"].notna()
    former = read_from_old_release(runs, tmp_path, every_run)
    assert find_named_variants(former) == [("reinforce",)]
    comparisons = Comparisons([former])
    assert "task.reward" in str(build_brief(comparisons, compare_with_baseline(comparisons, "grpo")))
    assert find_named_variants(read_from_old_release(runs, tmp_path, have_baseline(runs))) == []
    assert (
        find_named_variants(read_from_old_release(runs, tmp_path, every_run, **{"task.scores_confirmed": True})) == []
    )
    assert find_named_variants(read_from_old_release(runs, tmp_path, every_run, code_hash=RESULTS_VERSION)) == []


def with_new_grpo(runs):
    """As if today's release had trained GRPO, and 0.7 the others."""
    is_new = runs.runs["variant"] == "grpo"
    labels = is_new.map({True: RESULTS_VERSION, False: "e8933508c950ba8b"})
    return replace(runs, runs=runs.runs.assign(code_hash=labels, origin=is_new.map({True: "a digest"})))


def test_runs_with_replaced_rewards_get_no_verdict_against_new_ones(runs, tmp_path):
    former = read_from_old_release(runs, tmp_path, runs.runs["variant"].notna())
    before = Comparisons([former]).difference("reinforce", "grpo", "accuracy_late")
    mixed = with_new_grpo(former)
    after = Comparisons([mixed]).difference("reinforce", "grpo", "accuracy_late")
    assert (before.is_tested, after.is_tested, after.failure.name) == (True, False, "same training")
    assert (after.effect, after.low, after.high, after.p) == (before.effect, before.low, before.high, 1)
    assert Comparisons([mixed], accept=True).difference("reinforce", "grpo", "accuracy_late").p == before.p


def test_runs_of_two_versions_of_the_training_get_no_verdict(runs):
    labels = runs.runs["code_hash"].mask(runs.runs["variant"] == "grpo", "another version")
    comparisons = Comparisons([replace(runs, runs=runs.runs.assign(code_hash=labels))])
    assert comparisons.difference("reinforce", "grpo", "accuracy_late").failure.name == "same training"
    assert comparisons.difference("reinforce", "reinforce_rej", "accuracy_late").is_tested


@pytest.mark.parametrize(("dtype", "is_tested"), [("float32", True), ("bfloat16", False)])
def test_old_runs_keep_their_verdict_against_new_ones_unless_a_correction_concerns_them(runs, dtype, is_tested):
    old = replace(runs, runs=runs.runs.assign(**{"model.lora_rank": 8, "engine.dtype": dtype}))
    comparisons = Comparisons([with_new_grpo(old)])
    assert comparisons.difference("reinforce", "reinforce_rej", "accuracy_late").is_tested
    assert comparisons.difference("reinforce", "grpo", "accuracy_late").is_tested is is_tested
