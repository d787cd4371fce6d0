"""Built-in claims find their variants by settings. The roles of a user's file stay labels."""

import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from minrl import Study
from minrl.analysis.claims.claims_file import find_claims_file, load_claims
from minrl.analysis.claims.decision import ClaimStatus
from minrl.analysis.claims.evaluate import evaluate_claims
from minrl.analysis.publication.verdicts.terminal import render_verdict_overview
from minrl.analysis.runs import Runs
from minrl.core.errors import ConfigError
from minrl.extras.claims.deciding import list_compared_variants
from minrl.sweeps.file.spec import find_sweep_file, load_spec
from tests.analysis.simulated_sweeps import simulate_built_in_sweep, simulate_sweep

STATEMENTS = find_claims_file("paper_small")


@pytest.fixture(scope="module")
def renamed() -> Runs:
    return simulate_sweep({"old": ["algorithm=grpo"], "new": ["algorithm=raftpp"]})


def test_built_in_claims_find_other_labels_and_print_the_lines_for_the_rest(renamed: Runs) -> None:
    verdicts = evaluate_claims([renamed], load_claims(STATEMENTS))
    assert [verdict.status is not ClaimStatus.not_tested for verdict in verdicts] == [True, True, False, False]
    assert "\n  reinforce_rej: [algorithm=reinforce_rej]" in render_verdict_overview(verdicts, 100).plain


def test_a_copy_of_a_built_in_file_names_labels(renamed: Runs, tmp_path: Path) -> None:
    verdicts = evaluate_claims([renamed], load_claims(Path(shutil.copy(STATEMENTS, tmp_path))))
    assert {(verdict.status, verdict.lines_to_add) for verdict in verdicts} == {(ClaimStatus.not_tested, ())}


def test_a_variant_with_only_the_label_of_a_method_tests_no_claim() -> None:
    study = Study([simulate_sweep({"grpo": ["algorithm=reinforce"], "raftpp": ["algorithm=raftpp"]})])
    assert set(study.verdicts(claims="paper_small")["verdict"]) == {"not tested"}
    answer = study.answer("positive_only", "paper_small").html
    assert "cannot answer" in answer
    assert "algorithm.baseline=none" in answer


def test_with_variants_chooses_among_variants_that_fit() -> None:
    study = Study([simulate_sweep({"a": ["algorithm=grpo"], "b": ["algorithm=grpo"], "new": ["algorithm=raftpp"]})])
    assert "with_variants" in study.answer("positive_only", "paper_small").html
    assert study.find_methods(["grpo", "new"]) == {"new": "new"}
    chosen = study.with_variants(["b", "new"])
    assert chosen.find_methods("grpo") == {"grpo": "b"}
    assert "RAFT++ reaches" in chosen.answer("positive_only", "paper_small").html
    for variants in ([], ["c"]):
        with pytest.raises(ConfigError):
            study.with_variants(variants)


def test_a_confirmation_finds_the_variants_of_a_claim_before_training() -> None:
    variants = {"old": ("algorithm=grpo",), "new": ("algorithm=raftpp",), "other": ("algorithm=reinforce",)}
    spec = replace(load_spec(find_sweep_file("demo")), variants=variants)
    assert list_compared_variants([3], load_claims(), spec) == {"old", "new"}
    with pytest.raises(ConfigError, match="raft,"):
        list_compared_variants([2], load_claims(), spec)


def test_the_study_for_a_gpu_has_the_claims_on_the_three_ablations() -> None:
    gpu, cpu = (load_claims(find_claims_file(None, [name])) for name in ("ablations_gpu", "ablations_asdiv"))
    assert gpu.claims == tuple(replace(claim, sweeps=("ablations_gpu",)) for claim in cpu.claims[:3])
    assert (gpu.gain, gpu.control) == (cpu.gain, cpu.control)


@pytest.mark.release
@pytest.mark.parametrize(("claims", "count"), [(None, 6), ("paper_small", 4)])
def test_the_study_of_all_ablations_tests_every_claim(claims: str | None, count: int) -> None:
    study = Study([simulate_built_in_sweep("ablations_asdiv")])
    verdicts = study.test_claims(claims).verdicts
    assert len(verdicts) == count
    assert all(finding.n == 8 for verdict in verdicts for finding in (*verdict.findings, *verdict.beside))
    assert study.compare("raftpp_long", "grpo_long").is_tested
