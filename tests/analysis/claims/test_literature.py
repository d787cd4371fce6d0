"""All shipped claims files on one page, judged on the shipped runs."""

from collections.abc import Mapping
from pathlib import Path

import pytest

from minrl.analysis.claims.claims_file import list_paper_claims_files
from minrl.analysis.claims.decision import ClaimStatus, format_verdict_label
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.claims.literature import PaperVerdicts, evaluate_paper_claims, load_disagreements
from minrl.analysis.publication.verdicts.literature import render_literature_html, render_literature_markdown
from minrl.analysis.runs.source import open_sources
from minrl.cli.claims import claims_command
from minrl.cli.literature import literature_command
from minrl.core.errors import ConfigError
from tests.analysis.conftest import SCORE, Planted, as_tuned

pytestmark = pytest.mark.long  # reads and judges whole archives
SHIPPED = Path(__file__).parents[3] / "analysis" / "shipped"


@pytest.fixture(scope="module")
def judged() -> Mapping[str, PaperVerdicts]:
    sweeps = [f"{SHIPPED / 'tiny.zip'}:{name}" for name in ("paper_ablation", "positive_only")]
    return evaluate_paper_claims(open_sources(sweeps, SHIPPED))


def test_every_claims_file_is_tested_on_the_sweeps_that_it_names(judged: Mapping[str, PaperVerdicts]) -> None:
    assert list(judged) == ["claims", *list_paper_claims_files()]
    assert judged["claims"].statements[11].status is ClaimStatus.supported
    assert all(not each.verdicts for name, each in judged.items() if name != "claims")
    assert judged["no_ratio"].statements[1].explanation_text == "Not run: `minrl sweep no_ratio`."
    assert all(each.catalogue.claims[0].paper.count("arXiv ") == 1 for each in judged.values())


def test_claims_that_contradict_one_another_stand_side_by_side(judged: Mapping[str, PaperVerdicts]) -> None:
    sides = load_disagreements(judged)["Are larger groups better?"]
    assert [each.source for each in sides] == [
        '"It takes two: your GRPO is secretly DPO" (2-GRPO, arXiv 2510.00977), abstract',
        "arXiv 2512.07611, abstract",
    ]
    assert all(len({each.claim.paper for each in statements}) > 1 for statements in load_disagreements(judged).values())


def test_both_pages_say_the_same(judged: Mapping[str, PaperVerdicts]) -> None:
    html, markdown = render_literature_html(judged), render_literature_markdown(judged)
    for each in judged.values():
        for statement in each.statements.values():
            assert f"| {statement.claim.statement} (" in markdown
            assert (
                f"**{format_verdict_label(statement.status, statement.claim)}** | {statement.explanation_text} |"
                in markdown
            )
    assert html.count("<code>minrl sweep no_ratio</code>") == 3, "two claims, and one of them where papers disagree"
    assert "`" not in html


def test_runs_without_a_built_in_claim_are_rejected(planted: Planted) -> None:
    with pytest.raises(ConfigError, match=r"no built-in claim is about the variants of mine: give sweeps with"):
        evaluate_paper_claims([planted({"grpo": {}, "my_idea": {}}, sweep="mine")])


def test_a_custom_sweep_tests_the_claims_of_all_papers_about_its_variants(planted: Planted) -> None:
    variants = {"reinforce": {SCORE: -0.05}, "raftpp": {}, "grpo": {}, "lite_ppo": {SCORE: -0.05}}
    judged = evaluate_paper_claims([planted(variants, sweep="mine")])
    assert judged["claims"].statements[4].status is ClaimStatus.supported
    with_grpo, with_dapo = judged["minimal_recipe"].statements.values()
    assert with_grpo.status is ClaimStatus.contradicted
    assert with_dapo.explanation_text == "Not run: `minrl sweep minimal_recipe`."
    assert "`minrl claims mine --claims minimal_recipe`" in render_literature_markdown(judged)


