"""The paragraph on the methods states what the runs record, and nothing else."""

from dataclasses import replace

import pytest

from minrl.analysis.runs.archive import BUILT_IN_ARCHIVES_DIR
from minrl.api.opening import open_study
from minrl.api.study import Study
from tests.analysis.conftest import SCORE, as_tuned
from tests.analysis.single import imported

ACCURACY = "val/all/average_at_1"
TWO = {"old": {}, "new": {SCORE: 0.05}}


def methods(*sources, **options) -> str:
    return Study(sources).publication("old", **options).methods()


def lacking(text: str, *parts: str) -> list[str]:
    return [part for part in parts if part not in text]


@pytest.mark.long
def test_a_tuned_sweep_on_a_real_model() -> None:
    text = open_study(BUILT_IN_ARCHIVES_DIR / "word_problems.zip").publication("grpo").methods()
    assert not lacking(
        text,
        *("SmolLM2-135M-Instruct", "10 runs (seeds 0-9)", "steps: 50", "Prompts per step: 16", "per prompt: 4"),
        *("is the held-out accuracy", "8 responses to each of 256", "paired t test", "Holm", "4 comparisons"),
        *("the learning rate multiplier over 0.333, 1 and 3", "seed 1000", "excluded no runs"),
    )
    assert "recorded" not in text
    assert "averaged weights" not in text, "these runs have none"
    assert text.count("\n\n") == 1, "a paragraph, and the settings"


def test_tuning_is_stated_only_for_the_variants_that_have_its_record(planted) -> None:
    tuned = as_tuned(planted(TWO, range(3)), new=3.0)
    tuned = replace(tuned, plan={**tuned.plan, "variants": {"new": ["optim.lr_scale=3"]}})
    assert not lacking(methods(tuned), "For each variant, we tuned", "3 for new", "1 for old")
    text = methods(tuned, planted({"other": {}}, range(3), sweep="other"), accept_differences=True)
    assert not lacking(text, "For old and new, we tuned", "is recorded for other.", "allowed runs to differ")
    assert "tuned" not in methods(planted(TWO, range(3)))


def test_imported_scores_have_no_seeds_budget_or_evaluation_that_minrl_has_made_up() -> None:
    runs = imported({"old": {ACCURACY: 0.5}, "new": {ACCURACY: 0.6}}, has_seeds=False, names={"eval_acc": ACCURACY})
    stated, _, missing = methods(runs).partition("Not recorded")
    assert not lacking(stated, "imported", "1 run.", "logged as eval_acc", "without a test")
    assert [word for word in ("seed", "step", "response", "Holm", "significant", "collapse") if word in stated] == []
    assert not lacking(missing, "seeds", "model", "task", "budget", "tuning")


def test_defaults_of_minrl_are_not_stated_for_a_custom_trainer(planted) -> None:
    runs = planted(TWO, range(3), **{"program.command": "python train.py", "rollout.prompts_per_step": 32})
    stated, _, missing = methods(runs).partition("Not recorded")
    assert not lacking(stated, "custom trainer", "up to step 20", "seeds 0-2")
    assert "prompt" not in stated
    assert "response" not in stated
    assert not lacking(missing, "model", "samples")


def test_runs_that_failed_are_missing_or_have_no_partner_are_named(planted) -> None:
    runs = planted(TWO, range(5), stopped={("new", 1): 10})
    gone = runs.runs.query("variant == 'new' and seed == 4")["run_id"]
    runs = replace(
        runs, runs=runs.runs[~runs.runs["run_id"].isin(gone)], metrics=runs.metrics[~runs.metrics["run_id"].isin(gone)]
    )
    text = methods(runs)
    assert not lacking(
        text,
        *("5 runs (seeds 0-4) of old", "4 runs (seeds 0-3) of new", "new seed 1 (diverged, last step 10)"),
        *("old seed 4 (without a partner", "failed runs count against"),
    )
    assert "excluded no runs" not in text


def test_a_variant_without_a_finished_run_does_not_leave_out_the_baseline(planted) -> None:
    runs = planted({**TWO, "slow": {}}, range(3))
    runs = replace(
        runs, runs=runs.runs.assign(state=runs.runs["state"].mask(runs.runs["variant"] == "slow", "running"))
    )
    text = methods(runs)
    assert not lacking(text, "could not compare slow", "Left out: slow seeds 0-2 (not finished).")
    assert "old seeds" not in text


@pytest.mark.parametrize("reason", ["3.0 points behind lr_scale=3", "seed 1 diverged"])
def test_only_the_reasons_for_which_a_search_has_dropped_values_are_stated(planted, reason) -> None:
    dropped = [{"variant": "new", "values": {"optim.lr_scale": 9}, "num_seeds": 2, "reason": reason}]
    search = {"settings": {}, "outcome": {"dropped": dropped, "unneeded": []}}
    text = methods(replace(planted(TWO, range(3)), plan={"search": search}))
    assert ("trailed" in text, "a run that diverged." in text) == ("behind" in reason, "diverged" in reason)


def test_a_collapsed_run_is_named_with_its_effect() -> None:
    values = {"old": [0.5, 0.52, 0.49, 0.51, 0.5], "new": [0.6, 0.62, 0.1, 0.62, 0.59]}
    text = methods(imported({(name, n): {ACCURACY: it} for name, own in values.items() for n, it in enumerate(own)}))
    assert not lacking(text, "Collapsed: new seed 2", "is +10.0 ±", "instead of +0.2 ±")
    assert "No complete run collapsed" not in text


def test_each_test_is_stated_with_its_variants() -> None:
    values = {"old": {0: 0.5, 1: 0.52, 2: 0.49}, "same": {0: 0.5, 1: 0.6, 2: 0.55}, "apart": {7: 0.6, 8: 0.5, 9: 0.58}}
    runs = {(name, seed): {ACCURACY: it} for name, own in values.items() for seed, it in own.items()}
    text = methods(imported({**runs, ("one", 0): {ACCURACY: 0.7}}))
    assert not lacking(text, "For same, we paired", "For apart, we used a two-sided Welch", "For one, we made no test")


def test_selections_planned_looks_and_warnings_of_the_import_are_stated(planted) -> None:
    runs = planted({**TWO, "other": {}}, range(6))
    assert "seeds 2-5 are used" in Study([runs]).with_seeds("2-5").publication("old").methods()
    assert "leaves out 1 other variant" in methods(runs, of="new")
    assert "after 4 and 6 seeds" in methods(replace(runs, plan={"looks": [4, 6]}))
    runs = imported({"old": {ACCURACY: 0.5}, "new": {ACCURACY: 0.6}}, warnings=["left out runs without any metric: x"])
    assert "left out runs without any metric: x." in methods(runs)


@pytest.mark.parametrize(
    ("archive", "expected"),
    [
        ("paper_asdiv.zip", "Loss: averaged over all tokens\n"),
        ("recipe.zip:minimal_recipe", "each response's length, and averaged over the responses for grpo"),
    ],
)
def test_an_included_archive_names_its_loss_aggregation(archive: str, expected: str) -> None:
    assert expected in open_study(archive).publication("grpo").methods()


@pytest.mark.parametrize("advice", ["", ": choose with --metric", "; `--until 8` compares all runs up to there"])
def test_warnings_of_an_import_lose_their_advice(advice) -> None:
    runs = imported({"old": {ACCURACY: 0.5}, "new": {ACCURACY: 0.6}}, warnings=[f"a -- b: it ends early{advice}"])
    assert "gave a warning: a -- b: it ends early. " in methods(runs)