def test_a_claim_is_tested_on_its_own_sweep_and_corrected_for_its_whole_question(planted: Planted) -> None:
    clipping = planted({"reinforce": {SCORE: -0.05}, "raftpp": {}}, sweep="clipping")
    other = planted({"reinforce": {SCORE: 0.05}, "raftpp": {}}, base=1, sweep="exploration")
    verdict = evaluate_paper_claims([clipping, other])["claims"].statements[4].verdict
    alone = next(each for each in evaluate_claims([clipping]) if each.claim.id == 4)
    assert (verdict.status, verdict.deciding.n, verdict.family) == (ClaimStatus.supported, 10, 9)
    assert (verdict.p, verdict.deciding.effect) == (alone.p, alone.deciding.effect)


def test_a_claim_whose_sweep_is_missing_is_tested_on_the_other_sweeps_of_its_paper(planted: Planted) -> None:
    other = planted({"reinforce": {SCORE: 0.05}, "raftpp": {}}, sweep="exploration")
    assert evaluate_paper_claims([other])["claims"].statements[4].status is ClaimStatus.contradicted


def test_tuned_runs_take_precedence_and_the_row_says_what_tuning_has_changed(planted: Planted) -> None:
    untuned = planted({"grpo": {}, "dapo": {}, "lite_ppo": {SCORE: 0.05}}, sweep="minimal_recipe")
    tuned = as_tuned(planted({"grpo": {}, "lite_ppo": {SCORE: -0.05}}, sweep="ranking_tuned"), grpo=3.0)
    judged = evaluate_paper_claims([untuned, tuned])
    with_grpo, with_dapo = judged["minimal_recipe"].statements.values()
    assert (with_grpo.status, with_grpo.is_tuned) == (ClaimStatus.contradicted, True)
    assert with_grpo.explanation_text.endswith('Without tuning, the verdict is "same direction".')
    assert (with_dapo.status, with_dapo.is_tuned) == (ClaimStatus.supported, False)
    for page in (render_literature_markdown(judged), render_literature_html(judged)):
        assert page.count("(tuned)") == 2, "in its paper's table, and where papers disagree"
        assert "minrl claims ranking_tuned --claims minimal_recipe" in page


def test_a_claim_prefers_its_own_tuned_sweep_to_the_ranking(planted: Planted) -> None:
    sources = [
        as_tuned(planted({"grpo": {}, "lite_ppo": {SCORE: gain}}, sweep=sweep))
        for sweep, gain in (("ranking_tuned", -0.05), ("minimal_recipe_tuned", 0.05), ("no_ratio_tuned", -0.05))
    ]
    statement = evaluate_paper_claims(sources)["minimal_recipe"].statements[1]
    assert statement.status is ClaimStatus.supported
    assert "Without tuning" not in statement.explanation_text


def test_a_claim_that_needs_two_sweeps_is_tuned_only_if_both_are(planted: Planted) -> None:
    first = ["reinforce", "reinforce_remove_all_wrong", "reinforce_remove_all_correct", "reinforce_mean_zero"]
    one = as_tuned(planted({name: {} for name in first}, sweep="paper_ablation_tuned"), reinforce_mean_zero=3.0)
    other = as_tuned(planted({"reinforce_random_removal": {}}, sweep="factorial_tuned"))
    assert not evaluate_paper_claims([one])["claims"].statements[10].is_tuned
    assert evaluate_paper_claims([one, other])["claims"].statements[10].is_tuned


def test_a_sweep_in_an_archive_is_tested_on_the_claims_with_its_name(tmp_path: Path) -> None:
    claims_command(["recipe.zip:minimal_recipe"], tmp_path, runs_dir=tmp_path)
    assert "Lite PPO beats DAPO." in (tmp_path / "claims.md").read_text()


def test_the_command_reads_the_metrics_of_all_budgets(tmp_path: Path) -> None:
    sweeps = ["recipe.zip:minimal_recipe"]  # DAPO samples and trains more in a step than Lite PPO
    literature_command(sweeps, tmp_path, tmp_path)
    with_all_metrics = render_literature_markdown(evaluate_paper_claims(open_sources(sweeps, tmp_path)))
    assert "sampled responses, the verdict is" in with_all_metrics
    assert (tmp_path / "literature.md").read_text() == with_all_metrics
